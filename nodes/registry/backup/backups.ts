/**
 * The node's side of a backup. The client begins a backup, reads a snapshot of the metadata, and then the blobs that it
 * lacks. That is consistent because blobs never change, are durable before the metadata names them, and are not removed
 * while a backup runs. A backup is a lease, so a client that dies does not stop garbage collection forever.
 */
import { BACKUP_LEASE_MS, type BackupJson } from "../../../shared/api/backups.ts";
import { defined } from "../../../shared/defined.ts";
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { VERSION } from "../../../shared/version.ts";
import type { NewNode } from "../../cluster/replication/new-node.ts";
import { unlessAborted, waitAtMost } from "../../cluster/runtime/deadline.ts";
import type { Arrivals } from "../../cluster/transfer/arrivals.ts";
import type { FetchBlob } from "../../cluster/transfer/fetch-blob.ts";
import type { FetchedBlob } from "../../cluster/transfer/fetched-blob.ts";
import type { Residency } from "../../cluster/transfer/residency.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Timer, Timers } from "../../ports/timers.ts";
import { dumpMetadata } from "../../storage/backup/metadata-dump.ts";
import { patchSince, positionOf } from "../../storage/backup/patch-dump.ts";
import { wholeSpan } from "../../storage/blobs/blob-reader.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { DATA_FORMAT } from "../../storage/repair/upgrades.ts";
import { type CatchUpDeps, catchUp } from "./catch-up.ts";

const ID_BYTES = 16;
const BACKUPS_MAX = 16;
/** How long a response waits for a layer to be stored. The client gives up after a minute without a byte. */
const STORE_WAIT_MS = 20_000;

export type BackupsDeps = Pick<Ports, "kv" | "random" | "timers" | "telemetry" | "pki"> &
  CatchUpDeps & {
    readonly newNode: Pick<NewNode, "waitBriefly">;
    readonly residency: Pick<Residency, "allows">;
    readonly metadata: Pick<Metadata, "self" | "reader">;
    readonly blobs: Pick<Blobs, "open" | "suspendRemoval">;
    readonly fetchBlob: Pick<FetchBlob, "open">;
    readonly arrivals: Pick<Arrivals, "settled">;
  };

type Lease = { readonly suspension: Disposable; readonly expiry: Timer };
type BackupBlob = Pick<FetchedBlob, "size" | "read" | "close">;

export class Backups {
  readonly #deps: BackupsDeps;
  readonly #leases = new Map<string, Lease>();

  constructor(deps: BackupsDeps) {
    this.#deps = deps;
  }

