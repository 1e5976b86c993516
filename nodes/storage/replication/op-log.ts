/**
 * The op log: which origin wrote what, in order. For every origin this node keeps the number up to which it holds all
 * ops, a ring buffer of the latest ops as their origin encoded them, and a hash chain over them, so that one dot can't
 * have two contents without being noticed.
 *
 * The ring serves peers that are slightly behind. Others are served from the live index, which is the log without all
 * that was superseded. Such a session advances the version vector's heads only at its end; until then, each dot that it
 * delivers is recorded separately.
 *
 * Ops that come together share a row, a *run*, whose key has the number of its last op. A row for each op, written and
 * later deleted, was a third of all that a replica wrote.
 */

import type { Origin } from "../../../shared/cluster/identity.ts";
import {
  type Dot,
  entryWithout,
  type SeqRange,
  type VectorEntry,
  VersionVector,
} from "../../../shared/crdt/version-vector.ts";
import { NO_BYTES } from "../../../shared/encoding/bytes.ts";
import { OP_BATCH_BYTES_MAX, OP_BATCH_OPS_MAX } from "../../../shared/limits.ts";
import type { OpBatch } from "../../ports/peers.ts";
import { addPage, type HeldOrigin, originIn, putOrigin, readOrigin } from "../rows/origins.ts";
import type { Overlay, Row, View } from "../rows/view.ts";
import { DamagedRowError } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeRun, encodeRun, type LogEntry, type OriginRow } from "../schema/rows.ts";
import { chainAfter, chainWithin, expectChain, genesis } from "./hash-chain.ts";
import type { ForkProof } from "./quarantine.ts";

/** Maximum number of ops in a run: a peer that needs only the last one makes this node read them all. */
const RUN_OPS_MAX = 64;
/** Trimming a remote origin's ring takes a scan, so it happens only this many times for each full ring of ops. */
const TRIMS_PER_ROUND = 20;

/** An origin has written two different ops under one dot. Its ops cannot be trusted until an operator releases it. */
export class EquivocationError extends Error {
  override readonly name = "EquivocationError";
  readonly origin: Origin;
  readonly proof: ForkProof;

  constructor(origin: Origin, proof: ForkProof) {
    super(`origin ${origin} has two different histories up to change ${proof.seq}`);
    this.origin = origin;
    this.proof = proof;
  }
}

/** Returns one batch of `origin`'s ops from `seq` on; `undefined` if there are none, or they were trimmed. */
export async function readBatch(view: View, origin: Origin, seq: number): Promise<OpBatch | undefined> {
  const start = { origin, from: seq, base: await chainAt(view, { origin, seq: seq - 1 }) };
  if (start.base.length === 0) return undefined;
  const rows = view.rows(keys.OP_LOG.from(origin, seq), { limit: OP_BATCH_OPS_MAX });
  for await (const batch of batchesOf(rows, start)) return batch;
  return undefined;
}

/** Returns the origin's hash chain after the op; empty when it is not known here. */
export async function chainAt(view: View, { origin, seq }: Dot): Promise<Uint8Array> {
  if (seq === 0) return genesis(origin);
  const { upto, chain, logFrom, base } = originIn(await view.get(keys.ORIGINS.row(origin)));
  if (upto === seq) return chain;
  if (seq > upto || seq < logFrom - 1) return NO_BYTES;
  const entry = await entryAt(view, { origin, seq });
  return entry?.chain ?? (seq === logFrom - 1 ? base : NO_BYTES);
}

async function entryAt(view: View, dot: Dot): Promise<LogEntry | undefined> {
  // Most callers have stopped where a run ends, which saves them the scan.
  const row = await view.get(keys.OP_LOG.row(dot));
  if (row !== undefined) return decodeRun(row).at(-1);
  const [run] = await Array.fromAsync(view.rows(keys.OP_LOG.from(dot.origin, dot.seq), { limit: 1 }));
  return run === undefined ? undefined : entriesFrom(run, dot.seq)[0];
}

