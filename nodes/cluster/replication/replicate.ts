import type { Origin, Region } from "../../../shared/cluster/identity.ts";
import { isBelievedAlive, isInCluster } from "../../../shared/cluster/member.ts";
import { VersionVector, vectorHash } from "../../../shared/crdt/version-vector.ts";
import { unreachable } from "../../../shared/invariant.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { LagFrom, NodeInfo, OpBatch, PublisherFrame, PullFrame, SubscriberFrame } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Timer } from "../../ports/timers.ts";
import { Replication } from "../../protocol/replication/replication.ts";
import type { ReplicationEffect, ReplicationInput } from "../../protocol/replication/replication-io.ts";
import { MESH_NODES_MAX, planSpread, type SpreadPeer } from "../../protocol/replication/spread.ts";
import type { Rate } from "../../protocol/token-bucket.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import { formerMembers, otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { Alarm } from "../runtime/alarm.ts";
import { Driver } from "../runtime/driver.ts";
import { withReaderTimeout } from "../runtime/reader-timeout.ts";
import { alignDelayMs } from "../runtime/schedule.ts";
import { Tasks } from "../runtime/tasks.ts";
import { BootstrapSlots } from "./bootstrap-slots.ts";
import { sizeOfChanges } from "./commit-received.ts";
import { CompareChains } from "./compare-chains.ts";
import { InboundStream, type InboundStreamDeps } from "./inbound-stream.ts";
import { LagMonitor } from "./lag-monitor.ts";
import { Publish } from "./publish.ts";
import { PullSession } from "./pull-session.ts";

export type ReplicateDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly directory: PeerDirectory;
  readonly membership: Pick<Membership, "members" | "onChanged">;
  /** Maximum rate at which each origin's ops are taken from streams; `RECEIVED_CHANGES_PER_SECOND` by default. */
  readonly receivedRate?: Rate | undefined;
  /** Called when a peer holds `head` ops of this node's own `origin`, and the local ones are fewer or different. */
  readonly onContradicted: (origin: Origin, head: number) => void;
};

const PULLS_SERVED_MAX = 8;
const GAUGES_PERIOD_MS = 1_000;
/** The debounce time for peer changes in a large cluster: the minimum, and the time per peer. */
const REFRESH_MS_MIN = 100;
const REFRESH_MS_PER_PEER = 2;
/** The fraction by which a round trip must change before the state machine is updated. */
const RTT_CHANGE_FRACTION = 0.1;
const PULL_RESULTS = { complete: "complete", broken: "failed", refused: "failed" } as const;

/**
 * Keeps this node's metadata in sync with its peers': subscribes to their streams, fills gaps by catch-up sessions
 * (pulls), and publishes this node's own ops. The `Replication` state machine makes the decisions. What a peer sent
 * goes through `Metadata.applyRemote`, and is acknowledged once it is durable.
 */
export class Replicate {
  readonly #deps: ReplicateDeps;
  readonly #machine: Replication;
  readonly #driver: Driver<ReplicationInput, ReplicationEffect>;
  readonly #publish: Publish;
  readonly #lag: LagMonitor;
  readonly #alarm: Alarm;
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  /** Peers by address, which is also their key in the machine; each node once. */
  readonly #peers = new Map<string, ReachablePeer>();
  /** The reachable peers as last reported to the state machine, so that only differences are dispatched. */
  readonly #reported = new Map<string, ReachablePeer>();
  readonly #streams = new Map<string, InboundStream>();
  readonly #chains: CompareChains;
  readonly #pulls = new Map<string, AbortController>();
  /** The cached hash of the version vector. */
  #hash: Uint8Array | undefined;
  /** The inputs of the current plan of streams and relays. */
  #planKey: string | undefined;
  #activeServedPulls = 0;
  readonly #bootstraps = new BootstrapSlots();
  #gaugesTimer: Timer | undefined;
  #refreshTimer: Timer | undefined;
  #stopListening: readonly (() => void)[] = [];

  constructor(deps: ReplicateDeps) {
    this.#deps = deps;
    this.#chains = new CompareChains({ ...deps, tasks: this.#tasks });
    this.#machine = new Replication(deps.metadata.self.origin, deps.metadata.versionVector(), deps.receivedRate);
    this.#lag = new LagMonitor(deps, this.#machine, this.#peers);
    this.#driver = new Driver(this.#machine, (effect) => this.#perform(effect));
    this.#alarm = new Alarm(deps, () => this.#dispatch({ kind: "woke", nowMs: this.#nowMs() }));
    const closedAgoMs = (origin: Origin): number | undefined => this.#machine.closedAgoMs(origin, this.#nowMs());
    this.#publish = new Publish({ ...deps, closedAgoMs });
  }

