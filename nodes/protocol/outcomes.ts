/**
 * Decides which of the operations that clients need are failing on this node.
 *
 * An attempt that fails or is overdue proves nothing: its client may have left, or one blob may be damaged. It only
 * starts a *self-test*, in which the node performs the same operation for itself. The operation is failing from when a
 * self-test fails or stalls until one succeeds. So a node without failures tests nothing, and one that has redirected
 * its clients still finds out when it works again.
 *
 * Time is counted in ticks, not read from a clock. A blocked event loop or a suspended process misses its ticks, so
 * neither looks like a stall. Nor does a long queue that moves: a self-test makes progress whenever a call of the
 * method that it waits for succeeds, or an overdue one of the same disk or bucket. Calls that succeed at once do not
 * count, because they show that the test waits in no queue.
 *
 * `begin` and `end` run for each call of a storage port, so they are methods without effects, not inputs of a
 * `Machine`.
 */
import { CHECKED_OPERATIONS, type CheckedOperation } from "../../shared/cluster/checked-operations.ts";

export const TICK_MS = 1_000;
/** Age at which an attempt starts a self-test. It starts another each time its age has doubled. */
const OVERDUE_TICKS = 2;
/** A self-test has stalled after this long without progress. With `OVERDUE_TICKS`, detection takes under 10 s. */
const STALLED_TICKS = 5;
/** Minimum time from the start of a successful self-test to the next, which bounds their cost. */
const COOLDOWN_TICKS = 2;

export type StorageCall = {
  readonly operation: CheckedOperation;
  readonly method: string;
  /** Whether the call goes to an object store. */
  readonly isRemote: boolean;
};

export type SelfTest = {
  readonly operation: CheckedOperation;
  /** The storage calls of the self-test that are still pending, oldest first. */
  readonly calls: StorageAttempt[];
  progressTick: number;
};

export type StorageAttempt = {
  readonly call: StorageCall;
  readonly begunTick: number;
  readonly selfTest: SelfTest | undefined;
  dueTick: number;
};

/** `isShared`: the cause is one that all nodes may have at once, such as a bucket or a lack of space. */
export type OperationProblem = { readonly reason: string; readonly isShared: boolean };
export type Failing = OperationProblem & { readonly operation: CheckedOperation; readonly sinceTick: number };

export type OutcomeEffect =
  | { readonly kind: "self-test"; readonly selfTest: SelfTest }
  | { readonly kind: "stalled" | "failed"; readonly failing: Failing }
  | { readonly kind: "recovered"; readonly failing: Failing };

export type OutcomeCounts = { readonly succeeded: number; readonly failed: number; readonly oldestPendingMs: number };

class OperationState {
  /** The calls in progress, oldest first. */
  readonly pending = new Set<StorageAttempt>();
  succeeded = 0;
  failed = 0;
  needsSelfTest = false;
  nextTestTick = 0;
  failing: Failing | undefined;
}

export class OperationOutcomes {
  readonly #states = new Map<CheckedOperation, OperationState>();
  readonly #selfTests = new Map<CheckedOperation, SelfTest>();
  #tick = 0;

  begin(call: StorageCall, selfTest?: SelfTest): StorageAttempt {
    const begunTick = this.#tick;
    const attempt = { call, begunTick, selfTest, dueTick: begunTick + OVERDUE_TICKS };
    if (selfTest === undefined) this.#stateOf(call.operation).pending.add(attempt);
    else selfTest.calls.push(attempt);
    return attempt;
  }

