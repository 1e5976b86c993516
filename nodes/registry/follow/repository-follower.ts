/**
 * Follows one repository for one rule. A comparison with the upstream's listing selects images and queues copy jobs
 * without awaiting them, so that the next comparison can cancel them. `follower-state.ts` decides when to prune.
 */

import { NO_BLOCKS } from "../../../shared/api/blocks.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { FollowRule } from "../../../shared/policy/sections/follow.ts";
import { forEachYielding } from "../../cluster/runtime/for-each-yielding.ts";
import { RETRY_PAUSE_MS_MAX } from "../../cluster/runtime/worker.ts";
import { Comparison } from "./comparison.ts";
import type { DesiredStatesDeps } from "./desired-states.ts";
import {
  advance,
  comparisonMode,
  type FollowerEvent,
  type FollowerState,
  IDLE,
  type Images,
  mustDelayPrune,
} from "./follower-state.ts";
import { type ListedBlocksDeps, recordListedBlocks } from "./listed-blocks.ts";
import { type FollowedRepository, type Listing, listTags } from "./listing.ts";
import { recordLost } from "./lost-tags.ts";
import type { Problem } from "./problems.ts";
import { absentTags, type PruneDeps, type PruneScope, prune, type UnlistedTags } from "./prune.ts";
import { type Assignment, type ImageContext, WantedImage } from "./wanted-image.ts";

const CHECK_CONCURRENCY = 4;
/** Debounces events, because one push causes several. */
const DEBOUNCE_MS = 100;
/** Delay of the second comparison after an event. */
const RECHECK_MS = 5_000;
const RETRY_MS_FIRST = 2_000;
const DELETE_EVENTS_MAX = 10_000;

type ToPrune = PruneScope & { readonly absent: UnlistedTags };

export type RuleContext = Omit<ImageContext, "onJobEnded"> & {
  readonly deps: PruneDeps & DesiredStatesDeps & ListedBlocksDeps;
  readonly rule: FollowRule;
  readonly counts: { pruned: number };
  readonly signal: AbortSignal;
  /** Awaited before each round and comparison, so that thousands which are due together do not block the event loop. */
  readonly takeTurn: () => Promise<void>;
  readonly mayPrune: () => boolean;
  /** Whether the upstream's events are being read. */
  readonly isListening: () => boolean;
  readonly onChanged: () => void;
};

/**
 * Exponential backoff per problem: the delay equals its age, so an old problem does not delay a new one's retry. Unless
 * the upstream is unreachable, it grows to the rule's period.
 */
export function retryPauseMs({ rule, deps }: RuleContext, { kind, sinceMs }: Problem): number {
  const ageMs = Math.abs(deps.clock.wallMs() - sinceMs);
  return Math.min(
    Math.max(RETRY_MS_FIRST, ageMs),
    rule.everyMs,
    kind === "unreachable" ? RETRY_PAUSE_MS_MAX : Number.POSITIVE_INFINITY,
  );
}

export class RepositoryFollower {
  readonly from: FollowedRepository;
  /** Monotonic time of the next comparison outside the periodic rounds. */
  dueMs = Number.POSITIVE_INFINITY;
  /** The images that the rule selects, newest first; `undefined` until a comparison has succeeded. */
  images: ReadonlyMap<Digest, WantedImage> | undefined;
  readonly #context: RuleContext & ImageContext;
  readonly #compareMutex = new Mutex();
  /** A separate mutex, so that thousands of deletes do not delay the comparison that finds a new release. */
  readonly #pruneMutex = new Mutex();
  /** The images whose copy job is queued or running. */
  readonly #queued = new Set<WantedImage>();
  readonly #existingUpstream = new Set<Digest>();
  readonly #deletedUpstream = new Set<Digest>();
  #idle = Promise.withResolvers<undefined>();
  #listing: Listing | undefined;
  #listProblem: Problem | undefined;
  #pruneProblem: Problem | undefined;
  #tagProblems: ReadonlyMap<string, Problem> = new Map();
  #awaitsReport = false;
  #state: FollowerState<ToPrune> = IDLE;

  constructor(context: RuleContext, from: FollowedRepository) {
    this.#context = { ...context, onJobEnded: (image, isNewlyBlocked) => this.#afterJob(image, isNewlyBlocked) };
    this.from = from;
    this.invalidate();
  }

  /** Whether the last comparison of the repository with its upstream succeeded. */
  get isReconciled(): boolean {
    return this.images !== undefined && this.#listProblem === undefined;
  }

  get isBusy(): boolean {
    return this.#compareMutex.pending > 0;
  }

  get expectsChange(): boolean {
    return this.#state.rechecksLeft > 0;
  }

  get unfinishedSinceMs(): number | undefined {
    return this.#state.unfinishedSinceMs;
  }

