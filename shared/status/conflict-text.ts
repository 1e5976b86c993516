/** Texts about the conflicts of one repository, shared by the CLI and the console. */
import type { ConflictsJson } from "../api/repositories.ts";
import { pluralize } from "../format.ts";

/** How many tags a summary names. */
export const CONFLICTS_NAMED_MAX = 10;

/** Counts the conflicts of a first page. Overruled deletes follow the last conflict, so only without them may more follow. */
export function countConflicts({ conflicts, overruledDeletes, next }: ConflictsJson): string {
  const atLeast = next !== undefined && overruledDeletes === undefined ? "at least " : "";
  return `${atLeast}${pluralize(conflicts.length, "tag")} ${conflicts.length === 1 ? "has" : "have"} a conflict`;
}

/** Whether a delete is one of the sides, be it the winner or a loser. */
export function hasDeleteSide({ winner, losers }: ConflictsJson["conflicts"][number]): boolean {
  return [winner, ...losers].some(({ digest }) => digest === undefined);
}

/** The `tag` of an overruled delete may be a digest. */
export function imageNameOf({ name, tag }: { readonly name: string; readonly tag: string }): string {
  return `${name}${tag.includes(":") ? "@" : ":"}${tag}`;
}
