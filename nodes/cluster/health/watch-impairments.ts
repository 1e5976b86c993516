/**
 * Decides whether an *impairment* fails the health check. That is a fault that may hit all nodes at once, such as an
 * outage of a shared bucket. Most load balancers serve nothing when every check fails, so an impaired node fails its
 * check only while it can reach a healthy member. A healthy node makes no calls.
 *
 * The impairments are an operation that fails for its bucket, or for lack of space or file descriptors; too little free
 * space for uploads, or for a blob that was refused in the last five minutes; a `tls` certificate that is not valid; a
 * node or region that nobody can dial; and lag after a start.
 */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { NodeReport } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { DiskAccount } from "../../storage/blobs/disk-account.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { askReport } from "../membership/ask-report.ts";
import type { Drain } from "../membership/drain.ts";
import type { Membership } from "../membership/membership.ts";
import { formerMembers, otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { Replicate } from "../replication/replicate.ts";
import { Notifier } from "../runtime/notifier.ts";
import { alignDelayMs } from "../runtime/schedule.ts";
import type { Workers } from "../runtime/worker.ts";
import type { HealthCheck } from "./health-checks.ts";
import type { StartCatchUp } from "./start-catch-up.ts";
import type { WatchDialability } from "./watch-dialability.ts";
import type { WatchDisk } from "./watch-disk.ts";
import type { WatchOutcomes } from "./watch-outcomes.ts";

const PERIOD_MS = 500;
/** Hysteresis: the check keeps failing this long, so that a lost report or a nearly full disk cannot make it flap. */
export const FAILURE_HOLD_MS = 5_000;
const CALL_TIMEOUT_MS = 2_000;
/** Members queried per round. The next round continues with others. */
const QUERIES_PER_ROUND = 3;
/** After a start, this much replication lag behind a reachable member is an impairment. */
const LAG_MS_MAX = 2_000;

type WatchImpairmentsDeps = Pick<
  Ports,
  "clock" | "timers" | "telemetry" | "certificateProblem" | "peerCertificateProblem"
> & {
  readonly dialability: Pick<WatchDialability, "problem" | "onProblem" | "affectsRegion">;
  readonly watchOutcomes: Pick<WatchOutcomes, "impairment" | "isFailing" | "onFailing">;
  readonly metadata: Pick<Metadata, "quarantined">;
  readonly blobs: { readonly space: Pick<DiskAccount, "shortage" | "onShortage"> };
  readonly watchDisk: Pick<WatchDisk, "shortage" | "onShortage">;
  readonly replicate: Pick<Replicate, "lag">;
  readonly startCatchUp: Pick<StartCatchUp, "check">;
  readonly policy: Pick<PolicyView, "current">;
  readonly directory: Pick<PeerDirectory, "reachable" | "peers">;
  readonly membership: Pick<Membership, "members">;
  readonly drain: Pick<Drain, "isDrained">;
  readonly workers: Workers;
  readonly isReadOnly: boolean;
};

export class WatchImpairments {
  readonly #deps: WatchImpairmentsDeps;
  readonly #impairmentBegan = new Notifier();
  #impairment: string | undefined;
  #hasCaughtUp = false;
  #failure: { readonly reason: string; readonly untilMs: number } | undefined;
  /** The member that was last found healthy. */
  #healthyPeer: NodeId | undefined;
  #peerOffset = 0;
  #isStopping = false;

  constructor(deps: WatchImpairmentsDeps) {
    this.#deps = deps;
    for (const source of [deps.watchDisk, deps.blobs.space]) source.onShortage = () => this.#impairmentBegan.notify();
    deps.watchOutcomes.onFailing = () => this.#impairmentBegan.notify();
    deps.dialability.onProblem = () => this.#impairmentBegan.notify();
    deps.workers.add({
      name: "watch-impairments",
      work: async (signal) => await this.#evaluate(signal),
      waitForWork: async (signal) => await this.#wait(signal),
    });
  }

  get certificateProblem(): string | undefined {
    return this.#deps.certificateProblem?.();
  }

  /**
   * Fails the check whatever the others do: a node that peers refuse cannot ask them. It does not count in a cluster of
   * one, where no push has to leave the node.
   */
  get peerCertificateProblem(): string | undefined {
    const { peerCertificateProblem, directory, membership } = this.#deps;
    const problem = peerCertificateProblem?.();
    return problem !== undefined && otherMembers(directory, membership).length > 0 ? problem : undefined;
  }

  /** Whether this node is unfit as a failover target for other nodes' clients. */
  get isImpaired(): boolean {
    const problem = this.#impairment ?? this.#failure?.reason ?? this.peerCertificateProblem;
    const hasFault = problem !== undefined || this.#deps.watchOutcomes.isFailing;
    return hasFault || this.#isStopping || this.#deps.isReadOnly || this.#deps.policy.current().isUnknown;
  }

  noteStopping(): void {
    this.#isStopping = true;
  }

  /** Returns the health check's current result, without any I/O. */
  check(): HealthCheck {
    const name = "impairment";
    if (this.#failure !== undefined) return { name, isPassing: false, reason: this.#failure.reason };
    if (this.#impairment === undefined) return { name, isPassing: true };
    return { name, isPassing: true, reason: `${this.#impairment}, but it reaches no member that does better` };
  }

  /** Certificate expiry has to be polled. Every other impairment sends a notification. */
  async #wait(signal: AbortSignal): Promise<void> {
    const { certificateProblem, clock, timers } = this.#deps;
    const isHealthy = this.#hasCaughtUp && this.#impairment === undefined && this.#failure === undefined;
    if (isHealthy && certificateProblem === undefined) await this.#impairmentBegan.next(signal);
    else await timers.sleep(isHealthy ? alignDelayMs(clock, PERIOD_MS) : PERIOD_MS, signal);
  }

  async #evaluate(signal: AbortSignal): Promise<"idle"> {
    const { watchOutcomes, watchDisk, blobs, dialability, clock, telemetry } = this.#deps;
    const behind = this.#lagReason();
    this.#impairment = this.certificateProblem ?? watchDisk.shortage ?? watchOutcomes.impairment;
    this.#impairment ??= (await blobs.space.shortage()) ?? dialability.problem ?? behind;
    if (this.#deps.isReadOnly) this.#impairment ??= "it has readOnly: true";
    const search = this.#impairment === undefined ? undefined : await this.#findHealthyPeer(signal);
    this.#healthyPeer = search?.healthyPeer;

    const nowMs = clock.monotonicMs();
    if (this.#healthyPeer !== undefined) {
      const reason = `${this.#impairment}, and ${this.#healthyPeer} does better`;
      if (this.#failure === undefined) telemetry.log("warn", "/healthz/region sends clients elsewhere", { reason });
      this.#failure = { reason, untilMs: nowMs + FAILURE_HOLD_MS };
    } else if (this.#failure !== undefined && (nowMs >= this.#failure.untilMs || search?.isComplete === true)) {
      telemetry.log("info", "/healthz/region no longer sends clients elsewhere");
      this.#failure = undefined;
    }
    return "idle";
  }

  /** Lag counts only after a start. Later, a healed partition or a burst of writes would make most nodes lag. */
  #lagReason(): string | undefined {
    const { replicate, metadata, startCatchUp } = this.#deps;
    if (this.#hasCaughtUp) return undefined;
    // Quarantined changes may wait for hours.
    const lags = metadata.quarantined().length > 0 ? [] : replicate.lag();
    const lag = lags.find(({ isReachable, pendingOps, lagMs }) => isReachable && pendingOps > 0 && lagMs >= LAG_MS_MAX);
    if (lag !== undefined) return `it still lacks ${lag.pendingOps} changes of ${lag.source}`;
    this.#hasCaughtUp = startCatchUp.check().isPassing;
    return undefined;
  }

  /** The search is complete when every member that could be healthy has answered. */
  async #findHealthyPeer(signal: AbortSignal): Promise<{ healthyPeer: NodeId | undefined; isComplete: boolean }> {
    const { directory, membership, drain, dialability } = this.#deps;
    const former = formerMembers(membership);
    const peers = directory
      .reachable()
      .filter(({ nodeInfo: { node } }) => !former.has(node) && !drain.isDrained(node))
      // A neighbour may not have noticed yet, but is no better off.
      .filter(({ nodeInfo }) => !dialability.affectsRegion(nodeInfo.region));
    const known = peers.filter(({ nodeInfo }) => nodeInfo.node === this.#healthyPeer);
    if (known.length === 0) {
      this.#peerOffset = this.#peerOffset + QUERIES_PER_ROUND < peers.length ? this.#peerOffset + QUERIES_PER_ROUND : 0;
    }
    const asked = known.length > 0 ? known : peers.slice(this.#peerOffset, this.#peerOffset + QUERIES_PER_ROUND);
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal };
    const reports = await Promise.all(asked.map(async (peer) => await askReport(this.#deps, peer, options, "brief")));
    // A member that does not answer would not answer clients either.
    const answers = reports.filter((report) => report !== undefined);
    return { healthyPeer: answers.find(isHealthyReport)?.nodeInfo.node, isComplete: answers.length === peers.length };
  }
}

/** Whether a node can take the clients of another. Its report does not show an operator's drain. */
export function isHealthyReport(report: NodeReport): boolean {
  const { writeRefusal, refusesBlobs, isCatchingUp, isImpaired, nodeInfo, drillLeases = [] } = report;
  if (drillLeases.some(({ isDrained }) => isDrained)) return false;
  const isFullyWorking = writeRefusal === undefined && !refusesBlobs && isImpaired !== true;
  return isFullyWorking && !isCatchingUp && nodeInfo.accounts !== "pending";
}
