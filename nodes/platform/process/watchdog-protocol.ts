/** The `workerData` of the watchdog thread. */
export type Watched = {
  /** A shared heartbeat counter, which the main event loop increments. */
  readonly beats: Int32Array;
  readonly tickMs: number;
  /** The process is killed after this many ticks without a heartbeat. */
  readonly ticksMax: number;
  readonly blockedMsMax: number;
};

export function isWatched(value: unknown): value is Watched {
  return typeof value === "object" && value !== null && "beats" in value && value.beats instanceof Int32Array;
}
