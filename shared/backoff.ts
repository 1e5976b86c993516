export type Backoff = { readonly firstMs: number; readonly maxMs?: number };

/** Exponential backoff: returns `firstMs` after the first failure, and doubles it for each further one. */
export function backoffMs({ firstMs, maxMs = Number.POSITIVE_INFINITY }: Backoff, failures: number): number {
  return Math.min(maxMs, firstMs * 2 ** (failures - 1));
}
