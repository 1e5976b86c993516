/**
 * Checks `Meridian-Staleness-Ms`, by which a node says how far behind it may be: it lacks no write, of whatever origin,
 * that was acknowledged longer ago. That must hold for what the node has stored, and for what a read shows.
 */
import type { NodeId } from "../../shared/identity.ts";
import type { RegisterKey } from "../../shared/register.ts";
import type { Fault } from "../faults.ts";
import type { NodeHost } from "../node-host.ts";
import { keyNameOf, nameOf, type Oracle, type Written } from "../oracle.ts";
import type { World } from "../world.ts";
import type { Findings } from "./findings.ts";

/** Error that is allowed: a node can't know that a line is slower one way, or was slow already when a stream began. */
const UNSURE_MS = 1_000;

export type StalenessDeps = {
  readonly world: Pick<World, "nowMs">;
  readonly hosts: readonly NodeHost[];
  readonly oracle: Pick<Oracle, "at">;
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

  /** Checks what `host` has stored. */
  check(host: NodeHost): void {
    const toldMs = host.node?.operations.clusterView.stalenessMs() ?? Number.POSITIVE_INFINITY;
    const lacked = this.#olderThan(toldMs, host).find(({ version }) => !host.holds(version.dot));
    if (lacked === undefined) return;
    const agoMs = this.#deps.world.nowMs - (this.#acknowledgedMs.get(lacked) ?? 0);
    const what = `${host.name} says ${toldMs} ms, and lacks ${nameOf(lacked.version.dot)}, acknowledged ${agoMs} ms ago`;
    this.#deps.findings.add("staleness as told", what);
  }

  /** Returns the writes of `key` that an answer of `host` must not fall behind, if it is `ageMs` old by now. */
  owed(host: NodeHost, key: RegisterKey, ageMs: number): readonly Written[] {
    return this.#olderThan(ageMs, host).filter((written) => keyNameOf(written.key) === keyNameOf(key));
  }

  #olderThan(ageMs: number, host: NodeHost): readonly Written[] {
    const { world, oracle } = this.#deps;
    if (host.isPaused || host.isIll || host.isCopied) return [];
    const origins = this.#originsBeside(host);
    return [...this.#acknowledgedMs].flatMap(([written, atMs]) => {
      const { dot } = written.version;
      // An op that was lost with the only disk that held it is missing everywhere.
      return world.nowMs - atMs > ageMs + UNSURE_MS && origins.has(dot.origin) && oracle.at(dot) === written
        ? [written]
        : [];
    });
  }

  /** The present origins of the other members. A node whose directory was restored writes under a new one. */
  #originsBeside(host: NodeHost): ReadonlySet<string> {
    const others = this.#deps.hosts.filter((one) => one !== host && !one.isGone && !this.#departing.has(one.name));
    return new Set(others.map(({ node, origin }) => node?.self.origin ?? origin));
  }
}
