/**
 * One direction of one call. Items arrive in order, each after the time that `carry` takes, and no more of them are
 * sent than the receiver has room for.
 */
import type { Carry } from "./sim-line.ts";

/** Maximum number of items that are sent and not yet received. */
const WINDOW_ITEMS = 16;

type End = { readonly error: unknown } | "clean";

export class SimPipe<Item> {
  readonly #carry: Carry;
  readonly #arrived: { readonly item: Item }[] = [];
  readonly #waiting = new Set<() => void>();
  #underWay = 0;
  #end: End | undefined;
  #broken: { readonly error: unknown } | undefined;

  /** `carry` must deliver in the order of its calls. */
  constructor(carry: Carry) {
    this.#carry = carry;
  }

  /** Resolves when there was room for the item. @throws what the pipe was broken with. */
  async send(item: Item): Promise<void> {
    while (this.#underWay >= WINDOW_ITEMS && this.#broken === undefined) await this.#change();
    if (this.#broken !== undefined) throw this.#broken.error;
    this.#underWay += 1;
    this.#carry(() => {
      this.#arrived.push({ item });
      this.#notify();
    }, bytesOf(item));
  }

  /** Ends the pipe. The receiver gets everything that was sent before, and then the error if there is one. */
  end(end: End): void {
    this.#carry(() => {
      this.#end ??= end;
      this.#notify();
    });
  }

  /** Both ends fail with `error`, now. What is on its way is lost. */
  break(error: unknown): void {
    this.#broken ??= { error };
    this.#notify();
  }

  /** The items as they arrive. There may be only one receiver. */
  async *received(): AsyncGenerator<Item, void> {
    while (true) {
      if (this.#broken !== undefined) throw this.#broken.error;
      const next = this.#arrived.shift();
      if (next !== undefined) {
        this.#underWay -= 1;
        this.#notify();
        yield next.item;
      } else if (this.#end === undefined) {
        await this.#change();
      } else {
        if (this.#end !== "clean") throw this.#end.error;
        return;
      }
    }
  }

  async #change(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#waiting.add(resolve);
    });
  }

  #notify(): void {
    for (const wake of this.#waiting) wake();
    this.#waiting.clear();
  }
}

/** Bytes of the large parts of a message: blobs, ops and registers. The rest makes no difference on a narrow line. */
export function bytesOf(message: unknown): number {
  if (message instanceof Uint8Array) return message.length;
  if (typeof message !== "object" || message === null) return 0;
  if ("batch" in message) return bytesOf(message.batch);
  if ("ops" in message) return bytesOf(message.ops);
  if ("changes" in message) return bytesOf(message.changes);
  return Array.isArray(message) ? message.reduce<number>((sum, part: unknown) => sum + bytesOf(part), 0) : 0;
}
