/**
 * A hub's deltas. Each is computed once, and kept in a staging file until a restart, a day without use, a shortage of
 * disk space, or the removal of either layer from this node, which also covers purges and `never` rules.
 */

import { DELTA_SHARE_MAX, DeltaError } from "../../../shared/cluster/delta-job.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { FetchBlob } from "../../cluster/transfer/fetch-blob.ts";
import type { DeltaPair, DeltaStatus } from "../../ports/meridian-api.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Staging } from "../../ports/staging.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { newCacheName } from "../../storage/blobs/staging-names.ts";
import { type DeltaJobs, sizeClassOf } from "./delta-jobs.ts";

/** These limits hold for each size class, so that large jobs cannot keep a small one out of the queue. */
const PENDING_MAX = 64;
const PENDING_PER_ACCOUNT_MAX = 8;
/** Each delta keeps a file open. */
const ENTRIES_MAX = 256;
/** Above the largest delta. */
const CACHE_BYTES_MAX = 4 * 1024 ** 3;
const UNUSED_TTL_MS = 24 * 3_600_000;
/** A job is dropped if nobody asks for this long. An edge asks at least every 15 s, but perhaps at other nodes. */
const PENDING_TTL_MS = 60_000;
/** Also how long a transient failure is remembered. */
const TRIM_PERIOD_MS = 60_000;

type Deps = Pick<Ports, "clock" | "telemetry"> & {
  readonly blobs: Pick<Blobs, "stage" | "size" | "onRemoval" | "handleDiskError">;
  readonly fetchBlob: Pick<FetchBlob, "prefetch">;
  readonly deltaJobs: DeltaJobs;
  readonly workers: Workers;
};

export type DeltaRequest = DeltaPair & {
  readonly repo: RepositoryName;
  readonly account: string;
  /** As a manifest declares it. */
  readonly layerBytes: number;
};

type Entry = DeltaRequest & {
  /** Shared by an account's pending entries of one size class, so that accounts take turns. */
  readonly accountMutex: Mutex;
  readonly removed: AbortController;
  status: DeltaStatus;
  file?: Staging;
  expiresAtMs: number;
};

export class DeltaCache {
  readonly #deps: Deps;
  readonly #entries = new Map<string, Entry>();
  #isTrimming = false;

  constructor(deps: Deps) {
    this.#deps = deps;
    deps.blobs.onRemoval(
      async (digest) => await this.#remove(({ layer, base }) => digest === layer || digest === base),
    );
  }

  get bytes(): number {
    return this.#entries.values().reduce((sum, { file }) => sum + (file?.size() ?? 0), 0);
  }

  /** Starts to compute an unknown delta if the queue has room. The caller has checked the permissions. */
  get(request: DeltaRequest): Pick<Entry, "status" | "file"> {
    const entry = this.#entries.get(keyOf(request)) ?? this.#enqueue(request);
    const nowMs = this.#deps.clock.monotonicMs();
    if (entry?.status.state === "pending") entry.expiresAtMs = nowMs + PENDING_TTL_MS;
    if (entry?.status.state === "ready") entry.expiresAtMs = nowMs + UNUSED_TTL_MS;
    return entry ?? { status: { state: "pending" } };
  }

  /** Removes the finished deltas, and reports whether there were any. */
  async reclaim(): Promise<boolean> {
    if (this.bytes === 0) return false;
    await this.#remove(({ file }) => file !== undefined);
    return true;
  }

  #enqueue(request: DeltaRequest): Entry | undefined {
    const { workers } = this.#deps;
    const pending = [...this.#entries.values()].filter(
      ({ status, layerBytes }) =>
        status.state === "pending" && sizeClassOf(layerBytes) === sizeClassOf(request.layerBytes),
    );
    const own = pending.filter(({ account }) => account === request.account);
    const isFull = pending.length >= PENDING_MAX || own.length >= PENDING_PER_ACCOUNT_MAX;
    if (isFull || workers.signal.aborted) return undefined;

