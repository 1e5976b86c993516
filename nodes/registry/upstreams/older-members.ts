/**
 * Release 0.2.0 grants access to every blob that a manifest references. While such a node is a member, a blob that the
 * cluster has from another source is verified, by downloading it from the upstream, before the manifest is stored.
 */
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { type UpstreamRepository, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import { type MemberSources, outdatedMembers } from "../../cluster/membership/outdated-members.ts";
import type { FetchBlob } from "../../cluster/transfer/fetch-blob.ts";
import type { HolderCache } from "../../cluster/transfer/holder-cache.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const CONCURRENCY = 16;

export type OlderMembersDeps = MemberSources & {
  readonly metadata: Pick<Metadata, "reader">;
  readonly policy: Pick<PolicyView, "current">;
  readonly holderCache: Pick<HolderCache, "get">;
  readonly fetchBlob: Pick<FetchBlob, "verifyAtUpstream">;
};

/** @throws {RegistryError} if the upstream does not send such a blob. After `signal` aborts, the download continues. */
export async function verifyForOlderMembers(
  deps: OlderMembersDeps,
  from: UpstreamRepository,
  blobs: readonly SizedBlob[],
  signal: AbortSignal,
): Promise<void> {
  // "sentMarks" is the peer protocol feature that records which blobs are verified.
  if (!outdatedMembers(deps, "sentMarks").some(({ reason }) => reason === "too-old")) return;
  await forEachConcurrently(blobs, CONCURRENCY, async (blob) => {
    if (await hasOtherSource(deps, from, blob.digest)) await deps.fetchBlob.verifyAtUpstream(from, blob, signal);
  });
}

async function hasOtherSource(
  { metadata: { reader }, policy, holderCache }: OlderMembersDeps,
  { repo, rule }: UpstreamRepository,
  digest: Digest,
): Promise<boolean> {
  if (await reader.isVerified(repo, digest)) return false;
  let isKnown = (await reader.blobSize(digest)) !== undefined;
  for await (const other of reader.repositoriesOfBlob(digest)) {
    if (upstreamOf(policy.current().upstreams, other)?.rule.prefix === rule.prefix) return false;
    isKnown = true;
  }
  return isKnown || (await holderCache.get(repo, digest)?.first) !== undefined;
}
