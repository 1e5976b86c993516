/**
 * Prefetches the blobs that a pulling client is about to request. See docs/reference/transfers.md.
 *
 * Prefetching is speculative: no request waits for it, and nothing is retried. Layers are fetched at background
 * priority, within the bandwidth limits, or one request could bypass them for gigabytes that nobody reads. Where no
 * limit applies, a small layer yields only to the clients of other repositories.
 *
 * Behind a load balancer, this node may prefetch layers that the client then requests from another. They still enter
 * the region only once.
 */
import { LRUCache } from "lru-cache";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import { isImageMediaType } from "../../../shared/oci/media-types.ts";
import { isPlainConfig } from "../../../shared/oci/plain-config.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { isInBucket } from "../../cluster/bucket/small-blobs.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { FetchedFrom } from "../../cluster/transfer/byte-sources.ts";
import type { FetchedBlob } from "../../cluster/transfer/fetched-blob.ts";
import type { Transfers } from "../../cluster/transfer/transfers.ts";
import type { Ports } from "../../ports/ports.ts";
import { TokenBucket } from "../../protocol/token-bucket.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import { storedSizes } from "../../storage/images/stored-sizes.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Gate } from "../security/gate/gate.ts";
import { LayerWindow } from "./layer-window.ts";
import { RecentImages } from "./recent-images.ts";

/** Rate limit on the work that a crawler can cause: parsing, peer lookups and config fetches. */
const EXAMINE_RATE = { perSecond: 20, burst: 100 };
/** A manifest that is read again within this time is not examined again. */
const REEXAMINE_MS = 30_000;
/** Larger manifests are not parsed for prefetching. This size fits about 400 layers. */
const EXAMINED_BYTES_MAX = 64 * 1024;
const REPOSITORIES_MAX = 16;
/** More than it takes to list a layer's files, by its footer and its table of contents. */
const RANGES_BEFORE_COPY = 4;
const RANGED_LAYERS_MAX = 10_000;

type FetchAheadDeps = Pick<Ports, "clock" | "telemetry"> &
  Pick<Transfers, "arrivals" | "fetchBlob" | "neighbourBlobs" | "holderCache" | "residency"> & {
    readonly metadata: Pick<Metadata, "reader" | "rowSource" | "self">;
    readonly gate: Pick<Gate, "check">;
    readonly workers: Pick<Workers, "signal" | "begin" | "isStarted">;
  };

type ServedManifest = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };

export class FetchAhead {
  readonly #deps: FetchAheadDeps;
  readonly #recent: RecentImages;
  readonly #rateLimiter: TokenBucket;
  /** When each manifest was last examined. Keyed by the cached object, the cheapest key on the read path. */
  readonly #examinedMs = new WeakMap<ServedManifest, number>();
  readonly #windows = new Map<RepositoryName, LayerWindow>();
  /** The ranges of each layer that other regions have served since its last copy was begun. */
  readonly #remoteRanges = new LRUCache<Digest, number>({ maxSize: RANGED_LAYERS_MAX, sizeCalculation: () => 1 });

  constructor(deps: FetchAheadDeps) {
    this.#deps = deps;
    this.#recent = new RecentImages(deps.clock);
    this.#rateLimiter = new TokenBucket(EXAMINE_RATE, deps.clock.monotonicMs());
  }

