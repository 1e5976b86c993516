/**
 * Starts and stops the followers of this node. Nothing is handed over when another node takes its place, because a round
 * finds out what is missing.
 */
import type { SyncReport, SyncRule } from "../../../shared/api/sync.ts";
import { fingerprintOf } from "../../../shared/policy/fingerprint.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import type { StartCatchUp } from "../../cluster/health/start-catch-up.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { SyncWork } from "../../cluster/sync/sync-work.ts";
import { FollowOwner, type FollowOwnerDeps } from "./follow-owner.ts";
import { Follower, type FollowerDeps } from "./follower.ts";
import { type ListenDeps, listen } from "./listen.ts";
import { describeRule, followedIn } from "./listing.ts";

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

  constructor(deps: FollowDeps) {
    this.#deps = deps;
    this.#owner = new FollowOwner(deps);
    const changed = new Notifier();
    deps.policy.onChange(() => changed.notify());
    deps.membership.onChanged(() => changed.notify());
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
    return [...this.#running.values()].flatMap(({ followers }) => followers.map(({ progress }) => progress.report()));
  }

  async runNow(signal: AbortSignal): Promise<readonly SyncReport[]> {
    const { policy, upstreamAccess, workers } = this.#deps;
    const run = { isForced: true, signal: AbortSignal.any([signal, workers.signal]) };
    const reports: SyncReport[] = [];
    for (const upstream of policy.current().upstreams.filter(({ follow }) => follow.length > 0)) {
      upstreamAccess.resume(upstream);
      for (const follower of this.#running.get(keyOf(upstream))?.followers ?? this.#followersOf(upstream)) {
        await follower.round(run);
        reports.push(follower.progress.report());
      }
    }
    return reports;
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
      const [followers, stop] = [this.#followersOf(upstream), new AbortController()];
      const signal = AbortSignal.any([stop.signal, stopping]);
      this.#running.set(key, { followers, stop });
      for (const follower of followers) follower.start(signal);
      this.#deps.workers.begin(async () => await listen(this.#deps, upstream, followers, signal));
    }
  }

  #followersOf(upstream: UpstreamRule): readonly Follower[] {
    return upstream.follow.map(
      (rule) => new Follower(this.#deps, { upstream, rule }, (repo) => this.#owner.owns(repo)),
    );
  }
}

function keyOf(upstream: UpstreamRule): string {
  return `${upstream.number} ${fingerprintOf([upstream]).hash}`;
}
