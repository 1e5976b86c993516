/**
 * Sends this edge's status to its hub: at the hub's interval, and at once when its state or an answer changes. The
 * hub's `questions` ask whether this edge has certain images. Reports use the HTTP client directly, so that a refused
 * one neither pauses downloads nor counts as an upstream failure.
 */

import {
  EDGE_PERIOD_MS_MAX,
  EDGE_PERIOD_MS_MIN,
  EDGE_PROBLEM_LENGTH_MAX,
  EDGE_PULLS_MAX,
  EDGE_REPORT_GAP_MS,
  type EdgeQuestion,
  type EdgeReceipt,
  type EdgeReport,
  type EdgeStatus,
} from "../../../shared/api/edges.ts";
import { backoffMs } from "../../../shared/backoff.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Lazy } from "../../../shared/lazy.ts";
import { isRepositoryName } from "../../../shared/oci/reference.ts";
import type { UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import { VERSION } from "../../../shared/version.ts";
import type { WatchDisk } from "../../cluster/health/watch-disk.ts";
import { pause, withTimeout } from "../../cluster/runtime/deadline.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Upstreams } from "../../ports/upstreams.ts";
import { openEdgeInstance, saveEdgeInstance } from "../../storage/metadata/edge-rows.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { readState, saveState } from "../../storage/metadata/saved-state.ts";
import { stateOf } from "../cluster/describe-sync.ts";
import type { DeltaCopies } from "../deltas/delta-copies.ts";
import type { Follow } from "../follow/follow.ts";
import { UnreportedPulls, type UnreportedPullsDeps } from "./unreported-pulls.ts";

const TIMEOUT_MS = 30_000;
/** How long the last report may delay a shutdown. */
const STOP_TIMEOUT_MS = 2_000;
const PAUSE_MS_MIN = 2 * EDGE_REPORT_GAP_MS;
const RETRY = { firstMs: 1_000, maxMs: 30_000 };
/** Backoff for a hub that takes no reports, as behind a proxy that forwards only /v2. */
const RETRY_UNSUPPORTED = { firstMs: 1_000, maxMs: 5 * 60_000 };

type Deps = UnreportedPullsDeps &
  Pick<Ports, "clock" | "timers" | "random" | "telemetry"> & {
    readonly hub: UpstreamRule;
    readonly upstreams: Lazy<Upstreams>;
    readonly follow: Pick<
      Follow,
      "storedCount" | "blockedCount" | "servableDigest" | "onChanged" | "reports" | "compareAll"
    >;
    readonly deltaCopies: Pick<DeltaCopies, "tally"> | undefined;
    readonly metadata: Metadata;
    readonly watchDisk: Pick<WatchDisk, "space">;
    readonly workers: Pick<Workers, "add">;
  };

type Failure = "unreachable" | "refused" | "unsupported";

export class EdgeReporter {
  readonly #deps: Deps;
  readonly #pulls: UnreportedPulls;
  readonly #changed = new Notifier();
  #instance: string | undefined;
  #questions: readonly EdgeQuestion[] = [];
  /** The fields of the last report whose change triggers a new report immediately. */
  #summary = "";
  #dueMs = 0;
  #failures = 0;
  #lastReceipt: EdgeReceipt | undefined;
  #hasWarned = false;
  #isCopy = false;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#pulls = new UnreportedPulls(deps);
    const { follow, workers, upstreams, hub, clock, timers } = deps;
    follow.onChanged(() => this.#changed.notify());
    workers.add({
      name: "report-to-hub",
      work: async (signal) => {
        if (upstreams.loaded?.isMeridian(hub.url) === true) await this.#reportIfDue(signal);
        else this.#scheduleIn(EDGE_PERIOD_MS_MIN);
        return "idle";
      },
      waitForWork: async (signal) => {
        await pause(timers, PAUSE_MS_MIN, signal);
        await this.#changed.nextWithin(timers, Math.max(0, this.#dueMs - clock.monotonicMs()), signal);
      },
      close: async () => await this.#reportStop(),
    });
  }

  async #reportIfDue(signal: AbortSignal): Promise<void> {
    const { clock, metadata, follow } = this.#deps;
    this.#instance ??= await openEdgeInstance(metadata);
    const { pulls, confirm } = await this.#pulls.next();
    const answers = await this.#answers();
    const status = this.#status();
    const summary = JSON.stringify([
      status.state,
      status.state === "current" && status.images,
      status.blocked,
      answers,
    ]);
    if (clock.monotonicMs() < this.#dueMs && summary === this.#summary) return;
    this.#summary = summary;

    const receipt = await this.#send({ instance: this.#instance, status, answers, pulls }, TIMEOUT_MS, signal);
    if (typeof receipt === "string") {
      if (signal.aborted) return;
      this.#failures += 1;
      return this.#scheduleIn(this.#retryMs(receipt));
    }
    if (receipt.isClone === true) return await this.#replaceInstance();
    this.#failures = 0;
    this.#hasWarned = false;
    if (this.#lastReceipt !== undefined && receipt.grantsHash !== this.#lastReceipt.grantsHash) follow.compareAll();
    this.#lastReceipt = receipt;
    if (receipt.pullsRecorded) confirm();
    const { forgetDeletesAfterMs } = receipt;
    if (forgetDeletesAfterMs !== (await readState(metadata, "hub"))?.forgetDeletesAfterMs) {
      await saveState(metadata, "hub", { forgetDeletesAfterMs });
    }
    this.#questions = receipt.questions;
    const hasNewQuestion = receipt.questions.some(({ id }) => !answers.some((answer) => answer.id === id));
    const hasMore = hasNewQuestion || (receipt.pullsRecorded && pulls.length === EDGE_PULLS_MAX);
    this.#scheduleIn(hasMore ? 0 : Math.min(EDGE_PERIOD_MS_MAX, Math.max(EDGE_PERIOD_MS_MIN, receipt.periodMs)));
  }

  /** After an outage the hub counts this edge as silent until its next attempt, so that comes within one period. */
  #retryMs(failure: Failure): number {
    const delayMs = backoffMs(failure === "unsupported" ? RETRY_UNSUPPORTED : RETRY, this.#failures);
    const periodMs = Math.max(EDGE_PERIOD_MS_MIN, this.#lastReceipt?.periodMs ?? delayMs);
    return failure === "unreachable" ? Math.min(delayMs, periodMs) : delayMs;
  }

  /** Tells the hub of a clean stop, with the last pulls. An edge whose reports fail does not wait for the hub. */
  async #reportStop(): Promise<void> {
    const instance = this.#instance;
    if (instance === undefined || this.#lastReceipt === undefined || this.#failures > 0) return;
    // The hub refuses a report that follows the last too soon.
    await this.#deps.timers.sleep(PAUSE_MS_MIN);
    const { pulls } = await this.#pulls.next();
    const status = { ...this.#status(), state: "unknown", isStopped: true } as const;
    await this.#send({ instance, status, answers: [], pulls }, STOP_TIMEOUT_MS);
  }

  async #replaceInstance(): Promise<void> {
    const { metadata, random, telemetry } = this.#deps;
    this.#instance = await saveEdgeInstance(metadata, Buffer.from(random.bytes(8)).toString("hex"));
    this.#isCopy = true;
    telemetry.log("warn", "a copy of this data directory has reported to the hub; this edge gets a new entry", {});
    this.#scheduleIn(0);
  }

  /** Logs one warning if the hub refuses reports. Outages are logged by the follower. */
  async #send(content: EdgeReport, timeoutMs: number, signal?: AbortSignal): Promise<EdgeReceipt | Failure> {
    const { upstreams, hub, timers, telemetry, metadata } = this.#deps;
    const { origin, boot, nonce } = metadata.self;
    const report = { ...content, start: { origin, boot, nonce }, ...(this.#isCopy && { isCopy: true }) };
    const send = async (deadline: AbortSignal): Promise<EdgeReceipt | Failure> => {
      try {
        const { meridianApi } = await upstreams.load();
        return (await meridianApi.report({ url: hub.url, project: "" }, report, deadline)) ?? "unsupported";
      } catch (cause) {
        if (deadline.aborted && !(cause instanceof InvariantError)) return "unreachable";
        if (!(cause instanceof UpstreamError)) throw cause;
        if (cause.kind === "unreachable") return "unreachable";
        if (this.#hasWarned || cause.kind === "limited") return "refused";
        this.#hasWarned = true;
        telemetry.log(
          "warn",
          "the hub refuses this edge's reports: they need a robot's credentials, and room in its list of edges",
          {
            problem: cause.message,
          },
        );
        return "refused";
      }
    };
    return await withTimeout(timers, timeoutMs, send, signal);
  }

  async #answers(): Promise<EdgeReport["answers"]> {
    const { follow } = this.#deps;
    return await Array.fromAsync(this.#questions, async ({ id, repository, reference }) => {
      const digest = isRepositoryName(repository) ? await follow.servableDigest(repository, reference) : undefined;
      return digest === undefined ? { id } : { id, digest };
    });
  }

  #status(): EdgeStatus {
    const { follow, hub, metadata, watchDisk, deltaCopies } = this.#deps;
    const [rule] = hub.follow;
    const progress = follow.reports().find((one) => one.rule === "follow");
    const problem = progress?.problems[0];
    return {
      node: metadata.self.node,
      version: VERSION,
      state: progress === undefined ? "unknown" : stateOf(progress),
      match: rule?.match.pattern ?? "**",
      ...(rule?.tags && { tags: rule.tags.pattern }),
      images: follow.storedCount(),
      behind: progress?.behind ?? 0,
      blocked: follow.blockedCount(),
      ...(problem && {
        problem: [problem.repository ?? [], problem.message].flat().join(": ").slice(0, EDGE_PROBLEM_LENGTH_MAX),
      }),
      ...watchDisk.space,
      ...deltaCopies?.tally.status(),
    };
  }

  /** Schedules the next report. Jitter spreads out edges that a new image has caused to report simultaneously. */
  #scheduleIn(delayMs: number): void {
    const { clock, random } = this.#deps;
    this.#dueMs = clock.monotonicMs() + delayMs * (1 - random.fraction() / 5);
  }
}
