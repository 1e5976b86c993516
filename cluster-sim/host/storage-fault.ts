/** Faults that a machine's disk and metadata store can have. */
import { DiskFullError, DurabilityError } from "../../shared/disk-errors.ts";
import type { DiskOperation } from "../ports/sim-staging.ts";
import type { Prng } from "../prng.ts";

/** State of a disk and a store. All `…Errors` and `kvMisreads` are shares of the calls, from 0 to 1. */
export type StorageFault = {
  /** Maximum extra time that a batch takes. */
  readonly syncMs: number;
  readonly isFull: boolean;
  /** The kernel has remounted the file system read-only: writes fail, reads work. */
  readonly isReadOnly: boolean;
  readonly kvReadErrors: number;
  /** Share of reads that return something other than what was written. */
  readonly kvMisreads: number;
  readonly kvWriteErrors: number;
  /** Share of the failed batches that the store has all the same. */
  readonly kvFailedKept: number;
  readonly blobReadErrors: number;
  readonly blobWriteErrors: number;
};

export const WELL: StorageFault = {
  syncMs: 0,
  isFull: false,
  isReadOnly: false,
  kvReadErrors: 0,
  kvMisreads: 0,
  kvWriteErrors: 0,
  kvFailedKept: 0.5,
  blobReadErrors: 0,
  blobWriteErrors: 0,
};

/** Whether a node may fence itself over the ailment. It must outlast a disk that is only slow or full. */
export function mayFence(ill: StorageFault): boolean {
  const errors = ill.kvReadErrors + ill.kvMisreads + ill.kvWriteErrors + ill.blobReadErrors + ill.blobWriteErrors;
  return ill.isReadOnly || errors > 0;
}

/** Returns the error with which an operation on the disk fails, if it does. */
export function diskError(operation: DiskOperation, ill: StorageFault | undefined, prng: Prng): Error | undefined {
  if (ill === undefined) return undefined;
  if (operation === "read" || operation === "open" || operation === "free bytes") {
    if (!prng.chance(ill.blobReadErrors)) return undefined;
    // The first fences the node, the second does not.
    return operation === "read" ? new DurabilityError("EIO: a blob cannot be read") : new Error("EACCES: not allowed");
  }
  if (ill.isReadOnly && operation !== "resume") return new DurabilityError("EROFS: the file system is read-only");
  const isGrowing = operation === "append" || operation === "stage";
  if (ill.isFull && isGrowing) return new DiskFullError("ENOSPC: the disk is full");
  return prng.chance(ill.blobWriteErrors) ? new DurabilityError("EIO: a blob cannot be written") : undefined;
}
