/**
 * Runs one follow rule. A periodic round compares all its repositories with the upstream. Between rounds, a repository
 * is compared after an upstream event or a failure. Events are only hints, so a lost one merely delays an image.
 */

import { SYNC_PROBLEMS_MAX, type SyncReport } from "../../../shared/api/sync.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Followed } from "../../../shared/policy/follow-capacity.ts";
import { isHub } from "../../../shared/policy/sections/upstreams.ts";
import { unlessAborted } from "../../cluster/runtime/deadline.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { HubUpstreams } from "../../cluster/upstreams/hub-upstreams.ts";
import type { UpstreamChange } from "../../ports/meridian-api.ts";
import type { Ports } from "../../ports/ports.ts";
import { ImageCopier } from "./image-copier.ts";
import { JobQueue } from "./job-queue.ts";
import { describeRule, type FollowedRepository, listedNames, repositoriesOf, repositoryFor } from "./listing.ts";
import { type Problem, ProblemLog } from "./problems.ts";
import { RepositoryFollower, type RuleContext, retryPauseMs } from "./repository-follower.ts";

const ROUND_CONCURRENCY = 4;
const EVENT_CONCURRENCY = 8;

export type FollowerDeps = RuleContext["deps"] &
  Pick<Ports, "telemetry"> & { readonly hubUpstreams: Pick<HubUpstreams, "refresh"> };

type FollowerOptions = Pick<RuleContext, "signal" | "onChanged" | "takeTurn"> & {
  readonly owns: (repo: RepositoryName) => boolean;
};

export class Follower {
  readonly repositories = new Map<RepositoryName, RepositoryFollower>();
  readonly #deps: FollowerDeps;
  readonly #followed: Followed;
  readonly #owns: FollowerOptions["owns"];
  readonly #context: RuleContext;
  readonly #roundRequested = new Notifier();
  readonly #changed = new Notifier();
  #activeComparisons = 0;
  #isListening = false;
  /** Why the repositories could not be listed. */
  #problem: Problem | undefined;
  /** Whether other nodes follow some of the rule's repositories. */
  #isShared = false;
  #lastRoundAtMs = Number.NEGATIVE_INFINITY;
  /** The repositories whose comparison in the last round has failed, and has not succeeded since. */
  #unsynced = new Set<RepositoryFollower>();
  #syncedAtMs: number | undefined;
  #emptySinceMs: number | undefined;

