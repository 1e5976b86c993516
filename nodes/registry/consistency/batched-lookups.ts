/**
 * Batches the blob lookups of many clients into one peer call. A client sends HEAD for each blob before it uploads it,
 * and peers rarely have it, so one call per blob would dominate the cost of a small push. A call can name
 * only one repository. So the lookups of one event loop iteration share a call without a repository, and only a blob
 * that it finds is looked up again, individually.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { MISS_PROBE_TIMEOUT_MS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { queryBlobs } from "../../cluster/membership/ask-have.ts";
import type { ReachablePeer } from "../../cluster/membership/peer-directory.ts";
import type { Timers } from "../../ports/timers.ts";

/** `held` resolves to the digests that the peer stores, or to `undefined` for a batch of one, which is not sent. */
type Batch = { readonly digests: Set<Digest>; readonly held: Promise<ReadonlySet<Digest> | undefined> };

export class BatchedLookups {
  readonly #timers: Timers;
  readonly #batches = new Map<NodeId, Batch>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Returns false if the peer lacks the blob or does not answer in time. */
  async mayHold(peer: ReachablePeer, digest: Digest): Promise<boolean> {
    const batch = this.#batches.getOrInsertComputed(peer.nodeInfo.node, () => {
      const digests = new Set<Digest>();
      return { digests, held: this.#sendBatch(peer, digests) };
    });
    batch.digests.add(digest);
    return (await batch.held)?.has(digest) ?? true;
  }

  async #sendBatch(peer: ReachablePeer, digests: ReadonlySet<Digest>): Batch["held"] {
    await this.#timers.sleep(0);
    this.#batches.delete(peer.nodeInfo.node);
    if (digests.size === 1) return undefined;
    // The call is shared, so one client's disconnect must not abort it.
    const { signal } = new AbortController();
    const query = { digests: [...digests], timeoutMs: MISS_PROBE_TIMEOUT_MS };
    const { found } = await queryBlobs(this.#timers, peer, query, signal);
    return new Set(found.map(({ digest }) => digest));
  }
}
