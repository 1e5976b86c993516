/** The `workerData` of the watchdog thread. */
export type WatchdogData = {
  /** A shared heartbeat counter, which the main event loop increments. */
  readonly beats: Int32Array;
  readonly tickMs: number;
  /** The process is killed after this many ticks without a heartbeat. */
  readonly ticksMax: number;
  readonly blockedMsMax: number;
};

export function isWatchdogData(value: unknown): value is WatchdogData {
  return typeof value === "object" && value !== null && "beats" in value && value.beats instanceof Int32Array;
}
