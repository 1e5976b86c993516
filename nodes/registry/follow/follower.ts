/**
 * Carries out one follow rule. A round compares all its repositories. Between rounds, a repository is compared again when
 * the upstream tells of a change, or after a failure. Events only say where to look, so a lost one costs time and no image.
 */

import { backoffMs } from "../../../shared/backoff.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { INDEX_DEPTH_MAX } from "../../../shared/limits.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { namesIn } from "../../../shared/policy/sections/follow.ts";
import { followRuleOf } from "../../../shared/policy/sections/upstreams.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import { visitAll } from "../../cluster/runtime/visit-all.ts";
import type { HubUpstreams } from "../../cluster/upstreams/hub-upstreams.ts";
import type { Ports } from "../../ports/ports.ts";
import type { UpstreamChange } from "../../ports/upstreams.ts";
import { subjectOfTag } from "../../storage/images/repository-graph.ts";
import type { CachedManifestsDeps } from "../upstreams/cached-manifests.ts";
import { type Copy, ImageCopier } from "./image-copier.ts";
import {
  answered,
  describeRule,
  type Followed,
  type FollowedRepository,
  type Listing,
  listedNames,
  listTags,
  repositoriesOf,
  repositoryFor,
} from "./listing.ts";
import { recordLost } from "./lost-tags.ts";
import { FollowProgress, WHOLE } from "./progress.ts";
import { absentTags, type PruneDeps, prune } from "./prune.ts";

const REPOSITORIES_AT_ONCE = 4;
const IMAGES_AT_ONCE = 4;
/** Of changed repositories, and as many of changed tags. */
const CHANGES_AT_ONCE = 8;
/** One push makes several events. */
const GATHER_MS = 250;
/** Behind a balancer, the node that is asked may not have the change yet, so it is looked for a second time. */
const SECOND_LOOK_MS = 5_000;
const RETRY_MS_FIRST = 2_000;
/** While the upstream is away. Other failures are tried ever more rarely, until only the rounds do. */
const OUTAGE_RETRY_MS_MAX = 30_000;

export type FollowerDeps = CachedManifestsDeps &
  PruneDeps &
  Pick<Ports, "telemetry"> & { readonly hubUpstreams: Pick<HubUpstreams, "refresh"> };

type Run = Pick<Copy, "isForced" | "signal">;

type MovedTag = { readonly from: FollowedRepository; readonly tag: Tag; readonly digest: Digest };

type RepositoryState = {
  readonly from: FollowedRepository;
  readonly comparisons: OneAtATime;
  /** Untagged manifests that the upstream has confirmed, while its events would tell of their deletion. */
  readonly confirmed: Set<Digest>;
  isCompared: boolean;
  dueMs: number;
  looksLeft: number;
  failures: number;
};

export class Follower {
  readonly progress: FollowProgress;
  readonly #deps: FollowerDeps;
  readonly #followed: Followed;
  readonly #owns: (repo: RepositoryName) => boolean;
  readonly #copier: ImageCopier;
  readonly #repositories = new Map<RepositoryName, RepositoryState>();
  readonly #movedTags = new Map<string, MovedTag>();
  readonly #roundWanted = new Notifier();
  readonly #changed = new Notifier();
  readonly #busy = { tags: 0, repositories: 0 };
  /** Whether the upstream's events are being read. */
  #isListening = false;
  #catalogue: "failed" | "empty" | "listed" = "empty";
  #comparedMs = Number.NEGATIVE_INFINITY;

  constructor(deps: FollowerDeps, followed: Followed, owns: (repo: RepositoryName) => boolean) {
    this.#deps = deps;
    this.#followed = followed;
    this.#owns = owns;
    this.progress = new FollowProgress(deps, describeRule(followed));
    this.#copier = new ImageCopier(deps, this.progress);
  }

