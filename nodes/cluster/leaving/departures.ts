/**
 * Lets a member leave, or rejoin after it has left. Only the member itself can do either, so any other node forwards
 * the request over the peer link. Members trust each other: the node that receives the operator's request checks
 * permissions.
 */

import { type ClusterMember, isInCluster } from "../../../shared/cluster/member.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { RegistryError, retryableError } from "../../../shared/oci/errors.ts";
import type { DepartureRefusal, DepartureRequest, NodeInfo } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { askPeer, type CallFailure, type PeerCall } from "../membership/ask-members.ts";
import type { Drain } from "../membership/drain.ts";
import { isReadmitted } from "../membership/eviction.ts";
import type { Membership } from "../membership/membership.ts";
import { isReachable, type PeerDirectory } from "../membership/peer-directory.ts";
import type { RegionChecks } from "../region/region-checks.ts";
import { pause, withTimeout } from "../runtime/deadline.ts";
import type { ActivePushes } from "./active-pushes.ts";
import { LeaveCluster, type LeaveClusterDeps } from "./leave-cluster.ts";

/** How long a leaving node waits for its ops to reach other nodes, or for any progress with its blobs. */
const LEAVE_TIMEOUT_MS = 60_000;
/** How long a dry run waits to reach another member. */
const CHECK_TIMEOUT_MS = 5_000;
const HANDSHAKE_TIMEOUT_MS = 5_000;
const MEMBER_LIST_TIMEOUT_MS = 5_000;
const REJOIN_WAIT_MS = 20_000;
const REJOIN_RETRY_MS = 1_000;
const MEMBERS_ASKED_AT_ONCE = 16;

type DeparturesDeps = LeaveClusterDeps &
  Pick<Ports, "peers"> & {
    readonly config: Pick<NodeConfig, "routes" | "shutdownGrace">;
    readonly regionChecks: Pick<RegionChecks, "noticeLeftMs">;
    readonly ownInfo: () => NodeInfo;
    readonly membership: Pick<
      Membership,
      "hasLeft" | "rejoin" | "gossipAbout" | "members" | "digest" | "receiveGossip"
    >;
    readonly directory: Pick<PeerDirectory, "peer">;
    readonly drain: Pick<Drain, "endForRemoval" | "restore">;
    readonly knownTokens: { handOver(): Promise<void> };
    readonly pushes: Pick<ActivePushes, "waitUntilFinished">;
  };

type Departure = Omit<DepartureRequest, "node">;

export class Departures {
  readonly #deps: DeparturesDeps;
  readonly #leaveCluster: LeaveCluster;
  #activeLeaves = 0;
  /** Whether one of the active leaves has ended this node's drain. */
  #hasEndedDrain = false;

  constructor(deps: DeparturesDeps) {
    this.#deps = deps;
    this.#leaveCluster = new LeaveCluster(deps);
  }

  /** Whether this node is leaving or has left. True before writes are blocked, so clients are redirected first. */
  get isLeaving(): boolean {
    return this.#activeLeaves > 0 || this.#deps.metadata.writeGate.reason("leaving") !== undefined;
  }

  /** @throws {RegistryError} as `LeaveCluster.run` does, and when the member does not answer. */
  async run(member: ClusterMember, departure: Departure, signal: AbortSignal): Promise<void> {
    if (member.isSelf) return await this.#perform(departure, signal);
    const refusal = await this.#forward(member, departure, signal);
    if (refusal === undefined) return;
    const { isConflict, message, detail } = refusal;
    throw isConflict
      ? new RegistryError("UNSUPPORTED", detail, { status: 409, message })
      : retryableError(message, detail);
  }

  /** Answers `PeerCalls.depart`. */
  async answer({ node, ...departure }: DepartureRequest, signal: AbortSignal): Promise<DepartureRefusal | undefined> {
    const own = this.#deps.metadata.self.node;
    if (node !== own) throw new RegistryError("NAME_UNKNOWN", { node }, { message: `this is ${own}, not ${node}` });
    try {
      await this.#perform(departure, signal);
      return undefined;
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      return { isConflict: cause.status === 409, message: cause.message, detail: cause.detail };
    }
  }

