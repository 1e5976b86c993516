/**
 * A pin protects a blob from garbage collection after a client or peer was told that it exists here. A lease only
 * protects it from eviction as a cached copy. The time of last use orders evictions.
 *
 * All times are cumulative uptime (the running time of `expiry/age-clock.ts`), so neither a jump of the wall clock nor
 * a long downtime expires a pin or a grace period early.
 */
import { LRUCache } from "lru-cache";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { AgeClock } from "../expiry/age-clock.ts";
import type { Metadata } from "../metadata/metadata.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber, encodeNumber } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";
import { readMark } from "./garbage-mark.ts";

/** Pins last this fraction longer than requested, so that most renewals need no write. */
const PIN_SLACK = 1 / 8;
/** A pin at another node must outlast the calls and the commit that rely on it, however short the grace period is. */
const REMOTE_PIN_MS_MIN = 10_000;
const CACHE_OPTIONS = { maxSize: 20_000, sizeCalculation: () => 1 };

export type PinsDeps = {
  readonly metadata: Pick<Metadata, "self" | "reader" | "transact">;
  readonly ageClock: AgeClock;
  readonly graceMs: number;
};

type PinOwner = Exclude<keys.BlobTime, "used" | "lease">;

export class Pins {
  /** Duration of the pins that this node requests from peers. */
  readonly remoteMs: number;
  readonly #deps: PinsDeps;
  readonly #durableClientPins = new LRUCache<Digest, number>(CACHE_OPTIONS);
  readonly #lastUsedMs = new LRUCache<Digest, number>(CACHE_OPTIONS);
  #usesSavedMs = 0;

  constructor(deps: PinsDeps) {
    this.#deps = deps;
    this.remoteMs = Math.max(deps.graceMs, REMOTE_PIN_MS_MIN);
  }

  nowMs(): number {
    return this.#deps.ageClock.runningMs();
  }

  saveTime(transaction: Transaction): void {
    this.#deps.ageClock.saveRunningTime(transaction);
  }

