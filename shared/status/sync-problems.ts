import type { SyncProblem } from "../api/sync.ts";

/** Names the repository or image that a problem is about; `undefined` if it is the whole rule's. */
export function subjectOf({ repository, reference }: SyncProblem): string | undefined {
  if (repository === undefined || reference === undefined) return repository;
  return `${repository}${reference.includes(":") ? "@" : ":"}${reference}`;
}
