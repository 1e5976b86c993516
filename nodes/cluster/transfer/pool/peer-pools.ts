import type { NodeId, NodeIdentity } from "../../../../shared/cluster/identity.ts";
import { PeerError } from "../../../../shared/cluster/peer-error.ts";
import type { PolicyView } from "../../../../shared/policy/policy.ts";
import { bandwidthLimitAt } from "../../../../shared/policy/sections/bandwidth.ts";
import type { Ports } from "../../../ports/ports.ts";
import type { PeerDirectory, ReachablePeer } from "../../membership/peer-directory.ts";
import { ConnectionPool, type OpenStream, type StreamOptions } from "./connection-pool.ts";
import { PieceReader } from "./piece-reader.ts";

export type PeerPoolsDeps = Pick<Ports, "clock" | "timers"> & {
  readonly self: Pick<NodeIdentity, "region">;
  readonly directory: Pick<PeerDirectory, "peer">;
  readonly policy: Pick<PolicyView, "current">;
  readonly maxConnections?: number | undefined;
};

/** The pool of connections to each peer, which all transfers from that peer share. */
export class PeerPools {
  readonly #deps: PeerPoolsDeps;
  readonly #readers = new Map<NodeId, PieceReader>();

  constructor(deps: PeerPoolsDeps) {
    this.#deps = deps;
  }

  readerOf({ nodeInfo: { node, region }, roundTripMs }: ReachablePeer): PieceReader {
    const { self, directory, maxConnections } = this.#deps;
    return this.#readers.getOrInsertComputed(node, () => {
      const pool = new ConnectionPool(this.#deps, {
        maxConnections,
        roundTripMs: () => (region === self.region ? 0 : (directory.peer(node)?.roundTripMs ?? roundTripMs)),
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
  limitFrom({ nodeInfo: { region } }: ReachablePeer): number | undefined {
    const { self, policy, clock } = this.#deps;
    if (region === self.region) return undefined;
    return bandwidthLimitAt(policy.current().bandwidth, region, self.region, clock.wallMs());
  }

  /** The current throughput, used to rank holders. `undefined` if no recent transfer was long enough to measure. */
  currentBytesPerMs(node: NodeId): number | undefined {
    return this.#readers.get(node)?.pool.meter.currentBytesPerMs(this.#deps.clock.monotonicMs());
  }

  /** The link's throughput when last used, in bytes per second, for status reports. */
  throughputFrom(node: NodeId): number | undefined {
    const bytesPerMs = this.#readers.get(node)?.pool.meter.typicalBytesPerMs;
    return bytesPerMs === undefined ? undefined : Math.round(bytesPerMs * 1000);
  }
}