  async begin(): Promise<BackupJson> {
    const { blobs, random, kv, metadata } = this.#deps;
    if (this.#leases.size >= BACKUPS_MAX) throw new RegistryError("TOOMANYREQUESTS", { backupsMax: BACKUPS_MAX });
    const backup = this.#grantLease(Buffer.from(random.bytes(ID_BYTES)).toString("hex"), await blobs.suspendRemoval());
    return { ...backup, ...defined({ position: positionOf(kv, metadata.self.boot) }) };
  }

  renew(id: string): BackupJson {
    const { suspension, expiry } = this.#expectLease(id);
    expiry.cancel();
    return this.#grantLease(id, suspension);
  }

  /** Does nothing if the backup has ended. */
  end(id: string): void {
    const lease = this.#leases.get(id);
    lease?.expiry.cancel();
    lease?.suspension[Symbol.dispose]();
    this.#leases.delete(id);
    this.#deps.telemetry.set("meridian_backups_in_progress", {}, this.#leases.size);
  }

  /** Waits for replication. Returns the nodes whose changes may still be missing here. */
  async catchUp(id: string, signal: AbortSignal): Promise<readonly string[]> {
    this.#expectLease(id);
    return await catchUp(this.#deps, signal);
  }

  async metadata(id: string, signal: AbortSignal): Promise<AsyncIterable<Uint8Array>> {
    await this.#prepareDump(id, signal);
    return dumpMetadata(this.#deps.kv);
  }

  /** Returns what has changed since the `position` of a backup. @throws {RegistryError} 404 when only a dump can tell. */
  async patch(id: string, since: string, signal: AbortSignal): Promise<AsyncIterable<Uint8Array>> {
    await this.#prepareDump(id, signal);
    const patch = await patchSince(this.#deps.kv, this.#deps.metadata.self.boot, since);
    if (patch !== undefined) return patch;
    const message = "the node has restarted or changed too much since that backup; read its whole metadata";
    throw new RegistryError("UNSUPPORTED", undefined, { status: 404, message });
  }

  /** Waits for the initial sync: an earlier dump would restore a node that waits for its cluster. */
  async #prepareDump(id: string, signal: AbortSignal): Promise<void> {
    this.#expectLease(id);
    await this.#deps.newNode.waitBriefly(signal);
    // A pull can finish before its blob is stored and marked as verified, so wait for those writes. A layer that
    // takes longer is left to the next backup.
    await waitAtMost(this.#deps.timers, STORE_WAIT_MS, this.#deps.arrivals.settled(signal));
  }

  /** Opens a blob, from another node if needed. @throws {RegistryError} `BLOB_UNKNOWN` when none can provide it. */
  async blob(id: string, digest: Digest, signal: AbortSignal): Promise<BackupBlob> {
    this.#expectLease(id);
    const blob = (await this.#deps.blobs.open(digest, { firstSpan: wholeSpan })) ?? (await this.#fetch(digest, signal));
    if (blob === undefined) throw new RegistryError("BLOB_UNKNOWN", { digest });
    return blob;
  }

  async #fetch(digest: Digest, signal: AbortSignal): Promise<BackupBlob | undefined> {
    const { metadata, fetchBlob, residency, timers } = this.#deps;
    try {
      // Try verified links first: through an unverified link, the blob can only be fetched from the upstream.
      for (const repos of [metadata.reader.repositoriesGranting(digest), metadata.reader.repositoriesOfBlob(digest)]) {
        for await (const repo of repos) {
          if (residency.allows(repo)) {
            return await awaitVerification(timers, await fetchBlob.open(repo, digest, signal), signal);
          }
        }
      }
      return undefined;
    } catch (cause) {
      if (cause instanceof RegistryError && !(cause instanceof BlobStoreUnavailableError)) return undefined;
      throw cause;
    }
  }

  #grantLease(id: string, suspension: Disposable): BackupJson {
    const { metadata, timers, telemetry, pki } = this.#deps;
    this.#leases.set(id, { suspension, expiry: timers.after(BACKUP_LEASE_MS, () => this.end(id)) });
    telemetry.set("meridian_backups_in_progress", {}, this.#leases.size);
    const { cluster, node } = metadata.self;
    const backup = { id, cluster, node, version: VERSION, dataFormat: DATA_FORMAT };
    if (pki === undefined) return backup;
    return { ...backup, peerTls: { certificate: pki.ownCertificate().pem, ca: pki.trustedCas() } };
  }

  #expectLease(id: string): Lease {
    const lease = this.#leases.get(id);
    if (lease !== undefined) return lease;
    const message =
      "this backup is not running here: it expired, the node restarted, or the address leads to several nodes";
    throw new RegistryError("UNSUPPORTED", undefined, { status: 409, message });
  }
}

/**
 * Awaits an upstream download, so that its failure skips one image. A broken response could abort the backup. A long
 * download is passed on once its bytes arrive.
 */
async function awaitVerification(timers: Timers, blob: FetchedBlob, signal: AbortSignal): Promise<FetchedBlob> {
  if (blob.isUnverified !== true || blob.stored === undefined) return blob;
  try {
    // Wait until the blob is stored, because the client then rereads the metadata to see it marked verified.
    await waitAtMost(timers, STORE_WAIT_MS, unlessAborted(blob.stored, signal));
    for await (const _ of blob.read(wholeSpan(blob.size), signal)) break;
    return blob;
  } catch (cause) {
    await blob.close();
    throw cause;
  }
}