  start(): void {
    const { metadata, directory, membership } = this.#deps;
    this.#stopListening = [
      metadata.onCommitted((committed) => this.#onCommitted(committed)),
      directory.onChanged(() => this.#refreshSoon()),
      metadata.onQuarantineChanged(() => this.#reportQuarantined()),
      membership.onChanged(() => this.#refreshSoon()),
    ];
    this.#reportQuarantined();
    this.#onCommitted(metadata.versionVector());
    this.#refreshPeers();
    this.#setGauges();
  }

  /** Ends every stream, outbound or inbound; resolves when no commit is in flight. */
  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    for (const stopListening of this.#stopListening) stopListening();
    this.#alarm.cancel();
    this.#gaugesTimer?.cancel();
    this.#refreshTimer?.cancel();
    this.#publish.stop();
    for (const stream of this.#streams.values()) stream.end(this.#stopping.signal.reason);
    for (const controller of this.#pulls.values()) controller.abort(this.#stopping.signal.reason);
    await this.#tasks.ended();
  }

  /** Restarts all streams and pulls, because `metadata.self` has another origin. */
  rotateOrigin(): void {
    this.#dispatch({ kind: "origin-rotated", self: this.#deps.metadata.self.origin, nowMs: this.#nowMs() });
    this.#publish.endStreams();
  }

  publish(caller: NodeInfo, acks: AsyncIterable<SubscriberFrame>, signal: AbortSignal): AsyncIterable<PublisherFrame> {
    return this.#publish.frames(caller, acks, signal);
  }

  /** Serves a catch-up session. @throws {RegistryError} `TOOMANYREQUESTS`: the caller retries, here or elsewhere. */
  async *servePull(have: VersionVector, signal: AbortSignal): AsyncGenerator<PullFrame, void, void> {
    if (this.#activeServedPulls >= PULLS_SERVED_MAX) {
      throw new RegistryError("TOOMANYREQUESTS", { sessionsMax: PULLS_SERVED_MAX });
    }
    this.#activeServedPulls += 1;
    const session = { bytes: 0 };
    const release = (): void => {
      this.#activeServedPulls -= 1;
      this.#bootstraps.release(session);
    };
    const frames = this.#deps.metadata.missing(have);
    for await (const frame of withReaderTimeout(this.#deps, frames, release, {
      signal,
      stopping: this.#stopping.signal,
    })) {
      if (frame.kind === "live") this.#bootstraps.recordRead(session, sizeOfChanges(frame));
      yield frame;
    }
  }

  lag(): readonly LagFrom[] {
    return this.#lag.lag();
  }

  stalenessMs(): number {
    return this.#lag.stalenessMs();
  }

  #reportQuarantined(): void {
    const origins = this.#deps.metadata.quarantined().map(({ origin }) => origin);
    this.#dispatch({ kind: "quarantined", origins, nowMs: this.#nowMs() });
  }

  #dispatch(input: ReplicationInput): void {
    if (!this.#stopping.signal.aborted) this.#driver.dispatch(input);
  }

  #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  #onCommitted(committed: VersionVector): void {
    this.#hash = undefined;
    this.#chains.onCommitted(committed);
    this.#dispatch({ kind: "committed", held: committed, nowMs: this.#nowMs() });
  }

  /**
   * Refreshes at once in a small cluster. Debounces in a large one, where a mass start causes a change
   * for every pair of them. The wait grows with the peers, as does the cost of a new plan and of the streams it opens.
   */
  #refreshSoon(): void {
    if (this.#peers.size + 1 <= MESH_NODES_MAX) return this.#refreshPeers();
    const waitMs = Math.max(REFRESH_MS_MIN, this.#peers.size * REFRESH_MS_PER_PEER);
    this.#refreshTimer ??= this.#deps.timers.after(waitMs, () => {
      this.#refreshTimer = undefined;
      this.#refreshPeers();
    });
  }

  /** Reports the reachable peers and their round trips to the state machine. */
  #refreshPeers(): void {
    const nowMs = this.#nowMs();
    // Without its stalled link, the ops of a peer come through another.
    const usable = this.#deps.directory.reachable().filter(({ hasStalledCalls }) => hasStalledCalls !== true);
    const reachable = new Map(usable.map((member) => [member.address, member]));
    this.#replan([...reachable.values()], nowMs);
    for (const peer of this.#reported.keys()) {
      if (reachable.has(peer)) continue;
      this.#reported.delete(peer);
      this.#dispatch({ kind: "vanished", peer, nowMs });
    }
    for (const [peer, member] of reachable) {
      this.#peers.set(peer, member);
      this.#lag.addRegion(member.nodeInfo.region);
      const reported = this.#reported.get(peer);
      if (reported !== undefined && isUnchanged(reported, member)) continue;
      this.#reported.set(peer, member);
      const { origin, boot } = member.nodeInfo;
      this.#dispatch({ kind: "appeared", peer, origin, boot, roundTripMs: member.roundTripMs, nowMs });
    }
    this.#forgetOldAddresses(reachable, nowMs);
  }

