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
const CALLS_MAX = 16;
/** Half of a gRPC server's flow-control window, which offers share with acknowledgements and queries. */
const INLINE_BYTES_MAX = 32 * 1024;
const CALL_TIMEOUT_MS = 5_000;

export type OfferOutboxDeps = Pick<Ports, "timers" | "telemetry"> & { readonly workers: Workers };

type Traffic = { readonly waiting: Offer[]; calls: number; inlineBytes: number; isGathering: boolean };

/** Sends blob offers immediately, so that they arrive before the manifest. Drops offers if a peer is too slow. */
export class OfferOutbox {
  readonly #deps: OfferOutboxDeps;
  readonly #traffic = new Map<NodeId, Traffic>();

  constructor(deps: OfferOutboxDeps) {
    this.#deps = deps;
  }

  send(peer: ReachablePeer, offer: Offer): void {
    const traffic = this.#traffic.getOrInsert(peer.nodeInfo.node, {
      waiting: [],
      calls: 0,
      inlineBytes: 0,
      isGathering: false,
    });
    // If the manifest overtook this offer, the region would fetch a blob that it has already streamed.
    const isUrgent = offer.kind === "blob" && offer.followed !== undefined;
    if (!isUrgent && traffic.waiting.length >= OFFERS_PER_CALL_MAX - 1) return;
    // Inline bytes are never queued for a later call, because the policy that allowed them may change.
    const leavesNow = traffic.isGathering || traffic.calls < CALLS_MAX;
    const fits = leavesNow && traffic.inlineBytes + inlineBytesOf(offer) <= INLINE_BYTES_MAX;
    if (fits) traffic.inlineBytes += inlineBytesOf(offer);
    traffic.waiting.push(fits || offer.kind === "upload" ? offer : { ...offer, bytes: undefined });
    if (traffic.isGathering) return;
    if (isUrgent || leavesNow) this.#deps.workers.begin(async () => await this.#flush(peer, traffic));
  }

  async #flush(peer: ReachablePeer, traffic: Traffic): Promise<void> {
    const { workers, telemetry } = this.#deps;
    const { node } = peer.nodeInfo;
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal: workers.signal };
    traffic.calls += 1;
    // Wait one microtask: the uploads of one metadata batch resume together, so their offers can share a call.
    traffic.isGathering = true;
    await Promise.resolve();
    traffic.isGathering = false;
    while (traffic.waiting.length > 0 && !workers.signal.aborted) {
      const offers = traffic.waiting.splice(0);
      const inlineBytes = offers.reduce((sum, offer) => sum + inlineBytesOf(offer), 0);
      const offer: PeerCall<void> = async (link, limit) => await link.offer(offers, limit);
      const error = (await askPeer(this.#deps, peer, options, offer)).failure?.error;
      if (error) telemetry.log("debug", "could not offer blobs to a peer", { node, problem: messageOf(error) });
      traffic.inlineBytes -= inlineBytes;
    }
    traffic.calls -= 1;
    if (traffic.calls === 0) this.#traffic.delete(node);
  }
}

function inlineBytesOf(offer: Offer): number {
  return offer.kind === "blob" ? (offer.bytes?.length ?? 0) : 0;
}
