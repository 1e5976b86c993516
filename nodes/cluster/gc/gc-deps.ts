import type { NodeConfig } from "../../../shared/config/config.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { TableScan } from "../../storage/rows/table-scan.ts";
import { StoredView } from "../../storage/rows/view.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { Placement } from "../placement/placement.ts";
import type { Retention } from "../retention/retention.ts";
import type { Transfers } from "../transfer/transfers.ts";

export type GcDeps = Pick<Ports, "kv" | "disk" | "clock" | "timers" | "telemetry"> & {
  readonly config: Pick<NodeConfig, "gc" | "storage">;
  readonly metadata: Metadata;
  readonly blobs: Blobs;
  readonly policy: PolicyView;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
  readonly placement: Pick<Placement, "upgradeState" | "map" | "images">;
  /** `settle` returns why a tag may still overrule a delete, if one may. */
  readonly overrule: { readonly settle: () => Promise<string | undefined> };
  readonly retention: Pick<Retention, "run">;
  readonly transfers: Pick<Transfers, "residency" | "fetchBlob">;
};

/** Scans go past the row cache, which is for what clients read. */
export function tableScanOf(deps: GcDeps, signal: AbortSignal): TableScan {
  return new TableScan({ ...deps, store: new StoredView(deps.kv) }, signal);
}