  /** Forgets nodes' former addresses. Each one slows every change, and a container gets a new one at each start. */
  #forgetOldAddresses(reachable: ReadonlyMap<string, ReachablePeer>, nowMs: number): void {
    if (this.#peers.size === reachable.size) return;
    const members = this.#deps.membership.members().filter(({ status }) => isInCluster(status));
    const unreachableMembers = new Set(members.map(({ node }) => node));
    for (const { nodeInfo } of reachable.values()) unreachableMembers.delete(nodeInfo.node);
    for (const [peer, { nodeInfo }] of this.#peers) {
      if (reachable.has(peer) || unreachableMembers.has(nodeInfo.node)) continue;
      this.#peers.delete(peer);
      this.#dispatch({ kind: "forgotten", peer, nowMs });
    }
  }

  /** Recomputes which peers to stream from, but only if the members have changed, which is rare. */
  #replan(reachable: readonly ReachablePeer[], nowMs: number): void {
    const { membership, metadata } = this.#deps;
    const addresses = new Map<string, string>(reachable.map(({ nodeInfo, address }) => [nodeInfo.node, address]));
    const peers = membership
      .members()
      .filter(({ isSelf, status }) => !isSelf && isBelievedAlive(status))
      .map(({ node, region, origin, address }): SpreadPeer => {
        const reached = addresses.get(node);
        return { key: reached ?? address, node, region, origin, isReachable: reached !== undefined };
      });
    const planKey = peers.map(({ key, origin, isReachable }) => `${key} ${origin} ${isReachable}`).join();
    if (planKey === this.#planKey) return;
    this.#planKey = planKey;
    this.#dispatch({ kind: "planned", plan: planSpread(metadata.self, peers), nowMs });
  }

