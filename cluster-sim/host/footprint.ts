/**
 * Checks the part of I20 that concerns the inside of a node. All that a node has under way waits for a timer or for a
 * call, and holds its memory until then. So these are counted: their number may grow with the peers and with the
 * requests of clients, but not with time, with the ops, or with the faults that the node has seen. A node that has
 * stopped has none.
 */
import type { Findings } from "../model/findings.ts";

/** What a process has asked of its ports, and not yet got or given back. */
export type Footprint = { readonly timers: number; readonly calls: number; readonly links: number };

/** What a footprint may grow with. */
export type NodeLoad = { readonly peers: number; readonly requests: number };

const KINDS = ["timers", "calls", "links"] as const;
/** A node that has moved has two addresses, and a silent address has a new link and a standby. */
const LINKS_PER_NODE = 2 * 2;
const ALONE: Footprint = { timers: 32, calls: 8, links: LINKS_PER_NODE };
/** Greetings and gossip go to a silent peer several times a second, and each waits until its time is over. */
const PER_PEER: Footprint = { timers: 48, calls: 48, links: LINKS_PER_NODE };
const PER_REQUEST: Footprint = { timers: 8, calls: 8, links: 0 };

export class Footprints {
  readonly #findings: Findings;

  constructor(findings: Findings) {
    this.#findings = findings;
  }

  running(holder: string, footprint: Footprint, { peers, requests }: NodeLoad): void {
    for (const kind of KINDS) {
      const allowed = ALONE[kind] + peers * PER_PEER[kind] + requests * PER_REQUEST[kind];
      const what = (): string => `${holder} has ${footprint[kind]} ${kind} for ${peers} peers and ${requests} requests`;
      this.#findings.expect(footprint[kind] <= allowed, "I20 bounds", what);
    }
  }

  stopped(holder: string, footprint: Footprint): void {
    for (const kind of KINDS) {
      const what = (): string => `${holder} has stopped, and left ${footprint[kind]} ${kind}`;
      this.#findings.expect(footprint[kind] === 0, "I20 bounds", what);
    }
  }
}
