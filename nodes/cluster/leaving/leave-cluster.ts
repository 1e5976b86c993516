/**
 * Removes this node from the cluster permanently. The node blocks writes, delivers its events, waits until its ops are
 * durable in every reachable region and every blob has another holder, announces the leave, and keeps answering probes
 * briefly. A restart neither leaves the cluster nor undoes a leave. If the hand-over stalls, the node resumes normal
 * service, and the next attempt reuses the progress.
 */

import type { NodeId, Origin, Region } from "../../../shared/cluster/identity.ts";
import { type ClusterMember, isBelievedAlive } from "../../../shared/cluster/member.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { formatSize, pluralize } from "../../../shared/format.ts";
import { RegistryError, retryableError } from "../../../shared/oci/errors.ts";
import { caveatsOf } from "../../../shared/policy/analysis.ts";
import { describeUnsatisfiable, writeConcernLost } from "../../../shared/policy/unsatisfiable-rules.ts";
import type { Ports } from "../../ports/ports.ts";
import { Ring } from "../../protocol/placement.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { QuarantinedOrigin } from "../../storage/replication/quarantine.ts";
import type { BucketNeighbours } from "../bucket/bucket-neighbours.ts";
import { askReport } from "../membership/ask-report.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { areHistoriesHandedOver } from "../replication/copy-histories.ts";
import { syncBarrier } from "../replication/sync-barrier.ts";
import { unlessAborted, withTimeout } from "../runtime/deadline.ts";
import type { KeyRing } from "../secrets/key-ring.ts";
import type { Webhooks } from "../webhooks/webhooks.ts";
import { HandOverBlobs } from "./hand-over-blobs.ts";
import { HandOverPolicy, type HandOverPolicyDeps } from "./hand-over-policy.ts";

const CALL_TIMEOUT_MS = 1_000;
const BARRIER_TIMEOUT_MS = 5_000;
const POLL_PERIOD_MS = 250;
/** How long this node still answers probes from members that have not received the leave announcement. */
const LINGER_MS = 1_000;
const NO_PEERS_MESSAGE = "no other node can be reached";

export type LeaveClusterDeps = Pick<HandOverPolicyDeps, "policy" | "store"> &
  Pick<Ports, "clock" | "timers"> & {
    readonly metadata: Metadata;
    readonly keyRing: Pick<KeyRing, "isHandedOver" | "eraseAfterLeave">;
    readonly blobs: Pick<Blobs, "reconcile" | "orphaned" | "readableSize">;
    readonly bucketNeighbours: Pick<BucketNeighbours, "bucket" | "checked">;
    readonly directory: Pick<PeerDirectory, "reachable" | "peers">;
    readonly membership: Pick<Membership, "members" | "announceLeave" | "hasLeft">;
    readonly webhooks: Pick<Webhooks, "awaitDeliveries">;
    readonly findLosses: (alsoLeaving: readonly NodeId[]) => readonly string[];
  };

/** `isForced` accepts the losses that `findLosses` names. It overrides no other check. */
export type LeaveOptions = { readonly timeoutMs: number; readonly isForced: boolean };

export class LeaveCluster {
  readonly #deps: LeaveClusterDeps;
  #leaving: Promise<void> | undefined;

  constructor(deps: LeaveClusterDeps) {
    this.#deps = deps;
  }

