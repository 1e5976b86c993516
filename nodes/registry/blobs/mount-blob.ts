import type { Caller } from "../../../shared/auth/caller.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { OfferUploads } from "../../cluster/early-copy/offer-uploads.ts";
import type { ActivePushes } from "../../cluster/leaving/active-pushes.ts";
import type { ClientLocation } from "../../cluster/transfer/client-regions.ts";
import type { Residency } from "../../cluster/transfer/residency.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { findMountSource } from "../../storage/blobs/mount-source.ts";
import { purgeNoticedAt } from "../../storage/gc/purge-notice.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { LinkedBlob } from "../../storage/uploads/uploads.ts";
import type { AskPeers } from "../consistency/ask-peers.ts";
import type { Quotas } from "../policy/quotas.ts";
import { expectPushable } from "../policy/upstream-prefixes.ts";
import { linkStateOf } from "./blob-link-state.ts";

export type MountBlobRequest = {
  readonly repo: RepositoryName;
  readonly digest: Digest;
  /** The source repository that the client named. Without it, the registry searches for one. */
  readonly from: RepositoryName | undefined;
  readonly actor: string;
  /** A repository that the caller may not pull is treated as if it lacked the blob. */
  readonly caller?: Caller;
  /** Nothing is mounted out of a repository that is `never` in the client's region. */
  readonly client?: ClientLocation;
};

export type MountBlobDeps = {
  readonly metadata: Metadata;
  readonly policy: Pick<PolicyView, "current">;
  readonly blobs: Pick<Blobs, "lost" | "pins">;
  readonly residency: Pick<Residency, "allows" | "expectAllowed" | "isBarredFor">;
  readonly gate: { check(part: "blob", repo: RepositoryName, digest: Digest): Promise<object | undefined> };
  readonly pushes: Pick<ActivePushes, "noteMounted">;
  readonly offerUploads: Pick<OfferUploads, "onMounted">;
  readonly quotas: Pick<Quotas, "allowsMount">;
  readonly askPeers: Pick<AskPeers, "near">;
};

/**
 * Adds a blob of one repository to another, without a second upload.
 * Durable when it resolves. `undefined` is not an error: the client uploads the blob instead.
 */
export async function mountBlob(
  deps: MountBlobDeps,
  { repo, digest, from: requestedSource, actor, caller, client }: MountBlobRequest,
  signal: AbortSignal,
): Promise<LinkedBlob | undefined> {
  const { metadata, blobs, residency, askPeers } = deps;
  expectPushable(deps.policy.current(), repo);
  residency.expectAllowed(repo);
  const isReadable = (source: RepositoryName): boolean => caller?.may("pull", source) ?? true;
  const isEligible = (source: RepositoryName): boolean => isReadable(source) && residency.allows(source, client);
  const from = requestedSource ?? (await findMountSource(metadata.reader, digest, isEligible)) ?? repo;
  if (!isReadable(from)) return undefined;
  if (from !== repo && !residency.allows(from, client)) {
    // Fall back to an upload: a barred source must fail neither a shared base layer nor a push into a barred repository.
    if (!residency.allows(repo, client) || !(await residency.isBarredFor(client, digest, from))) return undefined;
    residency.expectAllowed(from, client);
  }
  // The source's gate is checked, or a mount into a repository without security rules would expose a blocked blob.
  if (from !== repo && (await deps.gate.check("blob", from, digest)) !== undefined) return undefined;
  // A leaving node refuses mounts: no other node would have the link.
  if (metadata.writeGate.reason("leaving") !== undefined) return undefined;
  const isStored = async (reader: MetadataReader): Promise<boolean> =>
    !blobs.lost.has(digest) && (await reader.blobSize(digest)) !== undefined;
  const linkState = await linkStateOf(metadata.reader, from, digest);
  if (linkState === "removed" || linkState === "unverified") return undefined;
  const isLocal = linkState === "linked" && (await isStored(metadata.reader));
  const remote = isLocal ? undefined : (await askPeers.near(from, [digest], signal)).get(digest);
  const size = remote?.size ?? (await metadata.reader.blobSize(digest)) ?? 0;
  if (!(await deps.quotas.allowsMount(repo, { digest, size }))) return undefined;

  const { result: isMounted, token } = await metadata.transact(actor, async (transaction) => {
    const linkStateNow = await linkStateOf(transaction, from, digest);
    const isLinked = linkStateNow === "linked" || (linkStateNow === "unknown" && remote?.isLinked === true);
    const isLocalNow = await isStored(transaction);
    const isPinnedRemotely = remote?.isPinned(await purgeNoticedAt(transaction.view, digest)) === true;
    if (!isLinked || !(isLocalNow || isPinnedRemotely)) return false;
    if (isLocalNow) blobs.pins.pinIn(transaction, digest);
    // Peers query the node that stores the bytes. If that is another node, the link has to be replicated to it.
    if (isLocalNow) await transaction.linkBlob(repo, digest);
    else await transaction.set({ kind: "blob", repo, digest }, { kind: "linked" }, undefined, true);
    return true;
  });
  if (!isMounted) return undefined;
  deps.pushes.noteMounted(repo, digest);
  if (isLocal) deps.offerUploads.onMounted(repo, { digest, size });
  return { digest, token };
}
