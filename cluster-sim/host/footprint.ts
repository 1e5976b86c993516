/**
 * Checks the part of I20 that concerns the inside of a node. All that a node has under way waits for a timer or for a
 * call, and holds its memory until then. So these are counted: their number may grow with the peers, the requests of
 * clients and the blobs that are being fetched, but not with time, with the ops, or with the faults that the node has
 * seen. A node that has stopped has none.
 *
 * Fetches are counted apart from requests, because placement begins them too, and they outlive the request that began
 * them. A fetch that makes no progress ends after `BLOB_FETCH_ROUNDS_MAX` rounds.
 * Their number is the gauge of the node, which also includes blobs that wait in a batch and have no timer yet.
 */
import type { Findings } from "../model/findings.ts";

/** What a process has asked of its ports, and not yet got or given back. */
export type Footprint = { readonly timers: number; readonly calls: number; readonly links: number };

/** What a footprint may grow with. */
export type NodeLoad = { readonly peers: number; readonly requests: number; readonly fetches: number };

const KINDS = ["timers", "calls", "links"] as const;
/** A node that has moved has two addresses, and a silent address has a new link and a standby. */
const LINKS_PER_NODE = 2 * 2;
const ALONE: Footprint = { timers: 32, calls: 8, links: LINKS_PER_NODE };
/** Greetings and gossip go to a silent peer several times a second, and each waits until its time is over. */
const PER_PEER: Footprint = { timers: 48, calls: 48, links: LINKS_PER_NODE };
const PER_REQUEST: Footprint = { timers: 8, calls: 8, links: 0 };
/** A fetch has one alarm. */
const PER_FETCH: Footprint = { timers: 1, calls: 0, links: 0 };
/** A search for holders asks each peer, with one timer for its own wait and one for a late answer. */
const PER_FETCH_AND_PEER: Footprint = { timers: 2, calls: 1, links: 0 };

export class Footprints {
  readonly #findings: Findings;

  constructor(findings: Findings) {
    this.#findings = findings;
  }

  running(holder: string, footprint: Footprint, { peers, requests, fetches }: NodeLoad): void {
    for (const kind of KINDS) {
      const perFetch = PER_FETCH[kind] + peers * PER_FETCH_AND_PEER[kind];
      const allowed = ALONE[kind] + peers * PER_PEER[kind] + requests * PER_REQUEST[kind] + fetches * perFetch;
      const what = (): string =>
        `${holder} has ${footprint[kind]} ${kind} for ${peers} peers, ${requests} requests and ${fetches} fetches`;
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
