/**
 * Anybody can publish a manifest that names the digest of a private layer. So a manifest from an upstream grants no blob:
 * a blob is readable below a prefix once that upstream has sent its bytes, which a replicated mark records.
 */
import { Type } from "typebox";
import { type Digest, digestOf } from "../oci/digest.ts";
import type { RepositoryName } from "../oci/reference.ts";
import { defineCollection } from "./document.ts";
import type { Register } from "./register.ts";

/** The marks, by `markName`. They are never deleted. */
export const SENT_BLOBS = defineCollection("sent-blobs", Type.Object({}));

/**
 * Among the absent parts of a link, says that the manifest grants no blob. It is part of the link because no node may see
 * the manifest without it, and has this form because release 0.2.0 stores it, and keeps it when it renews the link.
 * What that release has cached lacks it, and so stays readable without marks.
 */
export const GRANTS_NO_BLOB: Digest = digestOf(Buffer.from("meridian: this manifest grants no blob"));

/** One write that grants is enough: whoever made it has shown the blobs. */
export function grantsBlobs({ versions }: Register): boolean {
  return versions.some(({ value }) => value.kind === "manifest" && value.absent?.includes(GRANTS_NO_BLOB) !== true);
}

export function markName(prefix: string, digest: Digest): string {
  return `${prefix} ${digest}`;
}

/** Names a mark for one repository alone. No prefix ends in a slash. */
export function repositoryMarkName(repo: RepositoryName, digest: Digest): string {
  return markName(`${repo}/`, digest);
}

/** The marks that count for a repository. The policy is not asked, so what is cached outlasts its upstream's rule. */
export function markNamesFor(repo: RepositoryName, digest: Digest): readonly string[] {
  const prefixes = Array.from(repo.matchAll(/\//g), ({ index }) => repo.slice(0, index));
  // The hub of an edge has the empty prefix.
  return [...[...prefixes, ""].map((prefix) => markName(prefix, digest)), repositoryMarkName(repo, digest)];
}
