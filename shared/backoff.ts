export type Backoff = { readonly firstMs: number; readonly maxMs?: number };

/** Returns the pause after `failures` failures in a row: `firstMs` after the first, then twice as long each time. */
export function backoffMs({ firstMs, maxMs = Number.POSITIVE_INFINITY }: Backoff, failures: number): number {
  return Math.min(maxMs, firstMs * 2 ** (failures - 1));
}
