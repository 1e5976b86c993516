/** Runs the self-tests that `OperationOutcomes` requests, and reports failures to health checks, log and metrics. */
import type { FailingOperationJson } from "../../../shared/api/cluster.ts";
import {
  CHECKED_OPERATIONS,
  type CheckedOperation,
  describeInability,
  WRITING_OPERATIONS,
} from "../../../shared/cluster/checked-operations.ts";
import { BlobStoreUnavailableError, DiskFullError, TooManyFilesError } from "../../../shared/disk-errors.ts";
import { InvariantError, unreachable } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Failing, OperationOutcomes, OperationProblem, OutcomeEffect, SelfTest } from "../../protocol/outcomes.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { trackIn } from "../../storage/outcomes/track.ts";
import type { Workers } from "../runtime/worker.ts";
import type { HealthCheck } from "./health-checks.ts";
import type { SelfTests } from "./self-tests.ts";
import type { WatchClock } from "./watch-clock.ts";

/** Errors that can affect all nodes at once, such as an outage of a shared bucket. */
const SHARED_ERRORS = [BlobStoreUnavailableError, DiskFullError, TooManyFilesError];

type WatchOutcomesDeps = {
  readonly outcomes: OperationOutcomes;
  readonly selfTests: SelfTests;
  readonly metadata: Pick<Metadata, "fenceReason" | "writeGate">;
  readonly workers: Pick<Workers, "begin" | "signal">;
  readonly watchClock: Pick<WatchClock, "onRound">;
  readonly telemetry: Telemetry;
};

export class WatchOutcomes {
  /** Called when an operation begins to fail, or goes on failing. */
  onFailing: () => void = () => undefined;
  readonly #deps: WatchOutcomesDeps;
  /** The resolvers of pending `unlessStuck` calls. */
  readonly #pendingReads = new Set<(nothing: undefined) => void>();

  constructor(deps: WatchOutcomesDeps) {
    this.#deps = deps;
    for (const operation of CHECKED_OPERATIONS) deps.telemetry.set("meridian_operation_failing", { operation }, 0);
    deps.watchClock.onRound = () => this.#tick();
  }

  get isFailing(): boolean {
    return this.#failing().length > 0;
  }

  /** Describes a failure that all nodes may share. `WatchImpairments` decides whether it fails the health check. */
  get impairment(): string | undefined {
    return describeFailure(this.#failing().find(({ isShared }) => isShared));
  }

  /** Says why pushes fail, if they do. */
  get writeRefusal(): string | undefined {
    const { outcomes } = this.#deps;
    return describeFailure(outcomes.failing("commit-metadata") ?? outcomes.failing("store-layer"));
  }

  /** A failing check for each operation whose fault is this node's alone. Fencing has a separate check. */
  checks(): readonly HealthCheck[] {
    return this.#failing()
      .filter(({ operation, isShared }) => !isShared && !this.#needsRestart(operation))
      .map((one) => ({ name: one.operation, isPassing: false, reason: describeFailure(one), isTrafficOnly: true }));
  }

  report(): readonly FailingOperationJson[] {
    return this.#failing().map(({ operation, reason, sinceTick }) => ({
      operation,
      reason,
      forMs: this.#deps.outcomes.msSince(sinceTick),
      needsRestart: this.#needsRestart(operation),
    }));
  }

  /** Awaits a metadata read for the status. Returns `undefined` if the metadata store hangs or fails. */
  async unlessStuck<Result>(work: Promise<Result>): Promise<Result | undefined> {
    const { promise, resolve } = Promise.withResolvers<undefined>();
    this.#pendingReads.add(resolve);
    try {
      return await Promise.race([work, promise]);
    } catch (cause) {
      if (cause instanceof InvariantError || !this.#isStoreFailing) throw cause;
      return undefined;
    } finally {
      this.#pendingReads.delete(resolve);
    }
  }

  get #isStoreFailing(): boolean {
    const { outcomes } = this.#deps;
    return (outcomes.failing("read-metadata") ?? outcomes.failing("commit-metadata")) !== undefined;
  }

  #failing(): readonly Failing[] {
    return CHECKED_OPERATIONS.flatMap((operation) => this.#deps.outcomes.failing(operation) ?? []);
  }

  #needsRestart(operation: CheckedOperation): boolean {
    return WRITING_OPERATIONS.includes(operation) && this.#deps.metadata.fenceReason() !== undefined;
  }

  #tick(): void {
    const { outcomes, metadata, telemetry } = this.#deps;
    // A fenced node refuses writes before calling storage, so no failed attempt would trigger the self-test.
    if (metadata.fenceReason() !== undefined) outcomes.requestSelfTest("commit-metadata");
    if (metadata.writeGate.reason("clock") !== undefined) outcomes.requestSelfTest("accept-token");
    for (const effect of outcomes.tick()) this.#perform(effect);
    if (this.isFailing) this.onFailing();
    if (this.#isStoreFailing) for (const end of this.#pendingReads) end(undefined);
    for (const operation of CHECKED_OPERATIONS) {
      const { succeeded, failed, oldestPendingMs } = outcomes.takeCounts(operation);
      if (succeeded > 0) telemetry.count("meridian_operation_attempts_total", { operation, result: "ok" }, succeeded);
      if (failed > 0) telemetry.count("meridian_operation_attempts_total", { operation, result: "failed" }, failed);
      telemetry.set("meridian_operation_pending_seconds", { operation }, oldestPendingMs / 1000);
    }
  }

  #perform(effect: OutcomeEffect): void {
    const { workers, telemetry, outcomes } = this.#deps;
    if (effect.kind === "self-test") return workers.begin(async () => await this.#runSelfTest(effect.selfTest));
    const { operation, reason, sinceTick } = effect.failing;
    telemetry.set("meridian_operation_failing", { operation }, effect.kind === "recovered" ? 0 : 1);
    switch (effect.kind) {
      case "stalled":
        return telemetry.log("error", "an operation that clients need has stalled", { operation, reason });
      case "failed":
        telemetry.log("error", "an operation that clients need fails", { operation, reason });
        return this.onFailing();
      case "recovered":
        return telemetry.log("info", "an operation works again", { operation, afterMs: outcomes.msSince(sinceTick) });
      default:
        return unreachable(effect);
    }
  }

  async #runSelfTest(selfTest: SelfTest): Promise<void> {
    const { outcomes, selfTests, workers, telemetry } = this.#deps;
    const { operation } = selfTest;
    let problem: OperationProblem | undefined;
    try {
      await selfTests[operation](trackIn(outcomes, selfTest));
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      problem = this.#problemOf(operation, cause);
    }
    // Shutdown aborts the requests to a bucket, which is not a fault.
    if (workers.signal.aborted) return;
    telemetry.count("meridian_self_tests_total", { operation, result: problem === undefined ? "ok" : "failed" });
    for (const effect of outcomes.endSelfTest(selfTest, problem)) this.#perform(effect);
  }

  #problemOf(operation: CheckedOperation, cause: unknown): OperationProblem {
    const fence = this.#needsRestart(operation) ? this.#deps.metadata.fenceReason() : undefined;
    if (fence !== undefined) return { reason: fence.message, isShared: false };
    const causes = [cause, cause instanceof Error ? cause.cause : undefined];
    return {
      reason: messageOf(cause),
      isShared: SHARED_ERRORS.some((kind) => causes.some((one) => one instanceof kind)),
    };
  }
}

function describeFailure(failing: Failing | undefined): string | undefined {
  return failing && `it ${describeInability(failing.operation)}: ${failing.reason}`;
}
