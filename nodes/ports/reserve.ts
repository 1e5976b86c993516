/**
 * Disk space that is allocated in advance, so that a node can finish what it has begun when other programs have filled
 * the disk.
 */
export type DiskReserve = {
  /**
   * Queries the file system's size and free space. The two functions below return cached values, at least this recent:
   * a synchronous call to a disk that hangs would stop the whole process. The disk monitor calls this every second.
   */
  readonly measure: () => Promise<void>;
  /** Bytes that may still be written, without the reserve; 0 when no file can be created any more. */
  readonly freeBytes: () => number;
  /** Size of the file system; 0 if it has none to report. */
  readonly totalBytes: () => number;
  /** Bytes of the reserve that are currently allocated. */
  readonly heldBytes: () => number;
  readonly isFullyAllocated: () => boolean;
  /** Frees the reserve, except for `partsKept` of its parts. The space is writable when this resolves. */
  readonly release: (partsKept?: number) => Promise<void>;
  /**
   * Allocates the next missing part, of a few MiB, so that the disk is not busy with it for long.
   * @throws {DiskFullError} when there is no space for it after all; {DurabilityError} when the disk fails.
   */
  readonly take: () => Promise<void>;
};
