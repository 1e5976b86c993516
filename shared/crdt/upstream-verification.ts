/**
 * An attacker can publish a manifest that names a private layer's digest. So an upstream's manifest grants no access to
 * blobs: a blob is readable below a prefix only once that upstream has sent it, which a replicated marker records.
 */
import { Type } from "typebox";
import { type Digest, digestOf } from "../oci/digest.ts";
import type { RepositoryName } from "../oci/reference.ts";
import { defineCollection } from "./document.ts";
import type { Register } from "./register.ts";

/** Markers of the blobs that an upstream has sent, by `verificationKey`. They are never deleted. */
export const VERIFIED_BLOBS = defineCollection("sent-blobs", Type.Object({}));

/**
 * A sentinel among a link's absent parts: the manifest grants no access to blobs. It is in the link so that no node
 * sees the manifest without it, and is a digest so that release 0.2.0 stores and preserves it. Manifests that 0.2.0
 * cached have no sentinel, so their blobs stay readable without markers.
 */
export const GRANTS_NO_BLOB: Digest = digestOf(Buffer.from("meridian: this manifest grants no blob"));

/** One version without the sentinel is enough, because its writer had access to the blobs. */
export function grantsBlobs({ versions }: Register): boolean {
  return versions.some(({ value }) => value.kind === "manifest" && value.absent?.includes(GRANTS_NO_BLOB) !== true);
}

export function verificationKey(prefix: string, digest: Digest): string {
  return `${prefix} ${digest}`;
}

/** Returns the name of a marker for a single repository. It cannot collide, because no prefix ends in a slash. */
export function repoVerificationKey(repo: RepositoryName, digest: Digest): string {
  return verificationKey(`${repo}/`, digest);
}

/** Returns the markers that apply to a repository. Ignores the policy, so cached blobs outlive an upstream's rule. */
export function verificationKeysFor(repo: RepositoryName, digest: Digest): readonly string[] {
  const prefixes = Array.from(repo.matchAll(/\//g), ({ index }) => repo.slice(0, index));
  // The hub of an edge has the empty prefix.
  return [...[...prefixes, ""].map((prefix) => verificationKey(prefix, digest)), repoVerificationKey(repo, digest)];
}
