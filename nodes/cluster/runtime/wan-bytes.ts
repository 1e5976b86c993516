import type { Region } from "../../../shared/cluster/identity.ts";
import type { Telemetry } from "../../ports/telemetry.ts";

export type WanBytes = {
  readonly source: Region;
  readonly target: Region;
  /** `blob`: layers and configs. `manifest`: those too large for their op. `changes`: all other metadata. */
  readonly kind: "blob" | "manifest" | "changes";
};

/** Counts bytes received from another region; ignores traffic within a region. */
export function countWanBytes(telemetry: Telemetry, { source, target, kind }: WanBytes, bytes: number): void {
  if (source !== target) telemetry.count("meridian_wan_bytes_total", { source, target, kind }, bytes);
}
