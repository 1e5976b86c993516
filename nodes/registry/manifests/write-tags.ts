import { repeatedMove } from "../../../shared/crdt/register.ts";
import type { TaggedManifest } from "../../cluster/placement/concern-scope.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

/** Writes the tags of a push, even those that are unchanged. `commit-tags.ts` has checked them. */
export async function writeTags(transaction: Transaction, { repo, digest, tags }: TaggedManifest): Promise<void> {
  for (const tag of tags) {
    const key = { kind: "tag", repo, tag } as const;
    const repeats = repeatedMove(await transaction.register(key), digest);
    await transaction.set(key, { kind: "tag", digest, ...(repeats === undefined ? {} : { repeats }) }, undefined, true);
  }
}