  problems(): readonly Problem[] {
    const problems = [this.#listProblem ?? this.#pruneProblem ?? [], ...this.#tagProblems.values()].flat();
    for (const { problem } of this.images?.values() ?? []) if (problem !== undefined) problems.push(problem);
    return problems;
  }

  /** `removed` is a manifest that the upstream has deleted. */
  noteChange(removed?: Digest): void {
    if (removed !== undefined) this.#existingUpstream.delete(removed);
    if (removed !== undefined && this.#deletedUpstream.size < DELETE_EVENTS_MAX) this.#deletedUpstream.add(removed);
    this.#advance({ kind: "upstream-changed" });
    this.compareIn(DEBOUNCE_MS);
  }

  /** Compares unless the last listing had these verdicts and bans. A failed comparison is retried anyway. */
  noteBlocks(blocksHash: string, bansHash: string | undefined): void {
    const { gate, bans } = this.#listing ?? {};
    const hasOtherBans = bansHash !== undefined && bansHash !== bans?.hash;
    if (this.isReconciled && (hasOtherBans || blocksHash !== (gate?.hash ?? NO_BLOCKS))) this.compareIn(0);
  }

  /** A list of images in use has been reported or removed. `isChanged`: its images in this repository are others now. */
  noteReport(isChanged: boolean): void {
    if (this.#awaitsReport || (isChanged && this.#context.rule.prunes)) this.compareIn(0);
    this.#awaitsReport = false;
  }

  onMissedEvents(): void {
    this.#existingUpstream.clear();
  }

  /** Handles a local delete of the manifest, or of one of its tags. */
  noteDeleted(digest: Digest): void {
    this.images?.get(digest)?.noteDeleted();
    this.invalidate();
    this.compareIn(RECHECK_MS);
  }

  /** Marks the repository as not current until a comparison has rechecked its images in the store. */
  invalidate(): void {
    this.#advance({ kind: "invalidated", wallMs: this.#context.deps.clock.wallMs() });
  }

  compareIn(delayMs: number): void {
    this.dueMs = Math.min(this.dueMs, this.#context.deps.clock.monotonicMs() + delayMs);
    this.#context.onChanged();
  }

  /** Compares the repository with the upstream and queues copy jobs, without waiting for them. */
  async compare(occasion: Assignment["occasion"]): Promise<void> {
    await this.#compareMutex.run(async () => {
      await this.#context.takeTurn();
      const mode = comparisonMode(this.#state, occasion);
      this.#advance({ kind: "comparison-began" });
      this.dueMs = Number.POSITIVE_INFINITY;
      this.#listProblem = await this.#attempt(
        async () => await this.#compare(mode, occasion !== "change"),
        this.#listProblem,
      );
      this.#advance({ kind: "comparison-ended", hasFailed: this.#listProblem !== undefined });
      if (this.expectsChange) this.compareIn(RECHECK_MS);
      else this.#retry(this.problems());
    });
    this.#beginPrune();
  }

  /** Resolves when each job has succeeded or failed, and pruning is done. */
  async settled(): Promise<void> {
    if (this.#queued.size > 0) await this.#idle.promise;
    while (this.#state.needsSubstitute) {
      await this.compare("change");
      if (this.#queued.size > 0) await this.#idle.promise;
    }
    await this.#compareMutex.run(async () => await this.#pruneMutex.run(async () => await this.#pruneIfDue()));
  }

  stop(): void {
    this.#advance({ kind: "stopped" });
    for (const image of this.#queued) this.#cancel(image);
  }

  async #compare(occasion: Assignment["occasion"], isPeriodic: boolean): Promise<void> {
    const { deps, rule, signal, problems, isListening } = this.#context;
    const { from } = this;
    if (occasion === "forced" || !isListening()) this.#existingUpstream.clear();
    const scope = { from, rule, signal, listing: await listTags(deps, from, signal) };
    this.#listing = scope.listing;
    await recordListedBlocks(deps, scope);
    const comparison = new Comparison(deps, scope);
    const wanted = await comparison.wantedImages(this.images ?? new Map(), isPeriodic);
    const absent = rule.prunes ? await absentTags(deps, scope, this.images === undefined) : undefined;
    if (absent !== undefined) await recordLost(deps, scope, absent.lost);
    await this.#queueImages(wanted, { comparison, occasion });

    const tagProblems = new Map<string, Problem>();
    await forEachYielding(deps.timers, comparison.failures, ([reference, cause]) => {
      tagProblems.set(
        reference,
        problems.note({ repository: from.repo, reference }, cause, this.#tagProblems.get(reference)),
      );
    });
    this.#tagProblems = tagProblems;
    const { exists, localTags, versions } = scope.listing;
    if (versions !== undefined) this.#deletedUpstream.clear();
    if (absent !== undefined) {
      const evidence = { hasVersions: versions !== undefined, tagProblems: [...tagProblems.values()] };
      this.#advance({ kind: "listed", scope: { ...scope, absent }, ...evidence });
    }
    if (!exists && localTags.length === 0 && rule.names() !== undefined) {
      throw new UpstreamError("missing", `it has no repository ${from.remote}`);
    }
  }

  async #queueImages(
    wanted: ReadonlyMap<Digest, readonly Tag[]>,
    common: Pick<Assignment, "comparison" | "occasion">,
  ): Promise<void> {
    const { timers, clock } = this.#context.deps;
    const [newest] = wanted.keys();
    const assignmentFor = (digest: Digest): Assignment => ({
      ...common,
      tags: wanted.get(digest) ?? [],
      isUrgent: digest === newest || wanted.get(digest)?.some((tag) => common.comparison.isPulled(tag)) === true,
    });
    for (const image of this.#queued) if (!wanted.has(image.digest)) this.#cancel(image);
    const images = new Map<Digest, WantedImage>();
    await forEachYielding(timers, wanted.keys(), (digest) => {
      const image = this.images?.get(digest) ?? new WantedImage(this.#context, digest, assignmentFor(digest));
      image.assign(assignmentFor(digest));
      images.set(digest, image);
    });
    this.images = images;
    const check = async (image: WantedImage): Promise<void> => {
      this.#context.signal.throwIfAborted();
      await image.queueIfMissing();
      if (image.isQueued) this.#queued.add(image);
      if (image.isQueued && image.problem === undefined) this.#advance({ kind: "job-queued", wallMs: clock.wallMs() });
      await timers.yieldIfDue();
    };
    const [first, ...older] = images.values();
    if (first !== undefined) await check(first);
    await forEachConcurrently(older, CHECK_CONCURRENCY, check);
  }

  #cancel(image: WantedImage): void {
    this.#context.queue.cancel(image);
    this.#dequeue(image);
  }

  #dequeue(image: WantedImage): void {
    this.#queued.delete(image);
    if (this.#queued.size > 0) return;
    this.#idle.resolve(undefined);
    this.#idle = Promise.withResolvers();
  }

  #afterJob(image: WantedImage, isNewlyBlocked: boolean): void {
    if (isNewlyBlocked && this.#context.rule.newest !== undefined) {
      this.#advance({ kind: "newest-blocked" });
      this.compareIn(0);
    }
    this.#dequeue(image);
    if (image.problem !== undefined) this.#retry([image.problem]);
    this.#beginPrune();
  }

  #beginPrune(): void {
    const { deps, signal, onChanged } = this.#context;
    onChanged();
    if (signal.aborted || mustDelayPrune(this.#imageFacts())) return;
    deps.workers.begin(async () => {
      await this.#pruneMutex.run(async () => await this.#pruneIfDue());
      onChanged();
    });
  }

  async #pruneIfDue(): Promise<void> {
    const { deps, counts, mayPrune } = this.#context;
    if (mustDelayPrune(this.#imageFacts())) return;
    const scope = this.#state.toPrune;
    this.#advance({ kind: "prune-began", images: this.#imageFacts() });
    if (scope !== undefined && mayPrune()) {
      const followed = new Set<Digest>();
      await forEachYielding(deps.timers, this.images?.values() ?? [], ({ manifests }) => {
        for (const digest of manifests) followed.add(digest);
      });
      const onPruned = (): void => void (counts.pruned += 1);
      const pruning = {
        ...scope,
        followed,
        confirmed: this.#existingUpstream,
        announced: this.#deletedUpstream,
        onPruned,
        onSpared: () => void (this.#awaitsReport = true),
        latestListing: () => this.#listing ?? scope.listing,
      };
      this.#pruneProblem = await this.#attempt(async () => await prune(deps, pruning), this.#pruneProblem);
      if (this.#pruneProblem !== undefined) this.#retry([this.#pruneProblem]);
    }
    this.#advance({ kind: "prune-ended", images: this.#imageFacts() });
  }

  #advance(event: FollowerEvent<ToPrune>): void {
    this.#state = advance(this.#state, event);
  }

  #imageFacts(): Images {
    const [newest] = this.images?.values() ?? [];
    return { newest, queued: this.#queued };
  }

  #retry(problems: readonly Problem[]): void {
    const { rule } = this.#context;
    const pauseMs = problems.reduce((least, one) => Math.min(least, retryPauseMs(this.#context, one)), rule.everyMs);
    if (pauseMs < rule.everyMs) this.compareIn(pauseMs);
  }

  async #attempt(work: () => Promise<void>, before: Problem | undefined): Promise<Problem | undefined> {
    try {
      await work();
      return undefined;
    } catch (cause) {
      if (this.#context.signal.aborted && !(cause instanceof InvariantError)) return before;
      return this.#context.problems.note({ repository: this.from.repo }, cause, before);
    }
  }
}
