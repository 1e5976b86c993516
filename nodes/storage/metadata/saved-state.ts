/** State that periodic jobs persist across restarts. If it is lost or damaged, the job only runs earlier. */

import type { GcCycle } from "../../../shared/api/gc.ts";
import type { RegisterCountsJson } from "../../../shared/api/usage.ts";
import type { NodeId, Origin } from "../../../shared/cluster/identity.ts";
import { DiskFullError } from "../../../shared/disk-errors.ts";
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { SizedBlob } from "../images/repository-graph.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";
import type { Metadata } from "./metadata.ts";

/** An OIDC issuer's JSON Web Keys, with the URL of their key set and the Unix time at which discovery last named it. */
export type FetchedKeys = { readonly url: string; readonly atMs: number; readonly keys: readonly object[] };

/** The state of each job. `atMs` is the Unix time of its last pass. */
type States = {
  readonly collection: { readonly atMs: number; readonly cycle?: GcCycle };
  /** `version`: cache limit and placement at the last pass. `roomBytes`: headroom until the next pass is needed. */
  readonly eviction: { readonly version: string; readonly roomBytes: number };
  readonly audit: {
    readonly atMs: number;
    readonly stateHash: string;
    readonly sums: readonly string[];
    /** Absent if 0.6.0 or older saved the sums. */
    readonly counts?: RegisterCountsJson | undefined;
  };
  /** The nonces that were found in the bucket, while this node had `locationId`. */
  readonly bucket: { readonly locationId: string; readonly nonces: readonly string[] };
  readonly "issuer-keys": { readonly issuers: readonly (readonly [issuer: string, FetchedKeys])[] };
  /** The last write of a process whose origin was confirmed: see `cluster/replication/clean-restart.ts`. */
  readonly "clean-stop": object;
  /** See `cluster/region/confirmed-tags.ts`. `heads` are the stable writes; `moves` has decimal timestamps. */
  readonly confirmed: {
    readonly heads: readonly (readonly [origin: Origin, upto: number])[];
    readonly moves: readonly (readonly [image: string, hlc: string])[];
  };
  /** The peer certificate whose key a member has reported as revoked: see `cluster/certificates/certificate-health.ts`. */
  readonly revoked: { readonly certificate?: string; readonly reason?: string };
  /** At an edge: the `forgetDeletesAfter` of its hub's last receipt. */
  readonly hub: { readonly forgetDeletesAfterMs: number | undefined };
  /** How long each member had been dead: see `cluster/placement/outages.ts`. */
  readonly outages: {
    readonly atMs: number;
    readonly dead: readonly { readonly node: NodeId; readonly deadForMs: number }[];
  };
  /** Uploaded blobs that no manifest references yet. */
  readonly unnamed: {
    readonly blobs: readonly (SizedBlob & { readonly repos: readonly RepositoryName[] })[];
    /** Whether this was saved at a clean stop. */
    readonly isFinal: boolean;
  };
};

type Saved<Name extends keyof States> = States[Name] & { readonly origin: string; readonly boot: number };
type Writer = Pick<Metadata, "self" | "transact">;

/** Ignores state that was saved under another origin, as in a restored or salvaged store. */
export async function readState<Name extends keyof States>(
  { reader, self }: Pick<Metadata, "reader" | "self">,
  name: Name,
): Promise<(States[Name] & { readonly isOfLastProcess: boolean }) | undefined> {
  const saved = await readStateOfAnyOrigin(reader, name);
  return saved?.origin === self.origin ? { ...saved, isOfLastProcess: saved.boot === self.boot - 1 } : undefined;
}

/** For facts about the store's own rows, which a restore brings back together with them. */
export async function readStateOfAnyOrigin<Name extends keyof States>(
  reader: Metadata["reader"],
  name: Name,
): Promise<Saved<Name> | undefined> {
  const row = await unlessDamaged(reader.view.get(keys.SAVED_STATES.row(name)));
  const saved: unknown = row === undefined ? undefined : JSON.parse(bufferOf(row).toString("utf8"));
  return isSaved<Name>(saved) ? saved : undefined;
}

/** Returns whether the state was stored: see `writeIfPossible`. */
export async function saveState<Name extends keyof States>(
  metadata: Writer,
  name: Name,
  state: States[Name],
): Promise<boolean> {
  const { origin, boot } = metadata.self;
  const row = Buffer.from(JSON.stringify({ ...state, origin, boot }));
  return await writeIfPossible(metadata, async (transaction) => transaction.putLocal(keys.SAVED_STATES.row(name), row));
}

/** A best-effort write for progress records: returns false on a fenced (read-only) node or a full disk. */
export async function writeIfPossible(
  metadata: Writer,
  write: (transaction: Transaction) => Promise<void>,
  actor: string = metadata.self.node,
): Promise<boolean> {
  try {
    await metadata.transact(actor, write);
    return true;
  } catch (cause) {
    if (!(cause instanceof RegistryError || cause instanceof DiskFullError)) throw cause;
    return false;
  }
}

/** The row's checksum was verified, so the fields need no validation. */
function isSaved<Name extends keyof States>(value: unknown): value is Saved<Name> {
  return typeof value === "object" && value !== null;
}
