const MS_PER_GIB = 60_000;

/** No commit is waited for longer. Our proxy files allow a response this long. */
export const COMMIT_MS_MAX = 24 * 60 * 60 * 1000;

/**
 * How long a server may take to hash, copy or store a blob without a sign of progress. Add it to the timeout that a
 * small blob gets. It is in whole seconds, so it is 0 up to 17 MiB.
 */
export function commitMsFor(bytes: number): number {
  const seconds = Math.floor(((bytes / 2 ** 30) * MS_PER_GIB) / 1000);
  return Math.min(COMMIT_MS_MAX, seconds * 1000);
}
