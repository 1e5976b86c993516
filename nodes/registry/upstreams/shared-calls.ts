/**
 * Work for an upstream that all requests for the same thing share. It outlives them: a client that has been given the
 * cached answer, or has left, still leaves the next one a fresh answer.
 */
import { isBlockedAtUpstream, UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import { unlessAborted } from "../../cluster/runtime/deadline.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { UpstreamAccess } from "../../cluster/upstreams/upstream-access.ts";
import type { Timers } from "../../ports/timers.ts";

/** containerd waits 30 s for the headers of an answer. */
const CALL_MS_MAX = 25_000;
/** For a call whose answer keeps arriving, from its first part. */
const ADVANCING_MS_MAX = 5 * 60_000;
/** How long a request waits for the upstream if the cache has an answer. */
const PATIENCE_MS = 1_500;

/** `failure` is what a client is told if the cache has nothing for it. */
export type Outcome<Value> =
  | { readonly value: Value; readonly failure?: undefined }
  | { readonly value?: undefined; readonly failure: RegistryError };

export type SharedCall<Value> = {
  readonly ended: Promise<Outcome<Value>>;
  /** Like `ended`, but a failure once the call is overdue. That counts from its start, so later requests don't wait. */
  readonly timely: Promise<Outcome<Value>>;
};

export type SharedCallsDeps = {
  readonly timers: Timers;
  readonly upstreamAccess: UpstreamAccess;
  readonly workers: Pick<Workers, "signal" | "begin">;
};

export class SharedCalls<Value> {
  readonly #deps: SharedCallsDeps;
  readonly #patienceMs: number;
  readonly #running = new Map<string, SharedCall<Value>>();

  constructor(deps: SharedCallsDeps, patienceMs = PATIENCE_MS) {
    this.#deps = deps;
    this.#patienceMs = patienceMs;
  }

  running(from: UpstreamRepository, item: string): SharedCall<Value> | undefined {
    return this.#running.get(keyOf(from, item));
  }

  /**
   * Begins `work` unless the same call is under way. Once that calls `keepWaiting`, it does not become overdue. Each
   * call of `onProgress` also starts its time again, and makes requests wait again if it was overdue. `onEnded` is called
   * before any request learns the outcome.
   */
  join(
    from: UpstreamRepository,
    item: string,
    work: (signal: AbortSignal, keepWaiting: () => void, onProgress: () => void) => Promise<Value>,
    onEnded?: (outcome: Outcome<Value>) => void,
  ): SharedCall<Value> {
    return this.#running.getOrInsertComputed(keyOf(from, item), (key) => {
      const { timers, workers } = this.#deps;
      const limit = new AbortController();
      const signal = AbortSignal.any([limit.signal, workers.signal]);
      const overdue = Promise.withResolvers<Outcome<Value>>();
      const giveUp = (): void => limit.abort(silence(CALL_MS_MAX));
      let deadline = timers.after(CALL_MS_MAX, giveUp);
      let lastDeadline: typeof deadline | undefined;
      const patience = timers.after(this.#patienceMs, () =>
        overdue.resolve(this.failed(from, silence(this.#patienceMs))),
      );
      const keepWaiting = (): void => patience.cancel();
      let hasEnded = false;
      const onProgress = (): void => {
        if (hasEnded) return;
        keepWaiting();
        deadline.cancel();
        deadline = timers.after(CALL_MS_MAX, giveUp);
        lastDeadline ??= timers.after(ADVANCING_MS_MAX, () => limit.abort(unfinished()));
      };
      const run = async (): Promise<Outcome<Value>> => {
        const outcome = await unlessAborted(work(signal, keepWaiting, onProgress), signal).then(
          (value): Outcome<Value> => ({ value }),
          (cause: unknown) => this.failed(from, cause),
        );
        hasEnded = true;
        for (const timer of [deadline, lastDeadline, patience]) timer?.cancel();
        this.#running.delete(key);
        onEnded?.(outcome);
        return outcome;
      };
      const ended = run();
      const timely = Promise.race([ended, overdue.promise]);
      return {
        ended,
        get timely() {
          return lastDeadline === undefined ? timely : ended;
        },
      };
    });
  }

  failed({ rule }: UpstreamRepository, cause: unknown): Outcome<Value> {
    if (cause instanceof InvariantError) throw cause;
    return {
      failure: cause instanceof RegistryError ? cause : this.#deps.upstreamAccess.unavailable(rule, explained(cause)),
    };
  }
}

export function endedWith<Value>(outcome: Outcome<Value>): SharedCall<Value> {
  const ended = Promise.resolve(outcome);
  return { ended, timely: ended };
}

/** Includes the address, so that nothing is remembered of an upstream that the policy has replaced. */
export function keyOf({ rule, repo }: UpstreamRepository, item: string): string {
  return `${rule.url} ${repo} ${item}`;
}

/** Returns the warning for an answer that the upstream has not confirmed. */
export function staleWarning(why: string): string {
  return `served from the cache, and may be outdated: ${why}`;
}

/**
 * Docker Hub and GHCR deny missing and private images alike. A 404 would report an expired login as a missing image.
 */
function explained(cause: unknown): unknown {
  if (!(cause instanceof UpstreamError) || cause.kind !== "denied" || isBlockedAtUpstream(cause)) return cause;
  const message = `${cause.message}; either the repository does not exist, or this node has no valid login for it`;
  return new UpstreamError("denied", message, cause.retryAfterMs);
}

function unfinished(): UpstreamError {
  return new UpstreamError("unreachable", `its answer is not whole after ${ADVANCING_MS_MAX / 1000} s`);
}

function silence(waitedMs: number): UpstreamError {
  return new UpstreamError("unreachable", `no answer within ${waitedMs / 1000} s`);
}
