import { DeltaError } from "../../../shared/cluster/delta-job.ts";

/** A block costs as much time as a few hundred bytes. eStargz, with a member for each file, stays below this. */
const BYTES_PER_BLOCK_MIN = 128;
const FREE_BLOCKS = 4_096;

/**
 * Bounds the time for each byte of a gzip file, which could consist of empty blocks or members. A member's header and
 * trailer count as blocks. Both directions count alike, so an edge accepts every delta that its hub has computed.
 */
export class BlockLimit {
  #blocks = 0;

  /** Counts a block that begins at `gzipOffset` bytes. @throws {DeltaError} */
  count(gzipOffset: number): void {
    this.#blocks += 1;
    if (this.#blocks > FREE_BLOCKS + gzipOffset / BYTES_PER_BLOCK_MIN) {
      throw new DeltaError("the layer has too many blocks or members for its size");
    }
  }
}
