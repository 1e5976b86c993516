/**
 * Many clients send HEAD for a manifest before they push it, and report success if it is there. Where that would skip
 * something that a push promises, the HEAD is answered with 404, and the client's PUT does the rest:
 *
 * - The write concern is not met.
 * - Retention would go by an earlier push. This is only done to a *certain* pusher, for it lasts as long as the rule does,
 *   and not again while the last push is recent and still the latest.
 *
 * Any other such HEAD is noted in memory, like a pull, and retention asks for these notes before it deletes. The HEAD
 * never writes the tag itself: it does not say which image the client has, and a renewal could win over the push that
 * follows at another node.
 */

import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { firstMatch } from "../../../shared/policy/rule.ts";
import { mayDeleteManifests } from "../../../shared/policy/sections/retention.ts";
import { upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import type { Placement } from "../../cluster/placement/placement.ts";
import type { PullRecorder } from "../../cluster/pulls/pull-recorder.ts";
import type { Clock } from "../../ports/clock.ts";
import { rulesOf } from "../../protocol/image-targets.ts";
import type { DatedTags } from "../../storage/reader/dated-tags.ts";
import type { PulledManifest } from "./pull-manifest.ts";

const RECENT_MS = 60_000;

/** A `possible` pusher sends what some readers send too. A `comparing` one has said that it has this very image. */
export type Pusher = "certain" | "possible" | "comparing";

export type RepeatedPushDeps = {
  readonly policy: Pick<PolicyView, "current">;
  readonly placement: Pick<Placement, "metConcerns">;
  readonly pulls: Pick<PullRecorder, "record">;
  readonly datedTags: Pick<DatedTags, "of">;
  readonly clock: Clock;
};

export class RepeatedPush {
  readonly #deps: RepeatedPushDeps;

  constructor(deps: RepeatedPushDeps) {
    this.#deps = deps;
  }

  /** Does what `run` does and returns true, if that takes no waiting and lets the client skip the push. */
  runCached(repo: RepositoryName, found: PulledManifest, pusher: Pusher): boolean {
    if (!this.#deps.placement.metConcerns.isKnown(repo, found, this.#regionsFor(repo, found, pusher))) return false;
    if (pusher === "certain" && this.#renewal(repo, found) !== "needless") return false;
    this.#record(repo, found);
    return true;
  }

  /**
   * Resolves if the client may take what its HEAD has `found` for pushed.
   * @throws {RegistryError} `MANIFEST_UNKNOWN` if it has to send the manifest; `UNAVAILABLE` if that would fail, and the
   * client may only be looking for a free tag, which it would then overwrite.
   */
  async run(repo: RepositoryName, found: PulledManifest, pusher: Pusher, signal: AbortSignal): Promise<void> {
    const detail = { digest: found.digest };
    if (pusher === "certain" && (await this.#needsRenewal(repo, found))) {
      throw new RegistryError("MANIFEST_UNKNOWN", detail);
    }
    const state = await this.#deps.placement.metConcerns.check(
      repo,
      found,
      this.#regionsFor(repo, found, pusher),
      signal,
    );
    if (state === "out-of-reach" && pusher === "possible" && found.tag !== undefined) {
      const message = "too few regions answer to confirm the write concern";
      throw new RegistryError("UNAVAILABLE", detail, { message, retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS });
    }
    if (state !== "met") throw new RegistryError("MANIFEST_UNKNOWN", detail);
    this.#record(repo, found);
  }

  /** Under `degrade` a push succeeds either way, which is not worth a 404 for a reader. */
  #regionsFor(repo: RepositoryName, { tag }: PulledManifest, pusher: Pusher): number {
    if (this.#isCache(repo)) return 1;
    const concerns = rulesOf(this.#deps.policy.current(), { repo, tags: tag === undefined ? [] : [tag.tag] })
      .map(({ writeConcern }) => writeConcern)
      .filter(({ onTimeout }) => pusher === "certain" || onTimeout === "fail");
    return Math.max(1, ...concerns.map(({ regions }) => regions));
  }

  async #needsRenewal(repo: RepositoryName, found: PulledManifest): Promise<boolean> {
    const renewal = this.#renewal(repo, found);
    if (renewal !== "unless-latest") return renewal === "needed";
    const { retention } = this.#deps.policy.current();
    const rule = firstMatch(retention, repo, found.tag?.tag);
    const tags = await this.#deps.datedTags.of(repo);
    return tags.some(({ tag, hlc }) => hlc > found.version.hlc && firstMatch(retention, repo, tag) === rule);
  }

  #renewal(repo: RepositoryName, found: PulledManifest): "needed" | "unless-latest" | "needless" {
    if (!this.#mayExpire(repo, found)) return "needless";
    if (this.#deps.clock.wallMs() - wallMsOf(found.version.hlc) >= RECENT_MS) return "needed";
    const keep = found.tag && firstMatch(this.#deps.policy.current().retention, repo, found.tag.tag)?.keep;
    return (keep?.last ?? 0) + (keep?.images ?? 0) > 0 ? "unless-latest" : "needless";
  }

  #record(repo: RepositoryName, found: PulledManifest): void {
    if (this.#mayExpire(repo, found)) this.#deps.pulls.record(repo, found.tag?.tag ?? found.digest, "push");
  }

  #mayExpire(repo: RepositoryName, { tag }: PulledManifest): boolean {
    const { retention } = this.#deps.policy.current();
    if (this.#isCache(repo)) return false;
    return tag === undefined
      ? mayDeleteManifests(retention, repo)
      : firstMatch(retention, repo, tag.tag)?.keep !== undefined;
  }

  /** Nobody pushes to the repository of an upstream. */
  #isCache(repo: RepositoryName): boolean {
    return upstreamOf(this.#deps.policy.current().upstreams, repo) !== undefined;
  }
}