  /** Whether the cache shows a durable client pin with at least a full grace period left. */
  hasClientPin(digest: Digest): boolean {
    return (this.#durableClientPins.get(digest) ?? 0) >= this.nowMs() + this.#deps.graceMs;
  }

  /** Pins a blob for a client, in the transaction that uploads or mounts it. */
  pinIn(transaction: Transaction, digest: Digest): void {
    this.touch(digest);
    this.#write(transaction, digest, "client", this.#deps.graceMs);
  }

  /** Returns false if the blob is no longer here. */
  async pinForClient(digest: Digest): Promise<boolean> {
    if (this.hasClientPin(digest)) return true;
    if (!(await this.pinBestEffort(digest, "client", this.#deps.graceMs))) return false;
    this.#durableClientPins.set(digest, await this.expiry(digest, "client"));
    return true;
  }

  /** Pins durably; returns false if the blob is not here. @throws {RegistryError} when the store accepts no writes. */
  async pin(digest: Digest, owner: PinOwner, ttlMs: number): Promise<boolean> {
    const { metadata } = this.#deps;
    const untilMs = this.nowMs() + ttlMs;
    // Check the garbage mark too, since a purge (forced GC) ignores pins. Read it first: a removal deletes both rows.
    const isMarked = owner === "peer" && (await readMark(metadata.reader.view, digest)) !== undefined;
    if (!isMarked && (await this.expiry(digest, owner)) > untilMs) return true;
    const { result } = await metadata.transact(metadata.self.node, async (transaction) => {
      if (!(await isStored(transaction, digest))) return false;
      if ((await this.expiry(digest, owner, transaction.view)) <= untilMs) {
        this.#write(transaction, digest, owner, ttlMs);
      }
      transaction.deleteLocal(keys.GARBAGE_MARKS.row(digest));
      return true;
    });
    return result;
  }

  /** Like `pin`, but if the write fails, still succeeds for a stored blob that is not marked as garbage. */
  async pinBestEffort(digest: Digest, owner: PinOwner, ttlMs: number): Promise<boolean> {
    try {
      return await this.pin(digest, owner, ttlMs);
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      const { reader } = this.#deps.metadata;
      return (await readMark(reader.view, digest)) === undefined && (await isStored(reader, digest));
    }
  }

  /** Leases the blobs durably, and returns those that are still stored. A node that cannot write leases nothing. */
  async lease(digests: ReadonlySet<Digest>, ttlMs: number): Promise<ReadonlySet<Digest>> {
    const { metadata } = this.#deps;
    const untilMs = this.nowMs() + ttlMs;
    const toRenew: Digest[] = [];
    for (const digest of digests) if ((await this.expiry(digest, "lease")) <= untilMs) toRenew.push(digest);
    if (toRenew.length === 0) return digests;
    const missing = new Set<Digest>();
    try {
      await metadata.transact(metadata.self.node, async (transaction) => {
        for (const digest of toRenew) {
          const row = keys.BLOB_TIMESTAMPS.row(digest, "lease");
          if (await isStored(transaction, digest)) transaction.putLocal(row, this.#encodeExpiry(ttlMs));
          else missing.add(digest);
        }
        this.saveTime(transaction);
      });
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
    }
    return digests.difference(missing);
  }

  /** Returns when the pin or lease expires, in running time; 0 if there is none. */
  async expiry(digest: Digest, owner: PinOwner | "lease", view = this.#deps.metadata.reader.view): Promise<number> {
    return await readTime(view, keys.BLOB_TIMESTAMPS.row(digest, owner));
  }

  async lastExpiry(digest: Digest, view?: View): Promise<number> {
    return Math.max(await this.expiry(digest, "client", view), await this.expiry(digest, "peer", view));
  }

  /** To be called in the transaction that removes the blob. */
  forget(transaction: Transaction, digest: Digest): void {
    for (const time of keys.BLOB_TIMES) transaction.deleteLocal(keys.BLOB_TIMESTAMPS.row(digest, time));
    this.#durableClientPins.delete(digest);
    this.#lastUsedMs.delete(digest);
  }

  touch(digest: Digest): void {
    this.#lastUsedMs.set(digest, this.nowMs());
  }

  async lastUse(digest: Digest): Promise<number> {
    return (
      this.#lastUsedMs.peek(digest) ??
      (await readTime(this.#deps.metadata.reader.view, keys.BLOB_TIMESTAMPS.row(digest, "used")))
    );
  }

  /** Flushes the uptime and last-use times. Batching keeps reads write-free; a crash only affects eviction order. */
  async save(): Promise<void> {
    const { metadata } = this.#deps;
    const startedMs = this.nowMs();
    await metadata.transact(metadata.self.node, async (transaction) => {
      this.#deps.ageClock.saveIn(transaction);
      for (const [digest, usedMs] of this.#lastUsedMs) {
        if (usedMs < this.#usesSavedMs) break;
        transaction.putLocal(keys.BLOB_TIMESTAMPS.row(digest, "used"), encodeNumber(usedMs));
      }
    });
    this.#usesSavedMs = startedMs;
  }

  #write(transaction: Transaction, digest: Digest, owner: PinOwner, ttlMs: number): void {
    transaction.putLocal(keys.BLOB_TIMESTAMPS.row(digest, owner), this.#encodeExpiry(ttlMs));
    transaction.deleteLocal(keys.GARBAGE_MARKS.row(digest));
    this.saveTime(transaction);
  }

  #encodeExpiry(ttlMs: number): Uint8Array {
    return encodeNumber(this.nowMs() + Math.ceil(ttlMs * (1 + PIN_SLACK)));
  }
}

/** Whether this node has the bytes, of a blob or of a manifest. */
export async function isStored(reader: MetadataReader, digest: Digest): Promise<boolean> {
  return (await reader.blob(digest)) !== undefined || (await reader.contentRow(digest)) !== undefined;
}

async function readTime(view: View, key: keys.Key): Promise<number> {
  const row = await view.get(key);
  return row === undefined ? 0 : decodeNumber(row);
}
