/**
 * Hands a leaving node's data over to peers: its blobs, and manifests too large to be inlined in their op. For each,
 * a node that stays must promise to keep it; it fetches a copy if it has none. That another node merely *has* it
 * is not enough: its copy may be corrupt, and two nodes may leave at once and each rely on the other. So a node hashes
 * what it promises, and never promises while it is leaving itself (`keep-promises.ts`).
 *
 * Blobs that no manifest names are handed over too. Skipping those would need confirmation from every member: one that
 * is down or partitioned may have accepted a manifest because this node had its layers. `undelete` needs them as well.
 * Only those that the policy bars from all other members stay behind, once every member has answered a sync barrier.
 *
 * The new holders pull the bytes by ordinary transfers; this node pushes nothing. So a hand-over that is not
 * finished in time continues in the background, and the next attempt to leave finds less to do.
 */

import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { totalSize } from "../../../shared/collections/total-size.ts";
import { DIGESTS_PER_CALL_MAX, HANDOVER_QUEUE_MAX, MANIFEST_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { BlobFound, KeepJob } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { askPeer, type CallFailure, type PeerCall } from "../membership/ask-members.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { searchHolders } from "../membership/search-holders.ts";
import { stalledMs } from "../placement/keep-progress.ts";
import type { HandOverPolicy } from "./hand-over-policy.ts";

const CALL_TIMEOUT_MS = 2_000;
/** Time after which a node that makes no progress is skipped: its disk may be full. */
const REPLICA_TIMEOUT_MS = 20_000;

export type HandOverBlobsDeps = Pick<Ports, "clock" | "timers"> & {
  readonly reader: Pick<MetadataReader, "blobs" | "repositoryOfBlob" | "largeManifests">;
  readonly blobs: Pick<Blobs, "reconcile" | "orphaned" | "readableSize">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly membership: Pick<Membership, "members">;
  readonly rules: HandOverPolicy;
  /** Lists further blobs that only this node can read. */
  readonly listInBucket: () => AsyncIterable<LocalBlob>;
};

type LocalBlob = { readonly digest: Digest; readonly size: number; readonly isManifest?: true };

export class HandOverBlobs {
  /** The monotonic time at which a node last promised to keep something, or advanced towards that. */
  lastProgressAtMs = Number.NEGATIVE_INFINITY;
  readonly #deps: HandOverBlobsDeps;
  /** The blobs and manifests not yet examined. */
  readonly #batches: AsyncGenerator<readonly LocalBlob[], void>;
  /** The examined blobs and manifests that no remaining node has promised to keep. */
  readonly #pending = new Map<Digest, LocalBlob>();
  /** The monotonic time from which each node is skipped, unless it makes progress before. */
  readonly #promiseDeadlines = new Map<NodeId, number>();
  #isScanComplete = false;

  constructor(deps: HandOverBlobsDeps) {
    this.#deps = deps;
    this.#batches = batchesOf(listLocalBlobs(deps));
  }

  get isComplete(): boolean {
    return this.#isScanComplete && this.#pending.size === 0;
  }

  /** The count and size of the blobs that no other node has promised to keep yet. */
  get pending(): { readonly blobs: number; readonly bytes: number } {
    return { blobs: this.#pending.size, bytes: totalSize(this.#pending.values()) };
  }

  /** Offers the pending blobs to peers once, then those not yet examined. Resolves early when `signal` aborts. */
  async advance(signal: AbortSignal): Promise<void> {
    await this.#dropUnreadable();
    await this.#deps.rules.findFormerRepos(signal);
    const pending = [...this.#pending.values()];
    for (let at = 0; at < pending.length && !signal.aborted; at += DIGESTS_PER_CALL_MAX) {
      await this.#offerBatch(pending.slice(at, at + DIGESTS_PER_CALL_MAX), signal);
    }
    // Bound memory: promised blobs are dropped, and no more are pending than a peer can queue.
    while (!this.#isScanComplete && this.#pending.size < HANDOVER_QUEUE_MAX && !signal.aborted) {
      const { done, value: batch } = await this.#batches.next();
      this.#isScanComplete = done === true;
      if (batch === undefined) continue;
      for (const held of batch) this.#pending.set(held.digest, held);
      await this.#offerBatch(batch, signal);
    }
  }

  /**
   * Returns the pending blobs that the policy bars from all `regions`, the regions of the other members.
   * @throws {RegistryError} `UNSUPPORTED` (409) if an image needs one of them.
   */
  async barredFrom(regions: readonly Region[]): Promise<readonly Digest[]> {
    const barred: Digest[] = [];
    for (const held of this.#pending.values()) {
      if ((await this.#allowedAmong(regions, held))?.length !== 0) continue;
      await this.#deps.rules.expectUnneeded(held.digest, regions);
      barred.push(held.digest);
    }
    return barred;
  }

  /** Gives a node more time while it fetches or hashes a pending blob, which may take hours. */
  noteJobs(node: NodeId, jobs: readonly KeepJob[]): void {
    const progressAtMs = this.#deps.clock.monotonicMs() - stalledMs(jobs, this.#pending);
    this.lastProgressAtMs = Math.max(this.lastProgressAtMs, progressAtMs);
    const deadlineMs = this.#promiseDeadlines.get(node);
    if (deadlineMs === undefined) return;
    this.#promiseDeadlines.set(node, Math.max(deadlineMs, progressAtMs + REPLICA_TIMEOUT_MS));
  }

  /** Stops looking for a node to keep the blob. */
  drop(digest: Digest): void {
    this.#pending.delete(digest);
    this.#deps.rules.forget(digest);
  }

  async close(): Promise<void> {
    await this.#batches.return();
  }

  /** Skips unreadable blobs that are in no repository: a failing disk is a common reason to leave. */
  async #dropUnreadable(): Promise<void> {
    const { blobs, reader } = this.#deps;
    for (const { digest, isManifest } of this.#pending.values()) {
      if (isManifest === true || (await blobs.readableSize(digest)) !== undefined) continue;
      if ((await reader.repositoryOfBlob(digest)) === undefined) this.drop(digest);
    }
  }

  async #offerBatch(batch: readonly LocalBlob[], signal: AbortSignal): Promise<void> {
    const members = this.#deps.directory.reachable();
    if (members.length === 0) return;

    const query = { digests: digestsOf(batch), peers: members, timeoutMs: CALL_TIMEOUT_MS };
    const search = await searchHolders(this.#deps.timers, query, signal);
    for (const [member, reason] of search.unanswered) this.#noteFailure(member, reason);

    const regions = [...new Set(members.map(({ nodeInfo }) => nodeInfo.region))];
    const candidates = this.#candidatesAmong(members);
    const assignments = new Map<ReachablePeer, Digest[]>();
    for (const one of batch) {
      const allowed = (await this.#allowedAmong(regions, one)) ?? [];
      const isAllowed = ({ nodeInfo }: ReachablePeer): boolean => allowed.includes(nodeInfo.region);
      const holders = (search.holders.get(one.digest) ?? []).map(({ member }) => member).filter(isAllowed);
      const replica = await this.#chooseReplica(one, candidates.filter(isAllowed), holders);
      // A skipped node may only have been slow, so it is still asked to keep the blobs that it holds.
      for (const member of [replica, ...holders.filter((holder) => !candidates.includes(holder))]) {
        if (member !== undefined) assignments.getOrInsert(member, []).push(one.digest);
      }
    }
    await Promise.all([...assignments].map(async ([member, wanted]) => await this.#askToKeep(member, wanted, signal)));
  }

  async #allowedAmong(
    regions: readonly Region[],
    { digest, isManifest }: LocalBlob,
  ): Promise<readonly Region[] | undefined> {
    return isManifest === true ? regions : await this.#deps.rules.allowedAmong(regions, digest);
  }

  /** Prefers a node that holds the blob, then one that placement will assign it to, then one in this region. */
  async #chooseReplica(
    { digest, isManifest }: LocalBlob,
    candidates: readonly ReachablePeer[],
    holders: readonly ReachablePeer[],
  ): Promise<ReachablePeer | undefined> {
    const holding = candidates.filter((member) => holders.includes(member));
    // Every node fetches large manifests by itself. Asked to keep one that it does not have, it would store it as a
    // blob.
    if (holding.length > 0 || isManifest === true) return pickByDigest(holding, digest);

    const members = this.#deps.membership.members();
    const ownRegion = members.find(({ isSelf }) => isSelf)?.region;
    const regionNodes = members.filter(({ region }) => region === ownRegion).map(({ node }) => node);
    return pickByDigest(
      preferNodes(preferNodes(candidates, await this.#deps.rules.nextReplicas(digest)), regionNodes),
      digest,
    );
  }

  async #askToKeep(replica: ReachablePeer, digests: readonly Digest[], signal: AbortSignal): Promise<void> {
    const { node } = replica.nodeInfo;
    const keep: PeerCall<readonly BlobFound[]> = async (link, deadline) => await link.keep(digests, deadline);
    const { answer, failure } = await askPeer(this.#deps, replica, { timeoutMs: CALL_TIMEOUT_MS, signal }, keep);
    this.#noteFailure(replica, failure?.reason);
    const promised = digestsOf(answer ?? []);
    for (const digest of promised) this.drop(digest);
    const nowMs = this.#deps.clock.monotonicMs();
    if (promised.length === 0) return void this.#promiseDeadlines.getOrInsert(node, nowMs + REPLICA_TIMEOUT_MS);
    this.#promiseDeadlines.delete(node);
    this.lastProgressAtMs = nowMs;
  }

  /** Returns the nodes that are not being skipped, sorted by name. If all are skipped, all are retried. */
  #candidatesAmong(members: readonly ReachablePeer[]): readonly ReachablePeer[] {
    const nowMs = this.#deps.clock.monotonicMs();
    const isCandidate = ({ nodeInfo }: ReachablePeer): boolean =>
      nowMs < (this.#promiseDeadlines.get(nodeInfo.node) ?? Number.POSITIVE_INFINITY);
    if (!members.some(isCandidate)) this.#promiseDeadlines.clear();
    return members.filter(isCandidate).toSorted((left, right) => (left.nodeInfo.node < right.nodeInfo.node ? -1 : 1));
  }

  /** A node that refuses a call is skipped immediately. */
  #noteFailure({ nodeInfo }: ReachablePeer, reason: CallFailure["reason"] | undefined): void {
    if (reason === "refused") this.#promiseDeadlines.set(nodeInfo.node, Number.NEGATIVE_INFINITY);
  }
}

function preferNodes(members: readonly ReachablePeer[], nodes: readonly NodeId[]): readonly ReachablePeer[] {
  const preferred = members.filter(({ nodeInfo }) => nodes.includes(nodeInfo.node));
  return preferred.length > 0 ? preferred : members;
}

/** Picks by digest, which spreads the work evenly and is stable from round to round. */
function pickByDigest(members: readonly ReachablePeer[], digest: Digest): ReachablePeer | undefined {
  return members[Number.parseInt(digest.slice(-4), 16) % members.length];
}

function digestsOf(all: readonly { readonly digest: Digest }[]): readonly Digest[] {
  return all.map(({ digest }) => digest);
}

async function* listLocalBlobs({ reader, blobs, listInBucket }: HandOverBlobsDeps): AsyncGenerator<LocalBlob, void> {
  await blobs.reconcile();
  // List orphaned files (no metadata row, size unknown) first, because they may be indexed during the scan.
  yield* [...blobs.orphaned].map((digest) => ({ digest, size: 0 }));
  yield* reader.blobs();
  yield* listInBucket();
  for await (const manifest of reader.largeManifests(MANIFEST_INLINE_BYTES_MAX)) {
    yield { ...manifest, isManifest: true };
  }
}

async function* batchesOf(all: AsyncIterable<LocalBlob>): AsyncGenerator<readonly LocalBlob[], void> {
  let batch: LocalBlob[] = [];
  for await (const one of all) {
    batch.push(one);
    if (batch.length < DIGESTS_PER_CALL_MAX) continue;
    yield batch;
    batch = [];
  }
  if (batch.length > 0) yield batch;
}
