/**
 * Copies images from an upstream, by the cache's own steps. A tag is written last, when the layers of its platforms are
 * here, so a crash or a failure leaves it with the image that it had.
 */
import { LRUCache } from "lru-cache";
import { backoffMs } from "../../../shared/backoff.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { isFromUpstream } from "../../../shared/crdt/register.ts";
import { INDEX_DEPTH_MAX } from "../../../shared/limits.ts";
import { isRunnable, type Platform } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Manifest } from "../../../shared/oci/manifest.ts";
import { platformDistance } from "../../../shared/oci/platform-match.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { EMPTY_JSON } from "../../../shared/security/content-kind.ts";
import { endDeferral, markPlatform } from "../../cluster/placement/mark-platform.ts";
import { expectTagWritable } from "../policy/immutable-tags.ts";
import { answersIn, noteAnswers, placeOfTag } from "../upstreams/absent-attachments.ts";
import type { CachedManifestsDeps } from "../upstreams/cached-manifests.ts";
import { fetchManifest } from "../upstreams/fetch-manifest.ts";
import { expectWritable, type Fetched, storeManifest } from "../upstreams/store-manifest.ts";
import { ATTESTED } from "../upstreams/used-platforms.ts";
import { answered, digestAtUpstream, type FollowedRepository } from "./listing.ts";
import { expectNewer } from "./outdated-tags.ts";
import { BlockedError, type FollowProgress, kindOf } from "./progress.ts";

const BLOBS_AT_ONCE = 4;
const PLATFORMS_AT_ONCE = 4;
const WHOLE_MANIFESTS_MAX = 200_000;
const REFUSALS_MAX = 10_000;
const REFUSAL_PAUSE = { firstMs: 60_000, maxMs: 6 * 3_600_000 };

export type Copy = {
  readonly from: FollowedRepository;
  /** `undefined` for all. */
  readonly platforms: readonly Platform[] | undefined;
  /** Somebody waits for it, and nothing that is remembered is trusted. */
  readonly isForced: boolean;
  readonly signal: AbortSignal;
};

type Refusal = {
  readonly cause: unknown;
  readonly failures: number;
  readonly untilMs: number;
  readonly policy: Policy;
};