/** Returns the entries of a run from `seq` on; none if it begins later. */
function entriesFrom({ key, value }: Row, seq: number): readonly LogEntry[] {
  const entries = decodeRun(value);
  const first = keys.seqOf(key) - entries.length + 1;
  return first > seq ? [] : entries.slice(seq - first);
}

/** Splits log rows, `from` first, into batches that fit a message, up to a gap. `base` is the chain before `from`. */
export async function* batchesOf(
  rows: AsyncIterable<Row>,
  { origin, from, base: start }: Pick<OpBatch, "origin" | "from" | "base">,
): AsyncGenerator<OpBatch> {
  let ops: Uint8Array[] = [];
  let bytes = 0;
  let next = from;
  let base = start;
  let chain: Uint8Array = NO_BYTES;
  for await (const run of rows) {
    const entries = entriesFrom(run, next);
    if (entries.length === 0) break;
    for (const entry of entries) {
      if (ops.length === OP_BATCH_OPS_MAX || (ops.length > 0 && bytes + entry.op.length > OP_BATCH_BYTES_MAX)) {
        yield { origin, from: next - ops.length, ops, chain, base };
        base = chain;
        ops = [];
        bytes = 0;
      }
      ops.push(entry.op);
      bytes += entry.op.length;
      chain = entry.chain;
      next += 1;
    }
  }
  if (ops.length > 0) yield { origin, from: next - ops.length, ops, chain, base };
}

export class OpLog {
  readonly #rows: Overlay;
  readonly #opsMax: number;

  /** Keeps the latest `opsMax` ops of each origin, and up to a twentieth more. */
  constructor(rows: Overlay, opsMax: number) {
    this.#rows = rows;
    this.#opsMax = opsMax;
  }

