/**
 * Stores changes that could not be applied. While a cluster is upgraded it runs two versions side by side, and the
 * older one gets ops of kinds that it does not know. A node may also fail at an op: what was valid where it was written
 * is refused here, or a bug of ours throws. Refusing such an op would stop its origin permanently, because everything
 * after it builds on it. Letting the exception end the process would end every process of the cluster, one after the
 * other, as each receives the op. So the op is *unapplied*: it is stored verbatim, it counts in the version vector,
 * peers get it byte for byte, and an operator is alerted. Every start tries it once more, so the first version that
 * knows it applies it.
 *
 * This does not weaken verification: an op is kept only if it matches its origin's hash chain. Whole registers come in
 * catch-up sessions from newer peers. An unreadable register has no known dot, and is keyed by its hash.
 *
 * What such an op has superseded enters the version vector too. Its causal context can't be read here, and otherwise,
 * no catch-up would end before the upgrade. So a read with the token of a superseded write may see what was there
 * before it.
 *
 * The alternative was to put every op into a frame that all versions can read, so that an unknown one merges as an
 * opaque value. But then a kind that this node does not understand could replace a valid tag.
 *
 *   y origin seq    why, since when, and the op
 *   Y hash          the same for a register
 */
import { hash } from "node:crypto";
import type { Origin } from "../../../shared/cluster/identity.ts";
import { keyOfChange, UnknownKindError } from "../../../shared/crdt/change.ts";
import type { RegisterKey } from "../../../shared/crdt/register.ts";
import type { Dot } from "../../../shared/crdt/version-vector.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Overlay, Row } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";

/** `unknown`: of a later version. `unreadable`: valid where it was written, but not here. `failed`: a bug of ours. */
export const UNAPPLIED_REASONS = ["unknown", "unreadable", "failed"] as const;
export type UnappliedReason = (typeof UNAPPLIED_REASONS)[number];

export type Unapplied = {
  /** `undefined` for a whole register, which is not an op. */
  readonly dot: Dot | undefined;
  readonly reason: UnappliedReason;
  readonly sinceMs: number;
  readonly bytes: Uint8Array;
};

/** An unapplied change without its bytes, which may be large. */
export type UnappliedSummary = Omit<Unapplied, "bytes">;

/** Classifies the error that applying a change threw; `undefined` when the change itself did not cause it. */
export function unappliedReason(cause: unknown): UnappliedReason | undefined {
  if (cause instanceof UnknownKindError) return "unknown";
  if (cause instanceof MalformedBytesError) return "unreadable";
  const isBug = cause instanceof InvariantError || cause instanceof TypeError || cause instanceof RangeError;
  // A `RegistryError` means that the manifest inside the change is invalid.
  return isBug || (cause instanceof RegistryError && cause.code !== "UNAVAILABLE") ? "failed" : undefined;
}

/** A change threw while it was applied. The transaction is rolled back, and retried one change at a time. */
export class ApplyError extends Error {
  override readonly name = "ApplyError";

  constructor(cause: unknown) {
    super(`a change could not be applied: ${messageOf(cause)}`, { cause });
  }
}

function rowOf({ dot, bytes }: Unapplied): keys.Key {
  return dot === undefined ? keys.UNAPPLIED_REGISTERS.row(hash("sha256", bytes, "hex")) : keys.UNAPPLIED_OPS.row(dot);
}

export function unappliedRow(change: Unapplied): { readonly key: keys.Key; readonly value: Uint8Array } {
  const { reason, sinceMs, bytes } = change;
  const writer = new ByteWriter().writeVarint(UNAPPLIED_REASONS.indexOf(reason)).writeVarint(sinceMs);
  return { key: rowOf(change), value: writer.writeBytes(bytes).finish() };
}

export function putUnapplied(rows: Overlay, change: Unapplied): void {
  const { key, value } = unappliedRow(change);
  rows.put(key, value);
}

export function deleteUnapplied(rows: Overlay, change: Unapplied): void {
  rows.delete(rowOf(change));
}

/** Reads rows that hold either ops or registers. */
export async function* readUnapplied(rows: AsyncIterable<Row>): AsyncGenerator<Unapplied, void, void> {
  for await (const { key, value } of rows) {
    const reader = new ByteReader(value);
    const reason = UNAPPLIED_REASONS[reader.readVarint()];
    if (reason === undefined) throw new MalformedBytesError("a change is held for no known reason");
    const sinceMs = reader.readVarint();
    const dot = keys.unappliedDot(key);
    yield { dot, reason, sinceMs, bytes: reader.readBytes() };
  }
}

/** An in-memory list of the stored unapplied changes, which also keeps their metric. */
export class UnappliedChanges {
  readonly #telemetry: Pick<Telemetry, "set" | "log">;
  readonly #summaries = new Map<keys.Key, UnappliedSummary>();
  /** Unapplied tag and manifest changes, by repository. */
  readonly #byRepo = new Map<RepositoryName, { readonly key: RegisterKey; readonly dot: Dot | undefined }[]>();

  constructor(telemetry: Pick<Telemetry, "set" | "log">) {
    this.#telemetry = telemetry;
  }

  get size(): number {
    return this.#summaries.size;
  }

  all(): readonly UnappliedSummary[] {
    return [...this.#summaries.values()];
  }

  includes(dot: Dot): boolean {
    return this.#summaries.has(keys.UNAPPLIED_OPS.row(dot));
  }

  /**
   * Reports whether an unapplied change affects `tag` or, without one, any tag or manifest of `repo`. An op counts only
   * if its origin `isRelevant`. Changes with undecodable keys affect nothing that this release can serve.
   */
  affects(repo: RepositoryName, tag: Tag | undefined, isRelevant: (origin: Origin) => boolean = () => true): boolean {
    const isMatch = (key: RegisterKey): boolean => tag === undefined || (key.kind === "tag" && key.tag === tag);
    return (
      this.#byRepo.get(repo)?.some(({ key, dot }) => isMatch(key) && (dot === undefined || isRelevant(dot.origin))) ??
      false
    );
  }

  /** Adds changes that are durable. */
  add(changes: readonly Unapplied[]): void {
    for (const change of changes) {
      const { bytes, ...summary } = change;
      if (this.#summaries.has(rowOf(change))) continue;
      this.#summaries.set(rowOf(change), summary);
      const { dot, reason } = summary;
      const key = keyOfChange(bytes);
      if (key?.kind === "tag" || key?.kind === "manifest") this.#byRepo.getOrInsert(key.repo, []).push({ key, dot });
      const event = "this version cannot apply a change: it is stored, passed on, and tried again at each start";
      const level = reason === "unknown" ? "warn" : "error";
      this.#telemetry.log(level, event, { origin: dot?.origin, seq: dot?.seq, reason });
    }
    if (changes.length > 0) this.#count();
  }

  #count(): void {
    for (const reason of UNAPPLIED_REASONS) {
      const count = this.all().filter((one) => one.reason === reason).length;
      this.#telemetry.set("meridian_unapplied_changes", { reason }, count);
    }
  }
}
