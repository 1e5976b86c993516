import type { UnfinishedUploadsJson } from "../../../shared/api/gc.ts";
import type { Mutex } from "../../../shared/collections/mutex.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import type { FloorView } from "../../storage/floor/floor-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { TableScan, type TableScanOptions } from "../../storage/rows/table-scan.ts";
import { StoredView } from "../../storage/rows/view.ts";
import type { Uploads } from "../../storage/uploads/uploads.ts";
import type { Freeze } from "../absence/freeze.ts";
import type { AntiEntropy } from "../anti-entropy/anti-entropy.ts";
import type { BucketNeighbours } from "../bucket/bucket-neighbours.ts";
import type { PrefixLocks } from "../bucket/prefix-locks.ts";
import type { ImageFeed } from "../images/image-feed.ts";
import type { InUseLists } from "../in-use/in-use-lists.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { Placement } from "../placement/placement.ts";
import type { Retention } from "../retention/retention.ts";
import type { Workers } from "../runtime/worker.ts";
import type { Transfers } from "../transfer/transfers.ts";
import type { UnnamedBlobs } from "../uploads/unnamed-blobs.ts";

export type GcDeps = Pick<Ports, "kv" | "disk" | "diskCache" | "clock" | "timers" | "telemetry"> & {
  readonly config: Pick<NodeConfig, "gc" | "storage">;
  readonly metadata: Metadata;
  readonly blobs: Blobs;
  readonly uploads: Pick<Uploads, "unfinished" | "discardAbandoned">;
  readonly unnamed: Pick<UnnamedBlobs, "update" | "has" | "isAbandoned" | "forget">;
  readonly unfinished: { readonly total: () => Promise<UnfinishedUploadsJson> };
  readonly policy: PolicyView;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
  readonly placement: Pick<Placement, "upgradeState" | "map" | "images" | "keepPromises">;
  readonly bucketNeighbours: BucketNeighbours;
  readonly prefixLocks: PrefixLocks;
  /** `settle` returns a reason if a tag may still override a concurrent delete of its image (add-wins). */
  readonly addWins: { readonly settle: (sparesFrozen: boolean) => Promise<string | undefined> };
  readonly freeze: Freeze;
  readonly floor: FloorView;
  readonly audit: Pick<AntiEntropy, "state" | "prepare">;
  readonly ageClock: AgeClock;
  readonly retention: Pick<Retention, "run" | "listsKeeping">;
  readonly transfers: Pick<Transfers, "residency" | "arrivals">;
  /** Overrides how many eviction candidates one scan selects. Only simulations set it. */
  readonly evictionWindow?: number | undefined;
  readonly feed: Pick<ImageFeed, "wasStoppedCleanly" | "persistUntilChanged">;
  readonly inUse: Pick<InUseLists, "onChange">;
  readonly workers: Pick<Workers, "add" | "signal">;
};

/** The dependencies shared by all passes over the store: collection cycles, evictions and purges. */
export type PassDeps = GcDeps & {
  /** Cycles, evictions and purges must not overlap. */
  readonly passes: Mutex;
  readonly onFreed: (digest: Digest, bytes: number, reason: "garbage" | "cache" | "never" | "duplicate") => void;
};

/** Scans bypass the row cache, which is reserved for clients' reads. */
export function createTableScan(deps: GcDeps, signal: AbortSignal, options: TableScanOptions = {}): TableScan {
  return new TableScan({ ...deps, ...options, store: new StoredView(deps.kv) }, signal);
}
