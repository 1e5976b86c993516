import type { Region } from "../../../shared/cluster/identity.ts";
import type { Telemetry } from "../../ports/telemetry.ts";

export type WanBytes = {
  readonly source: Region;
  readonly target: Region;
  /** Layers and configurations; manifests that are too large for their op; all other metadata. */
  readonly kind: "blob" | "manifest" | "changes";
};

/** Counts what was received, unless it never left the region. */
export function countWanBytes(telemetry: Telemetry, { source, target, kind }: WanBytes, bytes: number): void {
  if (source !== target) telemetry.count("meridian_wan_bytes_total", { source, target, kind }, bytes);
}