  end(attempt: StorageAttempt, isSuccess: boolean): void {
    if (isSuccess && this.#selfTests.size > 0) this.#noteProgress(attempt);
    const { call, selfTest } = attempt;
    if (selfTest !== undefined) return void selfTest.calls.splice(selfTest.calls.indexOf(attempt), 1);
    const state = this.#stateOf(call.operation);
    state.pending.delete(attempt);
    if (isSuccess) state.succeeded += 1;
    else state.failed += 1;
    state.needsSelfTest ||= !isSuccess;
  }

  /** Asks for a self-test without counting a failure. */
  requestSelfTest(operation: CheckedOperation): void {
    this.#stateOf(operation).needsSelfTest = true;
  }

  /** To be called every `TICK_MS`, and only once after a delay. */
  tick(): readonly OutcomeEffect[] {
    this.#tick += 1;
    return CHECKED_OPERATIONS.flatMap((operation) => {
      const running = this.#selfTests.get(operation);
      return running === undefined ? this.#testIfDue(operation) : this.#checkStalled(running);
    });
  }

  /** Ends a self-test, which has succeeded unless there is a `problem`. */
  endSelfTest({ operation }: SelfTest, problem: OperationProblem | undefined): readonly OutcomeEffect[] {
    this.#selfTests.delete(operation);
    const state = this.#stateOf(operation);
    if (problem !== undefined) return this.#fail(operation, "failed", problem);
    const { failing } = state;
    state.failing = undefined;
    return failing === undefined ? [] : [{ kind: "recovered", failing }];
  }

  failing(operation: CheckedOperation): Failing | undefined {
    return this.#stateOf(operation).failing;
  }

  msSince(tick: number): number {
    return (this.#tick - tick) * TICK_MS;
  }

  /** Returns the attempts that have ended since the last call, and the age of the oldest that has not. */
  takeCounts(operation: CheckedOperation): OutcomeCounts {
    const state = this.#stateOf(operation);
    const { succeeded, failed, pending } = state;
    const [oldest] = pending;
    [state.succeeded, state.failed] = [0, 0];
    return { succeeded, failed, oldestPendingMs: this.msSince(oldest?.begunTick ?? this.#tick) };
  }

  #stateOf(operation: CheckedOperation): OperationState {
    return this.#states.getOrInsertComputed(operation, newState);
  }

  #noteProgress({ call, begunTick, selfTest: own }: StorageAttempt): void {
    const wasOverdue = this.#tick - begunTick >= OVERDUE_TICKS;
    for (const selfTest of this.#selfTests.values()) {
      const awaited = selfTest.calls.at(-1)?.call;
      const isInSameQueue = call.isRemote === awaited?.isRemote && (wasOverdue || call.method === awaited.method);
      if (isInSameQueue || own === selfTest) selfTest.progressTick = this.#tick;
    }
  }

  #testIfDue(operation: CheckedOperation): readonly OutcomeEffect[] {
    const state = this.#stateOf(operation);
    if (state.failing === undefined && this.#tick < state.nextTestTick) return [];
    const overdue = state.pending.values().filter(({ dueTick }) => dueTick <= this.#tick);
    for (const attempt of overdue) {
      attempt.dueTick = 2 * this.#tick - attempt.begunTick;
      state.needsSelfTest = true;
    }
    if (!state.needsSelfTest && state.failing === undefined) return [];

    state.needsSelfTest = false;
    state.nextTestTick = this.#tick + COOLDOWN_TICKS;
    const selfTest = { operation, calls: [], progressTick: this.#tick };
    this.#selfTests.set(operation, selfTest);
    return [{ kind: "self-test", selfTest }];
  }

  #checkStalled({ operation, calls, progressTick }: SelfTest): readonly OutcomeEffect[] {
    if (this.#tick - progressTick < STALLED_TICKS) return [];
    const isShared = calls.at(-1)?.call.isRemote === true;
    return this.#fail(operation, "stalled", {
      reason: `its ${isShared ? "bucket" : "disk"} does not answer`,
      isShared,
    });
  }

  #fail(operation: CheckedOperation, kind: "stalled" | "failed", problem: OperationProblem): readonly OutcomeEffect[] {
    const state = this.#stateOf(operation);
    const before = state.failing;
    state.failing = { ...problem, operation, sinceTick: before?.sinceTick ?? this.#tick };
    return before === undefined ? [{ kind, failing: state.failing }] : [];
  }
}

function newState(): OperationState {
  return new OperationState();
}