  /**
   * Whether this node has left, and a member has admitted it since. No gossip reaches it, and no call either if it has
   * moved, so it asks the members for their lists.
   */
  async mayRejoin(signal: AbortSignal): Promise<boolean> {
    const { membership, metadata, peers, ownInfo, config } = this.#deps;
    if (!membership.hasLeft) return false;
    const isAdmitted = (): boolean => membership.gossipAbout(metadata.self.node).some(isReadmitted);
    const others = membership.members().filter(({ isSelf, status }) => !isSelf && isInCluster(status));
    await forEachConcurrently(others, MEMBERS_ASKED_AT_ONCE, async ({ node, address }) => {
      if (isAdmitted()) return;
      const target = { peers: peers(ownInfo), address: config.routes.get(node) ?? address };
      const mergeList: PeerCall<void> = async (link, deadline) => {
        const { node: answeredBy } = await link.handshake(ownInfo(), deadline);
        if (answeredBy !== node) return;
        const list = await link.compareMembers({ digest: membership.digest(), news: [] }, deadline);
        if (list !== undefined) membership.receiveGossip(node, list);
      };
      await askPeer(this.#deps, target, { timeoutMs: MEMBER_LIST_TIMEOUT_MS, signal }, mergeList);
    });
    return isAdmitted();
  }

  async #perform({ action, isForced = false }: Departure, signal: AbortSignal): Promise<void> {
    const { metadata, membership, drain, pushes, regionChecks, config, timers } = this.#deps;
    if (action === "rejoin") return await membership.rejoin();
    const options = { timeoutMs: action === "leave" ? LEAVE_TIMEOUT_MS : CHECK_TIMEOUT_MS, isForced };
    await this.#leaveCluster.expectPossible(options, signal);
    if (action === "check-leave") return;
    this.#activeLeaves += 1;
    try {
      // The health check fails from now on, and pushes keep coming until the load balancer has noticed.
      await pause(timers, regionChecks.noticeLeftMs(config.shutdownGrace.ms), signal);
      await pushes.waitUntilFinished(signal);
      signal.throwIfAborted();
      // A node that has left writes nothing, so its drain ends beforehand.
      if (await drain.endForRemoval(metadata.self.node, metadata.self.node)) this.#hasEndedDrain = true;
      await this.#deps.knownTokens.handOver();
      await this.#leaveCluster.run(options, signal);
    } finally {
      this.#activeLeaves -= 1;
      await this.#restoreDrain();
    }
  }

  /** Puts the drain back if the node stays, once no caller tries to leave. */
  async #restoreDrain(): Promise<void> {
    if (this.#activeLeaves > 0 || !this.#hasEndedDrain) return;
    this.#hasEndedDrain = false;
    if (!this.#deps.membership.hasLeft) await this.#deps.drain.restore();
  }

  async #forward(
    member: ClusterMember,
    departure: Departure,
    signal: AbortSignal,
    sinceMs = this.#deps.clock.monotonicMs(),
  ): Promise<DepartureRefusal | undefined> {
    const { node, address } = member;
    const { action } = departure;
    const { peers, ownInfo, directory, config, clock, timers, membership } = this.#deps;
    const peer = directory.peer(node);
    // Use a separate connection: the peer directory closes its own as soon as the member has left.
    const target = {
      peers: peers(ownInfo),
      address: peer !== undefined && isReachable(peer) ? peer.address : (config.routes.get(node) ?? address),
    };
    const { answer, failure } = await askPeer(this.#deps, target, { signal }, async (link) => {
      await withTimeout(
        timers,
        HANDSHAKE_TIMEOUT_MS,
        async (deadline) => await link.handshake(ownInfo(), deadline),
        signal,
      );
      // No gossip reaches a node that has left, and it refuses writes until it knows of its admission.
      if (action === "rejoin") await link.gossip(membership.gossipAbout(node), signal);
      return await link.depart({ node, ...departure }, signal);
    });
    if (failure === undefined) return answer;
    signal.throwIfAborted();
    // A pod that has just started may lack its DNS name. And on an empty disk, a node refuses every call until it has
    // joined the trust domain, which it may only now do.
    const mayRetry = action === "rejoin" && clock.monotonicMs() < sinceMs + REJOIN_WAIT_MS;
    if (!mayRetry) return refusalForFailure(member, action, failure);
    await timers.sleep(REJOIN_RETRY_MS, signal);
    return await this.#forward(member, departure, signal, sinceMs);
  }
}

function refusalForFailure(
  { node, status }: Pick<ClusterMember, "node" | "status">,
  action: DepartureRequest["action"],
  { reason, error }: CallFailure,
): DepartureRefusal {
  const problem = reason === "refused" ? `refuses the request: ${error.message}` : "does not answer";
  if (action === "rejoin") {
    const detail = {
      node,
      status: "left",
      hint: "restart its process, then admit it again; if it has moved, ask it directly with --server",
    };
    return { isConflict: true, message: `${node} has left, and ${problem}`, detail };
  }
  if (action === "check-leave" && reason === "refused") {
    const hint = "a node of an earlier release has no such check; upgrade it, or try the leave itself";
    return { isConflict: false, message: `${node} cannot check its leave: ${error.message}`, detail: { node, hint } };
  }
  // The "left" status may be stale: the node may have rejoined during a partition, and hold the only copy of pushes.
  const hint =
    status === "left"
      ? "it has left earlier, so there is nothing to do unless it has rejoined unseen; to be sure, start it and try again"
      : "try again, or ask it directly with --server; a node that is lost cannot leave: evict it";
  return { isConflict: false, message: `${node} ${problem}`, detail: { node, hint } };
}
