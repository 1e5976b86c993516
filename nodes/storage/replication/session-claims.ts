/**
 * Decides which ops the end of a catch-up session may *claim* (add to the version vector) while an origin is
 * quarantined. The source leaves out each op that a later one has superseded, and its end frame covers both: a node
 * that merged the later op has the effect of the earlier one. But if the later op belongs to a quarantined origin and
 * came as an op, it is not merged here. Then the earlier one has no effect here either. If the version vector claimed
 * it, a read with its causal token would return what was there before it.
 *
 * So what a quarantined op had seen of its register stays a hole in the vector, unless it is held or the register here
 * knows of it. Once the quarantined origin is released, the next session claims it. A context names only the last write
 * of each origin, so everything up to that one stays open: claiming too little only delays, claiming too much is wrong.
 * For the same reason a session claims nothing at all if the source knows ops of a quarantined origin that are neither
 * merged nor kept here: those of another history, those beyond what is kept, and those that were released while the
 * session was in progress. This node cannot tell what they have superseded.
 *
 * The alternative was to send superseded ops as well, for nodes that have quarantined what supersedes them. But the
 * live index is the log without them.
 */

import type { Origin } from "../../../shared/cluster/identity.ts";
import type { Change } from "../../../shared/crdt/change.ts";
import { type SeqRange, type VectorEntry, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { MetadataReader } from "../reader/metadata-reader.ts";
import { readOrigin } from "../rows/origins.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { chainAfter } from "./hash-chain.ts";
import type { QuarantineRow } from "./quarantine.ts";
import { unappliedReason } from "./unapplied.ts";

/** Ranges of ops by origin. They are in no order, and may overlap. */
export type Holes = ReadonlyMap<Origin, readonly SeqRange[]>;

/** The source's version vector entry for an origin that is quarantined here, or was when the session began. */
export type QuarantinedEntry = {
  readonly entry: VectorEntry;
  /** Hash chain at the end of the entry; `undefined` when the source does not know it. */
  readonly chain: Uint8Array | undefined;
  readonly quarantined: QuarantineRow | undefined;
};

export class SessionClaims {
  readonly #rows: View;
  readonly #reader: MetadataReader;
  readonly #read: (bytes: Uint8Array) => Change;

  constructor(rows: View, read: (bytes: Uint8Array) => Change) {
    this.#rows = rows;
    this.#reader = new MetadataReader(rows);
    this.#read = read;
  }

  /** Returns the op ranges to exclude from `claims`; `undefined` if nothing may be claimed. */
  async holesIn(claims: readonly VectorEntry[], untrusted: readonly QuarantinedEntry[]): Promise<Holes | undefined> {
    const holes = new Map<Origin, SeqRange[]>();
    for (const entry of claims) if (!(await this.#isHeld(entry))) holes.set(entry.origin, []);
    if (holes.size === 0) return holes;
    for (const one of untrusted) {
      if (await this.#isHeld(one.entry)) continue;
      if (!(await this.#addHoles(one, holes))) return undefined;
    }
    return holes;
  }

  async #isHeld(entry: VectorEntry): Promise<boolean> {
    const row = await readOrigin(this.#rows, entry.origin);
    return VersionVector.from([{ ...row, origin: entry.origin }]).coversEntry(entry);
  }

  /** Adds the holes that a quarantined origin leaves. @returns whether all its ops from the source are kept and readable. */
  async #addHoles({ entry, chain, quarantined }: QuarantinedEntry, holes: Map<Origin, SeqRange[]>): Promise<boolean> {
    // Without a chain the source has no log of the origin, and has sent whole registers, which are always merged.
    if (chain === undefined) return true;
    if (quarantined === undefined) return false;
    let kept = quarantined.base;
    for await (const { key, value } of this.#rows.rows(keys.QUARANTINED_OPS.from(entry.origin, quarantined.at))) {
      if (keys.seqOf(key) > entry.upto) break;
      kept = chainAfter(kept, value);
      const op = this.#decodeOp(value);
      if (op === undefined) return false;
      await this.#addHolesBehind(op, holes);
    }
    return Buffer.compare(chain, kept) === 0;
  }

  async #addHolesBehind({ key, register }: Change, holes: Map<Origin, SeqRange[]>): Promise<void> {
    const seen = [...register.context].filter(([origin]) => holes.has(origin));
    if (seen.length === 0) return;
    const { context } = await this.#reader.register(key);
    for (const [origin, to] of seen) {
      const from = (context.get(origin) ?? 0) + 1;
      if (from <= to) holes.get(origin)?.push({ from, to });
    }
  }

  /** Returns `undefined` for an op that this version can't read. */
  #decodeOp(bytes: Uint8Array): Change | undefined {
    try {
      return this.#read(bytes);
    } catch (cause) {
      if (unappliedReason(cause) === undefined) throw cause;
      return undefined;
    }
  }
}