  /** Works until `signal` aborts. */
  start(signal: AbortSignal): void {
    const { timers, clock } = this.#deps;
    this.#begin(signal, async () => {
      for (let failures = 0; !signal.aborted; ) {
        await this.round({ isForced: false, signal });
        failures = this.#catalogue === "failed" ? failures + 1 : 0;
        await this.#roundWanted.nextWithin(timers, this.#pauseMs(WHOLE, failures), signal);
      }
    });
    this.#begin(signal, async () => {
      while (!signal.aborted) {
        const waitMs = Math.min(this.#followed.rule.everyMs, this.#beginDue(signal) - clock.monotonicMs());
        await this.#changed.nextWithin(timers, waitMs, signal);
      }
    });
  }

  /** Events may have been missed, so a round begins. */
  noteGap(): void {
    this.#isListening = false;
    for (const { confirmed } of this.#repositories.values()) confirmed.clear();
    this.#roundWanted.notify();
  }

  /** `undefined` only shows that the stream of events is open. */
  note(change: UpstreamChange | undefined): void {
    this.#isListening = true;
    if (change === undefined) return;
    const { remote, moved, removed } = change;
    const from = repositoryFor(this.#deps, this.#followed, remote);
    if (from === undefined || !this.#owns(from.repo)) return;
    // The last round may have failed for want of any repository.
    if (this.#repositories.size === 0) this.#roundWanted.notify();
    const state = this.#stateOf(from);
    if (removed !== undefined) state.confirmed.delete(removed);
    state.dueMs = Math.min(state.dueMs, this.#deps.clock.monotonicMs() + GATHER_MS);
    state.looksLeft = 2;
    // A release does not wait for its repository's comparison, which may be copying many older images.
    if (moved !== undefined && this.#isOurs(from, moved.tag)) {
      this.#movedTags.set(`${from.repo} ${moved.tag}`, { from, ...moved });
    }
    this.#changed.notify();
  }

  /** A forced round takes every repository, whichever node it falls to. */
  async round(run: Run): Promise<void> {
    const { clock } = this.#deps;
    const { isForced, signal } = run;
    const list = async (): Promise<readonly FollowedRepository[]> => {
      const names = await listedNames(this.#deps, this.#followed, signal);
      const all = await repositoriesOf(this.#deps, this.#followed, names);
      if (all.length === 0 && !this.#isByName()) {
        const problem = `it lists no repository that matches ${this.#followed.rule.match.pattern}`;
        throw new UpstreamError(
          "missing",
          `${problem}: check \`match\`, the login in upstreamAuthFile, and its rights`,
        );
      }
      this.#catalogue = names.length > 0 && !this.#isByName() ? "listed" : "empty";
      return all;
    };
    const listed = await this.progress.attempt([WHOLE, WHOLE], list, signal);
    if (listed === undefined) {
      this.#catalogue = "failed";
      // What is here already is kept current without a catalogue, but not at each of its retries.
      if (!isForced && clock.monotonicMs() - this.#comparedMs < this.#followed.rule.everyMs) return;
    }
    this.#comparedMs = clock.monotonicMs();
    const all = listed ?? (await repositoriesOf(this.#deps, this.#followed, []).catch(() => []));
    const own = all.filter(({ repo }) => isForced || this.#owns(repo));
    if (listed !== undefined) this.#keepOnly(new Set(own.map(({ repo }) => repo)));
    const refresh = async () => await this.#deps.hubUpstreams.refresh(this.#followed.upstream, signal);
    const isRefreshed = await refresh();
    const compared: boolean[] = [];
    await forEachConcurrently(own, REPOSITORIES_AT_ONCE, async (from) => {
      compared.push(await this.#compare(this.#stateOf(from), run));
    });
    // Without a catalogue, only the first comparison shows that the hub is a Meridian.
    if (!isRefreshed) await refresh();
    if (listed !== undefined && compared.every(Boolean)) this.progress.noteChecked();
  }

  /** Begins what is due between rounds, and returns when more will be. */
  #beginDue(signal: AbortSignal): number {
    const run = { isForced: false, signal };
    const begin = (lane: "tags" | "repositories", work: () => Promise<unknown>): void => {
      this.#busy[lane] += 1;
      this.#begin(signal, async () => {
        await work();
        this.#busy[lane] -= 1;
        this.#changed.notify();
      });
    };
    for (const [key, moved] of this.#movedTags) {
      if (this.#busy.tags === CHANGES_AT_ONCE) break;
      this.#movedTags.delete(key);
      begin("tags", async () => await this.#copyMoved(moved, run));
    }
    const nowMs = this.#deps.clock.monotonicMs();
    let nextMs = Number.POSITIVE_INFINITY;
    for (const state of this.#repositories.values()) {
      if (state.dueMs > nowMs) nextMs = Math.min(nextMs, state.dueMs);
      else if (state.comparisons.pending === 0 && this.#busy.repositories < CHANGES_AT_ONCE) {
        begin("repositories", async () => await this.#compare(state, run));
      }
    }
    return nextMs;
  }

  /** The event may be a repeat, or outdated, so the upstream is asked what the tag shows now. */
  async #copyMoved({ from, tag, digest }: MovedTag, run: Run): Promise<void> {
    const copy = { ...run, from, platforms: this.#followed.rule.platforms };
    await this.#attempt(copy, tag, async () => {
      const shown = await this.#deps.metadata.reader.tag(from.repo, tag);
      if (shown?.digest !== digest) await this.#copier.copyTag(copy, tag, undefined);
    });
  }

  /** Reports whether the upstream has listed the repository. */
  async #compare(state: RepositoryState, run: Run): Promise<boolean> {
    const { repo } = state.from;
    let isListed = false;
    const compare = async (): Promise<void> => {
      const listing = await listTags(this.#deps, state.from, run.signal);
      isListed = true;
      await this.#copyAndPrune(state, listing, run);
    };
    try {
      await state.comparisons.run(async () => {
        state.dueMs = Number.POSITIVE_INFINITY;
        state.looksLeft = Math.max(0, state.looksLeft - 1);
        await this.progress.attempt([repo, WHOLE], compare, run.signal);
        state.failures = this.progress.failuresOf(repo).length === 0 ? 0 : state.failures + 1;
        const pauseMs = state.looksLeft > 0 ? SECOND_LOOK_MS : this.#pauseMs(repo, state.failures);
        const isBeforeRound = pauseMs < this.#followed.rule.everyMs;
        if (isBeforeRound) state.dueMs = Math.min(state.dueMs, this.#deps.clock.monotonicMs() + pauseMs);
      });
    } finally {
      if (state.dueMs < Number.POSITIVE_INFINITY) this.#changed.notify();
    }
    return isListed;
  }

  async #copyAndPrune(state: RepositoryState, listing: Listing, run: Run): Promise<void> {
    const { from, confirmed } = state;
    const { rule } = this.#followed;
    const comparison = { from, rule, listing, signal: run.signal };
    const absent = rule.prunes ? await absentTags(this.#deps, comparison, !state.isCompared) : undefined;
    if (absent !== undefined) await recordLost(this.#deps, comparison, absent.lost);
    state.isCompared = true;
    const copy = { ...run, from, platforms: rule.platforms };
    const held = new Set<Tag>();
    await visitAll(this.#deps.timers, listing.held, (tag) => held.add(tag));
    const own: Tag[] = [];
    await visitAll(this.#deps.timers, listing.tags.keys(), (tag) => {
      if (!this.#isOurs(from, tag)) return;
      own.push(tag);
      if (!held.has(tag)) this.progress.wait(from.repo, tag);
    });
    const followed = await this.#copyImages(copy, listing, own);

    if (!listing.exists && held.size === 0 && this.#isByName()) {
      throw new UpstreamError("missing", `it has no repository ${from.remote}`);
    }
    if (absent === undefined || this.#catalogue === "failed") return;
    // A node that lacks a release lacks its signatures too.
    if (this.progress.failuresOf(from.repo).includes("outdated")) return;
    if (run.isForced || !this.#isListening) confirmed.clear();
    const onPruned = (): void => void (this.progress.pruned += 1);
    const hasOthers = this.#catalogue === "listed";
    await prune(this.#deps, { ...comparison, absent, followed, confirmed, hasOthers, onPruned });
  }

  /** Copies the tags, then what is attached to their manifests, then what is attached to that. Returns all manifests. */
  async #copyImages(copy: Copy, listing: Listing, tags: readonly Tag[]): Promise<ReadonlySet<Digest>> {
    const attachingTags = new Map<Digest, Tag[]>();
    await visitAll(this.#deps.timers, listing.tags.keys(), (tag) => {
      const subject = subjectOfTag(tag);
      if (subject !== undefined) attachingTags.getOrInsert(subject, []).push(tag);
    });
    const [visited, manifests] = [new Set<string>(), new Set<Digest>()];
    let level: (Tag | Digest)[] = [...tags];
    for (let depth = 0; depth < INDEX_DEPTH_MAX && level.length > 0; depth += 1) {
      const next: (Tag | Digest)[] = [];
      const how = depth === 0 ? copy : { ...copy, platforms: undefined };
      const copyOne = async (name: Tag | Digest): Promise<void> => {
        const parts = isDigest(name)
          ? await this.#copier.copyReferrer(how, name)
          : await this.#copier.copyTag(how, name, listing.tags.get(name));
        for (const subject of parts) {
          if (manifests.has(subject)) continue;
          manifests.add(subject);
          const attached = [attachingTags.get(subject) ?? [], await this.#referrersOf(copy, listing, subject)];
          for (const names of attached) for (const one of names) next.push(one);
        }
      };
      await forEachConcurrently(level, IMAGES_AT_ONCE, async (name) => {
        if (visited.size < visited.add(name).size) await this.#attempt(copy, name, async () => await copyOne(name));
      });
      level = next;
    }
    this.progress.keepOnly(copy.from.repo, visited);
    return manifests;
  }

  async #referrersOf({ from, signal }: Copy, { referrers }: Listing, subject: Digest): Promise<readonly Digest[]> {
    const ask = async (limit: AbortSignal) => await this.#deps.upstreamAccess.referrers(from, subject, limit);
    const entries = referrers === undefined ? await answered(this.#deps, ask, signal) : (referrers.get(subject) ?? []);
    return entries.map(({ digest }) => String(digest)).filter(isDigest);
  }

  async #attempt({ from, signal }: Copy, name: Tag | Digest, work: () => Promise<unknown>): Promise<void> {
    signal.throwIfAborted();
    await this.progress.attempt([from.repo, name], work, signal);
  }

  #pauseMs(repo: string, failures: number): number {
    const { everyMs } = this.#followed.rule;
    const isOutage = this.progress.failuresOf(repo).includes("unreachable");
    const maxMs = isOutage ? Math.min(everyMs, OUTAGE_RETRY_MS_MAX) : everyMs;
    return failures === 0 ? everyMs : backoffMs({ firstMs: RETRY_MS_FIRST, maxMs }, failures);
  }

  #isOurs(from: FollowedRepository, tag: Tag): boolean {
    return followRuleOf(from, tag) === this.#followed.rule;
  }

  #isByName(): boolean {
    return namesIn(this.#followed.rule.match.pattern) !== undefined;
  }

  #stateOf(from: FollowedRepository): RepositoryState {
    return this.#repositories.getOrInsertComputed(from.repo, () => ({
      from,
      comparisons: new OneAtATime(),
      confirmed: new Set(),
      isCompared: false,
      dueMs: Number.POSITIVE_INFINITY,
      looksLeft: 0,
      failures: 0,
    }));
  }

  /** A repository that an event has just named may be newer than the catalogue. */
  #keepOnly(repositories: Set<RepositoryName>): void {
    for (const [repo, { looksLeft, comparisons }] of this.#repositories) {
      if (looksLeft > 0 || comparisons.pending > 0) repositories.add(repo);
      if (!repositories.has(repo)) this.#repositories.delete(repo);
    }
    this.progress.keepRepositories(repositories);
  }

  /** `FollowProgress.attempt` takes the failures of the world, so any other before `signal` aborts is our own mistake. */
  #begin(signal: AbortSignal, work: () => Promise<void>): void {
    this.#deps.workers.begin(async () => {
      try {
        await work();
      } catch (cause) {
        if (cause instanceof InvariantError || !signal.aborted) throw cause;
      }
    });
  }
}
