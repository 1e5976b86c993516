/**
 * The quarantine of origins that have forked: sent two different histories under the same sequence numbers. Dropping
 * their ops would lose what other nodes may have merged; merging them could not be undone. So they are *quarantined*:
 * stored as they came, but neither merged nor counted in the version vector. That delays them, and never makes nodes
 * diverge. All other origins continue.
 *
 * An operator releases the origin. That leaves an exemption (`pardon`), which says up to which op the fork is resolved,
 * because nodes that have not released the origin yet keep sending the other branch.
 *
 * A timestamp that is far ahead is no reason to hold an op back. That would only make more writes concurrent with the
 * op, and it would win against all of them. Rows with the reason `clock` are from 0.8.0, and are released at the start.
 *
 *   P origin        why, since when, from which op on, and what proves it
 *   p origin seq    one op, as it came
 */

import type { Origin } from "../../../shared/cluster/identity.ts";
import type { Dot } from "../../../shared/crdt/version-vector.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { OP_BATCH_OPS_MAX } from "../../../shared/limits.ts";
import type { OpBatch } from "../../ports/peers.ts";
import type { Overlay, View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { chainAfter, chainWithin } from "./hash-chain.ts";

/** The most ops that are stored for one quarantined origin. The rest can be fetched from it again. */
const QUARANTINED_OPS_MAX = 10_000;

export const QUARANTINE_REASONS = ["clock", "equivocation"] as const;
const ROW_KINDS = [...QUARANTINE_REASONS, "pardon"] as const;
export type QuarantineReason = (typeof QUARANTINE_REASONS)[number];

export type QuarantineRow = QuarantineState & { readonly reason: QuarantineReason };

type ExemptionRow = QuarantineState & { readonly reason: "pardon" };

type QuarantineState = {
  /** Wall-clock time at which the origin was quarantined. */
  readonly sinceMs: number;
  /** Sequence number of the first unmerged op. */
  readonly at: number;
  /** Sequence number of the last stored op; `at - 1` if there is none. */
  readonly upto: number;
  /** 0, except in a row with the reason `clock`. */
  readonly untilMs: number;
  readonly proof: ForkProof | undefined;
  /** Hash chain values before op `at` and after op `upto`. Empty while no op is stored and the chain is unknown. */
  readonly base: Uint8Array;
  readonly chain: Uint8Array;
};

/** Evidence of a fork: the local (`held`) and the received (`told`) hash chain after op `seq`, and the received ops. */
export type ForkProof = {
  readonly seq: number;
  readonly held: Uint8Array;
  readonly told: Uint8Array;
  readonly ops: readonly Uint8Array[];
};

export type QuarantinedOrigin = QuarantineRow & { readonly origin: Origin };

function encodeRow({
  reason,
  sinceMs,
  at,
  upto,
  untilMs,
  proof,
  base,
  chain,
}: QuarantineRow | ExemptionRow): Uint8Array {
  const writer = new ByteWriter().writeVarint(ROW_KINDS.indexOf(reason)).writeVarint(sinceMs);
  writer.writeVarint(at).writeVarint(upto).writeVarint(untilMs);
  writeProof(writer, proof);
  return writer.writeBytes(base).writeBytes(chain).finish();
}

function writeProof(writer: ByteWriter, proof: ForkProof | undefined): void {
  writer.writeVarint(proof === undefined ? 0 : 1);
  if (proof === undefined) return;
  writer.writeVarint(proof.seq).writeBytes(proof.held).writeBytes(proof.told).writeVarint(proof.ops.length);
  for (const op of proof.ops) writer.writeBytes(op);
}

function decodeRow(bytes: Uint8Array): QuarantineRow | ExemptionRow {
  const reader = new ByteReader(bytes);
  const reason = ROW_KINDS[reader.readVarint()];
  if (reason === undefined) throw new MalformedBytesError("a row names no reason to park");
  const row = { reason, sinceMs: reader.readVarint(), at: reader.readVarint(), upto: reader.readVarint() };
  const rest = { untilMs: reader.readVarint(), proof: readProof(reader) };
  if (reader.isAtEnd) return { ...row, ...rest, base: new Uint8Array(), chain: new Uint8Array() };
  return { ...row, ...rest, base: reader.readBytes(), chain: reader.readBytes() };
}

function readProof(reader: ByteReader): ForkProof | undefined {
  if (reader.readVarint() === 0) return undefined;
  const [seq, held, told] = [reader.readVarint(), reader.readBytes(), reader.readBytes()];
  return { seq, held, told, ops: Array.from({ length: reader.readVarint() }, () => reader.readBytes()) };
}

export async function readQuarantined(view: View): Promise<readonly QuarantinedOrigin[]> {
  const all: QuarantinedOrigin[] = [];
  for await (const { key, value } of view.rows(keys.QUARANTINED_ORIGINS.all)) {
    const row = decodeRow(value);
    if (isQuarantined(row)) all.push({ origin: keys.originPart(key, 0), ...row });
  }
  return all;
}

function isQuarantined(row: QuarantineRow | ExemptionRow): row is QuarantineRow {
  return row.reason !== "pardon";
}

export class Quarantine {
  readonly #rows: Overlay;

  constructor(rows: Overlay) {
    this.#rows = rows;
  }

  async get(origin: Origin): Promise<QuarantineRow | undefined> {
    const row = await this.#rows.get(keys.QUARANTINED_ORIGINS.row(origin));
    const decoded = row === undefined ? undefined : decodeRow(row);
    return decoded !== undefined && isQuarantined(decoded) ? decoded : undefined;
  }

  /** Reports whether an operator has resolved the origin's fork up to this op. */
  async isForkResolved({ origin, seq }: Dot): Promise<boolean> {
    const row = await this.#rows.get(keys.QUARANTINED_ORIGINS.row(origin));
    const decoded = row === undefined ? undefined : decodeRow(row);
    return decoded?.reason === "pardon" && decoded.proof !== undefined && seq <= decoded.upto;
  }

  put(origin: Origin, row: QuarantineRow): void {
    this.#rows.put(keys.QUARANTINED_ORIGINS.row(origin), encodeRow(row));
  }

  /**
   * Stores the ops that continue the quarantined ones, up to a limit; the rest can be fetched again.
   * @throws {ChainError} when the batch does not hash to its own chain.
   */
  async storeOps(batch: OpBatch): Promise<void> {
    const { origin, from, ops } = batch;
    const quarantined = await this.get(origin);
    if (quarantined === undefined || from > quarantined.upto + 1) return;
    const seq = Math.min(quarantined.upto, from + ops.length - 1);
    const told = chainWithin(batch, seq);
    if (seq < quarantined.upto) return;
    if (quarantined.chain.length > 0 && Buffer.compare(quarantined.chain, told) !== 0) return;
    let { upto } = quarantined;
    let chain = told;
    for (const op of ops.slice(upto + 1 - from)) {
      if (upto - quarantined.at >= QUARANTINED_OPS_MAX) break;
      upto += 1;
      chain = chainAfter(chain, op);
      this.#rows.put(keys.QUARANTINED_OPS.row({ origin, seq: upto }), op);
    }
    const base = quarantined.base.length === 0 ? told : quarantined.base;
    if (upto !== quarantined.upto) this.put(origin, { ...quarantined, upto, base, chain });
  }

  /** Returns the next ops to merge, as one batch; `undefined` when none is left. */
  async next(origin: Origin): Promise<OpBatch | undefined> {
    const quarantined = await this.get(origin);
    if (quarantined === undefined) return undefined;
    const ops: Uint8Array[] = [];
    const rows = this.#rows.rows(keys.QUARANTINED_OPS.from(origin, quarantined.at), { limit: OP_BATCH_OPS_MAX });
    for await (const { value } of rows) ops.push(value);
    const { at: from, base } = quarantined;
    return ops.length === 0 ? undefined : { origin, from, ops, base, chain: ops.reduce(chainAfter, base) };
  }

  /** Removes the quarantined ops up to `seq`, which were merged. `chain` is the origin's hash chain after them. */
  async dropMerged(origin: Origin, seq: number, chain: Uint8Array): Promise<void> {
    const quarantined = await this.get(origin);
    if (quarantined === undefined) return;
    for (let at = quarantined.at; at <= seq; at += 1) this.#rows.delete(keys.QUARANTINED_OPS.row({ origin, seq: at }));
    const kept = seq >= quarantined.upto ? { upto: seq, chain } : { upto: quarantined.upto, chain: quarantined.chain };
    this.put(origin, { ...quarantined, ...kept, at: Math.max(quarantined.at, seq + 1), base: chain });
  }

  /** Releases the origin and deletes its quarantined ops. */
  async release(origin: Origin): Promise<void> {
    const quarantined = await this.get(origin);
    if (quarantined === undefined) return;
    await this.dropMerged(origin, quarantined.upto, quarantined.chain);
    this.#rows.put(keys.QUARANTINED_ORIGINS.row(origin), encodeRow({ ...quarantined, reason: "pardon" }));
  }
}

/** Returns a string for change detection: it depends on the origin and the reason, not on the number of ops. */
export function quarantineKeyOf({ origin, reason }: QuarantinedOrigin): string {
  return `${origin} ${reason}`;
}