export class ImageCopier {
  readonly #deps: CachedManifestsDeps;
  readonly #progress: FollowProgress;
  /** The manifests of each image that was found whole, so that a round does not read it again. */
  readonly #whole = new LRUCache<string, readonly Digest[]>({
    maxSize: WHOLE_MANIFESTS_MAX,
    sizeCalculation: ({ length }) => length,
  });
  /** Manifests that could not be stored. Each further try would spend a metered GET. */
  readonly #refusals = new LRUCache<string, Refusal>({ maxSize: REFUSALS_MAX, sizeCalculation: () => 1 });
  readonly #fetching = new Map<string, Promise<Fetched>>();
  readonly #moving = new Map<string, Promise<readonly Digest[]>>();

  constructor(deps: CachedManifestsDeps, progress: FollowProgress) {
    this.#deps = deps;
    this.#progress = progress;
  }

  /** `listed` is its digest in the upstream's list. Returns the manifests of its image that are followed. */
  async copyTag(copy: Copy, tag: Tag, listed: Digest | undefined): Promise<readonly Digest[]> {
    try {
      const manifests = await this.#copyTag(copy, tag, listed);
      if (placeOfTag(tag) === undefined) await this.#noteAttachments(copy, manifests);
      return manifests;
    } catch (cause) {
      // A Meridian has just granted the right to pull, by listing the digest.
      if (listed === undefined || !(cause instanceof UpstreamError) || cause.kind !== "denied") throw cause;
      throw new BlockedError(`a gate at ${copy.from.rule.url} blocks the image`);
    }
  }

  async #noteAttachments({ from }: Copy, manifests: readonly Digest[]): Promise<void> {
    const { attachingTags } = from;
    if (attachingTags === undefined) return;
    const answers = manifests.flatMap((subject) => answersIn(attachingTags, subject));
    await noteAnswers(this.#deps, from, answers);
  }

  async #copyTag(copy: Copy, tag: Tag, listed: Digest | undefined): Promise<readonly Digest[]> {
    const { from, signal } = copy;
    const shown = await this.#deps.metadata.reader.tag(from.repo, tag);
    if (shown !== undefined && !isFromUpstream(shown.version)) {
      const message = "an image that was pushed here has this tag, and hides the upstream's; delete it here";
      throw new RegistryError("DENIED", undefined, { message });
    }
    // The list may be old by now, and must not move a tag back.
    const isUnchanged = listed !== undefined && listed === shown?.digest;
    const digest = isUnchanged ? listed : await digestAtUpstream(this.#deps, from, { kind: "tag", tag }, signal);
    if (digest === undefined) {
      if (listed === undefined) return [];
      throw new UpstreamError("missing", "it lists the tag, but does not serve it");
    }
    const place = placeOfTag(tag);
    if (place !== undefined) await noteAnswers(this.#deps, from, [{ ...place, isAbsent: false }]);
    if (digest === shown?.digest) return await this.#complete(copy, digest);
    if (shown !== undefined) await expectNewer(this.#deps, { from, tag, shown, digest }, signal);
    const move = async () => await this.#move(copy, tag, shown?.digest, digest);
    return await once(this.#moving, `${from.repo} ${tag} ${digest}`, move);
  }

  async copyReferrer(copy: Copy, digest: Digest): Promise<readonly Digest[]> {
    const { repo } = copy.from;
    if ((await this.#deps.metadata.reader.manifestLink(repo, digest)) !== undefined) {
      return await this.#complete(copy, digest);
    }
    this.#progress.wait(repo, digest);
    const manifests = await this.#complete(copy, digest, true);
    this.#progress.copied += 1;
    return manifests;
  }

  async #move(copy: Copy, tag: Tag, shown: Digest | undefined, digest: Digest): Promise<readonly Digest[]> {
    const { from } = copy;
    const { metadata, policy } = this.#deps;
    this.#progress.wait(from.repo, tag);
    await expectTagWritable(metadata.reader, policy.current(), { repo: from.repo, tag }, digest);
    const wasHeld = (await metadata.reader.manifest(from.repo, digest)) !== undefined;
    const manifests = await this.#complete(copy, digest, true);
    // An event, a pull or another node may have been faster.
    if ((await metadata.reader.tag(from.repo, tag))?.digest !== shown) return manifests;
    await storeManifest(this.#deps, from, await this.#manifest(copy, digest), { tag, shown, wasHeld });
    this.#progress.copied += 1;
    return manifests;
  }

  /** Of an image that is not new, only the blobs are fetched that nobody has yet. Placement looks after the others. */
  async #complete(copy: Copy, top: Digest, isNew = false): Promise<readonly Digest[]> {
    const { from, platforms, isForced } = copy;
    const { metadata } = this.#deps;
    const key = `${from.repo} ${top}`;
    const known = isNew || isForced ? undefined : this.#whole.get(key);
    if (known !== undefined) return known;

    // Nested indexes that share their children have millions of paths, so each manifest is visited once.
    const visited = new Set([top]);
    const visit = async (digest: Digest, depth: number): Promise<void> => {
      if (depth > INDEX_DEPTH_MAX) {
        throw new UpstreamError("invalid", `its indexes nest deeper than ${INDEX_DEPTH_MAX}`);
      }
      const { manifest, absent } = await this.#manifest(copy, digest);
      if (depth > 0) await markPlatform(metadata, { repo: from.repo, digest }, "expected");
      else await endDeferral(metadata, { repo: from.repo, digest });
      const named = new Set([...manifest.blobs, ...manifest.others].map((blob) => blob.digest));
      const blobs = named.difference(new Set(absent));
      const wanted = isNew ? blobs : await metadata.reader.unprovenAmong(from.repo, [...blobs]);
      await forEachConcurrently(wanted, BLOBS_AT_ONCE, async (blob) => await this.#blob(copy, blob));
      const children = childrenFor(manifest, platforms).filter((child) => visited.size < visited.add(child).size);
      await forEachConcurrently(children, PLATFORMS_AT_ONCE, async (child) => await visit(child, depth + 1));
    };
    await visit(top, 0);
    const manifests = [...visited];
    this.#whole.set(key, manifests);
    return manifests;
  }

  async #blob({ from: { repo }, isForced, signal }: Copy, digest: Digest): Promise<void> {
    try {
      await this.#deps.fetchBlob.prefetch(digest, signal, isForced ? "client" : "background", { repo });
    } catch (cause) {
      // Some clients never upload it.
      if (digest !== EMPTY_JSON || kindOf(cause) !== "missing") throw cause;
    }
  }

  async #manifest(copy: Copy, digest: Digest): Promise<Fetched> {
    const { from, signal } = copy;
    const deps = this.#deps;
    const isHeld = async (): Promise<boolean> => (await deps.metadata.reader.manifest(from.repo, digest)) !== undefined;
    const key = `${from.repo} ${digest}`;
    const fetch = async (): Promise<Fetched> => {
      if (!(await isHeld())) await deps.probeMiss.manifest(from.repo, { kind: "digest", digest });
      const wasHeld = await isHeld();
      if (!wasHeld) this.#expectMayFetch(copy, key);
      try {
        const fetched = await answered(deps, async (limit) => await fetchManifest(deps, from, digest, limit), signal);
        if (fetched === undefined) {
          throw new UpstreamError("missing", `it names the manifest ${digest}, but does not have it`);
        }
        if (!wasHeld) await storeManifest(deps, from, fetched);
        return fetched;
      } catch (cause) {
        if (["quota", "invalid", "missing"].includes(kindOf(cause))) this.#noteRefusal(key, cause);
        throw cause;
      }
    };
    return await once(this.#fetching, key, fetch);
  }

  #expectMayFetch({ from, isForced }: Copy, key: string): void {
    const { metadata, policy, clock } = this.#deps;
    expectWritable(metadata, from);
    const refusal = isForced ? undefined : this.#refusals.get(key);
    // A new policy may have raised the quota.
    if (refusal?.policy === policy.current() && clock.monotonicMs() < refusal.untilMs) throw refusal.cause;
  }

  #noteRefusal(key: string, cause: unknown): void {
    const failures = (this.#refusals.get(key)?.failures ?? 0) + 1;
    const untilMs = this.#deps.clock.monotonicMs() + backoffMs(REFUSAL_PAUSE, failures);
    this.#refusals.set(key, { cause, failures, untilMs, policy: this.#deps.policy.current() });
  }
}

/** For each platform, the entries that a runtime there would pick, with their attestations and all that has no platform. */
function childrenFor({ children }: Manifest, platforms: Copy["platforms"]): readonly Digest[] {
  if (platforms === undefined) return children.map(({ digest }) => digest);
  const picked = new Set<string>();
  for (const wanted of platforms) {
    const distances = children.map(({ platform }) =>
      isRunnable(platform) ? platformDistance(wanted, platform) : Infinity,
    );
    const best = distances.reduce((least, distance) => Math.min(least, distance), Number.MAX_VALUE);
    for (const [at, { digest }] of children.entries()) if (distances[at] === best) picked.add(digest);
  }
  const chosen = children.filter(({ digest, platform, annotations }) => {
    const image = isRunnable(platform) ? digest : annotations?.[ATTESTED];
    return image === undefined || picked.has(image);
  });
  return chosen.map(({ digest }) => digest);
}

/** Lets the callers with the same key share one run of `work`. */
async function once<Value>(
  running: Map<string, Promise<Value>>,
  key: string,
  work: () => Promise<Value>,
): Promise<Value> {
  return await running.getOrInsertComputed(key, async () => await work().finally(() => running.delete(key)));
}
