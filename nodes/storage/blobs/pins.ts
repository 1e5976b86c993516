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
  /** How long this node asks other nodes to pin. */
  readonly remoteMs: number;
  readonly #deps: PinsDeps;
  readonly #durableClientPins = new LRUCache<Digest, number>(CACHE_OPTIONS);
  readonly #uses = new LRUCache<Digest, number>(CACHE_OPTIONS);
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

  /** Reports, without a read, whether a durable client pin still lasts for a full grace period. */
  coversClient(digest: Digest): boolean {
    return (this.#durableClientPins.get(digest) ?? 0) >= this.nowMs() + this.#deps.graceMs;
  }

  /** Pins a blob for a client, in the transaction that uploads or mounts it. */
  pinIn(transaction: Transaction, digest: Digest): void {
    this.touch(digest);
    this.#write(transaction, digest, "client", this.#deps.graceMs);
  }

  /** Returns false if the blob is no longer here. */
  async pinForClient(digest: Digest): Promise<boolean> {
    if (this.coversClient(digest)) return true;
    if (!(await this.pinOrTrustGrace(digest, "client", this.#deps.graceMs))) return false;
    this.#durableClientPins.set(digest, await this.expiry(digest, "client"));
    return true;
  }

  /** Pins durably; returns false if the blob is not here. @throws {RegistryError} when the store accepts no writes. */
  async pin(digest: Digest, owner: PinOwner, forMs: number): Promise<boolean> {
    const { metadata } = this.#deps;
    const untilMs = this.nowMs() + forMs;
    // A purge ignores pins and checks only the garbage mark. The mark is read first, because a removal deletes both.
    const isMarked = owner === "peer" && (await readMark(metadata.reader.view, digest)) !== undefined;
    if (!isMarked && (await this.expiry(digest, owner)) > untilMs) return true;
    const { result } = await metadata.transact(metadata.self.node, async (transaction) => {
      if (!(await isStored(transaction, digest))) return false;
      if ((await this.expiry(digest, owner, transaction.view)) <= untilMs) {
        this.#write(transaction, digest, owner, forMs);
      }
      transaction.deleteLocal(keys.GARBAGE_MARKS.row(digest));
      return true;
    });
    return result;
  }

  /** Like `pin`, but a node that cannot write still succeeds for a blob whose grace period has not begun. */
  async pinOrTrustGrace(digest: Digest, owner: PinOwner, forMs: number): Promise<boolean> {
    try {
      return await this.pin(digest, owner, forMs);
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      const { reader } = this.#deps.metadata;
      return (await readMark(reader.view, digest)) === undefined && (await isStored(reader, digest));
    }
  }

  /** Leases the blobs durably, and returns those that are still stored. A node that cannot write leases nothing. */
  async lease(digests: ReadonlySet<Digest>, forMs: number): Promise<ReadonlySet<Digest>> {
    const { metadata } = this.#deps;
    const untilMs = this.nowMs() + forMs;
    const due: Digest[] = [];
    for (const digest of digests) if ((await this.expiry(digest, "lease")) <= untilMs) due.push(digest);
    if (due.length === 0) return digests;
    const gone = new Set<Digest>();
    try {
      await metadata.transact(metadata.self.node, async (transaction) => {
        for (const digest of due) {
          const row = keys.BLOB_TIMESTAMPS.row(digest, "lease");
          if (await isStored(transaction, digest)) transaction.putLocal(row, this.#encodeExpiry(forMs));
          else gone.add(digest);
        }
        this.saveTime(transaction);
      });
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
    }
    return digests.difference(gone);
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
    this.#uses.delete(digest);
  }

  touch(digest: Digest): void {
    this.#uses.set(digest, this.nowMs());
  }

  async lastUse(digest: Digest): Promise<number> {
    return (
      this.#uses.peek(digest) ??
      (await readTime(this.#deps.metadata.reader.view, keys.BLOB_TIMESTAMPS.row(digest, "used")))
    );
  }

  /** Saves the running time and recent uses. Reads stay free of writes, and a crash only blurs the order of evictions. */
  async save(): Promise<void> {
    const { metadata } = this.#deps;
    const startedMs = this.nowMs();
    await metadata.transact(metadata.self.node, async (transaction) => {
      this.#deps.ageClock.saveIn(transaction);
      for (const [digest, usedMs] of this.#uses) {
        if (usedMs < this.#usesSavedMs) break;
        transaction.putLocal(keys.BLOB_TIMESTAMPS.row(digest, "used"), encodeNumber(usedMs));
      }
    });
    this.#usesSavedMs = startedMs;
  }

  #write(transaction: Transaction, digest: Digest, owner: PinOwner, forMs: number): void {
    transaction.putLocal(keys.BLOB_TIMESTAMPS.row(digest, owner), this.#encodeExpiry(forMs));
    transaction.deleteLocal(keys.GARBAGE_MARKS.row(digest));
    this.saveTime(transaction);
  }

  #encodeExpiry(forMs: number): Uint8Array {
    return encodeNumber(this.nowMs() + Math.ceil(forMs * (1 + PIN_SLACK)));
  }
}

async function isStored(reader: MetadataReader, digest: Digest): Promise<boolean> {
  return (await reader.blob(digest)) !== undefined || (await reader.contentRow(digest)) !== undefined;
}

async function readTime(view: View, key: keys.Key): Promise<number> {
  const row = await view.get(key);
  return row === undefined ? 0 : decodeNumber(row);
}
