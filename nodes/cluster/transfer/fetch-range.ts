/**
 * Reads parts of a blob that is not here straight from a holder, without storing them. A part has no digest, so this
 * node relies on the holder, which completes no read before it has verified its copy.
 */
import { crc32 } from "node:zlib";
import { LRUCache } from "lru-cache";
import { InvariantError } from "../../../shared/invariant.ts";
import { BLOB_FETCH_LAST_STALL_MS, RPC_BLOB_CHUNK_BYTES } from "../../../shared/limits.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { IdleTimeout } from "../runtime/idle-timeout.ts";
import { countWanBytes } from "../runtime/wan-bytes.ts";
import type { FetchBlob, FetchBlobDeps } from "./fetch-blob.ts";
import type { FetchedBlob, FetchedFrom } from "./fetched-blob.ts";
import { findHolders, type HolderFound, type HolderQuestion } from "./find-holders.ts";

/** A slow client leaves up to a flow-control window in memory. Beyond this many large reads, the disk is the buffer. */
const LARGE_READS_MAX = 8;
/** Time for a broken connection to come back: a transfer that finds no holder gives up at once. */
const RECONNECT_MS = 1_000;
const TRACKED_BLOBS_MAX = 10_000;

export type FetchRangeDeps = Pick<FetchBlobDeps, "metadata" | "directory" | "clock" | "timers" | "telemetry"> & {
  readonly fetchBlob: Pick<FetchBlob, "open" | "beginTransfer" | "receivedBytes">;
};

type RemoteBlob = HolderFound & { readonly repo: RepositoryName };

/** The start of a span that a client has from a holder, with its CRC-32. */
type Given = { readonly bytes: number; readonly checksum: number };
const NOTHING_GIVEN: Given = { bytes: 0, checksum: 0 };

export class FetchRange {
  readonly #deps: FetchRangeDeps;
  readonly #bytesRead = new LRUCache<Digest, number>({ maxSize: TRACKED_BLOBS_MAX, sizeCalculation: () => 1 });
  #largeReads = 0;

  constructor(deps: FetchRangeDeps) {
    this.#deps = deps;
  }

  /** Like `FetchBlob.open`, for a caller that will read parts. */
  async open(repo: RepositoryName, digest: Digest, signal: AbortSignal): Promise<FetchedBlob> {
    const { metadata, fetchBlob, telemetry } = this.#deps;
    const access = await metadata.reader.accessTo(repo, digest);
    const holder = access === "unproven" ? undefined : await this.#nearestHolder(repo, digest, signal);
    const isLinked = holder?.blob.isLinked === true || access === "granted";
    // A blob of one chunk arrives as fast as any part of it.
    if (holder === undefined || !isLinked || holder.blob.size <= RPC_BLOB_CHUNK_BYTES) {
      return await fetchBlob.open(repo, digest, signal);
    }

    const source: FetchedFrom = `peer:${holder.member.nodeInfo.region}`;
    telemetry.count("meridian_blob_source_total", { source });
    return {
      size: holder.blob.size,
      source,
      read: (span, reading) => this.#read({ ...holder, repo }, span, reading),
      close: async () => {},
    };
  }

  async #nearestHolder(repo: RepositoryName, digest: Digest, signal: AbortSignal): Promise<HolderFound | undefined> {
    const { directory, timers } = this.#deps;
    const first = Promise.withResolvers<HolderFound>();
    const onFound: HolderQuestion["onFound"] = (member, [blob]) => first.resolve({ member, blob });
    const question = { repo, digests: [digest], peers: directory.reachable(), onFound };
    return await Promise.race([first.promise, findHolders(question, timers, signal).then(() => undefined)]);
  }

  async *#read(remote: RemoteBlob, span: ByteSpan, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { fetchBlob } = this.#deps;
    const { digest, size } = remote.blob;
    // A client that resumes a download needs just what the transfer of the whole blob has yet to bring.
    const isResuming = span.end === size && span.start <= fetchBlob.receivedBytes(digest);
    const isCrowded = isLarge(span) && this.#largeReads >= LARGE_READS_MAX;
    const given = isResuming || isCrowded ? NOTHING_GIVEN : yield* this.#readRemote(remote, span, signal);
    if (span.start + given.bytes === span.end) return this.#prefetchIfPopular(remote, span.end - span.start);

    const whole = await fetchBlob.open(remote.repo, digest, signal);
    try {
      if (whole.size !== size) {
        throw new RegistryError("UNAVAILABLE", { digest }, { message: "holders disagree about the size of the blob" });
      }
      yield* after(given, whole.read(span, signal), digest);
    } finally {
      await whole.close();
    }
  }

  /** Returns what it has yielded, which is less than `span` if the holder failed. */
  async *#readRemote(
    { member, blob, repo }: RemoteBlob,
    span: ByteSpan,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, Given> {
    const { metadata, telemetry } = this.#deps;
    const link = { source: member.nodeInfo.region, target: metadata.self.region, kind: "blob" } as const;
    const stalled = new AbortController();
    const idle = new IdleTimeout(this.#deps, BLOB_FETCH_LAST_STALL_MS, () =>
      stalled.abort(new Error("the holder has stalled")),
    );
    let at = span.start;
    let checksum = 0;
    if (isLarge(span)) this.#largeReads += 1;
    try {
      const options = { repo, length: span.end - span.start };
      for await (const chunk of member.link.readBlob(
        blob.digest,
        at,
        AbortSignal.any([signal, stalled.signal]),
        options,
      )) {
        countWanBytes(telemetry, link, chunk.length);
        // An older holder ignores the length.
        const part = chunk.subarray(0, span.end - at);
        at += part.length;
        if (part.length > 0) checksum = crc32(part, checksum);
        idle.pause();
        yield part;
        idle.heard();
        if (at === span.end) break;
      }
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      signal.throwIfAborted();
      const fields = { digest: blob.digest, node: member.nodeInfo.node, problem: messageOf(cause) };
      telemetry.log("warn", "a peer broke off a range; fetching the whole blob", fields);
      await this.#deps.timers.sleep(RECONNECT_MS, signal);
    } finally {
      idle.cancel();
      if (isLarge(span)) this.#largeReads -= 1;
    }
    return { bytes: at - span.start, checksum };
  }

  /** Fetches the blob once its ranges have cost as much as a copy: some clients download every layer in ranges. */
  #prefetchIfPopular({ repo, blob: { digest, size } }: RemoteBlob, bytes: number): void {
    const total = (this.#bytesRead.get(digest) ?? 0) + bytes;
    this.#bytesRead.set(digest, total % size);
    if (total >= size) this.#deps.fetchBlob.beginTransfer(repo, digest);
  }
}

/** Yields what follows `given`. A holder that broke off had perhaps not verified those bytes, so they are compared. */
async function* after(given: Given, chunks: AsyncIterable<Uint8Array>, digest: Digest): AsyncGenerator<Uint8Array> {
  let [leftBytes, checksum] = [given.bytes, 0];
  for await (const chunk of chunks) {
    const known = chunk.subarray(0, leftBytes);
    if (known.length > 0) checksum = crc32(known, checksum);
    leftBytes -= known.length;
    if (leftBytes === 0 && checksum !== given.checksum) {
      throw new RegistryError("UNAVAILABLE", { digest }, { message: "another node sent wrong bytes" });
    }
    if (known.length < chunk.length) yield chunk.subarray(known.length);
  }
}

function isLarge({ start, end }: ByteSpan): boolean {
  return end - start > RPC_BLOB_CHUNK_BYTES;
}
