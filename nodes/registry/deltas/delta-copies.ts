/**
 * Stores a layer at an edge by rebuilding it from a delta. This runs before the layer's transfer and outside it, so a
 * client that pulls the layer starts a plain download at once, and no client ever reads unverified bytes of a delta.
 */
import { LRUCache } from "lru-cache";
import { DeltaError } from "../../../shared/cluster/delta-job.ts";
import { singleFlight } from "../../../shared/collections/single-flight.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import { detach, unlessAborted } from "../../cluster/runtime/deadline.ts";
import type { FetchBlob } from "../../cluster/transfer/fetch-blob.ts";
import { recordVerification } from "../../cluster/transfer/upstream/sent-marks.ts";
import { commitCopy } from "../../cluster/transfer/verified-copy.ts";
import type { Staging } from "../../ports/staging.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { DeltaDownload, type DeltaDownloadDeps, HubUnreachableError } from "./delta-download.ts";
import type { DeltaJobs } from "./delta-jobs.ts";

const FAILURES_KEPT = 1_000;
const CLIENT_CHECK_MS = 1_000;

type Deps = DeltaDownloadDeps & {
  readonly metadata: Metadata;
  readonly blobs: Blobs;
  readonly fetchBlob: Pick<FetchBlob, "isTransferring">;
  readonly deltaJobs: DeltaJobs;
  readonly telemetry: Telemetry;
  readonly layerBytesMin: number;
};

type WantedLayer = {
  readonly from: UpstreamRepository;
  readonly layer: SizedBlob;
  /** Returns stored layers of the same repository, the most promising first. */
  readonly findBases: () => Promise<readonly SizedBlob[]>;
  /** Throws if the hub answers no other request either. */
  readonly expectHubReachable: () => Promise<unknown>;
};

export class DeltaCopies {
  /** The sizes of the layers rebuilt by this process, less those of their deltas. */
  savedBytes = 0;
  readonly layerBytesMin: number;
  readonly #deps: Deps;
  readonly #running = new Map<Digest, Promise<void>>();
  /** Layers whose delta is not tried again when their plain download is interrupted. */
  readonly #failed = new LRUCache<Digest, true>({ max: FAILURES_KEPT });
  #awaitedBytes = 0;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.layerBytesMin = deps.layerBytesMin;
  }

  /**
   * The caller then downloads the layer if it is still missing.
   * @throws only after an abort, or while the hub is unreachable. The next call resumes the delta.
   */
  async tryCopy(wanted: WantedLayer, signal: AbortSignal): Promise<void> {
    const { digest } = wanted.layer;
    // Images share layers. The other copy's result is not shared, because that one may be cancelled.
    while (this.#running.has(digest)) await unlessAborted(Promise.allSettled([this.#running.get(digest)]), signal);
    await singleFlight(this.#running, digest, async () => await this.#tryCopy(wanted, signal));
  }

  async #tryCopy(wanted: WantedLayer, signal: AbortSignal): Promise<void> {
    const { telemetry } = this.#deps;
    const { digest } = wanted.layer;
    if (this.#failed.has(digest) || (await this.#isStoredOrArriving(digest))) return;
    const bases = await wanted.findBases();
    if (bases.length === 0) return;
    this.#awaitedBytes += wanted.layer.size;
    using client = this.#watchForClient(digest);
    try {
      const deltaBytes = await this.#copy(wanted, bases, AbortSignal.any([signal, client.signal]));
      if (deltaBytes !== undefined) await this.#recordRebuilt(wanted, deltaBytes, signal);
      telemetry.count("meridian_delta_copies_total", { result: deltaBytes === undefined ? "none" : "rebuilt" });
    } catch (cause) {
      if (cause instanceof HubUnreachableError) throw cause.cause;
      if (cause instanceof InvariantError || signal.aborted) throw cause;
      if (client.signal.aborted) return;
      if (cause instanceof DeltaError) this.#failed.set(digest, true);
      telemetry.count("meridian_delta_copies_total", { result: "failed" });
      telemetry.log("warn", "a delta has failed; downloading the whole layer", { digest, problem: messageOf(cause) });
    } finally {
      this.#awaitedBytes -= wanted.layer.size;
    }
  }

  /** Aborts when a client has started the plain download, from which the delta would only take bandwidth. */
  #watchForClient(digest: Digest): Disposable & { readonly signal: AbortSignal } {
    const ended = new AbortController();
    const end = (): void => ended.abort();
    const watch = async (): Promise<void> => {
      do await this.#deps.timers.sleep(CLIENT_CHECK_MS, ended.signal);
      while (!(await this.#isStoredOrArriving(digest)));
    };
    // The plain download reports a store that cannot be read.
    detach(watch().finally(end));
    return { signal: ended.signal, [Symbol.dispose]: end };
  }

  async #isStoredOrArriving(digest: Digest): Promise<boolean> {
    const { blobs, fetchBlob } = this.#deps;
    return fetchBlob.isTransferring(digest) || (await blobs.readableSize(digest)) !== undefined;
  }

  /** Returns the size of the delta, or `undefined` if there is none. */
  async #copy(wanted: WantedLayer, bases: readonly SizedBlob[], signal: AbortSignal): Promise<number | undefined> {
    const awaitedBytes = (): number => this.#awaitedBytes;
    for (const base of bases) {
      await this.#deps.deltaJobs.expectSpace(base.size, 2 * wanted.layer.size);
      await using download = new DeltaDownload(this.#deps, { ...wanted, base: base.digest, awaitedBytes });
      const delta = await download.run(signal);
      if (delta === undefined) continue;
      await this.#rebuild(wanted, base.digest, delta, signal);
      return delta.size();
    }
    return undefined;
  }

  async #rebuild({ from, layer }: WantedLayer, base: Digest, delta: Staging, signal: AbortSignal): Promise<void> {
    const { blobs, deltaJobs, metadata } = this.#deps;
    const { digest, size } = layer;
    const expectStillWanted = async (): Promise<void> => {
      if (!(await metadata.reader.linksBlob(from.repo, digest))) throw new Error("its image was deleted");
    };
    const output = await blobs.stage();
    try {
      const input = { size: delta.size(), read: delta.read.bind(delta) };
      await deltaJobs.run("decode", { base, input, output, outputBytesMax: size }, signal);
      const copy = { staging: output, digest, senders: [], onVerified: expectStillWanted };
      const isStored = output.size() === size && (await commitCopy(this.#deps, copy));
      if (!isStored) throw new DeltaError("the result does not match the layer's digest");
    } finally {
      await output.discard();
    }
  }

  async #recordRebuilt({ from, layer }: WantedLayer, deltaBytes: number, signal: AbortSignal): Promise<void> {
    const { fetchBlob, telemetry } = this.#deps;
    const { digest, size } = layer;
    const savedBytes = Math.max(0, size - fetchBlob.partials.sizeOf(digest) - deltaBytes);
    await recordVerification(this.#deps, from.rule, digest, signal);
    await fetchBlob.partials.discard(digest);
    this.savedBytes += savedBytes;
    telemetry.count("meridian_delta_saved_bytes_total", {}, savedBytes);
  }
}
