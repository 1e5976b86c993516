/** Verifies and commits a blob copied from another node, whether alone, in a batch or ahead of its manifest. */
import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import { algorithmOf, type Digest } from "../../../shared/oci/digest.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Fault } from "../../protocol/blob-fetch.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { IncomingBytes } from "../../storage/blobs/incoming-bytes.ts";

export type BlobSender = Pick<NodeIdentity, "node" | "region">;

export type CommitCopyDeps = { readonly blobs: Pick<Blobs, "commit">; readonly telemetry: Telemetry };

type Copy = {
  readonly staging: IncomingBytes;
  readonly digest: Digest;
  /** The peers that are to blame if the bytes are wrong. */
  readonly senders: readonly BlobSender[];
  /** Called between the hash and the commit. It may throw to refuse the copy. */
  readonly onVerified?: () => Promise<void> | void;
};

/** Commits the staged bytes if they match the digest. Otherwise logs their senders, and returns false. */
export async function commitCopy(
  { blobs, telemetry }: CommitCopyDeps,
  { staging, digest, senders, onVerified }: Copy,
): Promise<boolean> {
  if ((await staging.digest(algorithmOf(digest))) !== digest) {
    reportBadSenders(telemetry, digest, senders, "wrong-digest");
    return false;
  }
  await onVerified?.();
  // Commit without linking the blob to a repository: the link already exists, in a manifest or on another node. Writing
  // it here could resurrect a link that was deleted during the transfer.
  await blobs.commit(staging, digest);
  return true;
}

export function reportBadSenders(
  telemetry: Telemetry,
  digest: Digest,
  senders: readonly BlobSender[],
  fault: Fault,
): void {
  if (senders.length === 0) return;
  const nodes = senders.map(({ node }) => node);
  telemetry.log("error", "a peer sent wrong bytes for a blob", { digest, nodes, fault });
  for (const { region } of senders) telemetry.count("meridian_blob_mismatches_total", { source: region });
}
