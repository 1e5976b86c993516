/**
 * Decides when a new node knows enough to answer clients: when it holds all that one ready peer held, or all that every
 * peer held. Any one peer would not do: two new nodes that reach only each other would accept a replaced password, and
 * deny that an image exists.
 */

import { InvariantError } from "../../../shared/invariant.ts";
import type { NodeInfo, NodeReport, PeerAddress } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { goneMembers } from "../membership/other-members.ts";
import type { MemberSources } from "../membership/outdated-members.ts";
import { isReachable, type Peer } from "../membership/peer-directory.ts";
import { within } from "../runtime/deadline.ts";

const REPORT_TIMEOUT_MS = 2_000;

type Deps = MemberSources & { readonly metadata: Metadata; readonly timers: Timers };

/** What the node catches up on. */
type Subject = {
  /** `undefined` while a peer's report does not count yet. */
  readonly phaseOf: (report: NodeReport) => "pending" | "ready" | undefined;
  /** Whether a peer cannot hold any of it. */
  readonly isExempt: (peer: Pick<NodeInfo, "protocol">) => boolean;
};

export class FirstCatchUp {
  readonly #deps: Deps;
  readonly #subject: Subject;
  /** The first report of each peer in each phase. A target that moved with every write might never be reached. */
  readonly #targets = new Map<PeerAddress, NodeReport>();

  constructor(deps: Deps, subject: Subject) {
    this.#subject = subject;
    this.#deps = deps;
  }

  /** Addresses that have to answer first; none if a ready peer does. */
  awaited(): readonly PeerAddress[] {
    const peers = this.#peers();
    if (peers.some((peer) => isReachable(peer) && peer.nodeInfo.accounts === "ready")) return [];
    return peers.filter((peer) => !isReachable(peer)).map(({ address }) => address);
  }

  /** Whether a peer answers that has caught up itself, or has yet to say. */
  hasSource(): boolean {
    return this.#peers().some((peer) => isReachable(peer) && this.phaseAt(peer.address) !== "pending");
  }

  /** Whether a peer has said that it has caught up itself, even if it is out of reach now. */
  hasMetReadyPeer(): boolean {
    return this.#targets.values().some((report) => this.#subject.phaseOf(report) === "ready");
  }

  /** Whether there are peers, and each has said that it has yet to catch up. */
  areAllPending(): boolean {
    const peers = this.#peers();
    return peers.length > 0 && peers.every(({ address }) => this.phaseAt(address) === "pending");
  }

  /** `undefined` until the peer has said. */
  phaseAt(address: PeerAddress): ReturnType<Subject["phaseOf"]> {
    const report = this.#targets.get(address);
    return report && this.#subject.phaseOf(report);
  }

  /** Forgets what the peers of another trust domain held. */
  reset(): void {
    this.#targets.clear();
  }

  /** Returns the peers that this node has caught up with, once they are enough. */
  async sources(signal: AbortSignal): Promise<readonly NodeInfo[] | undefined> {
    await Promise.all(
      this.#peers()
        .filter(isReachable)
        .map(async (peer) => await this.#ask(peer, signal)),
    );
    const held = this.#deps.metadata.versionVector();
    const peers = this.#peers();
    const reached = peers
      .flatMap(({ address }) => this.#targets.get(address) ?? [])
      .filter((report) => held.covers(report.held));
    return reached.length === peers.length || reached.some((report) => this.#subject.phaseOf(report) === "ready")
      ? reached.map(({ nodeInfo }) => nodeInfo)
      : undefined;
  }

  /** Leaves out members that are gone, and those that are exempt. */
  #peers(): readonly Peer[] {
    const { directory, membership } = this.#deps;
    const gone = goneMembers(membership);
    const byAddress = membership.membersByAddress();
    return directory.peers().filter(({ address, nodeInfo }) => {
      const known = nodeInfo ?? byAddress.get(address);
      return known === undefined || !(gone.has(known.node) || this.#subject.isExempt(known));
    });
  }

  async #ask({ address, link }: Peer, signal: AbortSignal): Promise<void> {
    const known = this.#targets.get(address);
    const { phaseOf } = this.#subject;
    if (known !== undefined && phaseOf(known) === "ready") return;
    try {
      const report = await within(
        this.#deps.timers,
        REPORT_TIMEOUT_MS,
        async (limit) => await link.report(limit),
        signal,
      );
      if (phaseOf(report) === undefined) return;
      if (known === undefined || phaseOf(report) === "ready") this.#targets.set(address, report);
    } catch (cause) {
      // A peer that fails is asked again in the next round.
      if (cause instanceof InvariantError) throw cause;
    }
  }
}
