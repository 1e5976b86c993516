/** Checks and writes the tags of a push. */
import { repeatedMove } from "../../../shared/crdt/register.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { type MemberSources, outdatedMembers } from "../../cluster/membership/outdated-members.ts";
import type { TaggedManifest } from "../../cluster/placement/concern-scope.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { expectTagWritable } from "../policy/immutable-tags.ts";

/** @throws {RegistryError} `DENIED` for an immutable tag. */
export async function expectTagsWritable(
  reader: MetadataReader,
  policy: Policy,
  { repo, digest, tags, mayResolveConflict }: TaggedManifest & { readonly mayResolveConflict?: boolean | undefined },
): Promise<void> {
  for (const tag of tags) await expectTagWritable(reader, policy, { repo, tag, mayResolveConflict }, digest);
}

export async function writeTags(
  members: MemberSources,
  transaction: Transaction,
  { repo, digest, tags }: TaggedManifest,
): Promise<void> {
  for (const tag of tags) {
    const key = { kind: "tag", repo, tag } as const;
    const repeats = repeatedMove(await transaction.register(key), digest);
    // Mark a repeated push only if all members support that: older ones would show the mark as part of the actor.
    const isMarked = repeats !== undefined && outdatedMembers(members, "repeats").length === 0;
    await transaction.set(key, { kind: "tag", digest, ...(isMarked ? { repeats } : {}) }, undefined, true);
  }
}
