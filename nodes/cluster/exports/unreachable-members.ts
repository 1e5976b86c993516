/**
 * Tells which writes the unreachable members cannot have seen: those that were made on this side of the cut after their
 * outage began. An outage is noticed seconds late, so it is dated back to the first handshake that got no answer.
 *
 * A member that returns may have been beyond the cut. So what it wrote before its return counts as seen there, and so does
 * what it had when it left. A restart is taken to explain its absence, or a rolling restart would hold up all queued moves.
 * What a member passes on while it reaches both sides is not known here.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { type Hlc, nextHlc } from "../../../shared/crdt/hlc.ts";
import type { Ports } from "../../ports/ports.ts";
import { HANDSHAKE_PERIOD_MS, HANDSHAKE_TIMEOUT_MS_MAX } from "../../protocol/reachability/address-state.ts";
import { MESH_NODES_MAX } from "../../protocol/replication/spread.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Move } from "../../storage/registers/history.ts";
import { processOf } from "../absence/contacts.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";

/** Two handshakes time out before a member is unreachable. A longer silence may be congestion, or this node's own pause. */
const BACKDATED_MS_MAX = 2 * HANDSHAKE_TIMEOUT_MS_MAX;

type UnreachableMembersDeps = Pick<Ports, "clock"> & {
  readonly metadata: Pick<Metadata, "self" | "lastHlc" | "onCommitted">;
  readonly directory: Pick<PeerDirectory, "peers" | "reachable" | "lastAnsweredMs" | "onChanged">;
};

/** `since` is when this process of the member was reached, or when its outage began. */
type Contact = { readonly process: string; readonly isReached: boolean; since: Hlc };

export class UnreachableMembers {
  readonly #deps: UnreachableMembersDeps;
  readonly #contacts = new Map<NodeId, Contact>();
  /** The hybrid clock before each commit of the last `BACKDATED_MS_MAX`, oldest first. */
  readonly #commits: { readonly atMs: number; readonly before: Hlc }[] = [];
  #lastHlc: Hlc;
  /** Any member may have seen the writes before this: they precede this node's start, or another has carried them away. */
  #floor: Hlc;

  constructor(deps: UnreachableMembersDeps) {
    this.#deps = deps;
    this.#lastHlc = deps.metadata.lastHlc;
    this.#floor = this.#now();
    this.#updateContacts();
    deps.directory.onChanged(() => this.#updateContacts());
    deps.metadata.onCommitted(() => this.#recordCommit());
  }

  haveMissed(members: readonly NodeId[], { at, author }: Pick<Move, "at" | "author">): boolean {
    const now = this.#now();
    // A time in the future is from a wrong clock, and says nothing about the order.
    if (this.#floor > now) this.#floor = now;
    for (const contact of this.#contacts.values()) if (contact.since > now) contact.since = now;

    const writer = this.#contacts.get(author.node);
    const isFromThisSide =
      author.node === this.#deps.metadata.self.node || (writer?.isReached === true && at >= writer.since);
    const wasAway = (node: NodeId): boolean => {
      const contact = this.#contacts.get(node);
      return contact === undefined || (!contact.isReached && at >= contact.since);
    };
    return at >= this.#floor && at < now && isFromThisSide && members.every(wasAway);
  }

  #updateContacts(): void {
    const reached = new Map(this.#deps.directory.reachable().map(({ nodeInfo }) => [nodeInfo.node, nodeInfo]));
    for (const [node, { process, isReached }] of this.#contacts) {
      if (!isReached || reached.has(node)) continue;
      this.#contacts.set(node, { process, isReached: false, since: this.#startOfOutage(node) });
    }
    for (const [node, info] of reached) {
      const [before, process] = [this.#contacts.get(node), processOf(info)];
      if (before?.process === process) {
        if (before.isReached) continue;
        if (before.since > this.#floor) this.#floor = before.since;
      }
      this.#contacts.set(node, { process, isReached: true, since: this.#now() });
    }
  }

  /** A member may have received writes after its last answer, until the next handshake was due. */
  #startOfOutage(node: NodeId): Hlc {
    const { clock, directory, metadata } = this.#deps;
    const nowMs = clock.monotonicMs();
    // Handshakes are rarer in a large cluster.
    const periodMs = HANDSHAKE_PERIOD_MS * Math.max(1, (directory.peers().length + 1) / MESH_NODES_MAX);
    const dueMs = (directory.lastAnsweredMs(node) ?? nowMs) + periodMs;
    const agoMs = Math.min(BACKDATED_MS_MAX, Math.max(0, nowMs - dueMs));
    const lastHlc = this.#commits.find(({ atMs }) => atMs > nowMs - agoMs)?.before ?? metadata.lastHlc;
    return nextHlc(lastHlc, clock.wallMs() - agoMs);
  }

  #recordCommit(): void {
    const atMs = this.#deps.clock.monotonicMs();
    this.#commits.push({ atMs, before: this.#lastHlc });
    this.#lastHlc = this.#deps.metadata.lastHlc;
    while ((this.#commits[0]?.atMs ?? atMs) < atMs - BACKDATED_MS_MAX) this.#commits.shift();
  }

  /** The hybrid clock has adopted the timestamps of the writes that are here, even if the wall clock is behind. */
  #now(): Hlc {
    return nextHlc(this.#deps.metadata.lastHlc, this.#deps.clock.wallMs());
  }
}