  /** Call this after serving a manifest's content to a pulling client. */
  afterManifest(repo: RepositoryName, manifest: ServedManifest): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs - (this.#examinedMs.get(manifest) ?? Number.NEGATIVE_INFINITY) < REEXAMINE_MS) return;
    if (!isImageMediaType(manifest.mediaType) || manifest.bytes.length > EXAMINED_BYTES_MAX) return;
    if (this.#rateLimiter.readyInMs(1, nowMs) > 0 || !this.#deps.residency.allows(repo)) return;
    this.#rateLimiter.spend(1, nowMs);
    this.#examinedMs.set(manifest, nowMs);
    this.#runInBackground(async () => await this.#examine(repo, manifest));
  }

  /** Call this when serving a full blob. Pass `arriving` if the blob is still being fetched. */
  afterBlob(repo: RepositoryName, digest: Digest, arriving?: FetchedBlob): void {
    if (!this.#hasWindowFor(repo)) return;
    const nextLayers = this.#recent.takeLayersAfter(repo, digest);
    if (nextLayers.length === 0 && arriving === undefined) return;

    const window = this.#windows.getOrInsert(repo, new LayerWindow());
    if (arriving !== undefined && window.enter({ digest, size: arriving.size })) {
      // The layer occupies the window until it is stored, however slowly the client reads.
      this.#occupy(repo, window, digest, async () => await arriving.stored);
    }
    window.enqueue(nextLayers, this.#deps.clock.monotonicMs());
    this.#advance(repo, window);
  }

  /**
   * Call this when serving a range of a blob. A runtime that loads lazily never reads the whole layer,
   * so without a copy its containers would depend on another region for as long as they run.
   */
  afterRange(repo: RepositoryName, layer: SizedBlob, source: FetchedFrom): void {
    if (source === "local" || source === `peer:${this.#deps.metadata.self.region}`) return;
    const reads = (this.#remoteRanges.get(layer.digest) ?? 0) + 1;
    const isDue = reads >= RANGES_BEFORE_COPY && this.#hasWindowFor(repo);
    this.#remoteRanges.set(layer.digest, isDue ? 0 : reads);
    if (!isDue) return;
    const window = this.#windows.getOrInsert(repo, new LayerWindow());
    window.enqueue([layer], this.#deps.clock.monotonicMs());
    this.#advance(repo, window);
  }

  #hasWindowFor(repo: RepositoryName): boolean {
    return this.#windows.size < REPOSITORIES_MAX || this.#windows.has(repo);
  }

  async #examine(repo: RepositoryName, served: ServedManifest): Promise<void> {
    const { metadata, holderCache, clock } = this.#deps;
    const manifest = readManifest(served.bytes, served.mediaType);
    if (manifest?.kind !== "image") return;
    // `blobs` leaves out foreign layers.
    const sized = manifest.blobs.map(({ digest, size }) => ({ digest, size }));
    const config = sized.find(({ digest }) => digest === manifest.config.digest);
    const layers = sized.filter((blob) => blob !== config);
    const blobs = layers.concat(config ?? []).map(({ digest }) => digest);
    // Register the image before reading the store, because the client's next request may arrive meanwhile.
    const missing = new Set(layers);
    this.#recent.add(served.digest, { repo, blobs, missing, readMs: clock.monotonicMs() });

    const stored = await storedSizes(metadata.rowSource().view, blobs);
    for (const layer of layers) if (stored.has(layer.digest)) missing.delete(layer);
    const wanted = blobs.filter((digest) => !stored.has(digest));
    if (wanted.length === 0) return;

    holderCache.prefetch(repo, wanted, this.#deps.workers.signal);
    if (config === undefined || stored.has(config.digest)) return;
    const found = await holderCache.get(repo, config.digest)?.first;
    if (found !== undefined && isPlainConfig(manifest, found)) {
      this.#runInBackground(async () => await this.#fetch(repo, found, "config"));
    }
  }

  #advance(repo: RepositoryName, window: LayerWindow): void {
    for (const layer of window.advance(this.#deps.clock.monotonicMs())) {
      this.#occupy(repo, window, layer.digest, async () => await this.#fetch(repo, layer, "layer"));
    }
    if (window.isIdle) this.#windows.delete(repo);
  }

  /** Keeps a layer in the window until `transfer` has ended. */
  #occupy(repo: RepositoryName, window: LayerWindow, digest: Digest, transfer: () => Promise<void>): void {
    this.#runInBackground(async () => {
      try {
        await transfer();
      } finally {
        window.leave(digest);
        this.#advance(repo, window);
      }
    });
  }

  /** Prefetches a blob, unless the policy would currently deny it to an ordinary client of the repository. */
  async #fetch(repo: RepositoryName, { digest, size }: SizedBlob, kind: "config" | "layer"): Promise<void> {
    const { metadata, residency, gate, arrivals, fetchBlob, neighbourBlobs, telemetry } = this.#deps;
    if (!residency.allows(repo) || (await metadata.reader.blobSize(digest)) !== undefined) return;
    if ((await gate.check("blob", repo, digest)) !== undefined) return;
    if (!(await metadata.reader.linksBlob(repo, digest))) return;
    if (neighbourBlobs.isPossible && isInBucket({ size }) && (await neighbourBlobs.sizeOf(digest)) !== undefined) {
      return;
    }
    await arrivals.admit({ digest, size }, "prefetch", async () => {
      if (!arrivals.hasPartOf(digest)) telemetry.count("meridian_blob_fetches_ahead_total", { kind });
      // Use client priority for the config: the client's imminent request would restart a background transfer.
      const priority = kind === "config" ? "client" : "background";
      await fetchBlob.prefetch(digest, this.#deps.workers.signal, priority, { repo, trigger: "fetch-ahead" });
    });
  }

  #runInBackground(work: () => Promise<void>): void {
    const { workers } = this.#deps;
    // The workers never start in rescue mode.
    if (!workers.isStarted || workers.signal.aborted) return;
    workers.begin(async () => {
      try {
        await work();
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        // The client's own request tries again, and reports the failure.
        this.#deps.telemetry.log("debug", "could not fetch ahead", { problem: messageOf(cause) });
      }
    });
  }
}
