import type { NodeId } from "../../shared/cluster/identity.ts";
import type { Finding } from "../model/findings.ts";
import type { ProbeCounts } from "../model/probes.ts";
import type { EventLog } from "../network/event-log.ts";
import type { Story } from "../stories/story.ts";
import type { WorkloadCounts } from "../workload/workload.ts";

export type RunOutcome = {
  readonly story: Story;
  readonly findings: readonly Finding[];
  readonly traceHash: string;
  readonly lines: readonly string[];
  /** Simulated time, in ms. */
  readonly virtualMs: number;
  readonly ops: number;
  readonly requests: WorkloadCounts;
  readonly probes: ProbeCounts;
  /** Time until all nodes agreed, after the healing and the last write, to 250 ms; `undefined` when they did not. */
  readonly agreedAfterMs: number | undefined;
  /** Virtual time of the first finding. */
  readonly foundAtMs: number | undefined;
};

export type Telling = {
  /** Records what a picture of the run needs. */
  readonly eventLog?: EventLog | undefined;
  /** Called for each wait of a node for its disk or store while faults happen, with a fault's `atMs` that hits it. */
  readonly onStep?: (node: NodeId, atMs: number) => void;
};
