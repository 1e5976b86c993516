/**
 * Starts and stops the followers of this node. Nothing is handed over when another node takes its place, because a round
 * finds out what is missing.
 */
import type { SyncReport, SyncRule } from "../../../shared/api/sync.ts";
import { decodeKey, decodeRegister } from "../../../shared/crdt/change.ts";
import { isFromUpstream, isRetentionDelete, targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import { WANTED_IMAGES } from "../../../shared/crdt/wanted-images.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { isImageMediaType } from "../../../shared/oci/media-types.ts";
import { isRepositoryName, type RepositoryName } from "../../../shared/oci/reference.ts";
import { fingerprintOf } from "../../../shared/policy/fingerprint.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { type UpstreamRule, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import type { StartCatchUp } from "../../cluster/health/start-catch-up.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { SyncWork } from "../../cluster/sync/sync-work.ts";
import type { Replacement } from "../../storage/rows/view.ts";
import { FollowOwner, type FollowOwnerDeps } from "./follow-owner.ts";
import { Follower, type FollowerDeps } from "./follower.ts";
import { manifestsIfWhole } from "./image-parts.ts";
import { type ListenDeps, listen } from "./listen.ts";
import { describeRule, followedIn } from "./listing.ts";
import type { RepositoryFollower } from "./repository-follower.ts";

const CATCH_UP_POLL_MS = 250;
const OWNER_POLL_MS = 30_000;

type FollowDeps = FollowerDeps &
  FollowOwnerDeps &
  ListenDeps & {
    readonly workers: Pick<Workers, "add">;
    readonly policy: Pick<PolicyView, "onChange">;
    readonly membership: Pick<Membership, "onChanged">;
    readonly startCatchUp: Pick<StartCatchUp, "check">;
  };

type Running = { readonly followers: readonly Follower[]; readonly stop: AbortController };

export class Follow implements SyncWork {
  readonly #deps: FollowDeps;
  readonly #owner: FollowOwner;
  /** By `keyOf` the upstream. */
  readonly #running = new Map<string, Running>();
  readonly #listeners: (() => void)[] = [];

  constructor(deps: FollowDeps) {
    this.#deps = deps;
    this.#owner = new FollowOwner(deps);
    const changed = new Notifier();
    deps.policy.onChange(() => changed.notify());
    deps.membership.onChanged(() => changed.notify());
    deps.metadata.onReplaced((replacement) => this.#running.size > 0 && this.#noteWrite(replacement));
    let pauseMs: number | undefined;
    deps.workers.add({
      name: "follow",
      work: async (signal) => {
        const hasRules = this.rules().length > 0;
        pauseMs = CATCH_UP_POLL_MS;
        // A node that is behind would fetch again what the cluster has.
        if (hasRules && !deps.startCatchUp.check().isPassing) return "idle";
        pauseMs = hasRules ? OWNER_POLL_MS : undefined;
        if (hasRules) await this.#owner.checkDisks(signal);
        this.#adjust(signal);
        return "idle";
      },
      waitForWork: async (signal) =>
        await (pauseMs === undefined ? changed.next(signal) : changed.nextWithin(deps.timers, pauseMs, signal)),
    });
  }

  rules(): readonly SyncRule[] {
    return followedIn(this.#deps.policy.current()).map(describeRule);
  }

  reports(): readonly SyncReport[] {
    return this.#followers().map((follower) => follower.report());
  }

  /** How many wanted images are whole here with their attachments. */
  heldCount(): number {
    return this.#repositories()
      .flatMap(({ images }) => [...(images?.values() ?? [])])
      .filter(({ isHeld }) => isHeld).length;
  }

  /** Returns the digest that this edge serves for a tag or digest without its hub, once its disk has shown the layers. */
  async confirm(repo: RepositoryName, reference: string): Promise<Digest | undefined> {
    const [repository] = this.#following(repo);
    const wanted = repository?.images
      ?.values()
      .find(({ digest, tags }) => digest === reference || tags.some((tag) => tag === reference));
    // A platform or a replaced release is here without being wanted.
    const digest = wanted?.digest ?? reference;
    if (repository?.images === undefined || wanted?.isHeld === false || !isDigest(digest)) return undefined;
    const image = { digest, platforms: repository.from.rule.follow[0]?.platforms };
    const manifests = await manifestsIfWhole(this.#deps, repository.from, image, "files");
    if (manifests === undefined && wanted !== undefined) repository.noteDeleted(digest);
    // An index with none of the rule's platforms has nothing left to copy, but no client can pull it from this disk.
    for (const manifest of manifests ?? []) {
      const link = await this.#deps.metadata.reader.manifestLink(repo, manifest);
      if (image.platforms === undefined || isImageMediaType(link?.mediaType ?? "")) return digest;
    }
    return undefined;
  }

  /** The top manifests that the rules want, held or not; `undefined` until the repository has been compared. */
  wantedIn(repo: RepositoryName): ReadonlySet<Digest> | undefined {
    const followed = this.#following(repo);
    if (followed.length === 0 || followed.some(({ images }) => images === undefined)) return undefined;
    return new Set(followed.flatMap(({ images }) => [...(images?.keys() ?? [])]));
  }

  /** Calls `listener` whenever the held images or the status may have changed. */
  onChanged(listener: () => void): void {
    this.#listeners.push(listener);
  }

  retryNow(): void {
    for (const repository of this.#repositories()) if (repository.problems().length > 0) repository.compareIn(0);
  }

  async runNow(signal: AbortSignal): Promise<readonly SyncReport[]> {
    const { policy, upstreamAccess, workers } = this.#deps;
    const asked = AbortSignal.any([signal, workers.signal]);
    const reports: SyncReport[] = [];
    for (const upstream of policy.current().upstreams.filter(({ follow }) => follow.length > 0)) {
      upstreamAccess.resume(upstream);
      for (const follower of this.#running.get(keyOf(upstream))?.followers ?? this.#followersOf(upstream, asked)) {
        reports.push(await follower.runNow(asked));
      }
    }
    return reports;
  }

  /** Clients, on any node, pull followed tags that are not wanted yet, and delete images that are. */
  #noteWrite({ scope, key: encoded, before, after }: Replacement): void {
    const followed = isRepositoryName(scope) ? this.#following(scope) : [];
    if (followed.length === 0 && scope !== WANTED_IMAGES.name) return;
    const [key, written] = [decodeKey(encoded), winnerOf(decodeRegister(after))];
    if (written === undefined) return;
    if (key.kind === "document") return isFromUpstream(written) ? this.#notePull(key.name) : undefined;
    if (written.value.kind !== "removed" || isRetentionDelete(written)) return;
    const digest = key.kind === "tag" ? before && targetOf(winnerOf(decodeRegister(before))) : key.digest;
    if (digest !== undefined) for (const repository of followed) repository.noteDeleted(digest);
  }

  #notePull(wantName: string): void {
    const [repo = ""] = wantName.split(" ");
    const from = isRepositoryName(repo) ? upstreamOf(this.#deps.policy.current().upstreams, repo) : undefined;
    if (from === undefined) return;
    for (const follower of this.#running.get(keyOf(from.rule))?.followers ?? []) {
      follower.repositoryNamed(from.remote)?.compareIn(0);
    }
  }

  #followers(): readonly Follower[] {
    return [...this.#running.values()].flatMap(({ followers }) => followers);
  }

  /** One for each rule that matches the repository. */
  #following(repo: RepositoryName): readonly RepositoryFollower[] {
    return this.#followers().flatMap(({ repositories }) => repositories.get(repo) ?? []);
  }

  #repositories(): readonly RepositoryFollower[] {
    return this.#followers().flatMap(({ repositories }) => [...repositories.values()]);
  }

  #adjust(stopping: AbortSignal): void {
    const own = this.#deps.policy
      .current()
      .upstreams.filter((one) => one.follow.length > 0 && this.#owner.hasShareOf(one));
    const wanted = new Map(own.map((upstream) => [keyOf(upstream), upstream]));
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
    }
  }

  #followersOf(upstream: UpstreamRule, signal: AbortSignal): readonly Follower[] {
    const owns = (repo: RepositoryName): boolean => this.#owner.owns(repo);
    const onChanged = (): void => {
      for (const listener of this.#listeners) listener();
    };
    return upstream.follow.map((rule) => new Follower(this.#deps, { upstream, rule }, { owns, signal, onChanged }));
  }
}

function keyOf(upstream: UpstreamRule): string {
  return `${upstream.number} ${fingerprintOf([upstream]).hash}`;
}
