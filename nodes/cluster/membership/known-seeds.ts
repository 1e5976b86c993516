/**
 * Knows which member each seed leads to, even across a restart during which the seed is silent. A seed of an unknown
 * node may hide a member of any version, so it blocks policies, purges and garbage collection. One of a known member
 * must not: the member list has that member's version, and says whether it was evicted.
 */
import { type ClusterMember, isInCluster } from "../../../shared/cluster/member.ts";
import { originOf } from "../../../shared/host-port.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { writeIfPossible } from "../../storage/metadata/saved-state.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Progress, Workers } from "../runtime/worker.ts";
import type { Membership } from "./membership.ts";
import type { Peer, PeerDirectory } from "./peer-directory.ts";

type KnownSeedsDeps = {
  readonly join: readonly PeerAddress[];
  readonly metadata: Pick<Metadata, "self" | "reader" | "transact">;
  readonly directory: Pick<PeerDirectory, "seeds" | "isDialled" | "onChanged">;
  readonly membership: Pick<Membership, "members" | "membersByAddress">;
  readonly routes: ReadonlyMap<string, PeerAddress>;
  readonly workers: Workers;
};

export class KnownSeeds {
  readonly #deps: KnownSeedsDeps;
  /** The name of the node that last answered at each seed, as it is stored. */
  readonly #nodes: Map<PeerAddress, string>;

  private constructor(deps: KnownSeedsDeps, nodes: Map<PeerAddress, string>) {
    this.#deps = deps;
    this.#nodes = nodes;
    if (deps.join.length === 0) return;
    const changed = new Notifier();
    deps.directory.onChanged(() => changed.notify());
    deps.workers.add({
      name: "remember-seeds",
      work: async () => await this.#save(),
      waitForWork: async (signal) => await changed.next(signal),
    });
  }

  static async open(deps: KnownSeedsDeps): Promise<KnownSeeds> {
    const nodes = new Map<PeerAddress, string>();
    for (const seed of deps.join) {
      const node = await deps.metadata.reader.nodeState.nodeAtSeed(seed);
      if (node !== undefined) nodes.set(seed, node);
    }
    return new KnownSeeds(deps, nodes);
  }

  /** Whether an unreachable seed stands for no peer of its own: its member is gone, or is dialled at another address. */
  isRedundant(seed: Peer): boolean {
    const { directory, membership, routes } = this.#deps;
    const members = membership.members();
    // A node on an empty disk must wait for its cluster, even behind the URL of its own region.
    const member = members.length > 1 ? this.#memberBehind(seed, members) : undefined;
    if (member === undefined) return false;
    if (member.isSelf || !isInCluster(member.status)) return true;
    // After an answer, the state machine decides which of a node's addresses counts.
    if (seed.nodeInfo !== undefined) return false;
    return directory.isDialled(routes.get(member.node) ?? member.address);
  }

  #memberBehind({ address, nodeInfo }: Peer, members: readonly ClusterMember[]): ClusterMember | undefined {
    const name = nodeInfo?.node ?? this.#nodes.get(address);
    if (name !== undefined) return members.find(({ node }) => node === name);
    // Nothing is stored if the seed has been silent since this node joined or was upgraded.
    const byUrl = members.find(({ registry }) => originOf(registry) === address);
    return byUrl ?? this.#deps.membership.membersByAddress().get(address);
  }

  /** A write that fails is repeated at the next change of a link. */
  async #save(): Promise<Progress> {
    const { directory, metadata } = this.#deps;
    const changed = directory.seeds().flatMap(({ address, nodeInfo }) => {
      return nodeInfo === undefined || nodeInfo.node === this.#nodes.get(address)
        ? []
        : { address, node: nodeInfo.node };
    });
    if (changed.length === 0) return "idle";
    const isSaved = await writeIfPossible(metadata, async (transaction) => {
      for (const { address, node } of changed) transaction.putNodeAtSeed(address, node);
    });
    if (isSaved) for (const { address, node } of changed) this.#nodes.set(address, node);
    return "idle";
  }
}
