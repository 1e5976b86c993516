import type { NodeId, NodeIdentity, Region } from "../../../../shared/cluster/identity.ts";
import { PeerError } from "../../../../shared/cluster/peer-error.ts";
import { POOL_WARM_MS } from "../../../../shared/limits.ts";
import type { PolicyView } from "../../../../shared/policy/policy.ts";
import { bandwidthLimitAt } from "../../../../shared/policy/sections/bandwidth.ts";
import type { Ports } from "../../../ports/ports.ts";
import type { PeerDirectory, ReachablePeer } from "../../membership/peer-directory.ts";
import { lastHopRegion, pathName } from "../../paths/detour.ts";
import { ConnectionPool, type OpenStream, type StreamOptions } from "./connection-pool.ts";
import { PieceReader } from "./piece-reader.ts";

export type PeerPoolsDeps = Pick<Ports, "clock" | "timers"> & {
  readonly self: Pick<NodeIdentity, "region">;
  readonly directory: Pick<PeerDirectory, "peer">;
  readonly policy: Pick<PolicyView, "current">;
  readonly maxConnections?: number | undefined;
};

/** The pool of connections on each path to a peer, which all transfers on that path share. */
export class PeerPools {
  readonly #deps: PeerPoolsDeps;
  readonly #readers = new Map<string, PieceReader>();

  constructor(deps: PeerPoolsDeps) {
    this.#deps = deps;
  }

  readerOf(peer: ReachablePeer): PieceReader {
    const { self, directory, maxConnections } = this.#deps;
    const roundTripMs = (): number => {
      if (peer.relay !== undefined) return peer.roundTripMs;
      if (peer.nodeInfo.region === self.region) return 0;
      return directory.peer(peer.nodeInfo.node)?.roundTripMs ?? peer.roundTripMs;
    };
    return this.#readers.getOrInsertComputed(pathName(peer), () => {
      const pool = new ConnectionPool(this.#deps, {
        maxConnections,
        roundTripMs,
        idleMs: POOL_WARM_MS,
        timeoutMsMin: () => directory.peer((peer.relay ?? peer).nodeInfo.node)?.timeoutMsMin ?? 0,
        isConnectionError: (cause) => cause instanceof PeerError && cause.kind === "unreachable",
      });
      return new PieceReader(this.#deps, pool);
    });
  }

  /** Reads one stream that cannot be split. */
  stream(peer: ReachablePeer, open: OpenStream, options: Omit<StreamOptions, "isLimited">): AsyncIterable<Uint8Array> {
    const isLimited = options.isBackground && this.limitFrom(peer) !== undefined;
    return this.readerOf(peer).pool.stream(open, { ...options, isLimited });
  }

  /** Returns the bytes per second to which the policy limits background copies from that peer now. */
  limitFrom(peer: ReachablePeer): number | undefined {
    const { self, policy, clock } = this.#deps;
    const limitOf = (from: Region, to: Region): number | undefined =>
      from === to ? undefined : bandwidthLimitAt(policy.current().bandwidth, from, to, clock.wallMs());
    const firstLeg = limitOf(peer.nodeInfo.region, lastHopRegion(peer));
    const lastLeg = limitOf(lastHopRegion(peer), self.region);
    return firstLeg === undefined ? lastLeg : Math.min(firstLeg, lastLeg ?? firstLeg);
  }

  /** The current throughput, used to rank holders. `undefined` if no recent transfer was long enough to measure. */
  currentBytesPerMs(path: string): number | undefined {
    return this.#readers.get(path)?.pool.meter.currentBytesPerMs(this.#deps.clock.monotonicMs());
  }

  /** The link's throughput when last used, in bytes per second, for status reports. */
  throughputFrom(node: NodeId): number | undefined {
    const bytesPerMs = this.#readers.get(node)?.pool.meter.typicalBytesPerMs;
    return bytesPerMs === undefined ? undefined : Math.round(bytesPerMs * 1000);
  }
}
