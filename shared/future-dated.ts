/** More than right clocks differ, and than a node's timestamps may be ahead of its clock. */
const TOLERANCE_MS = 60_000;

/**
 * Whether a stored or received time cannot have come yet, so that one of the two clocks is or was wrong. It then says
 * nothing about when the thing happened, and whatever waits for it or counts from it would outlast the correction.
 */
export function isFutureDated(atMs: number, nowMs: number): boolean {
  return atMs > nowMs + TOLERANCE_MS;
}
