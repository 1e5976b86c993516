import { repeatedMove } from "../../../shared/crdt/register.ts";
import { ROLLBACK_MARK } from "../../../shared/crdt/rollbacks.ts";
import type { TaggedManifest } from "../../cluster/placement/concern-scope.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

/** Writes the tags of a push, even those that are unchanged. `commit-tags.ts` has checked them. */
export async function writeTags(
  transaction: Transaction,
  { repo, digest, tags, isRollback }: TaggedManifest & { readonly isRollback?: boolean },
): Promise<void> {
  for (const tag of tags) {
    const key = { kind: "tag", repo, tag } as const;
    const repeats = repeatedMove(await transaction.register(key), digest);
    const value = { kind: "tag", digest, ...(repeats === undefined ? {} : { repeats }) } as const;
    await transaction.marked(
      isRollback === true ? ROLLBACK_MARK : "",
      async () => await transaction.set(key, value, undefined, true),
    );
  }
}
