/** Stores the cursors of all feed subscribers in one row. A *sweep* is a subscriber's full pass over the images. */
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Fingerprint, RepositoryScope } from "../../../shared/policy/fingerprint.ts";
import type { Kv } from "../../ports/kv.ts";
import type { View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";

const TRIM_ROWS_MAX = 5_000;

export type ManifestPosition = { readonly repo: RepositoryName; readonly digest: Digest };

export type LocalWriter = {
  readonly putLocal: (key: keys.Key, value: Uint8Array) => void;
  readonly deleteLocal: (key: keys.Key) => void;
};

/** `confirm` is called once `write` is durable. With `hasMore`, the next checkpoint follows at once. */
export type RowsFlush = {
  readonly write: (writer: LocalWriter) => void;
  readonly confirm: () => void;
  readonly hasMore: boolean;
};

/** Rows that a subscriber edits in memory, and that become durable together with its cursor. */
export type SubscriberRows = {
  readonly unsavedEdits: number;
  /** Snapshots the edits so far for writing. Only one flush runs at a time, and it may be abandoned. */
  readonly prepareFlush: () => Promise<RowsFlush>;
};

export type SweepProgress = {
  readonly scope: RepositoryScope;
  readonly after?: ManifestPosition | undefined;
  /** The repositories to sweep next. Restarting the sweep at each request might never reach the last repository. */
  readonly next?: RepositoryScope | undefined;
};

export type Cursor = {
  readonly position: number;
  /** An ID that is replaced whenever the subscriber skips entries of the change log. */
  readonly epoch: string;
  /** Identifies the subscriber's settings when it processed the images. Absent if it has processed none. */
  readonly fingerprint?: Fingerprint | undefined;
  readonly sweep?: SweepProgress | undefined;
  /** Wall-clock time at which the last daily sweep began. */
  readonly sweptAtMs?: number;
};

/** Strings that a subscriber persists across restarts, by key. */
export type SubscriberValues = Readonly<Record<string, string>>;

export type Checkpoint = {
  /** The boot number, if this checkpoint was written at a clean stop. */
  readonly stoppedBoot?: number | undefined;
  readonly kept?: Readonly<Record<string, SubscriberValues>>;
  /** The log has been truncated up to this position. */
  readonly tail: number;
  readonly cursors: Readonly<Record<string, Cursor & { readonly pending: number }>>;
};

export async function readCheckpoint(store: View): Promise<Checkpoint> {
  const row = await unlessDamaged(store.get(keys.FEED_CURSORS));
  const value: unknown = row === undefined ? { tail: 0, cursors: {} } : JSON.parse(bufferOf(row).toString("utf8"));
  invariant(isCheckpoint(value), "the row of the cursors holds a checkpoint");
  return value;
}

export function writeCheckpoint(writer: LocalWriter, checkpoint: Checkpoint, trimmed: readonly number[]): void {
  writer.putLocal(keys.FEED_CURSORS, Buffer.from(JSON.stringify(checkpoint)));
  for (const end of trimmed) writer.deleteLocal(keys.CHANGES.row(end));
}

/** Returns the end positions of the oldest log rows between `tail` and `upto`, damaged rows included. */
export async function rowsToTrim(kv: Pick<Kv, "entries">, tail: number, upto: number): Promise<readonly number[]> {
  if (upto <= tail) return [];
  const { from, to } = keys.changesBetween(tail, upto);
  const groups = kv.entries({ from: keys.bytesOf(from), to: keys.bytesOf(to), limit: TRIM_ROWS_MAX });
  return (await Array.fromAsync(groups, (group) => group.map(({ key }) => keys.seqOf(key)))).flat();
}

/** The row's checksum was verified, so the other fields need no validation. */
function isCheckpoint(value: unknown): value is Checkpoint {
  return typeof value === "object" && value !== null && "cursors" in value;
}
