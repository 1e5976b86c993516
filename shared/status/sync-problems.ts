import type { SyncProblem } from "../api/sync.ts";

/** Names the repository or image of a follow or export problem; `undefined` if the problem affects the whole rule. */
export function subjectOf({ repository, reference }: SyncProblem): string | undefined {
  if (repository === undefined || reference === undefined) return repository;
  return `${repository}${reference.includes(":") ? "@" : ":"}${reference}`;
}
