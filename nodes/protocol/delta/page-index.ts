/**
 * Finds the pages of the base that resemble a segment, by the *anchors* that they share: hashes taken about once per KiB,
 * at places that depend only on the content. Source of the rolling hash: Xia et al., "FastCDC" (USENIX ATC 2016).
 */
export const PAGE_BYTES = 64 * 1024;
export const PAGES_MAX = 48;

const ANCHOR_BITS = 10;
/** The table takes 16 MiB for any base. When anchors collide, the later wins; a page has about 64. */
const SLOT_BITS = 22;
const SLOT_MASK = (1 << SLOT_BITS) - 1;
/** The distance to the word that replaces the bits of the hash that are zero at every anchor. */
const CONTEXT_BYTES = 16;
const GOLDEN_RATIO = 0x9e_37_79_b1;

export class PageIndex {
  /** The low bits of an anchor choose its slot, which has its high bits, and below them the page's number plus 1. */
  readonly #slots = new Int32Array(1 << SLOT_BITS);
  readonly #gear = gearTable();

  add(bytes: Uint8Array, offset: number): void {
    this.#forEachAnchor(bytes, (anchor, at) => {
      const page = Math.floor((offset + at) / PAGE_BYTES);
      this.#slots[anchor & SLOT_MASK] = (anchor & ~SLOT_MASK) | (page + 1);
    });
  }

  /** Returns up to `PAGES_MAX` page numbers, in ascending order. */
  similarPages(segment: Uint8Array): readonly number[] {
    const votes = new Map<number, number>();
    this.#forEachAnchor(segment, (anchor) => {
      const slot = this.#slots[anchor & SLOT_MASK] ?? 0;
      if (slot === 0 || slot >> SLOT_BITS !== anchor >> SLOT_BITS) return;
      const page = (slot & SLOT_MASK) - 1;
      votes.set(page, (votes.get(page) ?? 0) + 1);
    });
    const best = [...votes].toSorted(([, left], [, right]) => right - left).slice(0, PAGES_MAX);
    return best.map(([page]) => page).toSorted((left, right) => left - right);
  }

  #forEachAnchor(bytes: Uint8Array, visit: (anchor: number, at: number) => void): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const gear = this.#gear;
    let hash = 0;
    for (let at = CONTEXT_BYTES; at < bytes.length; at += 1) {
      hash = (hash << 1) ^ (gear[bytes[at] ?? 0] ?? 0);
      if (hash >>> (32 - ANCHOR_BITS) !== 0) continue;
      visit(hash ^ Math.imul(view.getInt32(at - CONTEXT_BYTES, true), GOLDEN_RATIO), at);
    }
  }
}

/** Returns a fixed pseudo-random word for each byte, by xorshift. */
function gearTable(): Int32Array {
  let state = GOLDEN_RATIO;
  return Int32Array.from({ length: 256 }, () => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return state;
  });
}