  /** Returns the dot of the next op of the node's own `origin`. This and `append` belong inside `Overlay.decide`. */
  next(origin: Origin): Dot {
    return { origin, seq: this.#originAt(origin).upto + 1 };
  }

  /** Appends the op that has the next dot. */
  append(dot: Dot, op: Uint8Array): void {
    const { origin, seq } = dot;
    const row = this.#originAt(origin);
    const chain = chainAfter(row.upto === 0 ? genesis(origin) : row.chain, op);
    this.#rows.put(keys.OP_LOG.row(dot), encodeRun([{ chain, op }]));
    const logFrom = Math.max(row.logFrom, seq - this.#opsMax + 1);
    // Local ops are appended individually, so each has its own row.
    for (const key of rowsBefore(origin, row, logFrom)) this.#rows.delete(key);
    putOrigin(this.#rows, origin, withRingFrom({ ...row, upto: seq, chain }, logFrom));
  }

  /** Reads the local origin's row. It has no gaps, and so no overflow pages of dots (`rows/origins.ts`). */
  #originAt(origin: Origin): HeldOrigin {
    return { ...originIn(this.#rows.at(keys.ORIGINS.row(origin))), pages: 0 };
  }

  /**
   * Appends the ops of `batch` that are new here, whatever they contain, and calls `onNew` with each. Ops after a gap
   * are left out. Ops whose registers came before, dot by dot, are appended as well, so that the log has no
   * holes.
   * @throws {ChainError} when the batch does not hash to its own chain, or comes without one.
   * @throws {EquivocationError} when it does, but its chain differs from the one held here.
   */
  async appendBatch(batch: OpBatch, onNew: (op: Uint8Array, dot: Dot) => void): Promise<void> {
    const { origin, from, ops } = batch;
    const row = await readOrigin(this.#rows, origin);
    if (from > row.upto + 1) return;
    const known = await this.#chainToFollow(batch, row.upto);
    if (from + ops.length - 1 < row.upto) return;
    let chain = known;
    const accepted: LogEntry[] = [];
    for (const op of ops.slice(row.upto + 1 - from)) {
      chain = chainAfter(chain, op);
      onNew(op, { origin, seq: row.upto + accepted.length + 1 });
      accepted.push({ chain, op });
    }
    expectChain(batch, chain);
    const upto = row.upto + accepted.length;
    const isKnown = row.chain.length > 0 || row.upto === 0;
    if (upto === row.upto && isKnown) return;
    const base = row.chain.length === 0 && row.upto > 0 ? known : row.base;
    const entry = updateEntry(origin, row, (vector) => vector.advance(origin, upto));
    // Whole registers have advanced the head beyond these ops, so the ring has a hole and restarts after the head.
    if (entry.upto > upto) return await this.#restartRing(origin, { ...row, ...entry, chain: NO_BYTES });
    for (let at = 0; at < accepted.length; at += RUN_OPS_MAX) {
      const run = accepted.slice(at, at + RUN_OPS_MAX);
      this.#rows.put(keys.OP_LOG.row({ origin, seq: row.upto + at + run.length }), encodeRun(run));
    }
    putOrigin(this.#rows, origin, await this.#trim(origin, { ...row, ...entry, chain, base }));
  }

  /** Adds to the version vector the dots of whole registers from a peer's live index. */
  async addDots(dots: readonly Dot[]): Promise<void> {
    for (const [origin, own] of Map.groupBy(dots, (dot) => dot.origin)) {
      const added = new VersionVector();
      for (const dot of own) added.add(dot);
      if (await addPage(this.#rows, added.entry(origin))) continue;
      const row = await readOrigin(this.#rows, origin);
      const entry = updateEntry(origin, row, (vector) => vector.merge(added));
      if (entry.upto === row.upto) putOrigin(this.#rows, origin, { ...row, ...entry });
      else await this.#restartRing(origin, { ...row, ...entry, chain: NO_BYTES });
    }
  }

  /** Applies the end of a catch-up session: adds the peer's entry to the version vector, except for `holes`. */
  async advance(claimed: VectorEntry, tip: Uint8Array | undefined, holes: readonly SeqRange[] = []): Promise<void> {
    const { origin } = claimed;
    const row = await readOrigin(this.#rows, origin);
    const added = VersionVector.from([entryWithout(claimed, holes)]);
    const entry = updateEntry(origin, row, (vector) => vector.merge(added));
    const chain = entry.upto === claimed.upto && tip !== undefined ? tip : NO_BYTES;
    if (entry.upto !== row.upto) return await this.#restartRing(origin, { ...row, ...entry, chain });
    // Without a chain the ring is empty, and begins after the entry.
    putOrigin(this.#rows, origin, { ...row, ...entry, ...(row.chain.length === 0 ? { chain, base: chain } : {}) });
  }

  /**
   * Returns the chain after the last op of `batch` that is already held here, or before its first op. A batch that
   * hashes from its base to its end is what its origin wrote, as far as the sender knows. If its chain differs from the
   * local one at the same op, the history has forked. If no chain is known here, that of the batch is adopted from then
   * on.
   * @throws {EquivocationError}
   */
  async #chainToFollow(batch: OpBatch, upto: number): Promise<Uint8Array> {
    const { origin, from, ops, base } = batch;
    const seq = Math.min(upto, from + ops.length - 1);
    const held = await chainAt(this.#rows, { origin, seq });
    // The usual case: the batch continues the local log, and is hashed as it is appended.
    if (from === upto + 1 && base.length > 0 && Buffer.compare(held, base) === 0) return base;
    const claimed = chainWithin(batch, seq);
    if (held.length === 0 || Buffer.compare(held, claimed) === 0) return claimed;
    throw new EquivocationError(origin, { seq, held, told: claimed, ops: ops.slice(0, Math.max(0, seq - from + 1)) });
  }

  /** Accepts a forked origin's current branch, whose hash chain is `chain`, after an operator has released it. */
  async forgetChain(origin: Origin, chain: Uint8Array): Promise<void> {
    const row = await readOrigin(this.#rows, origin);
    if (chain.length > 0 && Buffer.compare(chain, row.chain) === 0) return;
    await this.#restartRing(origin, { ...row, chain: NO_BYTES });
  }

  /** Deletes all ops of `origin`, unless one is not `dispensable`. Keeps its head and chain. @returns whether it did. */
  async empty(origin: Origin, dispensable: VersionVector): Promise<boolean> {
    const row = await readOrigin(this.#rows, origin);
    if (!dispensable.coversEntry({ origin, ...row })) return false;
    await this.#restartRing(origin, row);
    return true;
  }

  /** Drops the ops up to `dot` from the ring, so that a peer without them gets a catch-up session. */
  async trimUpto({ origin, seq }: Dot): Promise<void> {
    const row = await readOrigin(this.#rows, origin);
    const logFrom = Math.min(seq, row.upto) + 1;
    if (logFrom <= row.logFrom) return;
    const base = await chainAt(this.#rows, { origin, seq: logFrom - 1 });
    const [run] = await Array.fromAsync(this.#rows.rows(keys.OP_LOG.from(origin, logFrom), { limit: 1 }));
    // Unlike other trims, this keeps no earlier op for its chain: it could be the first, which needs none to be sent.
    await this.#deleteRuns(origin, row, logFrom + 1);
    const kept = run === undefined ? [] : entriesFrom(run, logFrom);
    if (run !== undefined && kept.length > 0) this.#rows.put(keys.keyOf(run.key), encodeRun(kept));
    putOrigin(this.#rows, origin, { ...row, logFrom, base });
  }

  async #restartRing(origin: Origin, row: HeldOrigin): Promise<void> {
    const before = originIn(await this.#rows.get(keys.ORIGINS.row(origin)));
    await this.#deleteRuns(origin, before, before.upto + 2);
    putOrigin(this.#rows, origin, { ...row, logFrom: row.upto + 1, base: row.chain });
  }

  /** Deletes the oldest runs when the ring has too many ops. @returns the origin's row after that. */
  async #trim(origin: Origin, row: HeldOrigin): Promise<HeldOrigin> {
    const logFrom = row.upto - this.#opsMax + 1;
    if (logFrom - row.logFrom < this.#opsMax / TRIMS_PER_ROUND) return row;
    await this.#deleteRuns(origin, row, logFrom);
    return withRingFrom(row, logFrom);
  }

  /** Deletes those of `rowsBefore` that exist. */
  async #deleteRuns(origin: Origin, row: OriginRow, logFrom: number): Promise<void> {
    const old = {
      from: keys.OP_LOG.row({ origin, seq: row.logFrom - 1 }),
      to: keys.OP_LOG.row({ origin, seq: logFrom - 1 }),
    };
    const runs = await Array.fromAsync(this.#rows.rows(old), ({ key }) => keys.keyOf(key)).catch((cause: unknown) => {
      if (!(cause instanceof DamagedRowError)) throw cause;
      // A damaged row that is being deleted anyway must not block replication.
      return rowsBefore(origin, row, logFrom);
    });
    for (const key of runs) this.#rows.delete(key);
  }
}

/**
 * Lists the keys that drop out of the ring when its start advances to `logFrom`. The op before the first is kept for
 * its chain, which a peer needs together with the first op.
 */
function rowsBefore(origin: Origin, row: OriginRow, logFrom: number): readonly keys.Key[] {
  const first = Math.max(1, row.logFrom - 1);
  return Array.from({ length: logFrom - 1 - first }, (_, index) => keys.OP_LOG.row({ origin, seq: first + index }));
}

function withRingFrom(row: HeldOrigin, logFrom: number): HeldOrigin {
  return logFrom === row.logFrom ? row : { ...row, logFrom, base: NO_BYTES };
}

function updateEntry(
  origin: Origin,
  row: OriginRow,
  change: (vector: VersionVector) => void,
): Omit<VectorEntry, "origin"> {
  const vector = VersionVector.from([{ origin, upto: row.upto, beyond: row.beyond }]);
  change(vector);
  const [entry] = vector.entries();
  return { upto: entry?.upto ?? 0, beyond: entry?.beyond ?? [] };
}
