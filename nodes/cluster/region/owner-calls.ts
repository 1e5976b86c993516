/**
 * The claims of this node at one owner. A connection carries only a few calls at a time, and a call that is queued behind
 * them looks like one that gets no answer. So claims wait here for a slot, and the owner counts as silent only if it
 * answers none of them.
 */
import PQueue from "p-queue";
import type { Ports } from "../../ports/ports.ts";
import type { Timer } from "../../ports/timers.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import { IdleTimeout } from "../runtime/idle-timeout.ts";

/** How long the owner may be silent, beyond its round trip. */
export const OWNER_SILENCE_MS = 1_000;
/** Leaves room on the connection for claims whose ops are on their way, and for other calls. */
export const CLAIM_SLOTS = 24;

export class OwnerCalls {
  /** A claim has its slot until its commit. */
  readonly slots = new PQueue({ concurrency: CLAIM_SLOTS });
  readonly #deps: Pick<Ports, "clock" | "timers">;
  readonly #timeouts = new Set<IdleTimeout>();
  #heardMs = Number.NEGATIVE_INFINITY;
  #silentMs = Number.NEGATIVE_INFINITY;

  constructor(deps: Pick<Ports, "clock" | "timers">) {
    this.#deps = deps;
  }

  noteHeard(): void {
    this.#heardMs = this.#deps.clock.monotonicMs();
    for (const timeout of this.#timeouts) timeout.reset();
  }

  /** Lets the claims that were queued behind a silent one go on too, instead of each waiting its own second. */
  wasSilentSince(sinceMs: number): boolean {
    return this.#silentMs > Math.max(sinceMs, this.#heardMs);
  }

  /** Calls `onSilent` when nothing has been heard of the owner for too long, from now on. */
  watch({ roundTripMs, timeoutMsMin }: ReachablePeer, onSilent: () => void): Timer {
    const silenceMs = Math.ceil(Math.max(roundTripMs + OWNER_SILENCE_MS, timeoutMsMin));
    const timeout = new IdleTimeout(this.#deps, silenceMs, () => {
      this.#silentMs = this.#deps.clock.monotonicMs();
      onSilent();
    });
    this.#timeouts.add(timeout);
    const cancel = (): void => {
      timeout.cancel();
      this.#timeouts.delete(timeout);
    };
    return { cancel };
  }
}
