/**
 * Limits the memory of all bodies that are read whole, such as manifests: thousands of clients could each send four
 * mebibytes but for the last byte. When the budget is used up, the body that has taken longest gives way. Refusing the
 * newest would let a dozen slow clients lock everybody else out.
 */
import { BODIES_HELD_BYTES_MAX, BODY_SMALL_BYTES } from "../../shared/limits.ts";

/** Makes a body fail, so that its memory is freed. Also identifies the body. */
type Evict = () => void;

export class BodyBudget {
  /** Oldest first. */
  readonly #held = new Map<Evict, number>();
  #bytes = 0;

  /** Notes that a body has grown to `bytes`. May evict any body, this one too, unless it is small. */
  hold(body: Evict, bytes: number): void {
    if (bytes <= BODY_SMALL_BYTES) return;
    this.#bytes += bytes - (this.#held.get(body) ?? 0);
    this.#held.set(body, bytes);
    for (const evict of this.#held.keys()) {
      if (this.#bytes <= BODIES_HELD_BYTES_MAX) return;
      this.release(evict);
      evict();
    }
  }

  release(body: Evict): void {
    this.#bytes -= this.#held.get(body) ?? 0;
    this.#held.delete(body);
  }
}
