/**
 * Tells a peer that is kept out for its version from one that is down. Both are unreachable, but the first refuses each
 * greeting, and says which versions it speaks. The member table cannot tell them apart: a node that went back to an older
 * release is still described there by what the newer one said. Every node greets every member, so nothing is stored or gossiped.
 */
import { refuserIn } from "../../../shared/cluster/no-common-protocol.ts";
import type { Clock } from "../../ports/clock.ts";
import type { PeerAddress } from "../../ports/peers.ts";

/** A peer that has been silent for longer is just unreachable. In the largest cluster it is greeted every 12.5 s. */
const SILENCE_MS = 30_000;

export type TooOld = {
  readonly node: string;
  /** The highest version of the protocol that the peer speaks. */
  readonly protocol: number;
  /** The lowest that this node accepts, which accounts and the policy raise. */
  readonly protocolNeeded: number;
};

export class TooOldPeers {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #refusals = new Map<PeerAddress, Omit<TooOld, "protocolNeeded"> & { readonly atMs: number }>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Notes the refusal of a greeting, whatever its reason. */
  refused(address: PeerAddress, message: string): void {
    const refuser = refuserIn(message);
    if (refuser === undefined) return this.forget(address);
    this.#refusals.set(address, {
      node: refuser.node,
      protocol: refuser.protocol.max,
      atMs: this.#clock.monotonicMs(),
    });
  }

  forget(address: PeerAddress): void {
    this.#refusals.delete(address);
  }

  /** The peer may also have refused because it is too new, or the policy may have been taken back since. */
  at(address: PeerAddress, protocolNeeded: number): TooOld | undefined {
    const refusal = this.#refusals.get(address);
    if (refusal === undefined || this.#clock.monotonicMs() - refusal.atMs > SILENCE_MS) return undefined;
    const { node, protocol } = refusal;
    return protocol < protocolNeeded ? { node, protocol, protocolNeeded } : undefined;
  }
}