  #perform(effect: ReplicationEffect): void {
    switch (effect.kind) {
      case "follow":
        this.#spawnForPeer(effect.peer, async (member) => await this.#subscribe(member));
        return;
      case "unfollow":
        this.#streams.get(effect.peer)?.end(new Error("not followed any more"));
        this.#streams.delete(effect.peer);
        return;
      case "apply":
        this.#apply(effect.peer, effect.batch);
        return;
      case "want":
        this.#sendWanted(effect.peer);
        return;
      case "ask":
        this.#streams.get(effect.peer)?.send({ kind: "ask" });
        return;
      case "slow":
        this.#throttle(effect);
        return;
      case "ack":
        this.#sendAck(effect.peer);
        return;
      case "pull":
        this.#spawnForPeer(effect.peer, async (member) => await this.#pull(member));
        return;
      case "cancel":
        this.#pulls.get(effect.peer)?.abort(new Error("the pull is cancelled"));
        this.#pulls.delete(effect.peer);
        return;
      case "wake":
        this.#alarm.setTo(effect.atMs);
        return;
      case "contradict":
        this.#tasks.begin(async () => await this.#checkRollback(effect.origin, effect.seq));
        return;
      default:
        unreachable(effect);
    }
  }

  /** Rechecks a suspected rollback. The state machine knows only finished commits; one in flight may explain the op. */
  async #checkRollback(origin: Origin, seq: number): Promise<void> {
    const { metadata, onContradicted } = this.#deps;
    const check = (): void => {
      if (seq > metadata.ownHead() && !this.#stopping.signal.aborted) onContradicted(origin, seq);
    };
    if (seq > metadata.ownHead()) return check();
    try {
      await metadata.settled(check);
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
    }
  }

  #spawnForPeer(peer: string, work: (member: ReachablePeer) => Promise<void>): void {
    const member = this.#peers.get(peer);
    if (member !== undefined) this.#tasks.begin(async () => await work(member));
  }

  #sendWanted(peer: string): void {
    const { metadata } = this.#deps;
    const wanted = this.#machine.wantedFrom(peer).map((origin) => ({ origin, after: metadata.upto(origin) }));
    this.#streams.get(peer)?.send({ kind: "want", wanted });
  }

  #sendAck(peer: string): void {
    const { metadata } = this.#deps;
    const wanted = this.#machine.wantedFrom(peer).map((origin) => [origin, metadata.upto(origin)] as const);
    this.#streams.get(peer)?.send({ kind: "ack", held: VersionVector.upto(wanted) });
  }

  async #subscribe(member: ReachablePeer): Promise<void> {
    const peer = member.address;
    const stream = new InboundStream(this.#streamDeps(), member);
    this.#streams.set(peer, stream);
    this.#countStreams();
    this.#sendWanted(peer);
    this.#sendAck(peer);

    const end = await stream.read();

    // If the stream was taken out of the map, the state machine has ended it and has decided what follows.
    const hasEndedByItself = this.#streams.get(peer) === stream;
    if (hasEndedByItself) this.#streams.delete(peer);
    this.#countStreams();
    if (!hasEndedByItself) return;
    const nowMs = this.#nowMs();
    if (end === "refused") this.#dispatch({ kind: "refused", peer, origin: member.nodeInfo.origin, nowMs });
    else this.#dispatch({ kind: "ended", peer, nowMs });
    if (end === "broken") {
      this.#deps.directory.probeCalls(peer);
      this.#deps.directory.reportBroken(peer);
    }
  }

  #streamDeps(): InboundStreamDeps {
    return {
      ...this.#deps,
      dispatch: (input) => this.#dispatch(input),
      ownHash: () => this.#ownHash(),
      chains: this.#chains,
    };
  }

  #apply(peer: string, batch: OpBatch): void {
    const stream = this.#streams.get(peer);
    if (stream === undefined) return;
    this.#tasks.begin(async () => {
      const outcome = await stream.apply(batch);
      if (outcome === "merged") this.#lag.observe(batch, this.#regionOf(batch.origin));
      if (outcome === "refused") this.#dispatch({ kind: "refused", peer, origin: batch.origin, nowMs: this.#nowMs() });
    });
  }

  #throttle({ peer, origin, untilMs }: ReplicationEffect & { readonly kind: "slow" }): void {
    this.#streams.get(peer)?.throttle(untilMs);
    const source = this.#regionOf(origin);
    if (source !== undefined) this.#deps.telemetry.count("meridian_replication_slowed_total", { source });
  }

  #ownHash(): Uint8Array {
    this.#hash ??= vectorHash(this.#deps.metadata.versionVector());
    return this.#hash;
  }

  async #pull(member: ReachablePeer): Promise<void> {
    const peer = member.address;
    const controller = new AbortController();
    this.#pulls.set(peer, controller);

    const isHeldElsewhere = (): boolean => this.#machine.isHeldElsewhere(peer);
    const outcome = await new PullSession({ ...this.#deps, isHeldElsewhere }, member, controller).run();

    const source = member.nodeInfo.region;
    const result = controller.signal.aborted ? "aborted" : PULL_RESULTS[outcome];
    this.#deps.telemetry.count("meridian_replication_pulls_total", { source, result });
    if (this.#pulls.get(peer) !== controller) return;
    this.#pulls.delete(peer);
    this.#dispatch({ kind: "pulled", peer, outcome, nowMs: this.#nowMs() });
  }

  #regionOf(origin: Origin): Region | undefined {
    return this.#peers.values().find(({ nodeInfo }) => nodeInfo.origin === origin)?.nodeInfo.region;
  }

  #countStreams(): void {
    this.#deps.telemetry.set("meridian_replication_streams", { direction: "subscribing" }, this.#streams.size);
  }

  /** Runs every second: lag grows while nothing happens, and distances change without any change of reachability. */
  #setGauges(): void {
    const { clock, timers, directory, membership } = this.#deps;
    this.#lag.setGauges();
    const members = otherMembers(directory, membership);
    const reachable = new Set(directory.reachable().map(({ nodeInfo }) => nodeInfo.node));
    this.#publish.trackSubscribers(members.filter(({ node }) => !reachable.has(node)));
    this.#publish.setGauges(formerMembers(membership), reachable);
    this.#refreshPeers();
    this.#gaugesTimer = timers.after(alignDelayMs(clock, GAUGES_PERIOD_MS), () => this.#setGauges());
  }
}

/** Whether the peer is the same process, with about the same round trip. */
function isUnchanged(reported: ReachablePeer, now: ReachablePeer): boolean {
  const isSameProcess =
    reported.nodeInfo.origin === now.nodeInfo.origin && reported.nodeInfo.boot === now.nodeInfo.boot;
  return (
    isSameProcess && Math.abs(now.roundTripMs - reported.roundTripMs) <= RTT_CHANGE_FRACTION * reported.roundTripMs
  );
}
