/**
 * A read that begins before it is known whether the holder has the blob.
 *
 * Asking who holds a blob and then reading it takes two round trips before the first byte, which between continents is
 * a quarter of a second. The node that announced a blob most likely still has it, so it is asked for the bytes while
 * all are being asked whether they hold it. The answers are judged as usual. When the first read is to be from that
 * node, its bytes are there already; when it is not, the call ends, and at most a window of bytes is wasted.
 */

import type { NodeId } from "../../../../shared/cluster/identity.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { ReadOptions } from "../../../ports/peers.ts";
import type { ReachablePeer } from "../../membership/peer-directory.ts";

export class SpeculativeRead {
  readonly node: NodeId;
  readonly reading = new AbortController();
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #over = Promise.withResolvers<undefined>();
  readonly #first: Promise<IteratorResult<Uint8Array>>;

  constructor({ link, nodeInfo }: ReachablePeer, digest: Digest, options: ReadOptions) {
    this.node = nodeInfo.node;
    this.#chunks = link.readBlob(digest, 0, this.reading.signal, options)[Symbol.asyncIterator]();
    this.#first = this.#chunks.next();
    // A failure reaches whoever reads `chunks`; without a reader it does not matter.
    this.#first.catch(() => undefined);
  }

  get over(): Promise<undefined> {
    return this.#over.promise;
  }

  /** Returns the blob from its first byte on. To be called once. */
  async *chunks(): AsyncGenerator<Uint8Array, void> {
    try {
      for (let next = await this.#first; next.done !== true; next = await this.#chunks.next()) yield next.value;
    } finally {
      await this.#chunks.return?.();
    }
  }

  /** Ends the read at any stage. Never rejects. */
  async abandon(): Promise<void> {
    this.reading.abort(new Error("this read was not needed"));
    try {
      await this.#chunks.return?.();
    } catch {
      // The abort makes the read fail.
    }
    this.#over.resolve(undefined);
  }
}
