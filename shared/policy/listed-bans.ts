/**
 * The bans of digests, as a registry lists them for its followers, which may hold an image that it has deleted or lost.
 * A ban without `match` may be about a repository that the follower must not see. So the list has no globs and no
 * reasons, and only hashes of the digests, which a follower recognizes if it has the content.
 */
import { createHash } from "node:crypto";
import type { RepositoryName } from "../oci/reference.ts";
import { bansIn } from "./gate-rules.ts";
import type { Policy } from "./policy.ts";
import type { Ban } from "./sections/bans.ts";

const hashesOfBans = new WeakMap<Ban, string>();
const hashesOfPolicies = new WeakMap<Policy, string>();

export function banHash(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 16);
}

export function listedBans(policy: Policy, repo: RepositoryName): { readonly hash: string }[] {
  return bansIn(policy, repo)
    .filter(({ kind }) => kind === "digest")
    .map((ban) => ({ hash: hashesOfBans.getOrInsertComputed(ban, ({ subject }) => banHash(subject)) }));
}

/** Changes with the ban of any digest. Returns `undefined` for an unreadable policy, which must not end a ban. */
export function bansHashOf(policy: Policy): string | undefined {
  if (policy.isUnknown) return undefined;
  return hashesOfPolicies.getOrInsertComputed(policy, ({ bans }) => {
    const ofDigests = bans.flatMap(({ entries }) => entries).filter(({ kind }) => kind === "digest");
    return banHash(JSON.stringify(ofDigests.map(({ subject, match }) => `${subject} ${match.pattern}`).toSorted()));
  });
}
