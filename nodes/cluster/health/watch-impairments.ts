/**
 * Decides whether an *impairment* fails the health check. That is a fault that may hit all nodes at once, such as an
 * outage of a shared bucket. Most load balancers serve nothing when every check fails, so an impaired node fails its
 * check only while it can reach a healthy member. A healthy node makes no calls.
 */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { NodeReport } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { UploadSpace } from "../../storage/blobs/upload-space.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { askReport } from "../membership/ask-report.ts";
import type { Drain } from "../membership/drain.ts";
import type { Membership } from "../membership/membership.ts";
import { formerMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { Replicate } from "../replication/replicate.ts";
import { Notifier } from "../runtime/notifier.ts";
import { alignedMs } from "../runtime/schedule.ts";
import type { Workers } from "../runtime/worker.ts";
import type { HealthCheck } from "./health-checks.ts";
import type { StartCatchUp } from "./start-catch-up.ts";
import type { WatchDisk } from "./watch-disk.ts";
import type { WatchOutcomes } from "./watch-outcomes.ts";

const PERIOD_MS = 500;
/** How long the check keeps failing after its cause, so that a lost report or a disk at its limit cannot flap it. */
export const RED_KEPT_MS = 5_000;
const ASK_TIMEOUT_MS = 2_000;
/** Members queried per round. The next round continues with others. */
const ASKED_MAX = 3;
/** After a start, this much replication lag behind a reachable member is an impairment. */
const BEHIND_MS = 2_000;

type WatchImpairmentsDeps = Pick<Ports, "clock" | "timers" | "telemetry" | "certificateProblem"> & {
  readonly watchOutcomes: Pick<WatchOutcomes, "impairment" | "isFailing" | "onFailing">;
  readonly metadata: Pick<Metadata, "parked">;
  readonly blobs: { readonly space: Pick<UploadSpace, "shortage" | "onShortage"> };
  readonly watchDisk: Pick<WatchDisk, "shortage" | "onShortage">;
  readonly replicate: Pick<Replicate, "lag">;
  readonly startCatchUp: Pick<StartCatchUp, "check">;
  readonly policy: Pick<PolicyView, "current">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly membership: Pick<Membership, "members">;
  readonly drain: Pick<Drain, "isDrained">;
  readonly workers: Workers;
  readonly isReadOnly: boolean;
};

export class WatchImpairments {
  readonly #deps: WatchImpairmentsDeps;
  readonly #troubleBegan = new Notifier();
  #impairment: string | undefined;
  #hasCaughtUp = false;
  #red: { readonly reason: string; readonly untilMs: number } | undefined;
  /** The member that was last found healthy. */
  #better: NodeId | undefined;
  #turn = 0;
  #isStopping = false;

  constructor(deps: WatchImpairmentsDeps) {
    this.#deps = deps;
    for (const source of [deps.watchDisk, deps.blobs.space]) source.onShortage = () => this.#troubleBegan.notify();
    deps.watchOutcomes.onFailing = () => this.#troubleBegan.notify();
    deps.workers.add({
      name: "watch-impairments",
      work: async (signal) => await this.#round(signal),
      waitForWork: async (signal) => await this.#wait(signal),
    });
  }

  get certificateProblem(): string | undefined {
    return this.#deps.certificateProblem?.();
  }

  /** Whether other nodes must not count on this one to take their clients. */
  get isImpaired(): boolean {
    const isTroubled = this.#impairment !== undefined || this.#red !== undefined || this.#deps.watchOutcomes.isFailing;
    return isTroubled || this.#isStopping || this.#deps.isReadOnly || this.#deps.policy.current().isUnknown;
  }

  noteStopping(): void {
    this.#isStopping = true;
  }

  /** Reads memory only. */
  check(): HealthCheck {
    const name = "impairment";
    if (this.#red !== undefined) return { name, isPassing: false, reason: this.#red.reason };
    if (this.#impairment === undefined) return { name, isPassing: true };
    return { name, isPassing: true, reason: `${this.#impairment}, but it reaches no member that does better` };
  }

  /** Certificate expiry has to be polled. Every other impairment sends a notification. */
  async #wait(signal: AbortSignal): Promise<void> {
    const { certificateProblem, clock, timers } = this.#deps;
    const isWell = this.#hasCaughtUp && this.#impairment === undefined && this.#red === undefined;
    if (isWell && certificateProblem === undefined) await this.#troubleBegan.next(signal);
    else await timers.sleep(isWell ? alignedMs(clock, PERIOD_MS) : PERIOD_MS, signal);
  }

  async #round(signal: AbortSignal): Promise<"idle"> {
    const { watchOutcomes, watchDisk, blobs, clock, telemetry } = this.#deps;
    const behind = this.#whyBehind();
    this.#impairment = this.certificateProblem ?? watchDisk.shortage ?? watchOutcomes.impairment;
    this.#impairment ??= (await blobs.space.shortage()) ?? behind;
    if (this.#deps.isReadOnly) this.#impairment ??= "it has readOnly: true";
    const search = this.#impairment === undefined ? undefined : await this.#findBetter(signal);
    this.#better = search?.better;

    const nowMs = clock.monotonicMs();
    if (this.#better !== undefined) {
      const reason = `${this.#impairment}, and ${this.#better} does better`;
      if (this.#red === undefined) telemetry.log("warn", "/healthz/region sends clients elsewhere", { reason });
      this.#red = { reason, untilMs: nowMs + RED_KEPT_MS };
    } else if (this.#red !== undefined && (nowMs >= this.#red.untilMs || search?.isComplete === true)) {
      telemetry.log("info", "/healthz/region no longer sends clients elsewhere");
      this.#red = undefined;
    }
    return "idle";
  }

  /** Lag counts only after a start. Later, a healed partition or a burst of writes would make most nodes lag. */
  #whyBehind(): string | undefined {
    const { replicate, metadata, startCatchUp } = this.#deps;
    if (this.#hasCaughtUp) return undefined;
    // Quarantined changes may wait for hours.
    const lags = metadata.parked().length > 0 ? [] : replicate.lag();
    const lag = lags.find(({ isReachable, pendingOps, lagMs }) => isReachable && pendingOps > 0 && lagMs >= BEHIND_MS);
    if (lag !== undefined) return `it still lacks ${lag.pendingOps} changes of ${lag.source}`;
    this.#hasCaughtUp = startCatchUp.check().isPassing;
    return undefined;
  }

  /** The search is complete when every member that could be healthy has answered. */
  async #findBetter(signal: AbortSignal): Promise<{ better: NodeId | undefined; isComplete: boolean }> {
    const { directory, membership, drain } = this.#deps;
    const gone = formerMembers(membership);
    const peers = directory.reachable().filter(({ nodeInfo: { node } }) => !gone.has(node) && !drain.isDrained(node));
    const known = peers.filter(({ nodeInfo }) => nodeInfo.node === this.#better);
    if (known.length === 0) this.#turn = this.#turn + ASKED_MAX < peers.length ? this.#turn + ASKED_MAX : 0;
    const asked = known.length > 0 ? known : peers.slice(this.#turn, this.#turn + ASKED_MAX);
    const options = { timeoutMs: ASK_TIMEOUT_MS, signal };
    const reports = await Promise.all(asked.map(async (peer) => await askReport(this.#deps, peer, options, "brief")));
    // A member that does not answer would not answer clients either.
    const answers = reports.filter((report) => report !== undefined);
    return { better: answers.find(isInOrder)?.nodeInfo.node, isComplete: answers.length === peers.length };
  }
}

function isInOrder({ writeRefusal, refusesBlobs, isCatchingUp, isImpaired, nodeInfo }: NodeReport): boolean {
  const isWhole = writeRefusal === undefined && !refusesBlobs && isImpaired !== true;
  return isWhole && !isCatchingUp && nodeInfo.accounts !== "pending";
}