  /**
   * Checks the preconditions without affecting clients, for a leave and for its dry run. Waits up to `timeoutMs` to
   * reach another member, if any.
   * @throws {RegistryError} as `run` does; `UNSUPPORTED` (409) also if something would be lost with this node.
   */
  async expectPossible({ timeoutMs, isForced }: LeaveOptions, signal: AbortSignal): Promise<void> {
    const { membership, metadata, clock, timers } = this.#deps;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    for (;;) {
      if (membership.hasLeft) return await this.#deps.keyRing.eraseAfterLeave();
      this.#assertWriteConcernSatisfiable();
      if (this.#remainingPeers().length > 0) break;
      if (this.#unreachableMembers().length === 0 || clock.monotonicMs() >= deadlineMs) {
        throw retryLaterError(NO_PEERS_MESSAGE);
      }
      await timers.sleep(POLL_PERIOD_MS, signal);
    }
    await new HandOverPolicy(this.#deps).expectPlaceable(metadata.reader.blobs(), this.#otherRegions(), signal);
    if (!isForced) this.#assertNothingLost();
  }

  /**
   * Leaves the cluster. When it resolves, the node may be switched off. A further call while the node leaves, or after,
   * gets the same outcome.
   * @throws {RegistryError} `UNAVAILABLE` when the hand-over makes no progress for `timeoutMs`, or no peer is reachable;
   * `UNSUPPORTED` (409) when a rule of the policy needs this node, or it was admitted again meanwhile.
   */
  async run(options: LeaveOptions, signal: AbortSignal): Promise<void> {
    const isFirst = this.#leaving === undefined;
    this.#leaving ??= this.#leave(options, signal).finally(() => {
      this.#leaving = undefined;
    });
    try {
      await this.#leaving;
    } catch (cause) {
      // The shared attempt may have failed only because its first caller aborted, so retry for this one.
      if (isFirst || signal.aborted || cause instanceof RegistryError) throw cause;
      await this.run(options, signal);
    }
  }

  async #leave(options: LeaveOptions, signal: AbortSignal): Promise<void> {
    const { metadata, membership, timers } = this.#deps;
    if (membership.hasLeft) return;
    const { writeGate } = metadata;
    this.#assertWriteConcernSatisfiable();
    writeGate.hold("leaving", "it is leaving the cluster");
    try {
      await this.#finishWrites(options.timeoutMs, signal);
      await this.#deliverEvents(options, signal);
      // Later ops need no hand-over: other nodes write them, and so hold them.
      await this.#handOver(metadata.versionVector(), options, signal);
      await membership.announceLeave();
    } catch (cause) {
      writeGate.lift("leaving");
      throw cause;
    }
    // From here on the node has left, even if its caller has aborted.
    await timers.sleep(LINGER_MS);
    this.#assertNotReadmitted();
    await this.#deps.keyRing.eraseAfterLeave();
  }

  /** A node that was admitted again takes pushes, which would be lost if its caller switched it off. */
  #assertNotReadmitted(): void {
    if (this.#deps.membership.hasLeft) return;
    const message = "this node was admitted again while it left, and stays in the cluster";
    throw new RegistryError("UNSUPPORTED", undefined, { status: 409, message });
  }

  /** Waits for in-flight commits: they will be acknowledged, but enter the version vector only after fsync. */
  async #finishWrites(timeoutMs: number, signal: AbortSignal): Promise<void> {
    const { metadata, timers } = this.#deps;
    const finish = async (deadline: AbortSignal): Promise<void> => {
      try {
        await unlessAborted(metadata.settled(), deadline);
      } catch (cause) {
        throw deadline.aborted && !signal.aborted
          ? retryLaterError("its disk has not finished the last writes")
          : cause;
      }
    };
    await withTimeout(timers, timeoutMs, finish, signal);
  }

  /** Only the node where an event happened sends it, so no other node would. @throws {RegistryError} `UNAVAILABLE` */
  async #deliverEvents({ timeoutMs, isForced }: LeaveOptions, signal: AbortSignal): Promise<void> {
    const [behind] = await this.#deps.webhooks.awaitDeliveries({ timeoutMs, skipsFailing: isForced }, signal);
    if (behind === undefined || isForced) return;
    const reason = behind.error === undefined ? "" : ` (${behind.error})`;
    throw retryLaterError(`events still wait for webhook ${behind.endpoint}${reason}`);
  }

  /** Any progress with a blob moves the deadline to `timeoutMs` later. @throws {RegistryError} `UNAVAILABLE` */
  async #handOver(
    requiredOps: VersionVector,
    { timeoutMs, isForced }: LeaveOptions,
    signal: AbortSignal,
  ): Promise<void> {
    const { metadata, blobs, clock, timers } = this.#deps;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const directory = { reachable: () => this.#remainingPeers() };
    const handOver = new HandOverBlobs({
      reader: metadata.reader,
      blobs,
      membership: this.#deps.membership,
      rules: new HandOverPolicy(this.#deps),
      listInBucket: () => this.#listInBucket(signal),
      directory,
      clock,
      timers,
    });
    try {
      for (let why = await this.#findBlocker(requiredOps, handOver, isForced, signal); why !== undefined;) {
        // After an abort, the calls failed because of the signal, so `why` says nothing about the peers.
        signal.throwIfAborted();
        const giveUpAtMs = Math.max(deadlineMs, handOver.lastProgressAtMs + timeoutMs);
        if (clock.monotonicMs() >= giveUpAtMs) throw retryLaterError(why);
        await timers.sleep(POLL_PERIOD_MS, signal);
        why = await this.#findBlocker(requiredOps, handOver, isForced, signal);
      }
    } finally {
      await handOver.close();
    }
  }

  /** The last node on a bucket also hands over the layers that images need below the prefixes of absent neighbours. */
  async *#listInBucket(signal: AbortSignal): AsyncGenerator<SizedBlob, void> {
    const { metadata, bucketNeighbours } = this.#deps;
    const neighbours = await bucketNeighbours.checked();
    const members = new Set(neighbours.flatMap(({ node, isMember }) => (isMember ? node : [])));
    for (const peer of this.#remainingPeers().filter(({ nodeInfo }) => members.has(nodeInfo.node))) {
      const report = await askReport(this.#deps, peer, { timeoutMs: CALL_TIMEOUT_MS, signal }, "brief");
      if (report?.isLeaving === false) return;
    }
    for (const { prefix } of neighbours) {
      for await (const { kind, digest, size } of bucketNeighbours.bucket?.list(prefix) ?? []) {
        if (kind !== "blob" || digest === undefined) continue;
        if ((await metadata.reader.repositoryOfBlob(digest)) !== undefined) yield { digest, size };
      }
    }
  }

  /** Advances the hand-over and returns what blocks it, if anything. Ops go first: they name the large manifests. */
  async #findBlocker(
    requiredOps: VersionVector,
    handOver: HandOverBlobs,
    isForced: boolean,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const requests = this.#remainingPeers().map(async (member) => ({
      ...member.nodeInfo,
      report: await askReport(this.#deps, member, { timeoutMs: CALL_TIMEOUT_MS, signal }, "brief"),
    }));
    const reachable = await Promise.all(requests);
    if (reachable.length === 0) return NO_PEERS_MESSAGE;
    // Two nodes that leave concurrently must not rely on each other.
    const successors = reachable.filter(({ report }) => report?.isLeaving !== true);
    if (successors.length === 0) return "all nodes that can be reached are leaving too";
    // A node that does not answer may be leaving too.
    const possiblyLeaving = reachable.filter(({ report }) => report?.isLeaving !== false).map(({ node }) => node);
    this.#assertWriteConcernSatisfiable();
    const unmet = this.#writeConcernLost(possiblyLeaving);
    if (unmet !== undefined) return `other nodes may be leaving too: ${unmet}`;
    const [loss] = isForced ? [] : this.#deps.findLosses(possiblyLeaving);
    if (loss !== undefined) return this.#describeLosses([loss], possiblyLeaving);
    const upToDateRegions = new Set(
      successors.filter(({ report }) => report?.held.covers(requiredOps) === true).map(({ region }) => region),
    );
    const laggingRegions = new Set(successors.map(({ region }) => region)).difference(upToDateRegions);
    if (laggingRegions.size > 0) return `not all changes have reached ${[...laggingRegions].join(", ")} yet`;
    const upToDatePeers = this.#remainingPeers().filter(({ nodeInfo }) =>
      successors.some(({ node, report }) => node === nodeInfo.node && report?.held.covers(requiredOps) === true),
    );
    if (!(await areHistoriesHandedOver(this.#deps, upToDatePeers, signal))) {
      return "no other node has the histories of tags yet; if this lasts, run meridian status";
    }
    if (!(await this.#deps.keyRing.isHandedOver(upToDatePeers, signal))) {
      return "no other node has stored the keys of all secrets and logins yet";
    }
    const strandedOrigin = this.#findUnreplicatedQuarantine(successors);
    if (strandedOrigin !== undefined) {
      const gone = `if it is gone for good, meridian release ${strandedOrigin} merges them`;
      return `changes of origin ${strandedOrigin} are held back here, and its node cannot be reached, or leaves; ${gone}`;
    }
    for (const { node, report } of successors) handOver.noteJobs(node, report?.keepJobs ?? []);
    await handOver.advance(signal);
    const unresponsive = await this.#skipBarredBlobs(handOver, signal);
    if (unresponsive.length > 0) {
      return `no other node may hold some unreferenced blobs, and it is not known whether images on ${unresponsive.join(", ")} need them`;
    }
    if (!handOver.isComplete) {
      const { blobs, bytes } = handOver.pending;
      const unreachable = this.#unreachableMembers();
      const note = unreachable.length === 0 ? "" : ` (${unreachable.join(", ")} cannot be reached)`;
      return `not yet verified on any other node: ${pluralize(blobs, "blob")}, ${formatSize(bytes)}${note}`;
    }
    // A delete whose commit failed was not replicated, yet may hide a large manifest that peers still need.
    const isInDoubt = this.#deps.metadata.failedBatch()?.hasDeletes === true;
    return isInDoubt ? "its disk has failed during a delete, so restart it first" : undefined;
  }

  #assertNothingLost(): void {
    const losses = this.#deps.findLosses([]);
    if (losses.length === 0) return;
    const message = this.#describeLosses(losses, []);
    const hint = "first set that up on a node that stays, or repair the webhook; --force accepts the loss";
    throw new RegistryError("UNSUPPORTED", { losses, hint }, { status: 409, message });
  }

  #describeLosses(losses: readonly string[], others: readonly NodeId[]): string {
    const leaving = [this.#deps.metadata.self.node, ...others];
    return `without ${leaving.join(", ")}, the cluster would lose ${losses.join("; and ")}`;
  }

  #assertWriteConcernSatisfiable(): void {
    const message = this.#writeConcernLost([]);
    if (message === undefined) return;
    const hint = "lower the rule's writeConcern, or add a node first; this node stays until then";
    throw new RegistryError("UNSUPPORTED", { hint }, { status: 409, message });
  }

  /** Describes a write concern that becomes unsatisfiable if this node leaves in addition to `others`. */
  #writeConcernLost(others: readonly NodeId[]): string | undefined {
    const { metadata, membership, policy } = this.#deps;
    const regionsWithout = (gone: readonly NodeId[]): readonly Region[] =>
      new Ring(membership.members().filter(({ node }) => !gone.includes(node))).regions;
    const leaving = [metadata.self.node, ...others];
    const lost = writeConcernLost(policy.current(), regionsWithout(others), regionsWithout(leaving));
    const [caveat] = caveatsOf(lost, "replication", "write concerns that would lack a region");
    const problem = lost.found.map(describeUnsatisfiable)[0] ?? caveat?.message;
    return problem === undefined ? undefined : `without ${leaving.join(", ")}, ${problem}`;
  }

  /** Skips unreferenced blobs that no other member may hold. Returns the members that must answer first. */
  async #skipBarredBlobs(handOver: HandOverBlobs, signal: AbortSignal): Promise<readonly NodeId[]> {
    const barred = async () => await handOver.barredFrom(this.#otherRegions());
    if ((await barred()).length === 0) return [];
    const unresponsive = await syncBarrier(this.#deps, BARRIER_TIMEOUT_MS, signal);
    // Check again, because the barrier may have brought a manifest or a policy.
    if (unresponsive.length === 0) for (const digest of await barred()) handOver.drop(digest);
    return unresponsive;
  }

  #otherRegions(): readonly Region[] {
    const { directory, membership } = this.#deps;
    return [...new Set(otherMembers(directory, membership).map(({ region }) => region))];
  }

  #unreachableMembers(): readonly NodeId[] {
    const { directory, membership } = this.#deps;
    const reached = new Set(this.#remainingPeers().map(({ nodeInfo }) => nodeInfo.node));
    return otherMembers(directory, membership).flatMap(({ node }) => (reached.has(node) ? [] : node));
  }

  /** Returns an origin whose quarantined ops may exist only here. They are safe if a successor is that origin's node. */
  #findUnreplicatedQuarantine(successors: readonly { readonly origin: Origin }[]): Origin | undefined {
    const isReplicated = ({ origin }: QuarantinedOrigin): boolean => successors.some((one) => one.origin === origin);
    return this.#deps.metadata.quarantined().find((entry) => entry.upto >= entry.at && !isReplicated(entry))?.origin;
  }

  /** Returns the reachable peers that stay. An evicted one may still answer, but its data will be discarded. */
  #remainingPeers(): readonly ReachablePeer[] {
    const { directory, membership } = this.#deps;
    const isStaying = ({ status }: ClusterMember): boolean => isBelievedAlive(status);
    const staying = new Set(
      membership
        .members()
        .filter(isStaying)
        .map(({ node }) => node),
    );
    return directory.reachable().filter(({ nodeInfo }) => staying.has(nodeInfo.node));
  }
}

function retryLaterError(why: string): RegistryError {
  const message = `${why}; this node stays in the cluster; try again, and it continues where it stopped`;
  return retryableError(message, { why });
}
