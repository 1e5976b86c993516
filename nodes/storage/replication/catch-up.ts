/**
 * The sending side of a catch-up session. It sends everything that the caller's version vector `have` is missing, and
 * then the end frame, which alone lets the caller advance its *heads*, the gapless prefix of each origin's ops. If an
 * origin's op log reaches back far enough, its ops are sent. Otherwise whole registers are sent from the *live index*,
 * which lists the ops that are not superseded. Bootstrap is a session with an empty `have`.
 *
 * The caller stores what it receives at once, and records each dot beyond its heads. So an interrupted session can
 * resume with any node, and nothing is sent twice. A cursor into this node's index would work only here, and only until
 * a restart.
 *
 * The live index holds only keys, and their registers are scattered over the store. They are read a page at a time,
 * because one query for each would take most of the session.
 */

import type { Origin } from "../../../shared/cluster/identity.ts";
import { decodeKey, encodeChange, encodeRegister, inlineContent, joinChange } from "../../../shared/crdt/change.ts";
import { EMPTY_REGISTER, type RegisterKey } from "../../../shared/crdt/register.ts";
import { type Dot, type VectorEntry, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { NO_BYTES } from "../../../shared/encoding/bytes.ts";
import { FLOOR_KEY } from "../../../shared/floor/floor.ts";
import { OP_BATCH_BYTES_MAX } from "../../../shared/limits.ts";
import type { PullFrame } from "../../ports/peers.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import { closeScans } from "../rows/close-scans.ts";
import { readOrigins } from "../rows/origins.ts";
import type { Row, Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeContent, encodedRegisterIn } from "../schema/rows.ts";
import { batchesOf, chainAt } from "./op-log.ts";
import { readUnapplied } from "./unapplied.ts";

/** Minimum number of registers in one batched read. */
const PAGE_REGISTERS = 500;
/** Manifests are read in small batches, because each may be several mebibytes. */
const CONTENTS_AT_ONCE = 32;

type LogScan = {
  readonly origin: Origin;
  readonly from: number;
  readonly base: Uint8Array;
  readonly log: AsyncIterable<Row>;
};

type LiveIndex = { readonly origin: Origin; readonly groups: AsyncIterable<readonly Row[]> };

/** Where a session reads registers, and the bytes of manifests. */
type Source = { readonly stored: Store; readonly reader: MetadataReader };

export type Scans = {
  readonly logs: readonly LogScan[];
  readonly live: readonly LiveIndex[];
  /** Changes that could not be applied here, and so are not in the live index. */
  readonly unapplied: readonly AsyncIterable<Row>[];
  readonly entries: readonly VectorEntry[];
  readonly chains: ReadonlyMap<Origin, Uint8Array>;
};

/**
 * Opens scans of everything that `have` is missing. This happens inside a transaction, while no batch is being written,
 * so that every scan sees the same rows. Otherwise an op that supersedes another between two scans would be in neither,
 * and the end frame would claim both.
 */
export async function scanMissing(stored: Store, have: VersionVector): Promise<Scans> {
  const behind = (await readOrigins(stored)).filter((entry) => !have.coversEntry(entry));

  const logs: LogScan[] = [];
  const live: LiveIndex[] = [];
  const unapplied: AsyncIterable<Row>[] = [];
  for (const row of behind) {
    const { origin } = row;
    const from = have.upto(origin) + 1;
    const isInLog = row.logFrom <= from && row.beyond.length === 0;
    const base = isInLog ? await chainAt(stored, { origin, seq: from - 1 }) : NO_BYTES;
    // Peers refuse ops that come without the hash chain before them.
    if (base.length > 0) {
      logs.push({ origin, from, base, log: stored.rows(keys.OP_LOG.from(origin, from)) });
    } else {
      live.push({ origin, groups: stored.groups(keys.LIVE_INDEX.from(origin, from)) });
      unapplied.push(stored.rows(keys.UNAPPLIED_OPS.from(origin, from)));
    }
  }
  if (live.length > 0) unapplied.push(stored.rows(keys.UNAPPLIED_REGISTERS.all));
  return {
    logs,
    live,
    unapplied,
    entries: behind,
    chains: new Map(behind.flatMap(({ origin, chain }) => (chain.length === 0 ? [] : [[origin, chain]]))),
  };
}

/** Yields the frames of one session. Closes the scans even if the reader stops early. */
export async function* sessionOf(source: Source, scans: Scans, have: VersionVector): AsyncGenerator<PullFrame> {
  const { logs, live, unapplied, entries, chains } = scans;
  try {
    for (const { origin, from, base, log } of logs) {
      for await (const batch of batchesOf(log, { origin, from, base })) yield { kind: "ops", batch };
    }
    for (const index of live) yield* liveFrames(source, index, have);
    for (const rows of unapplied) yield* unappliedFrames(rows, have);
    if (live.length > 0) yield* floorFrames(source);
    yield { kind: "end", held: VersionVector.from(entries), chains };
  } finally {
    await closeScans([...logs.map(({ log }) => log), ...live.map(({ groups }) => groups), ...unapplied]);
  }
}

async function* liveFrames({ stored }: Source, live: LiveIndex, have: VersionVector): AsyncGenerator<PullFrame> {
  let changes: Uint8Array[] = [];
  let bytes = 0;
  for await (const page of pagesOf(live, have)) {
    const rows = await stored.getMany(page.map(({ key }) => keys.registerRow(key)));
    let contents: readonly (Uint8Array | undefined)[] = [];
    for (const [index, { key, encoded }] of page.entries()) {
      const row = rows[index];
      // Sent in its stored encoding, which the checksum has verified: decoding would be a tenth of the sender's work.
      const register = row === undefined ? encodeRegister(EMPTY_REGISTER) : encodedRegisterIn(key, row);
      const inBatch = index % CONTENTS_AT_ONCE;
      if (inBatch === 0) contents = await contentsOf(stored, page.slice(index, index + CONTENTS_AT_ONCE));
      const change = joinChange(encoded, register, inlineContent(contents[inBatch]));
      changes.push(change);
      bytes += change.length;
      if (bytes < OP_BATCH_BYTES_MAX) continue;
      yield { kind: "live", changes };
      changes = [];
      bytes = 0;
    }
  }
  if (changes.length > 0) yield { kind: "live", changes };
}

/** The caller must know the floor before the end claims forgotten deletes. As an op, the floor may be in quarantine. */
async function* floorFrames({ reader }: Source): AsyncGenerator<PullFrame> {
  const register = await reader.register(FLOOR_KEY);
  if (register.versions.length === 0) return;
  yield { kind: "live", changes: [encodeChange({ key: FLOOR_KEY, register, content: undefined })] };
}

async function* unappliedFrames(rows: AsyncIterable<Row>, have: VersionVector): AsyncGenerator<PullFrame> {
  let ops: { readonly dot: Dot; readonly bytes: Uint8Array }[] = [];
  let registers: Uint8Array[] = [];
  let size = 0;
  for await (const { dot, bytes } of readUnapplied(rows)) {
    if (dot === undefined) registers.push(bytes);
    else if (!have.includes(dot)) ops.push({ dot, bytes });
    size += bytes.length;
    if (size < OP_BATCH_BYTES_MAX) continue;
    yield { kind: "unapplied", ops, registers };
    [ops, registers, size] = [[], [], 0];
  }
  if (ops.length + registers.length > 0) yield { kind: "unapplied", ops, registers };
}

type LiveKey = { readonly key: RegisterKey; readonly encoded: Uint8Array };

/** Returns the bytes of each manifest that is stored, in the order of `registers`. */
async function contentsOf(stored: Store, registers: readonly LiveKey[]): Promise<readonly (Uint8Array | undefined)[]> {
  const wanted = registers.flatMap(({ key }) => (key.kind === "manifest" ? keys.CONTENTS.row(key.digest) : []));
  const rows = (await stored.getMany(wanted)).values();
  return registers.map(({ key }) => {
    const row = key.kind === "manifest" ? rows.next().value : undefined;
    return row && decodeContent(row).bytes;
  });
}

async function* pagesOf({ origin, groups }: LiveIndex, have: VersionVector): AsyncGenerator<readonly LiveKey[]> {
  let page: LiveKey[] = [];
  for await (const rows of groups) {
    for (const { key, value } of rows) {
      if (!have.includes({ origin, seq: keys.seqOf(key) })) page.push({ key: decodeKey(value), encoded: value });
    }
    if (page.length < PAGE_REGISTERS) continue;
    yield page;
    page = [];
  }
  if (page.length > 0) yield page;
}
