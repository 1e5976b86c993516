/**
 * Makes an upstream send a blob that the cluster has from elsewhere, before a cached manifest may link it. No transfer
 * would ever ask for that blob, so a false answer to a HEAD would be enough to open a private layer.
 */
import { createHash } from "node:crypto";
import { LRUCache } from "lru-cache";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { algorithmOf, type Digest, hexOf } from "../../../shared/oci/digest.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { type UpstreamRepository, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import { IdleTimeout } from "../../cluster/runtime/idle-timeout.ts";
import type { Clock } from "../../ports/clock.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { keyOf, type SharedCallsDeps } from "./shared-calls.ts";

/** Shorter than the limit of the manifest's fetch, so that the client learns what it waits for. */
const WAIT_MS_MAX = 20_000;
const SILENCE_MS_MAX = 25_000;
const PROVEN_MAX = 5_000;

type BlobProofsDeps = SharedCallsDeps & {
  readonly metadata: Pick<Metadata, "reader">;
  readonly policy: Pick<PolicyView, "current">;
  readonly clock: Clock;
};

export class BlobProofs {
  readonly #deps: BlobProofsDeps;
  readonly #running = new Map<string, Promise<void>>();
  readonly #proven = new LRUCache<string, true>({ maxSize: PROVEN_MAX, sizeCalculation: () => 1 });

  constructor(deps: BlobProofsDeps) {
    this.#deps = deps;
  }

  /** @throws {UpstreamError} if the download fails, or takes long. In that case it goes on, for the next request. */
  async expect(from: UpstreamRepository, blob: SizedBlob): Promise<void> {
    const key = keyOf(from, blob.digest);
    if (!(await this.#isFromElsewhere(from, blob.digest)) || this.#proven.has(key)) return;
    const download = this.#running.getOrInsertComputed(key, async () => {
      const running = this.#download(from, blob).finally(() => this.#running.delete(key));
      this.#deps.workers.begin(async () => {
        await running.catch((cause: unknown) => {
          // The requests that wait for the download report any other failure.
          if (cause instanceof InvariantError) throw cause;
        });
      });
      await running;
    });
    const overdue = Promise.withResolvers<never>();
    const message = `${blob.digest} is still being downloaded for verification; try again`;
    const timer = this.#deps.timers.after(WAIT_MS_MAX, () => overdue.reject(new UpstreamError("unreachable", message)));
    await Promise.race([download, overdue.promise]).finally(() => timer.cancel());
  }

  async #isFromElsewhere({ rule }: UpstreamRepository, digest: Digest): Promise<boolean> {
    const { metadata, policy } = this.#deps;
    let isKnown = (await metadata.reader.blobSize(digest)) !== undefined;
    for await (const repo of metadata.reader.repositoriesOfBlob(digest)) {
      if (upstreamOf(policy.current().upstreams, repo)?.rule.url === rule.url) return false;
      isKnown = true;
    }
    return isKnown;
  }

  async #download(from: UpstreamRepository, { digest, size }: SizedBlob): Promise<void> {
    const { upstreamAccess } = this.#deps;
    const stalled = new AbortController();
    const signal = AbortSignal.any([stalled.signal, this.#deps.workers.signal]);
    const idle = new IdleTimeout(this.#deps, SILENCE_MS_MAX, () =>
      stalled.abort(new UpstreamError("unreachable", `the download of ${digest} has stalled`)),
    );
    const hash = createHash(algorithmOf(digest));
    let received = 0;
    try {
      for await (const chunk of upstreamAccess.readBlob(from, { digest, size, offset: 0 }, signal)) {
        idle.heard();
        hash.update(chunk);
        received += chunk.length;
        if (received > size) break;
      }
    } finally {
      idle.cancel();
    }
    if (received !== size || hash.digest("hex") !== hexOf(digest)) {
      const error = new UpstreamError("invalid", `it sent bytes that do not match the digest ${digest}`);
      upstreamAccess.noteError(from, error);
      throw error;
    }
    this.#proven.set(keyOf(from, digest), true);
  }
}
