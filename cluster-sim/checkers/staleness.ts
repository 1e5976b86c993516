/**
 * Checks `Meridian-Staleness-Ms`, by which a node says how far behind it may be: it lacks no write, of whatever origin,
 * that was acknowledged longer ago. That must hold for what the node has stored, and for what a read shows.
 */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { RegisterKey } from "../../shared/crdt/register.ts";
import type { Fault } from "../faults/faults.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import { nameOf, type Oracle, type Written } from "../model/oracle.ts";
import type { World } from "../world.ts";

/** Error that is allowed: a node can't know that a line is slower one way, or was slow already when a stream began. */
const UNSURE_MS = 1_000;

export type StalenessDeps = {
  readonly world: Pick<World, "nowMs">;
  readonly oracle: Pick<Oracle, "writesTo">;
  readonly faults: readonly Fault[];
  readonly findings: Findings;
};

export class Staleness {
  readonly #deps: StalenessDeps;
  readonly #acknowledgedMs = new Map<Written, number>();
  /** Nodes that leave or are evicted in this run: nobody waits for their ops. */
  readonly #departing: ReadonlySet<NodeId>;

  constructor(deps: StalenessDeps) {
    this.#deps = deps;
    const isDeparture = (fault: Fault): boolean => fault.kind === "leave" || fault.kind === "evict";
    this.#departing = new Set(
      deps.faults.flatMap((fault) => (isDeparture(fault) && "node" in fault ? [fault.node] : [])),
    );
  }

  acknowledged(written: Written): void {
    if (!this.#acknowledgedMs.has(written)) this.#acknowledgedMs.set(written, this.#deps.world.nowMs);
  }

  /** Called when `host` has lost data: it can't vouch for writes that it does not remember. */
  lost(host: NodeHost): void {
    for (const written of this.#acknowledgedMs.keys()) {
      const { author, dot } = written.version;
      if (author.node === host.name && !host.holds(dot)) this.#acknowledgedMs.delete(written);
    }
  }

  /** Checks what `host` has stored. */
  check(host: NodeHost): void {
    const toldMs = host.node?.operations.clusterView.stalenessMs() ?? Number.POSITIVE_INFINITY;
    const lacked = this.#acknowledgedMs
      .keys()
      .find((written) => this.#isOwed(host, written, toldMs) && !host.holds(written.version.dot));
    if (lacked === undefined) return;
    const agoMs = this.#deps.world.nowMs - (this.#acknowledgedMs.get(lacked) ?? 0);
    const what = `${host.name} says ${toldMs} ms, and lacks ${nameOf(lacked.version.dot)}, acknowledged ${agoMs} ms ago`;
    this.#deps.findings.add("staleness as told", what);
  }

  /** Returns the writes of `key` that an answer of `host` must not fall behind, if it is `ageMs` old by now. */
  owed(host: NodeHost, key: RegisterKey, ageMs: number): readonly Written[] {
    return this.#deps.oracle.writesTo(key).filter((written) => this.#isOwed(host, written, ageMs));
  }

  #isOwed(host: NodeHost, written: Written, ageMs: number): boolean {
    if (host.isPaused || host.hasStorageFault || host.isCopied || this.#departing.has(written.version.author.node)) {
      return false;
    }
    const atMs = this.#acknowledgedMs.get(written);
    return atMs !== undefined && this.#deps.world.nowMs - atMs > ageMs + UNSURE_MS;
  }
}
