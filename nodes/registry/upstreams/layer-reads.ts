/** Tracks which platforms of a multi-platform image are in use, from reads of the layers unique to each. */
import { LRUCache } from "lru-cache";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import type { DemandRecords } from "../../cluster/demand/demand-records.ts";
import { markPlatform } from "../../cluster/placement/mark-platform.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import { platformUse } from "../../storage/images/platform-use.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

/** Repeated reads of a layer within this time are ignored. */
const DEDUPLICATE_MS = 10_000;
const READS_MAX = 5_000;
/** Limits the work for a widely shared base layer. Its images get marked through their other layers. */
const PARENTS_MAX = 8;

type LayerReadsDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "reader" | "transact">;
  readonly demand: Pick<DemandRecords, "noteBlob">;
  readonly policy: Pick<PolicyView, "current">;
  readonly workers: Pick<Workers, "signal" | "begin" | "isStarted">;
};

export class LayerReads {
  readonly #deps: LayerReadsDeps;
  readonly #lastReadAtMs = new LRUCache<string, number>({ maxSize: READS_MAX, sizeCalculation: () => 1 });

  constructor(deps: LayerReadsDeps) {
    this.#deps = deps;
  }

  /** Records the read in the background, and never throws. */
  note(repo: RepositoryName, blob: Digest, isTraffic: boolean): void {
    const { policy, workers, clock, telemetry, demand } = this.#deps;
    if (isTraffic) demand.noteBlob(repo, blob);
    if (upstreamOf(policy.current().upstreams, repo) === undefined) return;
    const [key, nowMs] = [`${repo} ${blob}`, clock.monotonicMs()];
    const isDuplicate = nowMs - (this.#lastReadAtMs.get(key) ?? Number.NEGATIVE_INFINITY) < DEDUPLICATE_MS;
    if (isDuplicate || !workers.isStarted || workers.signal.aborted) return;
    this.#lastReadAtMs.set(key, nowMs);
    workers.begin(async () => {
      try {
        await this.#markParents(repo, blob);
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        telemetry.log("warn", "could not record that a platform is in use", { repo, problem: messageOf(cause) });
      }
    });
  }

  async #markParents(repo: RepositoryName, blob: Digest): Promise<void> {
    const { metadata } = this.#deps;
    const graph = new RepositoryGraph(metadata.reader.view, repo);
    let parentsLeft = PARENTS_MAX;
    for await (const digest of graph.parentsOf(blob)) {
      const isUnread = (await platformUse(metadata.reader, repo, digest)) !== "read";
      if (isUnread && (await distinctiveLayers(graph, digest)).has(blob)) {
        await markPlatform(metadata, { repo, digest }, "read");
      }
      parentsLeft -= 1;
      if (parentsLeft === 0) return;
    }
  }
}

/** Returns the layers that no sibling platform in the cache shares, or all layers if none is unique. */
async function distinctiveLayers(graph: RepositoryGraph, platform: Digest): Promise<ReadonlySet<string>> {
  const layersOf = async (digest: Digest): Promise<ReadonlySet<string>> => {
    const { manifest } = (await graph.linked(digest)) ?? {};
    return new Set(manifest?.kind === "image" ? manifest.layers.map((layer) => layer.digest) : []);
  };
  const all = await layersOf(platform);
  let unique = all;
  for await (const index of graph.unindexedParentsOf(platform)) {
    for (const { digest } of await graph.childrenOf(index)) {
      if (digest !== platform) unique = unique.difference(await layersOf(digest));
    }
  }
  return unique.size === 0 ? all : unique;
}
