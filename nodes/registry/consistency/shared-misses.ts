/**
 * Asks a peer in one call about the new blobs of many clients. A client asks for each blob before it uploads it, and hardly
 * ever does a peer have it, so a call for each would be most of what a small push costs. A call can name only one
 * repository. So the questions of one turn of the event loop share a call without any, and only a blob that it finds
 * is asked for again, by itself.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { MISS_PROBE_TIMEOUT_MS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { askHave } from "../../cluster/membership/ask-have.ts";
import type { ReachablePeer } from "../../cluster/membership/peer-directory.ts";
import type { Timers } from "../../ports/timers.ts";

/** `held` is `undefined` for a question that has stayed alone. */
type Gathering = { readonly digests: Set<Digest>; readonly held: Promise<ReadonlySet<Digest> | undefined> };

export class SharedMisses {
  readonly #timers: Timers;
  readonly #gatherings = new Map<NodeId, Gathering>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Returns false if the peer lacks the blob or does not answer in time. */
  async mayHold(peer: ReachablePeer, digest: Digest): Promise<boolean> {
    const gathering = this.#gatherings.getOrInsertComputed(peer.nodeInfo.node, () => {
      const digests = new Set<Digest>();
      return { digests, held: this.#askSoon(peer, digests) };
    });
    gathering.digests.add(digest);
    return (await gathering.held)?.has(digest) ?? true;
  }

  async #askSoon(peer: ReachablePeer, digests: ReadonlySet<Digest>): Gathering["held"] {
    await this.#timers.sleep(0);
    this.#gatherings.delete(peer.nodeInfo.node);
    if (digests.size === 1) return undefined;
    // No client's hanging up ends the call, because the others wait for it.
    const { signal } = new AbortController();
    const question = { digests: [...digests], timeoutMs: MISS_PROBE_TIMEOUT_MS };
    const { found } = await askHave(this.#timers, peer, question, signal);
    return new Set(found.map(({ digest }) => digest));
  }
}
