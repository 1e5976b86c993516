/**
 * Starts and stops this node's followers, which mirror upstream images by `follow` rules. When another node takes over,
 * no state is handed over, because its first full comparison finds what is missing.
 */

import type { SyncReport, SyncRule } from "../../../shared/api/sync.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { decodeKey, decodeRegister } from "../../../shared/crdt/change.ts";
import { isFromUpstream, isRetentionDelete, targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import { WANTED_IMAGES } from "../../../shared/crdt/wanted-images.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { isImageMediaType } from "../../../shared/oci/media-types.ts";
import { isRepositoryName, type RepositoryName } from "../../../shared/oci/reference.ts";
import { fingerprintOf } from "../../../shared/policy/fingerprint.ts";
import {
  FOLLOW_EXCESS,
  type FollowCapacity,
  type Followed,
  followCapacity,
} from "../../../shared/policy/follow-capacity.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { type UpstreamRule, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import type { StartCatchUp } from "../../cluster/health/start-catch-up.ts";
import type { InUseLists } from "../../cluster/in-use/in-use-lists.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { SyncWork } from "../../cluster/sync/sync-work.ts";
import type { Replacement } from "../../storage/rows/view.ts";
import { FollowOwner, type FollowOwnerDeps } from "./follow-owner.ts";
import { Follower, type FollowerDeps } from "./follower.ts";
import { manifestsIfComplete } from "./image-parts.ts";
import { type ListenDeps, listen } from "./listen.ts";
import { describeRule } from "./listing.ts";
import { pollBlocks } from "./poll-blocks.ts";
import type { RepositoryFollower } from "./repository-follower.ts";

const CATCH_UP_POLL_MS = 250;
const OWNER_POLL_MS = 30_000;
/** The reports of all rules travel in one message, so they share this. Each has at least its first problem. */
const REPORTED_PROBLEMS_MAX = 2_000;

type FollowDeps = FollowerDeps &
  FollowOwnerDeps &
  ListenDeps & {
    readonly workers: Pick<Workers, "add">;
    readonly policy: Pick<PolicyView, "onChange">;
    readonly inUse: Pick<InUseLists, "onChange">;
    readonly membership: Pick<Membership, "onChanged">;
    readonly startCatchUp: Pick<StartCatchUp, "check">;
  };

/** `byUpstream` has the rules that are run, and `sinceMs` says when this node first read the policy. */
type Capacity = FollowCapacity & {
  readonly byUpstream: ReadonlyMap<UpstreamRule, readonly Followed[]>;
  readonly sinceMs: number;
};

type Running = { readonly followers: readonly Follower[]; readonly stop: AbortController };

export class Follow implements SyncWork {
  readonly #deps: FollowDeps;
  readonly #owner: FollowOwner;
  readonly #running = new Map<string, Running>();
  readonly #capacities = new WeakMap<Policy, Capacity>();
  readonly #turns = new Mutex();
  readonly #listeners = new Listeners();

  constructor(deps: FollowDeps) {
    this.#deps = deps;
    this.#owner = new FollowOwner(deps);
    const changed = new Notifier();
    deps.policy.onChange(() => changed.notify());
    deps.membership.onChanged(() => changed.notify());
    deps.metadata.onReplaced((replacement) => this.#running.size > 0 && this.#noteWrite(replacement));
    deps.inUse.onChange((repos) => {
      for (const repository of this.#repositories()) repository.noteReport(repos.has(repository.from.repo));
    });
    let pauseMs: number | undefined;
    deps.workers.add({
      name: "follow",
      work: async (signal) => {
        const hasRules = this.#capacity().running.length > 0;
        pauseMs = CATCH_UP_POLL_MS;
        // Wait for this node's startup catch-up, or it would download images that the cluster already has.
        if (hasRules && !deps.startCatchUp.check().isPassing) return "idle";
        pauseMs = hasRules ? OWNER_POLL_MS : undefined;
        if (hasRules) await this.#owner.checkDisks(signal);
        this.#reconcileFollowers(signal);
        return "idle";
      },
      waitForWork: async (signal) =>
        await (pauseMs === undefined ? changed.next(signal) : changed.nextWithin(deps.timers, pauseMs, signal)),
    });
  }

  rules(): readonly SyncRule[] {
    const { running, excess } = this.#capacity();
    return running.concat(excess ?? []).map(describeRule);
  }

  reports(): readonly SyncReport[] {
    const followers = this.#followers();
    const problemsMax = Math.ceil(REPORTED_PROBLEMS_MAX / followers.length);
    const reports = followers.map((follower) => follower.report());
    return [
      ...reports.map((report) => ({ ...report, problems: report.problems.slice(0, problemsMax) })),
      ...this.#excessReports(),
    ];
  }

  /** Counts the wanted images that are completely stored, with their attachments. */
  storedCount(): number {
    return this.#repositories()
      .flatMap(({ images }) => [...(images?.values() ?? [])])
      .filter(({ isHeld }) => isHeld).length;
  }

  /** Counts the stored manifests that the upstream has blocked. */
  blockedCount(): number {
    const { upstreamBlocks } = this.#deps;
    return this.#repositories().flatMap(({ from: { repo } }) =>
      upstreamBlocks.digestsIn(repo).filter((digest) => upstreamBlocks.refuses(repo, digest)),
    ).length;
  }

  /** Returns the digest that this edge can serve for `reference` without its hub, after checking the layer files. */
  async servableDigest(repo: RepositoryName, reference: string): Promise<Digest | undefined> {
    const [repository] = this.#followersOfRepo(repo);
    const wanted = repository?.images
      ?.values()
      .find(({ digest, tags }) => digest === reference || tags.some((tag) => tag === reference));
    // A platform manifest or a superseded image can be stored without being in the wanted set.
    const digest = wanted?.digest ?? reference;
    if (repository?.images === undefined || wanted?.isHeld === false || !isDigest(digest)) return undefined;
    if (this.#deps.upstreamBlocks.refuses(repo, digest)) return undefined;
    const image = { digest, platforms: repository.from.rule.follow[0]?.platforms };
    const manifests = await manifestsIfComplete(this.#deps, repository.from, image, "files");
    if (manifests === undefined && wanted !== undefined) repository.noteDeleted(digest);
    // An index with none of the rule's platforms counts as complete, but cannot be pulled from this edge alone.
    for (const manifest of manifests ?? []) {
      const link = await this.#deps.metadata.reader.manifestLink(repo, manifest);
      if (image.platforms === undefined || isImageMediaType(link?.mediaType ?? "")) return digest;
    }
    return undefined;
  }

  /** The root manifests that the rules select, stored or not; `undefined` before the repository's first comparison. */
  wantedIn(repo: RepositoryName): ReadonlySet<Digest> | undefined {
    const followed = this.#followersOfRepo(repo);
    if (followed.length === 0 || followed.some(({ images }) => images === undefined)) return undefined;
    return new Set(followed.flatMap(({ images }) => [...(images?.keys() ?? [])]));
  }

  /** Calls `listener` whenever the stored images or the status may have changed. */
  readonly onChanged = this.#listeners.add;

  /** Starts a round of every rule, as after a change of the permissions at the upstream, which sends no event. */
  compareAll(): void {
    const { policy, upstreamAccess } = this.#deps;
    for (const upstream of policy.current().upstreams) upstreamAccess.resume(upstream);
    for (const follower of this.#followers()) follower.onMissedEvents();
  }

  retryNow(): void {
    for (const repository of this.#repositories()) if (repository.problems().length > 0) repository.compareIn(0);
  }

  async runNow(signal: AbortSignal): Promise<readonly SyncReport[]> {
    const { upstreamAccess, workers } = this.#deps;
    const abort = AbortSignal.any([signal, workers.signal]);
    const reports: SyncReport[] = [];
    for (const upstream of this.#capacity().byUpstream.keys()) {
      upstreamAccess.resume(upstream);
      for (const follower of this.#running.get(this.#keyOf(upstream))?.followers ??
        this.#followersOf(upstream, abort)) {
        reports.push(await follower.runNow(abort));
      }
    }
    return [...reports, ...this.#excessReports()];
  }

  #capacity(): Capacity {
    return this.#capacities.getOrInsertComputed(this.#deps.policy.current(), ({ upstreams }) => {
      const capacity = followCapacity(upstreams);
      const byUpstream = Map.groupBy(capacity.running, ({ upstream }) => upstream);
      return { ...capacity, byUpstream, sinceMs: this.#deps.clock.wallMs() };
    });
  }

  #excessReports(): readonly SyncReport[] {
    const { excess, sinceMs } = this.#capacity();
    if (excess === undefined) return [];
    const rule = describeRule(excess);
    const problem = {
      kind: "invalid",
      message: `${rule.rule}: ${FOLLOW_EXCESS}`,
      since: new Date(sinceMs).toISOString(),
    };
    return [{ ...rule, behind: 0, copied: 0, pruned: 0, problems: [problem] }];
  }

  #keyOf(upstream: UpstreamRule): string {
    return `${upstream.number} ${this.#capacity().byUpstream.get(upstream)?.length} ${fingerprintOf([upstream]).hash}`;
  }

  /** Schedules a comparison when a client on any node pulls a followed tag that is not copied, or deletes an image. */
  #noteWrite({ scope, key: encoded, before, after }: Replacement): void {
    const followed = isRepositoryName(scope) ? this.#followersOfRepo(scope) : [];
    if (followed.length === 0 && scope !== WANTED_IMAGES.name) return;
    const [key, written] = [decodeKey(encoded), after && winnerOf(decodeRegister(after))];
    if (written === undefined) return;
    if (key.kind === "document") return isFromUpstream(written) ? this.#notePull(key.name) : undefined;
    if (written.value.kind !== "removed" || isRetentionDelete(written)) return;
    const digest = key.kind === "tag" ? before && targetOf(winnerOf(decodeRegister(before))) : key.digest;
    if (digest !== undefined) for (const repository of followed) repository.noteDeleted(digest);
  }

  #notePull(documentName: string): void {
    const [repo = ""] = documentName.split(" ");
    const from = isRepositoryName(repo) ? upstreamOf(this.#deps.policy.current().upstreams, repo) : undefined;
    if (from === undefined) return;
    for (const follower of this.#running.get(this.#keyOf(from.rule))?.followers ?? []) {
      follower.repositoryNamed(from.remote)?.compareIn(0);
    }
  }

  #followers(): readonly Follower[] {
    return [...this.#running.values()].flatMap(({ followers }) => followers);
  }

  /** Returns one follower for each rule that matches the repository. */
  #followersOfRepo(repo: RepositoryName): readonly RepositoryFollower[] {
    return this.#followers().flatMap(({ repositories }) => repositories.get(repo) ?? []);
  }

  #repositories(): readonly RepositoryFollower[] {
    return this.#followers().flatMap(({ repositories }) => [...repositories.values()]);
  }

  #reconcileFollowers(stopping: AbortSignal): void {
    const own = this.#owner.partlyOwned([...this.#capacity().byUpstream.keys()]);
    const wanted = new Map(own.map((upstream) => [this.#keyOf(upstream), upstream]));
    for (const [key, { stop }] of this.#running) {
      if (wanted.has(key)) continue;
      stop.abort(new Error("this node no longer follows the upstream"));
      this.#running.delete(key);
    }
    for (const [key, upstream] of wanted) {
      if (this.#running.has(key)) continue;
      const stop = new AbortController();
      const signal = AbortSignal.any([stop.signal, stopping]);
      const followers = this.#followersOf(upstream, signal);
      this.#running.set(key, { followers, stop });
      for (const follower of followers) follower.start();
      this.#deps.workers.begin(async () => await listen(this.#deps, upstream, followers, signal));
      this.#deps.workers.begin(async () => await pollBlocks(this.#deps, upstream, followers, signal));
    }
  }

  #followersOf(upstream: UpstreamRule, signal: AbortSignal): readonly Follower[] {
    const owns = (repo: RepositoryName): boolean => this.#owner.owns(repo);
    const onChanged = (): void => {
      this.#listeners.notify();
    };
    const takeTurn = async (): Promise<void> => await this.#turns.run(async () => await this.#deps.timers.yieldIfDue());
    const running = this.#capacity().byUpstream.get(upstream) ?? [];
    return running.map((followed) => new Follower(this.#deps, followed, { owns, takeTurn, signal, onChanged }));
  }
}
