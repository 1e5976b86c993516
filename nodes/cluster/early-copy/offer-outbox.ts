import type { NodeId } from "../../../shared/cluster/identity.ts";
import { OFFERS_PER_CALL_MAX } from "../../../shared/limits.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Offer } from "../../ports/offers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { PeerCall } from "../membership/ask-members.ts";
import { askPeer } from "../membership/ask-members.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import type { Workers } from "../runtime/worker.ts";

/** Concurrent calls to one peer. Further offers are queued for the next call. */
const CONCURRENT_CALLS_MAX = 16;
/** The most blob bytes in flight inside offers: half of the gRPC flow-control window, which other calls share. */
const INLINE_BYTES_MAX = 32 * 1024;
const CALL_TIMEOUT_MS = 5_000;

export type OfferOutboxDeps = Pick<Ports, "timers" | "telemetry"> & { readonly workers: Workers };

type PeerQueue = { readonly waiting: Offer[]; calls: number; inlineBytes: number; isBatching: boolean };

/** Sends *offers* (notices of pushed blobs) at once, to arrive before the manifest. Drops them if a peer is slow. */
export class OfferOutbox {
  readonly #deps: OfferOutboxDeps;
  readonly #queues = new Map<NodeId, PeerQueue>();

  constructor(deps: OfferOutboxDeps) {
    this.#deps = deps;
  }

  send(peer: ReachablePeer, offer: Offer): void {
    const queue = this.#queues.getOrInsert(peer.nodeInfo.node, {
      waiting: [],
      calls: 0,
      inlineBytes: 0,
      isBatching: false,
    });
    // If the manifest overtook this offer, the region would fetch a blob that it has already streamed.
    const isUrgent = offer.kind === "blob" && offer.streamed !== undefined;
    if (!isUrgent && queue.waiting.length >= OFFERS_PER_CALL_MAX - 1) return;
    // Inline bytes are never queued for a later call, because the policy that allowed them may change.
    const isSentNow = queue.isBatching || queue.calls < CONCURRENT_CALLS_MAX;
    const fits = isSentNow && queue.inlineBytes + inlineBytesOf(offer) <= INLINE_BYTES_MAX;
    if (fits) queue.inlineBytes += inlineBytesOf(offer);
    queue.waiting.push(fits || offer.kind === "upload" ? offer : { ...offer, bytes: undefined });
    if (queue.isBatching) return;
    if (isUrgent || isSentNow) this.#deps.workers.begin(async () => await this.#flush(peer, queue));
  }

  async #flush(peer: ReachablePeer, queue: PeerQueue): Promise<void> {
    const { workers, telemetry } = this.#deps;
    const { node } = peer.nodeInfo;
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal: workers.signal };
    queue.calls += 1;
    // Wait one microtask: the uploads of one metadata batch resume together, so their offers can share a call.
    queue.isBatching = true;
    await Promise.resolve();
    queue.isBatching = false;
    while (queue.waiting.length > 0 && !workers.signal.aborted) {
      const offers = queue.waiting.splice(0);
      const inlineBytes = offers.reduce((sum, offer) => sum + inlineBytesOf(offer), 0);
      const offer: PeerCall<void> = async (link, deadline) => await link.offer(offers, deadline);
      const error = (await askPeer(this.#deps, peer, options, offer)).failure?.error;
      if (error) telemetry.log("debug", "could not offer blobs to a peer", { node, problem: messageOf(error) });
      queue.inlineBytes -= inlineBytes;
    }
    queue.calls -= 1;
    if (queue.calls === 0) this.#queues.delete(node);
  }
}

function inlineBytesOf(offer: Offer): number {
  return offer.kind === "blob" ? (offer.bytes?.length ?? 0) : 0;
}
