/**
 * A checksum of the set of blob files: the XOR of the digests whose rows refer to a file. A clean stop saves it, so
 * that the next start can verify the blob directory by listing it, without reading a row.
 *
 * Blobs are added and removed during that listing, so the comparison is made as of startup: a blob that is modified
 * before the listing reaches it counts according to its row at startup.
 */
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Metadata } from "../metadata/metadata.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";

/** Computes the checksum of a listing, which must be in digest order. */
export class ListingSum {
  /** Blobs that may have changed since startup, and whether their rows referred to a file then. */
  readonly touched = new Map<Digest, boolean>();
  sum = 0n;
  #last = "";

  restart(): void {
    this.#last = "";
    this.sum = 0n;
    for (const [digest, hadFile] of this.touched) if (hadFile) this.sum ^= low128Bits(digest);
  }

  add(digest: Digest): void {
    this.#last = digest;
    if (!this.touched.has(digest)) this.sum ^= low128Bits(digest);
  }

  touch(digest: Digest, hadFile: boolean): void {
    if (this.touched.has(digest)) return;
    this.touched.set(digest, hadFile);
    if (hadFile && digest > this.#last) this.sum ^= low128Bits(digest);
  }
}

export class FileSum {
  /** The checksum at startup; `undefined` while it is not known. */
  atStart: bigint | undefined;
  /** The checksum of the listing in progress; `undefined` once files and rows have been compared. */
  tally: ListingSum | undefined = new ListingSum();
  readonly #metadata: Metadata;
  #sinceStart = 0n;

  constructor(metadata: Metadata) {
    this.#metadata = metadata;
  }

  /** Accepts only a checksum saved by the previous boot under the same origin: losing rows changes the origin. */
  async load(): Promise<void> {
    const { reader, self } = this.#metadata;
    const row = await unlessDamaged(reader.view.get(keys.BLOB_FILE_SUM));
    const [origin, boot, sum = ""] = row === undefined ? [] : bufferOf(row).toString().split(" ");
    if (origin === self.origin && Number(boot) === self.boot - 1) this.atStart = BigInt(sum);
  }

  async save(): Promise<void> {
    if (this.atStart === undefined) return;
    const { node, origin, boot } = this.#metadata.self;
    const row = Buffer.from(`${origin} ${boot} ${this.atStart ^ this.#sinceStart}`);
    try {
      await this.#metadata.transact(node, async (transaction) => transaction.putLocal(keys.BLOB_FILE_SUM, row));
    } catch (cause) {
      // The node is fenced or its disk is full. The next start then does a full comparison, as after a crash.
      if (!(cause instanceof RegistryError)) throw cause;
    }
  }

  /** Runs a task that may change the blob's file and row. The caller holds the digest's lock. */
  async track<Result>(digest: Digest, task: () => Promise<Result>): Promise<Result> {
    const hadFile = await this.#rowHasFile(digest);
    this.tally?.touch(digest, hadFile);
    try {
      return await task();
    } finally {
      if ((await this.#rowHasFile(digest)) !== hadFile) this.#sinceStart ^= low128Bits(digest);
    }
  }

  /** A wrong guess for a damaged row only makes the next start read the rows. */
  async #rowHasFile(digest: Digest): Promise<boolean> {
    return (await unlessDamaged(this.#metadata.reader.blob(digest)))?.isInline === false;
  }
}

function low128Bits(digest: Digest): bigint {
  return BigInt(`0x${digest.slice(-32)}`);
}
