/** The documents of local groups. A group's removal is recorded under `group:NAME`, and wins over concurrent writes. */

import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";
import { SEEN_REMOVALS, type StoredAccount } from "./account.ts";
import { firstHashOf } from "./robot-tokens.ts";
import { hashSecret } from "./secret-hash.ts";

const GROUP = Type.Object({ after: SEEN_REMOVALS });
export type StoredGroup = Static<typeof GROUP>;
export const GROUPS = defineCollection("auth/groups", GROUP);

const GROUP_MEMBER = Type.Object({
  group: Type.String(),
  member: Type.String(),
  /** Causal context: the deletions of the group (`after`) and of the account (`memberAfter`) before this write. */
  after: SEEN_REMOVALS,
  memberAfter: SEEN_REMOVALS,
  /** The account's stable ID (`identityOf`). Set if the member is a local user or robot. */
  identity: Type.Optional(Type.String()),
});
export type GroupMember = Static<typeof GROUP_MEMBER>;
/** One document for each member, so that changes of different members never conflict. */
export const GROUP_MEMBERS = defineCollection("auth/group-members", GROUP_MEMBER);

export function groupMemberName(group: string, member: string): string {
  return `${group} ${member}`;
}

/**
 * Distinguishes accounts of the same name when no removal is recorded: both sides of a partition added it, or an older
 * release removed it. An older release drops the identity when it sets a password, so the user loses its groups.
 */
export function identityOf(account: StoredAccount): string {
  return account.identity ?? hashSecret(firstHashOf(account));
}
