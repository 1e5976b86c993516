import type { BlobStore } from "./blob-store.ts";
import type { DiskReserve } from "./reserve.ts";
import type { StagingArea } from "./staging.ts";

/** The node's own disk. It always stages incoming bytes, and is the blob store unless another is configured. */
export type Disk = StagingArea &
  BlobStore & {
    readonly reserve: DiskReserve;
    /** Measures the data directory without its blobs and staged files. */
    readonly otherBytes: () => Promise<number>;
  };
