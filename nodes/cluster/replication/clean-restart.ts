/**
 * Shows that a data directory is up to date without the former members, which may never answer again.
 *
 * A former member can hold ops that no member has: it may have run on after its eviction, or rejoined in a partition. So
 * it is a witness (`rollback-detector.ts`), unless two facts together rule out that this directory has lost any op:
 *
 * 1. The last process on this directory had a confirmed origin, and stopped cleanly. So it wrote nothing later.
 * 2. No other process has started from this directory since. Before it could write under the origin, it would have
 *    announced itself to every member, with the SWIM incarnation that this process starts with or a higher one. A member
 *    ignores a second announcement of an incarnation, so one that lists this process under it has seen no such start.
 *
 * Remembering who was already out when the origin began is not enough, since such a node can receive its ops later.
 */
import type { NodeId, Origin } from "../../../shared/cluster/identity.ts";
import type { MemberUpdate } from "../../../shared/cluster/member.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { NodeInfo, PeerLink } from "../../ports/peers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { readState, saveState } from "../../storage/metadata/saved-state.ts";
import type { Membership } from "../membership/membership.ts";
import { formerMembers } from "../membership/other-members.ts";

/** Matches no member list, so the peer answers with its own. */
const NO_DIGEST = new Uint8Array(16);

type CleanRestartDeps = {
  readonly metadata: Metadata;
  readonly membership: Pick<Membership, "members" | "gossipAbout">;
};

export class CleanRestart {
  readonly #deps: CleanRestartDeps;
  /** The origin of each other member, as the directory lists it. */
  readonly #members: ReadonlyMap<NodeId, Origin>;
  readonly #announcement: MemberUpdate;
  readonly #hasFormerMembers: boolean;
  /** Whether both facts hold, as far as the members have answered. */
  #seemsCurrent: boolean;

  private constructor(deps: CleanRestartDeps, wasStoppedCleanly: boolean) {
    const { metadata, membership } = deps;
    const members = membership.members().filter(({ isSelf, status }) => !isSelf && isInCluster(status));
    const [announcement] = membership.gossipAbout(metadata.self.node);
    invariant(announcement !== undefined, "a node is in its own member list");
    this.#deps = deps;
    this.#members = new Map(members.map(({ node, origin }) => [node, origin]));
    this.#announcement = announcement;
    this.#hasFormerMembers = formerMembers(membership).size > 0;
    this.#seemsCurrent = wasStoppedCleanly && members.length > 0;
  }

  /** To be called before the membership starts. */
  static async open(deps: CleanRestartDeps): Promise<CleanRestart> {
    const stop = await readState(deps.metadata, "clean-stop");
    return new CleanRestart(deps, stop?.isOfLastProcess === true);
  }

  /** Whether a former member must answer. That may become true with each `observe`. */
  isWitness(former: NodeId): boolean {
    return !this.#seemsCurrent || this.#members.has(former);
  }

  /** Announces this start to a peer, if there are former members. @returns how the peer then lists this node. */
  async announce(link: PeerLink, signal: AbortSignal): Promise<MemberUpdate | undefined> {
    if (!this.#hasFormerMembers) return undefined;
    const list = await link.compareMembers({ digest: NO_DIGEST, news: [this.#announcement] }, signal);
    return list?.find(({ node }) => node === this.#announcement.node);
  }

  /** Takes the result of `announce`. Only a member that has kept its origin is sure to remember other starts. */
  observe(peer: Pick<NodeInfo, "node" | "origin">, listed: MemberUpdate | undefined): void {
    if (!this.#members.has(peer.node)) return;
    const isOnlyStart =
      listed?.incarnation === this.#announcement.incarnation &&
      listed.description?.nonce === this.#deps.metadata.self.nonce;
    if (!isOnlyStart || peer.origin !== this.#members.get(peer.node)) this.#seemsCurrent = false;
  }

  /** To be called if the origin is confirmed, once no more ops can reach a peer. */
  async recordStop(): Promise<void> {
    const { metadata, membership } = this.#deps;
    if (formerMembers(membership).size > 0) await saveState(metadata, "clean-stop", {});
  }
}
