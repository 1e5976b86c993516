/** Causes the faults of the scenario `bucket`, and knows which of them may have affected a request. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { BucketFault } from "../model/bucket-plan.ts";
import type { RegionFault } from "../model/region-plan.ts";
import type { SimBucket } from "../ports/sim-bucket.ts";
import { FaultLog, isRestart, RECOVERY_MS } from "../region/fault-log.ts";
import type { StepRun } from "../steps/step-run.ts";

/** `down` is the node that the fault has stopped, if it does nothing else. */
export type Disturbance = { readonly down: NodeId | undefined };

export class BucketFaults {
  readonly #deps: StepRun["deps"];
  readonly #bucket: SimBucket;
  readonly #ofNodes: FaultLog;
  readonly #others: (Disturbance & { endedMs: number })[] = [];

  constructor(deps: StepRun["deps"], bucket: SimBucket) {
    this.#deps = deps;
    this.#bucket = bucket;
    this.#ofNodes = new FaultLog(deps);
  }

  async strikeNode(fault: RegionFault, host: NodeHost): Promise<void> {
    await this.#ofNodes.cause(fault, host);
  }

  async strikeBucket({ kind, forMs }: BucketFault): Promise<void> {
    const { world } = this.#deps;
    const { faults } = this.#bucket;
    const prng = world.prngFor(`bucket at ${world.nowMs}`);
    if (kind === "bucket flaky") {
      faults.strike = () => (prng.chance(0.5) ? prng.pick(["refused", "unanswered"]) : undefined);
    } else faults.outage = kind === "bucket down" ? "down" : "starting";
    await this.during({ down: undefined }, async () => await world.delay(forMs));
    faults.strike = () => undefined;
    faults.outage = undefined;
  }

  /** Records a fault that lasts as long as `task`. */
  async during(disturbance: Disturbance, task: () => Promise<void>): Promise<void> {
    const entry = { ...disturbance, endedMs: Number.POSITIVE_INFINITY };
    this.#others.push(entry);
    try {
      await task();
    } finally {
      entry.endedMs = this.#deps.world.nowMs;
    }
  }

  /** Returns the faults that may have had an effect at some time from `sinceMs` until now. */
  since(sinceMs: number): readonly Disturbance[] {
    const nodes = this.#deps.settings.places.map(({ name }) => name);
    return [
      ...this.#ofNodes.among(nodes, sinceMs).map((fault) => ({ down: isRestart(fault) ? fault.node : undefined })),
      ...this.#others.filter(({ endedMs }) => endedMs + RECOVERY_MS > sinceMs),
    ];
  }
}
