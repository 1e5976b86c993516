/**
 * Preallocated ballast files, deleted when other programs fill the disk so that the node can finish pending writes.
 */
export type DiskReserve = {
  /**
   * Refreshes the values of `freeBytes` and `totalBytes`. They are cached because
   * a synchronous call to a disk that hangs would stop the whole process. The disk monitor calls this every second.
   */
  readonly measure: () => Promise<void>;
  /** Free space, excluding the reserve; 0 when the file system is out of inodes. */
  readonly freeBytes: () => number;
  /** Size of the file system; 0 if it has none to report. */
  readonly totalBytes: () => number;
  /** Bytes of the reserve that are currently allocated. */
  readonly heldBytes: () => number;
  readonly isFullyAllocated: () => boolean;
  /** Deletes all but `partsKept` ballast files. The space is writable when this resolves. */
  readonly release: (partsKept?: number) => Promise<void>;
  /**
   * Allocates one missing ballast file. Each is only a few MiB, to keep the I/O short.
   * @throws {DiskFullError} when there is no space for it after all; {DurabilityError} when the disk fails.
   */
  readonly take: () => Promise<void>;
};
