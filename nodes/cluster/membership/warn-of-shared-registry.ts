import type { NodeConfig } from "../../../shared/config/sections.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { PeerDirectory } from "./peer-directory.ts";

type Deps = {
  readonly config: Pick<NodeConfig, "advertise" | "region">;
  readonly directory: Pick<PeerDirectory, "onChanged">;
  readonly telemetry: Pick<Telemetry, "log">;
};

/** Logs once if another region has this node's `advertise.registry`. Config validation cannot detect that. */
export function warnOfSharedRegistry({ config, directory, telemetry }: Deps): void {
  const { registry } = config.advertise;
  if (registry === undefined) return;
  const unsubscribe = directory.onChanged((peers) => {
    const other = peers
      .flatMap(({ nodeInfo }) => nodeInfo ?? [])
      .find(({ region, advertise }) => region !== config.region && advertise.registry === registry);
    if (other === undefined) return;
    unsubscribe();
    const hint = "move this URL to advertise.shared, and give each node or region its own advertise.registry";
    telemetry.log("warn", "another region has the same advertise.registry", { registry, peer: other.node, hint });
  });
}
