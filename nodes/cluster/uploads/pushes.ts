/**
 * Groups a repository's requests into pushes, to distinguish a layer that awaits its manifest from an abandoned one.
 * Clients neither identify a push nor announce an abort, so a push is a run of requests without a long idle time.
 *
 * After an out-of-space error, new uploads start a new push, or retries would keep the failed push's blobs alive for
 * ever. But the failed push may include layers of a concurrent client, so its idle timer is paused during any request
 * to the repository, unless that request also runs out of space.
 */
import { LRUCache } from "lru-cache";
import { UPLOAD_ABANDONED_MS, UPLOAD_SESSIONS_MAX } from "../../../shared/limits.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Clock } from "../../ports/clock.ts";

const CACHE_OPTIONS = { maxSize: UPLOAD_SESSIONS_MAX, sizeCalculation: () => 1 };
/** The most earlier pushes that are remembered for each repository. */
const EARLIER_PUSHES_MAX = 1_024;

type Request = { readonly push: Push; startedMs: number };

export type Push = {
  readonly repo: RepositoryName;
  /** The requests to the repository that are running. All its pushes share the set. */
  readonly running: Set<Request>;
  lastActiveMs: number;
  wasRefused: boolean;
  /** Whether it is known only from before the restart. Its idle time then counts from the start of the process. */
  isRestored: boolean;
};

export class Pushes {
  readonly #clock: Clock;
  /** Each repository's pushes, the latest first. */
  readonly #byRepo = new LRUCache<RepositoryName, readonly Push[]>(CACHE_OPTIONS);
  readonly #bySession = new LRUCache<string, Push>(CACHE_OPTIONS);

  constructor({ clock }: { readonly clock: Clock }) {
    this.#clock = clock;
  }

  /** Returns the push that a request belongs to, and marks it as active. */
  join(repo: RepositoryName, session?: string): Push {
    const sessionPush = session === undefined ? undefined : this.#bySession.get(session);
    const push = sessionPush?.repo === repo ? sessionPush : this.#current(repo);
    this.touch(push);
    if (session !== undefined) this.#bySession.set(session, push);
    return push;
  }

  /** Returns a push for the blobs that an earlier process has saved. */
  restore(repo: RepositoryName): Push {
    const push = this.join(repo);
    push.isRestored = true;
    return push;
  }

  touch(push: Push): void {
    push.isRestored = false;
    push.lastActiveMs = this.#clock.monotonicMs();
  }

  /** Runs a request of the push. `isRefusal` tells whether it has failed for lack of space. */
  async runRequest<Result>(
    push: Push,
    work: () => Promise<Result>,
    isRefusal: (cause: unknown) => boolean,
  ): Promise<Result> {
    const request = { push, startedMs: this.#clock.monotonicMs() };
    let wasRefused = false;
    push.running.add(request);
    try {
      return await work();
    } catch (cause) {
      wasRefused = isRefusal(cause);
      throw cause;
    } finally {
      push.running.delete(request);
      if (wasRefused) push.wasRefused = true;
      else this.#excludeFromIdleTime(request);
      this.touch(push);
    }
  }

  idleMs(push: Push): number {
    let untilMs = this.#clock.monotonicMs();
    for (const request of push.running) {
      if (request.push === push) return 0;
      untilMs = Math.min(untilMs, request.startedMs);
    }
    return Math.max(0, untilMs - push.lastActiveMs);
  }

  isAbandoned(push: Push): boolean {
    return this.idleMs(push) >= UPLOAD_ABANDONED_MS;
  }

  /** Subtracts a request's duration from all idle times. Running requests shift too, so an overlap counts once. */
  #excludeFromIdleTime({ push, startedMs }: Request): void {
    const nowMs = this.#clock.monotonicMs();
    const shift = (ms: number): number => nowMs - Math.max(0, startedMs - ms);
    for (const other of this.#byRepo.get(push.repo) ?? []) other.lastActiveMs = shift(other.lastActiveMs);
    for (const other of push.running) other.startedMs = shift(other.startedMs);
  }

  #current(repo: RepositoryName): Push {
    const known = this.#byRepo.get(repo) ?? [];
    const [latest] = known;
    if (latest !== undefined && !latest.wasRefused && !this.isAbandoned(latest)) return latest;
    const running = latest?.running ?? new Set<Request>();
    const push = { repo, running, lastActiveMs: 0, wasRefused: false, isRestored: false };
    this.#byRepo.set(repo, [push, ...known.filter((one) => !this.isAbandoned(one)).slice(-EARLIER_PUSHES_MAX)]);
    return push;
  }
}