  constructor(deps: FollowerDeps, followed: Followed, { owns, takeTurn, signal, onChanged }: FollowerOptions) {
    this.#deps = deps;
    this.#followed = followed;
    this.#owns = owns;
    this.#context = {
      deps,
      signal,
      takeTurn,
      rule: followed.rule,
      copier: new ImageCopier(deps),
      queue: new JobQueue(deps.workers, signal, isHub(followed.upstream)),
      problems: new ProblemLog(deps, followed),
      counts: { copied: 0, pruned: 0 },
      mayPrune: () => this.#problem === undefined,
      isListening: () => this.#isListening,
      onChanged: () => {
        this.#changed.notify();
        onChanged();
      },
    };
  }

  start(): void {
    const { timers, clock } = this.#deps;
    const { signal, rule } = this.#context;
    this.#runInBackground(async () => {
      while (!signal.aborted) {
        await this.#runRound("round");
        const pauseMs = this.#problem === undefined ? rule.everyMs : retryPauseMs(this.#context, this.#problem);
        await this.#roundRequested.nextWithin(timers, pauseMs, signal);
      }
    });
    this.#runInBackground(async () => {
      while (!signal.aborted) {
        await this.#changed.nextWithin(
          timers,
          Math.min(rule.everyMs, this.#compareDue() - clock.monotonicMs()),
          signal,
        );
      }
    });
  }

  /** Compares every repository, even those that other nodes own, and waits for the copy jobs. */
  async runNow(signal: AbortSignal): Promise<SyncReport> {
    const waiting = AbortSignal.any([signal, this.#context.signal]);
    await unlessAborted(this.#runRound("forced"), waiting);
    for (const repository of this.repositories.values()) await unlessAborted(repository.settled(), waiting);
    return this.report();
  }

  /** Starts a round, because events may have been missed. */
  onMissedEvents(): void {
    this.#isListening = false;
    for (const repository of this.repositories.values()) repository.onMissedEvents();
    this.#roundRequested.notify();
  }

  /** Handles an upstream event. `undefined` is a keep-alive of the event stream. */
  onEvent(change: UpstreamChange | undefined): void {
    this.#isListening = true;
    if (change !== undefined) this.repositoryNamed(change.remote)?.noteChange(change.removed);
  }

  /** Looks up by the upstream's repository name. Returns `undefined` unless this node follows it for this rule. */
  repositoryNamed(remote: RepositoryName): RepositoryFollower | undefined {
    const from = repositoryFor(this.#deps, this.#followed, remote);
    if (from === undefined || !this.#owns(from.repo)) return undefined;
    // The last round may have failed because no repository matched.
    if (this.repositories.size === 0) this.#roundRequested.notify();
    return this.#repositoryOf(from);
  }

  report(): SyncReport {
    const repositories = [...this.repositories.values()];
    const problems = [this.#problem ?? [], ...repositories.map((one) => one.problems())].flat();
    if (problems.length === 0) problems.push(...this.#noMatchProblems(repositories));
    let [behind, sinceMs] = [0, Number.POSITIVE_INFINITY];
    for (const { images, unfinishedSinceMs } of repositories) {
      if (this.#syncedAtMs !== undefined) sinceMs = Math.min(sinceMs, unfinishedSinceMs ?? sinceMs);
      for (const { behindSinceMs, isBlocked, isScanPending } of images?.values() ?? []) {
        if (behindSinceMs === undefined || (isBlocked && !isScanPending)) continue;
        behind += 1;
        sinceMs = Math.min(sinceMs, behindSinceMs);
      }
    }
    const oldestFirst = problems.toSorted((left, right) => left.sinceMs - right.sinceMs);
    const { failed = [], blocked = [] } = Object.groupBy(oldestFirst, ({ kind }) =>
      kind === "blocked" ? kind : "failed",
    );
    sinceMs = Math.min(sinceMs, failed[0]?.sinceMs ?? sinceMs);
    return {
      ...describeRule(this.#followed),
      ...(this.#syncedAtMs === undefined ? {} : { checkedAt: new Date(this.#syncedAtMs).toISOString() }),
      behind,
      ...(Number.isFinite(sinceMs) ? { behindSince: new Date(sinceMs).toISOString() } : {}),
      ...this.#context.counts,
      // Blocked images come last, so that they hide no failure.
      problems: failed.concat(blocked).slice(0, SYNC_PROBLEMS_MAX).map(problemJson),
    };
  }

  /** Reports a rule that matches no image as a problem, because its glob is probably wrong. */
  #noMatchProblems(repositories: readonly RepositoryFollower[]): readonly Problem[] {
    const isEmpty = !this.#isShared && repositories.every(({ images }) => (images?.size ?? 0) === 0);
    this.#emptySinceMs = isEmpty ? (this.#emptySinceMs ?? this.#syncedAtMs) : undefined;
    if (this.#emptySinceMs === undefined) return [];
    const { rule, match, remote } = describeRule(this.#followed);
    const message = `${rule}: ${remote} has no image for this rule, which follows ${match}:${this.#followed.rule.tags?.pattern ?? "*"}`;
    return [{ kind: "missing", message, sinceMs: this.#emptySinceMs }];
  }

  async #runRound(trigger: "round" | "forced"): Promise<void> {
    const { clock, hubUpstreams } = this.#deps;
    const { signal, rule, takeTurn } = this.#context;
    await takeTurn();
    const listed = await this.#listRepositories();
    // If the catalog fails, local repositories are still compared, but once per period and not on every retry.
    if (listed === undefined && trigger === "round" && clock.monotonicMs() - this.#lastRoundAtMs < rule.everyMs) {
      return;
    }
    this.#lastRoundAtMs = clock.monotonicMs();
    const all = listed ?? (await repositoriesOf(this.#deps, this.#followed, []).catch(() => []));
    await takeTurn();
    const owned = all
      .filter(({ repo }) => trigger === "forced" || this.#owns(repo))
      .map((from) => this.#repositoryOf(from));
    if (listed !== undefined) this.#keepOnly(new Set(owned));
    this.#isShared = owned.length < all.length;
    await forEachConcurrently(owned, ROUND_CONCURRENCY, async (repository) => {
      await repository.compare(trigger);
      signal.throwIfAborted();
    });
    // Refresh the hub's list of upstreams last: the requests above detect whether the hub runs Meridian.
    await hubUpstreams.refresh(this.#followed.upstream, signal);
    if (listed === undefined) return;
    this.#unsynced = new Set(owned.filter(({ isReconciled }) => !isReconciled));
    if (this.#unsynced.size === 0) this.#markSynced();
  }

  async #listRepositories(): Promise<readonly FollowedRepository[] | undefined> {
    const { signal, rule, problems, onChanged } = this.#context;
    try {
      const all = await repositoriesOf(
        this.#deps,
        this.#followed,
        await listedNames(this.#deps, this.#followed, signal),
      );
      if (all.length === 0 && rule.names() === undefined) {
        const advice = "check `match`, the credentials in upstreamAuthFile or credentialsSecret, and their permissions";
        throw new UpstreamError("missing", `it lists no repository that matches ${rule.match.pattern}: ${advice}`);
      }
      // After an outage, no repository counts as current until it has been compared again.
      if (this.#problem !== undefined) for (const from of all) this.repositories.get(from.repo)?.invalidate();
      this.#problem = undefined;
      return all;
    } catch (cause) {
      if (signal.aborted) throw cause;
      this.#problem = problems.note({}, cause, this.#problem);
      onChanged();
      return undefined;
    }
  }

  #markSynced(): void {
    this.#syncedAtMs = this.#deps.clock.wallMs();
    this.#context.problems.reset();
    this.#context.onChanged();
  }

  /** Starts the comparisons that are due between rounds, and returns the time at which the next is due. */
  #compareDue(): number {
    const nowMs = this.#deps.clock.monotonicMs();
    let nextMs = Number.POSITIVE_INFINITY;
    for (const repository of this.repositories.values()) {
      if (repository.dueMs > nowMs) nextMs = Math.min(nextMs, repository.dueMs);
      else if (!repository.isBusy && this.#activeComparisons < EVENT_CONCURRENCY) {
        this.#activeComparisons += 1;
        this.#runInBackground(async () => {
          await repository.compare("change");
          if (repository.isReconciled && this.#unsynced.delete(repository) && this.#unsynced.size === 0) {
            this.#markSynced();
          }
          this.#activeComparisons -= 1;
          this.#changed.notify();
        });
      }
    }
    return nextMs;
  }

  #repositoryOf(from: FollowedRepository): RepositoryFollower {
    return this.repositories.getOrInsertComputed(from.repo, () => new RepositoryFollower(this.#context, from));
  }

  /** Drops the other repositories, except those with a recent event, which may be newer than the catalog. */
  #keepOnly(kept: ReadonlySet<RepositoryFollower>): void {
    for (const [repo, repository] of this.repositories) {
      if (kept.has(repository) || repository.expectsChange || repository.isBusy) continue;
      repository.stop();
      this.repositories.delete(repo);
    }
  }

  /** Runs `work` in the background. It reports expected failures as problems, so an error before the abort is a bug. */
  #runInBackground(work: () => Promise<void>): void {
    this.#deps.workers.begin(async () => {
      try {
        await work();
      } catch (cause) {
        if (cause instanceof InvariantError || !this.#context.signal.aborted) throw cause;
      }
    });
  }
}

function problemJson({ sinceMs, ...problem }: Problem): SyncReport["problems"][number] {
  return { ...problem, since: new Date(sinceMs).toISOString() };
}
