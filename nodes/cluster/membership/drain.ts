/**
 * Tracks drained nodes, which tell load balancers to send clients elsewhere. The state is replicated, so any node can
 * change it, and it survives the restart for which a node is usually drained.
 */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import { DRAINED_NODES } from "../../../shared/crdt/drained-nodes.ts";
import type { Timers } from "../../ports/timers.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { writeIfPossible } from "../../storage/metadata/saved-state.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { hasReceived } from "./has-received.ts";
import type { PeerDirectory } from "./peer-directory.ts";

type DrainDeps = {
  readonly metadata: Metadata;
  readonly directory: Pick<PeerDirectory, "peer">;
  readonly timers: Timers;
};

export class Drain {
  readonly #deps: DrainDeps;
  readonly #drained: DocumentView<object>;

  private constructor(deps: DrainDeps, drained: DocumentView<object>) {
    this.#deps = deps;
    this.#drained = drained;
  }

  static async open(deps: DrainDeps): Promise<Drain> {
    return new Drain(deps, await DocumentView.open(deps.metadata, DRAINED_NODES));
  }

  isDrained(node: NodeId): boolean {
    return this.#drained.get(node)?.value !== undefined;
  }

  /** Returns whether `node` has confirmed the change. If not, it takes effect when replication reaches the node. */
  async set(node: NodeId, isDrained: boolean, actor: string): Promise<boolean> {
    const { metadata, directory, timers } = this.#deps;
    const { result: dots } = await metadata.transact(actor, async (transaction) => {
      if (isDrained) await transaction.putDocument(DRAINED_NODES, node, {});
      else await transaction.deleteDocument(DRAINED_NODES, node);
      return transaction.dots;
    });
    if (node === metadata.self.node) return true;
    return await hasReceived(timers, directory.peer(node), dots);
  }

  /**
   * Ends the drain of a member that is being removed, so that a later node of its name does not start drained. Returns
   * whether it did. A node that cannot write leaves the drain in place, which must not prevent the removal.
   */
  async endForRemoval(node: NodeId, actor: string): Promise<boolean> {
    if (!this.isDrained(node)) return false;
    const end = async (transaction: Transaction): Promise<void> =>
      await transaction.deleteDocument(DRAINED_NODES, node);
    return await writeIfPossible(this.#deps.metadata, end, actor);
  }

  /** Drains this node again after a leave that has failed, if it can write. */
  async restore(): Promise<void> {
    const { metadata } = this.#deps;
    await writeIfPossible(metadata, async (transaction) => {
      await transaction.useDiskReserve();
      await transaction.putDocument(DRAINED_NODES, metadata.self.node, {});
    });
  }
}
