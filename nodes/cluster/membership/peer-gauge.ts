import type { GaugeName } from "../../../shared/api/metrics.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Telemetry } from "../../ports/telemetry.ts";

/** A gauge with the label `peer`. Series of former peers are removed, as replaced machines get new names. */
export class PeerGauge {
  readonly #telemetry: Pick<Telemetry, "set">;
  readonly #metric: GaugeName;
  readonly #peersWithSeries = new Set<NodeId>();

  constructor(telemetry: Pick<Telemetry, "set">, metric: GaugeName) {
    this.#telemetry = telemetry;
    this.#metric = metric;
  }

  set(peer: NodeId, value: number): void {
    this.#peersWithSeries.add(peer);
    this.#telemetry.set(this.#metric, { peer }, value);
  }

  keepOnly(peers: ReadonlySet<NodeId>): void {
    for (const peer of this.#peersWithSeries.difference(peers)) {
      this.#peersWithSeries.delete(peer);
      this.#telemetry.set(this.#metric, { peer }, undefined);
    }
  }
}
