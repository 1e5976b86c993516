/**
 * Detects a fork: an origin that has sent different nodes different histories. A node that gets ops sees immediately
 * whether they extend its history. But an origin, or a relay, may send one history to one half of the nodes and another
 * to the rest, and then fall silent. So version vectors are sent with each origin's chain hash: two nodes that
 * have different hashes at one sequence number hold different ops. A hash of later ops is compared when they
 * arrive. If the origin is this node's own, its data directory was restored or copied, and it has since written at
 * least as many ops as the peer remembers, so sequence numbers alone do not reveal the fork.
 *
 * The hash in a heartbeat covers the version vector alone. A node that has caught up by state transfer has no chain
 * hash, and would differ from all others until the origin writes again.
 */
import type { NodeId, Origin } from "../../../shared/cluster/identity.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { VECTOR_ORIGINS_MAX } from "../../../shared/limits.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Tasks } from "../runtime/tasks.ts";
import { type ChangeSender, commitReceived } from "./commit-received.ts";

type ReportedChain = {
  readonly by: ChangeSender;
  readonly origin: Origin;
  readonly seq: number;
  readonly chain: Uint8Array;
};

export type CompareChainsDeps = {
  readonly metadata: Metadata;
  readonly telemetry: Telemetry;
  readonly tasks: Pick<Tasks, "begin">;
  /** Called when a peer's first `head` ops of this node's own `origin` differ from the local ones. */
  readonly onContradicted: (origin: Origin, head: number) => void;
};

export class CompareChains {
  readonly #deps: CompareChainsDeps;
  /** The newest chain hash from each node for each origin, waiting for its ops to arrive. */
  readonly #pendingChains = new Map<NodeId, Map<Origin, ReportedChain>>();

  constructor(deps: CompareChainsDeps) {
    this.#deps = deps;
  }

  /** Compares a peer's chain hashes with this node's. Each is taken at its origin's last op in `held`. */
  receive(by: ChangeSender, held: VersionVector, chains: ReadonlyMap<Origin, Uint8Array>): void {
    const { metadata } = this.#deps;
    for (const [origin, chain] of chains) {
      const reported = { by, origin, seq: held.upto(origin), chain };
      if (reported.seq === 0) continue;
      if (metadata.upto(origin) >= reported.seq) this.#startComparison(reported);
      else this.#addPending(reported);
    }
  }

  /** Compares the waiting chains whose ops have become durable here. */
  onCommitted(committed: VersionVector): void {
    const entries = committed.entries();
    for (const [node, waiting] of this.#pendingChains) {
      for (const { origin, upto } of entries) {
        const reported = waiting.get(origin);
        if (reported === undefined || reported.seq > upto) continue;
        waiting.delete(origin);
        this.#startComparison(reported);
      }
      if (waiting.size === 0) this.#pendingChains.delete(node);
    }
  }

  /** Caps the number of origins: a peer could invent origins whose ops never arrive. */
  #addPending(reported: ReportedChain): void {
    const waiting = this.#pendingChains.getOrInsertComputed(reported.by.nodeInfo.node, () => new Map());
    if (waiting.size < VECTOR_ORIGINS_MAX || waiting.has(reported.origin)) waiting.set(reported.origin, reported);
  }

  #startComparison(reported: ReportedChain): void {
    this.#deps.tasks.begin(async () => await this.#compare(reported));
  }

  async #compare({ by, origin, seq, chain }: ReportedChain): Promise<void> {
    const { metadata } = this.#deps;
    try {
      const own = await metadata.chainAt({ origin, seq });
      if (own.length === 0 || Buffer.compare(own, chain) === 0) return;
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      // A store that can't be read is reported elsewhere, and the peer will send its chains again.
      return;
    }
    const event = "a peer has a different history of an origin than this node";
    this.#deps.telemetry.log("error", event, { peer: by.nodeInfo.node, origin, seq });
    if (origin === metadata.self.origin) this.#deps.onContradicted(origin, seq);
    else await commitReceived(this.#deps, by, { kind: "dispute", dot: { origin, seq }, told: chain });
  }
}