    const entry: Entry = {
      ...request,
      accountMutex: own[0]?.accountMutex ?? new Mutex(),
      removed: new AbortController(),
      status: { state: "pending" },
      expiresAtMs: Number.MAX_SAFE_INTEGER,
    };
    this.#entries.set(keyOf(request), entry);
    workers.begin(async () => await this.#fill(entry));
    this.#startTrimming();
    return entry;
  }

  async #fill(entry: Entry): Promise<void> {
    const { clock, telemetry, workers } = this.#deps;
    try {
      const signal = AbortSignal.any([entry.removed.signal, workers.signal]);
      await entry.accountMutex.run(async () => await this.#compute(entry, signal));
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      entry.status = { state: cause instanceof DeltaError ? "unsuitable" : "unavailable" };
      telemetry.log("info", "a layer has no delta", { layer: entry.layer, base: entry.base, why: messageOf(cause) });
    }
    const { state } = entry.status;
    entry.expiresAtMs = clock.monotonicMs() + (state === "unavailable" ? TRIM_PERIOD_MS : UNUSED_TTL_MS);
    telemetry.count("meridian_deltas_computed_total", { result: state });
    await this.#trim();
  }

  async #compute(entry: Entry, signal: AbortSignal): Promise<void> {
    const { blobs, fetchBlob, deltaJobs } = this.#deps;
    const { repo, layer, base } = entry;
    signal.throwIfAborted();
    // A node of a lazy region, or one of several in its region, rarely stores both layers.
    for (const digest of [layer, base]) await fetchBlob.prefetch(digest, signal, "client", { repo, trigger: "read" });
    const layerBytes = (await blobs.size(layer)) ?? 0;
    const outputBytesMax = Math.floor(DELTA_SHARE_MAX * layerBytes);
    const output = await blobs.stage(0, "background", newCacheName);
    try {
      await deltaJobs.run("encode", { base, input: layer, layerBytes, output, outputBytesMax }, signal);
      const digest = await output.digest("sha256");
      signal.throwIfAborted();
      entry.status = { state: "ready", digest, size: output.size() };
      entry.file = output;
    } catch (cause) {
      await output.discard();
      throw cause;
    }
  }

  /** Most nodes never compute a delta, and so need no worker. */
  #startTrimming(): void {
    if (this.#isTrimming) return;
    this.#isTrimming = true;
    this.#deps.workers.every(TRIM_PERIOD_MS, {
      name: "delta-cache",
      work: async () => await this.#trim(),
      close: async () => await this.#remove(() => true),
    });
  }

  async #trim(): Promise<void> {
    const nowMs = this.#deps.clock.monotonicMs();
    const unexpired = [...this.#entries.values()].filter(({ expiresAtMs }) => expiresAtMs > nowMs);
    const kept = new Set(unexpired.filter(({ status }) => status.state === "pending"));
    let bytes = 0;
    for (const entry of unexpired.toSorted((left, right) => right.expiresAtMs - left.expiresAtMs)) {
      bytes += entry.file?.size() ?? 0;
      if (bytes > CACHE_BYTES_MAX || kept.size >= ENTRIES_MAX) break;
      kept.add(entry);
    }
    await this.#remove((entry) => !kept.has(entry));
  }

  /** Does not wait for an aborted job, which may itself be waiting for the lock of a blob that is being removed. */
  async #remove(isChosen: (entry: Entry) => boolean): Promise<void> {
    const chosen = [...this.#entries.values()].filter(isChosen);
    for (const entry of chosen) {
      this.#entries.delete(keyOf(entry));
      entry.removed.abort(new Error("nobody awaits it, or one of the layers was removed"));
    }
    for (const { file } of chosen) {
      await file?.discard().catch((cause: unknown) => void this.#deps.blobs.handleDiskError(cause));
    }
  }
}

function keyOf({ layer, base }: DeltaPair): string {
  return `${layer} ${base}`;
}
