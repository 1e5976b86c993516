/**
 * Recounts the registers, to verify the counters and to correct them after batches were lost. Each batch stores
 * absolute counters, so a lost register is still counted, and would be counted twice when replication restores it.
 */
import { decodeRegister, encodeKey, encodeRegister } from "../../../shared/crdt/change.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { SUM_BITS, sha128 } from "../../../shared/encoding/sha256.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Overlay, Row, View } from "../rows/view.ts";
import { DamagedRowError, unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import {
  type CountersRow,
  decodeCounters,
  decodeTagRow,
  EMPTY_REPOSITORY,
  encodeCounters,
  encodeRepository,
  NO_COUNTERS,
  type RepositoryRow,
  sumOfKind,
} from "../schema/rows.ts";

const ROWS_PER_YIELD = 1_000;

/** Recounts `stored`, and writes the counters to `rows`, an overlay on it. Does nothing if a register is unreadable. */
export async function recount(stored: View, rows: Overlay): Promise<void> {
  const counted = new Tally();
  try {
    for (const span of keys.allRegisters()) for await (const row of stored.rows(span)) counted.add(row);
  } catch (cause) {
    if (cause instanceof DamagedRowError) return;
    throw cause;
  }
  for await (const { key } of stored.rows(keys.REPOSITORIES.all)) rows.delete(keys.keyOf(key));
  for (const [repo, row] of counted.rows) rows.put(keys.REPOSITORIES.row(repo), encodeRepository(row));
  rows.put(keys.COUNTERS, encodeCounters(counted));
}

/**
 * Returns the names of the counters that differ from a recount; none if a row is unreadable, which the store reports
 * itself. Scans one snapshot, and awaits `pause` often.
 */
export async function wrongCounters(stored: View, pause: () => Promise<void>): Promise<readonly string[]> {
  return (await unlessDamaged(compare(stored, pause))) ?? [];
}

async function compare(stored: View, pause: () => Promise<void>): Promise<readonly string[]> {
  const registers = keys.allRegisters();
  let recorded = NO_COUNTERS;
  const tally = new Tally();
  let rows = 0;
  for await (const row of stored.rows({ from: keys.COUNTERS, to: keys.keyOf(keys.ALL.to) })) {
    const key = keys.keyOf(row.key);
    if (key === keys.COUNTERS) recorded = decodeCounters(row.value);
    else if (registers.some(({ from, to }) => from <= key && key < to)) tally.add(row);
    rows += 1;
    if (rows % ROWS_PER_YIELD === 0) await pause();
  }
  return (["repositories", "tags", "stateSum", "documentSum"] as const).filter(
    (name) => recorded[name] !== tally[name],
  );
}

class Tally implements CountersRow {
  readonly rows = new Map<RepositoryName, RepositoryRow>();
  /** The additive checksum over image registers. `documentSum` is that over documents. */
  stateSum = 0n;
  documentSum = 0n;
  tags = 0;

  get repositories(): number {
    return this.rows.size;
  }

  add({ key: row, value }: Row): void {
    const key = keys.registerOfRow(row);
    const tag = key.kind === "tag" ? decodeTagRow(value) : undefined;
    const register = tag?.register ?? decodeRegister(value);
    const sum = sumOfKind(key.kind);
    this[sum] = BigInt.asUintN(SUM_BITS, this[sum] + sha128(encodeKey(key), encodeRegister(register)));
    if (key.kind === "document") return;
    const { manifests, tags } = this.rows.get(key.repo) ?? EMPTY_REPOSITORY;
    if (tag?.visible !== undefined) {
      this.tags += 1;
      this.rows.set(key.repo, { manifests, tags: tags + 1 });
    } else if (key.kind === "manifest" && winnerOf(register)?.value.kind === "manifest") {
      this.rows.set(key.repo, { manifests: manifests + 1, tags });
    }
  }
}
