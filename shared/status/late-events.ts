/** Events that have waited for longer are reported as late. */
export const EVENTS_LATE_MS = 10_000;
/** The worker that records `image.resident`. */
export const RESIDENT_EVENTS_WORKER = "resident-events";

/** A webhook of a node's configuration is called `NUMBER (ORIGIN)`, and its worker has only the number. */
export function webhookWorkerOf(endpoint: string): string {
  return `webhook-${endpoint.replace(/ .*/, "")}`;
}
