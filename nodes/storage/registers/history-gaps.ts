/**
 * Stores the gaps of this node's tag histories: ops that it never applied one by one (`shared/crdt/history-gaps.ts`).
 * The end time of the last gap is stored in a separate row, the only one that earlier releases read and write.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import type { Change } from "../../../shared/crdt/change.ts";
import {
  decodeHistoryGaps,
  encodeHistoryGaps,
  type HistoryGaps,
  NO_GAPS,
  rangesOf,
  withPreceding,
  withSkipped,
} from "../../../shared/crdt/history-gaps.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { type Dot, entryWithout, type VectorEntry, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { readOrigin, readOrigins } from "../rows/origins.ts";
import type { Overlay, RowSource, View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeHlc, decodeNumber, encodeNumber } from "../schema/rows.ts";

export async function readGaps(view: View): Promise<HistoryGaps> {
  const row = await view.get(keys.HISTORY_GAPS);
  return row === undefined ? NO_GAPS : decodeHistoryGaps(row);
}

export function onGapsChanged(source: RowSource, listener: () => void): void {
  source.onWritten((rows) => {
    if (rows.some(({ key }) => key === keys.HISTORY_GAPS)) listener();
  });
}

export function putGaps(rows: Overlay, gaps: HistoryGaps): void {
  rows.put(keys.HISTORY_GAPS, encodeHistoryGaps(gaps));
  rows.put(keys.MOVES_COMPLETE_SINCE, encodeNumber(gaps.untilMs));
}

export async function movesCompleteSinceMs(view: View): Promise<number> {
  const row = await view.get(keys.MOVES_COMPLETE_SINCE);
  return row === undefined ? Number.MAX_SAFE_INTEGER : decodeNumber(row);
}

type StartupState = {
  /** The store's condition at startup. `whole`: intact. `damaged`: any row may be lost. */
  readonly store: "new" | "whole" | "damaged";
  /** The origin that last wrote the store, which has skipped none of its own ops. */
  readonly origin: Origin | undefined;
  readonly wallMs: number;
};

/** Records gaps that arose while this release was not running: by damage, or under an earlier release. */
export async function recordGapsAtStart(rows: Overlay, { store, origin, wallMs }: StartupState): Promise<void> {
  if (store === "new") return rows.put(keys.MOVES_COMPLETE_SINCE, encodeNumber(0));
  const stored = await unlessDamaged(readGaps(rows));
  const row = await unlessDamaged(rows.get(keys.MOVES_COMPLETE_SINCE));
  const sinceMs = row === undefined ? Math.ceil(wallMs) : decodeNumber(row);
  const isDamaged = store === "damaged" || stored === undefined;
  const isUpToDate = stored?.untilMs === sinceMs;
  if (isUpToDate && !isDamaged) return;

  const origins = await readOrigins(rows);
  const gaps = withPreceding(stored ?? NO_GAPS, isDamaged ? origins : []);
  // Ops that are still in the op log were applied one by one, so only earlier ones may have been skipped.
  const skipped = origins.map((held) =>
    isDamaged ? held : { origin: held.origin, upto: held.origin === origin ? 0 : held.logFrom - 1, beyond: [] },
  );
  const inheritedMs = isUpToDate ? gaps.inheritedMs : sinceMs;
  const untilMs = isDamaged ? Math.max(sinceMs, Math.ceil(wallMs)) : sinceMs;
  putGaps(rows, { ...withSkipped(gaps, VersionVector.from(skipped.map(coalesceRanges)), 0), inheritedMs, untilMs });
}

/**
 * Records ops that a catch-up skipped. Call before its final entries, `claims`, join the version vector. `atSource` has
 * all those entries, also of the origins that are not claimed.
 */
export async function recordSkippedOps(
  rows: Overlay,
  claims: readonly VectorEntry[],
  atSource: VersionVector,
): Promise<void> {
  const skipped: VectorEntry[] = [];
  for (const claim of claims) {
    const held = { origin: claim.origin, ...(await readOrigin(rows, claim.origin)) };
    skipped.push(coalesceRanges(entryWithout(claim, rangesOf(held))));
  }
  await recordMissing(rows, VersionVector.from(skipped), atSource);
}

/** Call after merging whole registers that this node had lost or could not apply: their earlier moves are missing. */
export async function recordRepairs(rows: Overlay, changes: readonly Change[]): Promise<void> {
  const heads = changes.flatMap(({ key, register }) => (key.kind === "tag" ? [...register.context] : []));
  const seen = VersionVector.upto(heads);
  await recordMissing(rows, seen, seen);
}

/**
 * Call before merging whole registers. Their concurrent versions share one causal context, which overstates what each
 * move had seen, until a peer supplies the exact moves.
 */
export async function recordSiblings(rows: Overlay, changes: readonly Change[]): Promise<void> {
  const dots: readonly Dot[] = changes.flatMap(({ key, register: { versions } }) =>
    key.kind === "tag" && versions.length > 1 ? versions.map(({ dot }) => dot) : [],
  );
  const inexact = new VersionVector();
  for (const [origin, originDots] of Map.groupBy(dots, (dot) => dot.origin)) {
    const held = VersionVector.from([{ origin, ...(await readOrigin(rows, origin)) }]);
    for (const dot of originDots) if (!held.includes(dot)) inexact.add(dot);
  }
  if (inexact.entries().length > 0) putGaps(rows, withSkipped(await readGaps(rows), inexact, 0));
}

/**
 * Records a gap that ends now. The hybrid clock has passed the writes that the missing ops had seen, except those
 * whose timestamps are too far ahead to be adopted. Those are among the ops held here or `atPeer`.
 */
async function recordMissing(rows: Overlay, missing: VersionVector, atPeer: VersionVector): Promise<void> {
  const clock = missing.entries().length === 0 ? undefined : await rows.get(keys.CLOCK);
  if (clock === undefined) return;
  const gaps = withPreceding(await readGaps(rows), [...(await readOrigins(rows)), ...atPeer.entries()]);
  putGaps(rows, withSkipped(gaps, missing, wallMsOf(decodeHlc(clock))));
}

/** Coalesces the ranges into one: a catch-up session leaves a range for each superseded op, far too many to store. */
function coalesceRanges(entry: VectorEntry): VectorEntry {
  const ranges = rangesOf(entry);
  const [first, last] = [ranges[0], ranges.at(-1)];
  const beyond = first === undefined || last === undefined ? [] : [{ from: first.from, to: last.to }];
  return { origin: entry.origin, upto: 0, beyond };
}
