/**
 * Heuristic that tells the ranges of a parallel download, which should share one transfer, from sparse reads of a blob.
 * A range in a shared transfer waits for all bytes before it. So it joins one only if clients have requested enough of
 * the blob to justify that wait, and the transfer is not far behind it.
 */
import { LRUCache } from "lru-cache";
import { RPC_BLOB_CHUNK_BYTES } from "../../../../shared/limits.ts";
import type { ByteSpan } from "../../../../shared/oci/byte-range.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { Ports } from "../../../ports/ports.ts";
import type { SizedBlob } from "../../../storage/images/repository-graph.ts";

const MIB = 1024 * 1024;
/** A closed range up to this size counts as a read by a lazy-loading runtime, however many there are. */
const SMALL_BYTES_MAX = MIB;
/** A range up to this size also counts as such a read, if it is less than `PART_FRACTION` of its blob. */
const MEDIUM_BYTES_MAX = 4 * MIB;
const PART_FRACTION = 1 / 16;
/** One range of this fraction of the missing bytes implies a full download: the other ranges may go to other nodes. */
const SINGLE_RANGE_FRACTION = 1 / 8;
/** The fraction of the missing bytes at which several ranges count as a download. This much may be fetched twice. */
const DOWNLOAD_FRACTION = 1 / 32;
/** So many parts are a download in any case. A transfer that began later would need too long to catch up with them. */
const DOWNLOAD_PARTS = 16;
/** A range joins a transfer that is at most this many times its length behind it. Dragonfly gives a part 360 s. */
const PARTS_AHEAD_MAX = 64;
/** How long to wait for a client's parallel range requests. */
const GATHER_MS = 25;
const PARTS_TTL_MS = 10 * 60_000;
const BLOBS_MAX = 10_000;

type RangeDemandDeps = Pick<Ports, "clock" | "timers">;
type MissingBlob = SizedBlob & { readonly missingBytes: number; readonly isFetching: boolean };
type Demand = { directBytes: number; partBytes: number; lastPartMs: number };

export class RangeDemand {
  readonly #deps: RangeDemandDeps;
  readonly #demands = new LRUCache<Digest, Demand>({ maxSize: BLOBS_MAX, sizeCalculation: () => 1 });

  constructor(deps: RangeDemandDeps) {
    this.#deps = deps;
  }

  /** Records a request for `span`. Returns whether it appears to belong to a full download. */
  async noteRequest(blob: MissingBlob, span: ByteSpan, signal: AbortSignal): Promise<boolean> {
    const { digest, size, missingBytes, isFetching } = blob;
    const bytes = span.end - span.start;
    // containerd begins the transfer with `bytes=0-`. Then it asks for `bytes=N-`, and hangs up after each part.
    if (span.end === size && isFetching) return isLarge(span) && bytes >= missingBytes * DOWNLOAD_FRACTION;
    if (bytes <= SMALL_BYTES_MAX || (bytes <= MEDIUM_BYTES_MAX && bytes < size * PART_FRACTION)) return false;

    const demand = this.#demandFor(digest);
    const nowMs = this.#deps.clock.monotonicMs();
    const isDownloadByItself = bytes >= missingBytes * SINGLE_RANGE_FRACTION;
    // Don't count short tail ranges, or repeated resumes would be mistaken for a parallel download.
    const countedBytes = span.end === size && !isDownloadByItself ? 0 : bytes;
    demand.partBytes = countedBytes + (nowMs - demand.lastPartMs < PARTS_TTL_MS ? demand.partBytes : 0);
    demand.lastPartMs = nowMs;
    if (isDownloadByItself) return true;
    await this.#deps.timers.sleep(GATHER_MS, signal);
    const isNear = span.start - (size - missingBytes) <= PARTS_AHEAD_MAX * bytes;
    return (
      isNear && demand.partBytes - countedBytes >= Math.min(missingBytes * DOWNLOAD_FRACTION, DOWNLOAD_PARTS * bytes)
    );
  }

  /** Records a range read straight from a holder. Returns whether such reads have added up to the blob's size. */
  noteDirectRead({ digest, size }: SizedBlob, { start, end }: ByteSpan): boolean {
    const demand = this.#demandFor(digest);
    const total = demand.directBytes + end - start;
    demand.directBytes = total % size;
    return total >= size;
  }

  #demandFor(digest: Digest): Demand {
    const demand = this.#demands.get(digest) ?? { directBytes: 0, partBytes: 0, lastPartMs: 0 };
    this.#demands.set(digest, demand);
    return demand;
  }
}

export function isLarge({ start, end }: ByteSpan): boolean {
  return end - start > RPC_BLOB_CHUNK_BYTES;
}
