/** What periodic passes leave for the next start. A state that is lost or damaged only makes its pass run earlier. */
import type { GcCycle } from "../../../shared/api/gc.ts";
import { DiskFullError } from "../../../shared/disk-errors.ts";
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { SizedBlob } from "../images/repository-graph.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";
import type { Metadata } from "./metadata.ts";

/** `atMs` is the Unix time of the last pass. */
type States = {
  readonly collection: { readonly atMs: number; readonly cycle?: GcCycle };
  readonly eviction: { readonly version: string; readonly roomBytes: number };
  readonly audit: { readonly atMs: number; readonly stateHash: string; readonly sums: readonly string[] };
  readonly unnamed: {
    readonly blobs: readonly (SizedBlob & { readonly repos: readonly RepositoryName[] })[];
    /** Saved as the process ended. */
    readonly isFinal: boolean;
  };
};

type Saved<Name extends keyof States> = States[Name] & { readonly origin: string; readonly boot: number };
type Writer = Pick<Metadata, "self" | "transact">;

/** A restored or salvaged store has a new origin, and so no state. */
export async function readState<Name extends keyof States>(
  { reader, self }: Pick<Metadata, "reader" | "self">,
  name: Name,
): Promise<(States[Name] & { readonly isOfLastProcess: boolean }) | undefined> {
  const row = await unlessDamaged(reader.view.get(keys.savedStateRow(name)));
  const saved: unknown = row === undefined ? undefined : JSON.parse(bufferOf(row).toString("utf8"));
  if (!isSaved<Name>(saved) || saved.origin !== self.origin) return undefined;
  return { ...saved, isOfLastProcess: saved.boot === self.boot - 1 };
}

export async function saveState<Name extends keyof States>(
  metadata: Writer,
  name: Name,
  state: States[Name],
): Promise<void> {
  const { origin, boot } = metadata.self;
  const row = Buffer.from(JSON.stringify({ ...state, origin, boot }));
  await writeIfPossible(metadata, async (transaction) => transaction.putLocal(keys.savedStateRow(name), row));
}

/** For notes of progress, without which a fenced node or one with a full disk goes on working. */
export async function writeIfPossible(
  metadata: Writer,
  write: (transaction: Transaction) => Promise<void>,
): Promise<void> {
  try {
    await metadata.transact(metadata.self.node, write);
  } catch (cause) {
    if (!(cause instanceof RegistryError || cause instanceof DiskFullError)) throw cause;
  }
}

/** The checksum of the row vouches for the fields. */
function isSaved<Name extends keyof States>(value: unknown): value is Saved<Name> {
  return typeof value === "object" && value !== null;
}
