/**
 * Schedules the layer prefetches of one repository: in order, within a byte window that also counts the layers that
 * clients are waiting for. Small layers, which are latency-bound, run in parallel, and a large one gets the whole link.
 * Background priority alone is not enough: a sending peer only yields to the client reads that it serves itself.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";

const WINDOW_BYTES = 8 * 1024 * 1024;
/** Layers up to this size bypass the byte window. */
const TINY_BYTES_MAX = 64 * 1024;
const RUNNING_MAX = 16;
const QUEUED_MAX = 256;
const QUEUED_MS_MAX = 10 * 60_000;

export class LayerWindow {
  readonly #queued = new Map<Digest, { readonly size: number; readonly sinceMs: number }>();
  /** Sizes of the layers in flight. */
  readonly #running = new Map<Digest, number>();

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  enqueue(layers: readonly SizedBlob[], nowMs: number): void {
    for (const { digest, size } of layers.slice(0, QUEUED_MAX - this.#queued.size)) {
      if (!this.#running.has(digest)) this.#queued.set(digest, { size, sinceMs: nowMs });
    }
  }

  /** Marks a layer as in flight until `leave`, even if the window is full. Returns false if it already is. */
  enter({ digest, size }: SizedBlob): boolean {
    if (this.#running.has(digest)) return false;
    this.#queued.delete(digest);
    this.#running.set(digest, size);
    return true;
  }

  leave(digest: Digest): void {
    this.#running.delete(digest);
  }

  /** Marks the queued layers that now fit as in flight, and returns them. */
  advance(nowMs: number): readonly SizedBlob[] {
    const entered: SizedBlob[] = [];
    let isFull = false;
    for (const [digest, { size, sinceMs }] of this.#queued) {
      if (this.#running.size >= RUNNING_MAX) break;
      if (nowMs - sinceMs > QUEUED_MS_MAX) {
        this.#queued.delete(digest);
        continue;
      }
      isFull ||= !this.isIdle && this.#running.values().reduce((sum, bytes) => sum + bytes, size) > WINDOW_BYTES;
      if (isFull && size > TINY_BYTES_MAX) continue;
      this.enter({ digest, size });
      entered.push({ digest, size });
    }
    return entered;
  }
}
