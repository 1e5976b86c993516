import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import { decodeOp } from "../../../shared/crdt/change.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import type { Version } from "../../../shared/crdt/register.ts";
import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { unlessThrows } from "../../../shared/unless.ts";
import type { LagFrom, OpBatch } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Replication } from "../../protocol/replication/replication.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { Peer, PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";

type LagMonitorDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "self">;
  readonly directory: PeerDirectory;
  readonly membership: Pick<Membership, "members">;
};

const STALENESS_TTL_MS = 10;

/** Measures how far this node's metadata is behind that of the other members. */
export class LagMonitor {
  readonly #deps: LagMonitorDeps;
  readonly #machine: Replication;
  readonly #peers: ReadonlyMap<string, ReachablePeer>;
  /** Regions of all peers since the start. */
  readonly #regions = new Set<string>();
  /** Since when each other member has been known in this process. */
  #firstSeenAtMs = new Map<NodeId, number>();
  /** The cached staleness. Minus infinity in a cluster of one node. */
  #staleness = { atMs: Number.NEGATIVE_INFINITY, ageMs: Number.NEGATIVE_INFINITY };

  /** `peers` is a live map by address, which is also the state machine's key. */
  constructor(deps: LagMonitorDeps, machine: Replication, peers: ReadonlyMap<string, ReachablePeer>) {
    this.#deps = deps;
    this.#machine = machine;
    this.#peers = peers;
  }

  /** Returns the replication lag behind each other member: pending ops, and time. */
  lag(): readonly LagFrom[] {
    const { directory, membership } = this.#deps;
    const nowMs = this.#deps.clock.monotonicMs();
    const lagByNode = new Map(this.#machine.lag(nowMs).map((lag) => [this.#peers.get(lag.peer)?.nodeInfo.node, lag]));
    const members = otherMembers(directory, membership);
    this.#firstSeenAtMs = new Map(members.map(({ node }) => [node, this.#firstSeenAtMs.get(node) ?? nowMs]));
    return members.map(({ node, region, origin }) => {
      const { isReachable, pendingOps, lagMs } = lagByNode.get(node) ?? {
        // The member has not answered since this process started.
        isReachable: false,
        pendingOps: 0,
        lagMs: this.#machine.lagMs({ origin, pendingOps: 0, sinceMs: this.#firstSeenAtMs.get(node) ?? nowMs }, nowMs),
      };
      return { source: node, region, isReachable, pendingOps, lagMs };
    });
  }

  /**
   * Returns the staleness bound: all older writes of any node have been applied here. Infinite until each node has
   * confirmed its ops since this start, because this node's downtime is unknown. Every tag read needs the value, so it
   * is cached for a few milliseconds and advanced with the clock, which is the worst case.
   */
  stalenessMs(): number {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs - this.#staleness.atMs >= STALENESS_TTL_MS) {
      const members = this.#deps.membership.members();
      const others = members.filter(({ isSelf, status }) => !isSelf && isInCluster(status));
      const ages = others.map(({ origin }) => this.#machine.closedAgoMs(origin, nowMs) ?? Number.POSITIVE_INFINITY);
      // The first peer gossips all other members, unless it is new itself. So expect one member for each seed.
      const seeds = this.#deps.directory.seeds();
      // A seed that has only made inbound calls may disappear before it enters the member list.
      const isMember = ({ nodeInfo }: Peer): boolean => members.some(({ node }) => node === nodeInfo?.node);
      const isAnyUnknown = members.length <= seeds.length && (members.length <= 1 || !seeds.every(isMember));
      this.#staleness = { atMs: nowMs, ageMs: isAnyUnknown ? Number.POSITIVE_INFINITY : Math.max(...ages) };
    }
    return Math.max(0, this.#staleness.ageMs + nowMs - this.#staleness.atMs);
  }

  addRegion(region: Region): void {
    this.#regions.add(region);
  }

  setGauges(): void {
    const { telemetry, metadata, directory, membership } = this.#deps;
    const ownRegion = metadata.self.region;
    for (const { region } of otherMembers(directory, membership)) this.#regions.add(region);
    const byRegion = Map.groupBy(this.lag(), ({ region }): string => region);
    // Includes regions without a peer: otherwise the gauges would keep their last values.
    for (const region of this.#regions) {
      const nodes = byRegion.get(region) ?? [];
      const worstMs = Math.max(0, ...nodes.map(({ lagMs }) => lagMs));
      telemetry.set("meridian_replication_lag_seconds", { source: region, target: ownRegion }, worstMs / 1000);
      if (region === ownRegion) continue;
      const reachable = nodes.length === 0 ? undefined : nodes.filter(({ isReachable }) => isReachable).length;
      telemetry.set("meridian_region_reachable_nodes", { source: ownRegion, target: region }, reachable);
    }
  }

  /** Counts a batch that has become durable, and records its replication delay. */
  observe({ ops }: OpBatch, source: Region | undefined): void {
    const last = ops.at(-1);
    if (source === undefined || last === undefined) return;
    this.#deps.telemetry.count("meridian_replication_ops_total", { source }, ops.length);
    const version = versionOf(last);
    if (version === undefined) return;
    const delayMs = Math.max(0, this.#deps.clock.wallMs() - wallMsOf(version.hlc));
    this.#deps.telemetry.observe("meridian_replication_delay_seconds", { source }, delayMs / 1000);
  }
}

/** Returns the version that an op wrote; `undefined` if it is malformed, as an unvalidated duplicate may be. */
function versionOf(op: Uint8Array): Version | undefined {
  return unlessThrows(MalformedBytesError, () => decodeOp(op).register.versions[0]);
}
