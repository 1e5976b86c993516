/** Events that have waited for longer are reported as late. */
export const EVENTS_LATE_MS = 10_000;
/** The worker that records `image.resident`. */
export const RESIDENT_EVENTS_WORKER = "resident-events";
