/**
 * Limits the memory buffered for slow clients: partly received manifests and unread responses. Each may be 4 MiB, and
 * there may be thousands. Over budget, the least recently active buffer is evicted. Rejecting the newest instead would
 * let a dozen stalled clients lock out all others.
 */
import { BUFFERED_SMALL_BYTES } from "../../../shared/limits.ts";

/** Fails a request, which releases its memory. */
type Evict = () => void;

type Allocation = { bytes: number; readonly holders: Set<Evict> };

export class MemoryBudget {
  readonly #bytesMax: number;
  /** In LRU order: an entry moves to the end when it grows or another request shares it. */
  readonly #allocations = new Map<object, Allocation>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /**
   * Records that a request holds `memory`, currently `bytes` long. Shared memory counts once, and small buffers are not
   * counted. May evict any request, including this one.
   */
  hold(memory: object, bytes: number, evict: Evict): void {
    if (bytes <= BUFFERED_SMALL_BYTES) return;
    const allocation = this.#allocations.get(memory) ?? { bytes: 0, holders: new Set() };
    this.#allocations.delete(memory);
    this.#allocations.set(memory, allocation);
    allocation.holders.add(evict);
    this.#bytes += bytes - allocation.bytes;
    allocation.bytes = bytes;
    this.#evictOverBudget();
  }

  /** Does nothing for a request that was evicted. */
  release(memory: object, evict: Evict): void {
    const allocation = this.#allocations.get(memory);
    if (allocation?.holders.delete(evict) !== true || allocation.holders.size > 0) return;
    this.#allocations.delete(memory);
    this.#bytes -= allocation.bytes;
  }

  #evictOverBudget(): void {
    for (const [oldest, { holders }] of this.#allocations) {
      if (this.#bytes <= this.#bytesMax) return;
      for (const evict of holders) {
        this.release(oldest, evict);
        evict();
      }
    }
  }
}
