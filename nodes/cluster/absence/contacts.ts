/** Tracks which members are absent, and when this node last had contact with each other node. */
import type { NodeId, NodeIdentity } from "../../../shared/cluster/identity.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import { formerMembers, otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";

export type Absence = {
  /** The members that this node cannot reach. */
  readonly absent: readonly NodeId[];
  /** The processes of all other members and of this node: see `processOf`. Both lists are sorted. */
  readonly group: readonly string[];
};

export type ContactsDeps = Pick<Ports, "clock"> & {
  readonly config: Pick<NodeConfig, "gc">;
  readonly metadata: Pick<Metadata, "self">;
  readonly directory: Pick<PeerDirectory, "peers" | "reachable" | "onChanged">;
  readonly membership: Pick<Membership, "members" | "membersByAddress" | "isMember" | "onChanged">;
};

/** Names one start of a node. The origin is left out, because it may change while the process runs. */
export function processOf({ node, nonce }: NodeIdentity): string {
  return `${node} ${nonce}`;
}

export function isSameGroup(left: Absence["group"], right: Absence["group"]): boolean {
  return left.join() === right.join();
}

export class Contacts {
  readonly #deps: ContactsDeps;
  readonly #onContact: (peer: NodeIdentity) => void;
  readonly #lastContactMs = new Map<NodeId, number>();
  readonly #lastCallMs = new Map<NodeId, number>();
  /** Contacts from before the start are unknown, so any member may have had one until then. */
  readonly #startedMs: number;

  constructor(deps: ContactsDeps, onContact: (peer: NodeIdentity) => void) {
    this.#deps = deps;
    this.#onContact = onContact;
    this.#startedMs = deps.clock.monotonicMs();
    let reached: readonly NodeIdentity[] = [];
    deps.directory.onChanged(() => {
      const before = reached;
      reached = deps.directory.reachable().map(({ nodeInfo }) => nodeInfo);
      // A peer that has just become unreachable may have received calls until now.
      for (const peer of [...before, ...reached]) this.recordCall(peer);
    });
  }

  /** Records any call of a member. Evicted and untrusted nodes may send handshakes for ever, which tell them nothing. */
  recordCall(peer: NodeIdentity): void {
    if (!this.#deps.membership.isMember(peer.node)) return;
    this.#lastCallMs.set(peer.node, this.#deps.clock.monotonicMs());
    this.#record(peer);
  }

  /**
   * Records that a node, member or not, is about to learn of images.
   * @throws {RegistryError} `UNAVAILABLE` for a former member while a member is absent. It could pass on what it learns,
   * so one that still runs would keep clean-up from ever going on.
   */
  recordRead(peer: NodeIdentity): void {
    const { directory, membership } = this.#deps;
    const isFormer = !membership.isMember(peer.node) && formerMembers(membership).has(peer.node);
    if (isFormer && otherMembers(directory, membership).some(({ node }) => this.#isAbsent(node))) {
      throw new RegistryError("UNAVAILABLE", undefined, { message: `${peer.node} is no longer a member` });
    }
    this.#record(peer);
  }

  #record(peer: NodeIdentity): void {
    this.#lastContactMs.set(peer.node, this.#deps.clock.monotonicMs());
    this.#onContact(peer);
  }

  /**
   * Records each frame with changes: a stream can outlive the caller's last call by as long as its process is paused.
   * Ends the stream of a member that is absent otherwise, because a silent link stays open for a minute or more.
   */
  async *recordFrames<Frame>(
    peer: NodeIdentity,
    frames: AsyncIterable<Frame>,
    hasChanges: (frame: Frame) => boolean = () => true,
  ): AsyncGenerator<Frame, void, void> {
    for await (const frame of frames) {
      if (this.#isAbsent(peer.node) && this.#deps.membership.isMember(peer.node)) return;
      if (hasChanges(frame)) this.recordRead(peer);
      yield frame;
    }
  }

  /** Every node of the group has to freeze, so their longest `gc.absentAfter` applies, and a 0 stops them all. */
  #isAbsent(node: NodeId): boolean {
    const { clock, config, directory } = this.#deps;
    const silentMs = clock.monotonicMs() - (this.#lastCallMs.get(node) ?? this.#startedMs);
    if (config.gc.absentAfterMs === 0 || silentMs < config.gc.absentAfterMs) return false;
    return directory.reachable().every(({ nodeInfo }) => nodeInfo.node !== node);
  }

  /** Returns `undefined` if every member is reachable. */
  absence(): Absence | undefined {
    const { metadata, directory, membership } = this.#deps;
    const reachable = new Map(directory.reachable().map(({ nodeInfo }) => [nodeInfo.node, nodeInfo]));
    const members = otherMembers(directory, membership).map(({ node }) => node);
    const absent = members.filter((node) => !reachable.has(node));
    if (absent.length === 0) return undefined;
    const present = [metadata.self, ...members.flatMap((node) => reachable.get(node) ?? [])];
    return { absent: absent.toSorted(), group: present.map(processOf).toSorted() };
  }

  /** Lists the nodes outside the group that have not been silent for `periodMs`. */
  heardWithin(periodMs: number): readonly NodeId[] {
    const { clock, metadata, directory, membership } = this.#deps;
    const absent = new Set(this.absence()?.absent);
    const members = new Set([metadata.self, ...otherMembers(directory, membership)].map(({ node }) => node));
    const outside = new Set(this.#lastContactMs.keys()).difference(members).union(absent);
    const sinceMs = clock.monotonicMs() - periodMs;
    return [...outside].filter((node) => (this.#lastContactMs.get(node) ?? this.#startedMs) > sinceMs).toSorted();
  }
}
