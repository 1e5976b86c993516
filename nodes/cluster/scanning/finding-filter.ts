/**
 * A probabilistic filter, with three bytes per vulnerability ID and package, that tests whether an image may match a
 * search. The filter is a sorted list of words: 21 bits of the term's hash, then its worst severity. With 300 terms one
 * image in 7,000 is a false positive; there are no false negatives. Each image has its own hash function, so that those
 * with the same base do not share false positives.
 */
import { crc32 } from "node:zlib";
import { SEVERITIES, type Severity } from "../../../shared/api/scans.ts";
import type { ListedFinding } from "../../../shared/api/vulnerabilities.ts";
import { bufferOf, NO_BYTES } from "../../../shared/encoding/bytes.ts";

const SEED_BYTES = 4;
const WORD_BYTES = 3;
const RANK_BITS = 3;
/** The hash of a term that every finding has. */
const ANY = 0;

/** Names match in full, ignoring case. `severity` includes all that are worse. */
export type FindingQuery = {
  readonly id?: string | undefined;
  readonly package?: string | undefined;
  readonly severity?: Severity | undefined;
};

export function matches(query: FindingQuery, finding: ListedFinding): boolean {
  const isSame = (field: "id" | "package"): boolean =>
    query[field] === undefined || query[field].toLowerCase() === finding[field]?.toLowerCase();
  return isSame("id") && isSame("package") && rankOf(finding) <= rankOf(query);
}

export function buildFilter(digest: string, findings: readonly ListedFinding[]): Uint8Array {
  if (findings.length === 0) return NO_BYTES;
  const seed = crc32(digest) | 1;
  const ranks = new Map<number, number>();
  for (const finding of findings) {
    const rank = rankOf(finding);
    for (const term of termsOf(finding)) {
      const slot = slotOf(term, seed);
      ranks.set(slot, Math.min(rank, ranks.get(slot) ?? rank));
    }
  }
  const words = Uint32Array.from(ranks, ([slot, rank]) => (slot << RANK_BITS) | rank).toSorted();
  const filter = Buffer.alloc(SEED_BYTES + words.length * WORD_BYTES);
  filter.writeInt32BE(seed);
  for (const [at, word] of words.entries()) filter.writeUIntBE(word, SEED_BYTES + at * WORD_BYTES, WORD_BYTES);
  return filter;
}

/** Returns a predicate on filters. The ID and the package that pass it may belong to different findings. */
export function mayMatch(query: FindingQuery): (filter: Uint8Array) => boolean {
  const [terms, rank] = [termsOf(query), rankOf(query)];
  return (filter) => filter.length > 0 && terms.every((term) => lookupRank(bufferOf(filter), term) <= rank);
}

function lookupRank(filter: Buffer, term: number): number {
  const slot = slotOf(term, filter.readInt32BE());
  let [low, high] = [0, (filter.length - SEED_BYTES) / WORD_BYTES];
  while (low < high) {
    const middle = (low + high) >>> 1;
    const word = filter.readUIntBE(SEED_BYTES + middle * WORD_BYTES, WORD_BYTES);
    if (word >>> RANK_BITS === slot) return word - (slot << RANK_BITS);
    if (word >>> RANK_BITS < slot) low = middle + 1;
    else high = middle;
  }
  return Number.POSITIVE_INFINITY;
}

function termsOf({ id, package: name }: FindingQuery): readonly number[] {
  return [id === undefined ? ANY : crc32(id.toLowerCase()), name === undefined ? ANY : crc32(name.toLowerCase()), ANY];
}

function slotOf(term: number, seed: number): number {
  return Math.imul(term, seed) >>> (32 - 8 * WORD_BYTES + RANK_BITS);
}

function rankOf({ severity = "unknown" }: FindingQuery): number {
  return SEVERITIES.indexOf(severity);
}
