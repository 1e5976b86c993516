/**
 * A set of strings in constant memory, with false positives. All bits of a string are
 * in one word, so that a lookup costs one memory access.
 *
 * Source: Putze, Sanders, Singler, "Cache-, Hash- and Space-Efficient Bloom Filters" (WEA 2007), on blocked filters.
 */
const FNV_OFFSET = 0x811c_9dc5;
const FNV_PRIME = 0x0100_0193;
/** The multiplier of Fibonacci hashing: 2^32 divided by the golden ratio. */
const FIBONACCI_MULTIPLIER = 0x9e37_79b9;

export class BloomFilter {
  readonly #words: Int32Array;

  /** With two bytes per string, the false positive rate is about one in sixty. */
  constructor(bytes: number) {
    this.#words = new Int32Array(Math.ceil(bytes / Int32Array.BYTES_PER_ELEMENT));
  }

  add(text: string): void {
    const hash = hashOf(text);
    const at = hash % this.#words.length;
    this.#words[at] = (this.#words[at] ?? 0) | bitsOf(hash);
  }

  /** Never false for a string that was added. */
  mayHave(text: string): boolean {
    const hash = hashOf(text);
    const bits = bitsOf(hash);
    return ((this.#words[hash % this.#words.length] ?? 0) & bits) === bits;
  }
}

/** FNV-1a, cut to 31 bits so that it is not negative. */
function hashOf(text: string): number {
  let hash = FNV_OFFSET;
  for (let at = 0; at < text.length; at += 1) hash = Math.imul(hash ^ text.charCodeAt(at), FNV_PRIME);
  return hash >>> 1;
}

/** Picks three bits of a word: the count of a shift is taken modulo 32. */
function bitsOf(hash: number): number {
  const scattered = Math.imul(hash, FIBONACCI_MULTIPLIER);
  return (1 << (scattered >>> 27)) | (1 << (scattered >>> 22)) | (1 << (scattered >>> 17));
}
