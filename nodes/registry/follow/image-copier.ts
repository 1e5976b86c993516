/**
 * Copies manifests and blobs from an upstream, by the cache's own steps. Placement is told of an image only when its blobs
 * are here. It would otherwise download them too, in its own order and after the copy is cancelled.
 */
import { LRUCache } from "lru-cache";
import { backoffMs } from "../../../shared/backoff.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { singleFlight } from "../../../shared/collections/single-flight.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { EMPTY_JSON } from "../../../shared/security/content-kind.ts";
import { endDeferral, markPlatform } from "../../cluster/placement/mark-platform.ts";
import type { FetchBlob } from "../../cluster/transfer/fetch-blob.ts";
import type { CachedManifestsDeps } from "../upstreams/cached-manifests.ts";
import { fetchManifest } from "../upstreams/fetch-manifest.ts";
import { expectWritable, type Fetched, storeManifest } from "../upstreams/store-manifest.ts";
import { blobsOf, type Selection, walkManifests } from "./image-parts.ts";
import { CancelledError } from "./job-queue.ts";
import { answered, type FollowedRepository } from "./listing.ts";
import { kindOf } from "./problems.ts";

const BLOBS_AT_ONCE = 4;
const REFUSALS_MAX = 10_000;
const REFUSAL_PAUSE = { firstMs: 60_000, maxMs: 6 * 3_600_000 };

export type ImageCopierDeps = CachedManifestsDeps & { readonly fetchBlob: Pick<FetchBlob, "cancel"> };

export type Copy = {
  readonly from: FollowedRepository;
  /** Somebody waits for it, so no pause after an earlier failure applies. */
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
  readonly #deps: ImageCopierDeps;
  /** Manifests that could not be stored. Each further try would spend a metered GET. */
  readonly #refusals = new LRUCache<string, Refusal>({ maxSize: REFUSALS_MAX, sizeCalculation: () => 1 });
  readonly #fetching = new Map<string, Promise<Fetched>>();
  /** One entry for each wait of a copy. Images share layers, so only the last copy may cancel a download. */
  readonly #awaitedBlobs: Digest[] = [];

  constructor(deps: ImageCopierDeps) {
    this.#deps = deps;
  }

  async copy(copy: Copy, image: Selection): Promise<void> {
    const { metadata } = this.#deps;
    const { repo } = copy.from;
    const [, ...children] = await walkManifests(image, async (digest) => {
      const { manifest, absent } = await this.#manifest(copy, digest, digest === image.digest);
      await forEachConcurrently(blobsOf(manifest, absent), BLOBS_AT_ONCE, async (blob) => await this.#blob(copy, blob));
      return manifest;
    });
    // Not one by one: an index counts as resident once its platforms in use are.
    await forEachConcurrently(
      children,
      BLOBS_AT_ONCE,
      async (digest) => await markPlatform(metadata, { repo, digest }, "expected"),
    );
    await endDeferral(metadata, { repo, digest: image.digest });
  }

  /** Call it once the image is whole. Reports whether it has moved the tag. `wasHeld`: the manifest, before the copy. */
  async moveTag(copy: Copy, tag: Tag, digest: Digest, wasHeld: boolean): Promise<boolean> {
    const read = async () => (await this.#deps.metadata.reader.tag(copy.from.repo, tag))?.digest;
    const shown = await read();
    if (shown === digest) return false;
    const fetched = await this.#manifest(copy, digest, false);
    await storeManifest(this.#deps, copy.from, fetched, { tag, shown, wasHeld, isFollowed: true });
    return (await read()) === digest;
  }

  async #blob({ from: { repo }, isForced, signal }: Copy, digest: Digest): Promise<void> {
    const { fetchBlob } = this.#deps;
    this.#awaitedBlobs.push(digest);
    try {
      await fetchBlob.prefetch(digest, signal, isForced ? "client" : "background", { repo });
    } catch (cause) {
      // Some clients never upload it.
      if (digest !== EMPTY_JSON || kindOf(cause) !== "missing") throw cause;
    } finally {
      this.#awaitedBlobs.splice(this.#awaitedBlobs.indexOf(digest), 1);
      if (signal.reason instanceof CancelledError && !this.#awaitedBlobs.includes(digest)) {
        await fetchBlob.cancel(digest);
      }
    }
  }

  async #manifest(copy: Copy, digest: Digest, defersBlobs: boolean): Promise<Fetched> {
    const { from, signal } = copy;
    signal.throwIfAborted();
    const deps = this.#deps;
    const isHeld = async (): Promise<boolean> => (await deps.metadata.reader.manifest(from.repo, digest)) !== undefined;
    const key = `${from.repo} ${digest}`;
    const download = async (): Promise<Fetched> => {
      if (!(await isHeld())) await deps.probeMiss.manifest(from.repo, { kind: "digest", digest });
      const wasHeld = await isHeld();
      if (!wasHeld) this.#expectMayFetch(copy, key);
      try {
        const fetched = await answered(deps, async (limit) => await fetchManifest(deps, from, digest, limit), signal);
        if (fetched === undefined) {
          throw new UpstreamError("missing", `it names the manifest ${digest}, but does not have it`);
        }
        if (!wasHeld) await storeManifest(deps, from, { ...fetched, defersBlobs });
        return fetched;
      } catch (cause) {
        // A Meridian meters nothing, and another of its nodes may have the manifest.
        const lasting = ["quota", "invalid", ...(deps.upstreamAccess.isMeridian(from.rule) ? [] : ["missing"])];
        if (lasting.includes(kindOf(cause))) this.#noteRefusal(key, cause);
        throw cause;
      }
    };
    // A copy that is cancelled must not fail the others, so they only wait for it, and then find the manifest stored.
    while (this.#fetching.has(key)) await this.#fetching.get(key)?.catch(() => undefined);
    return await singleFlight(this.#fetching, key, download);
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
