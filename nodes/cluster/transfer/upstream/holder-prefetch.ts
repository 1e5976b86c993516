/**
 * Asks for the holders and the fetcher of all blobs of a new image while its manifest is stored and sent. Otherwise
 * each transfer would begin with a round trip to the farthest region, mostly to learn that nobody holds its blob.
 */
import { LRUCache } from "lru-cache";
import type { NodeId } from "../../../../shared/cluster/identity.ts";
import { HOLDERS_ASKED_MAX } from "../../../../shared/limits.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { PeerDirectory } from "../../membership/peer-directory.ts";
import { type BlobLocations, LOCATION_KEPT_MS } from "../blob-locations.ts";
import type { Fetchers } from "./fetchers.ts";

const BLOBS_OF_IMAGE_MAX = 128;
const REPORTS_MAX = 2_000;

type HolderPrefetchDeps = {
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly locations: Pick<BlobLocations, "locate">;
  readonly fetchers: Pick<Fetchers, "agreeOnNew">;
  readonly clock: Clock;
};

type Report = { readonly askedMs: number; readonly isHeld: Promise<boolean>; readonly fetcher: Promise<NodeId> };

export class HolderPrefetch {
  readonly #deps: HolderPrefetchDeps;
  readonly #reports = new LRUCache<string, Report>({ maxSize: REPORTS_MAX, sizeCalculation: () => 1 });

  constructor(deps: HolderPrefetchDeps) {
    this.#deps = deps;
  }

  start(repo: RepositoryName, digests: readonly Digest[], signal: AbortSignal): void {
    const { directory, locations, fetchers, clock } = this.#deps;
    const peers = directory.reachable().length;
    // `locate` would leave some peers out.
    if (peers === 0 || peers > HOLDERS_ASKED_MAX) return;
    const finds = new Map(
      digests.slice(0, BLOBS_OF_IMAGE_MAX).map((digest) => [digest, Promise.withResolvers<boolean>()]),
    );
    const answered = locations.locate(
      repo,
      [...finds.keys()],
      ({ digest }) => finds.get(digest)?.resolve(true),
      signal,
    );
    for (const [digest, found] of finds) {
      this.#reports.set(`${repo} ${digest}`, {
        askedMs: clock.monotonicMs(),
        isHeld: Promise.race([found.promise, answered.then(() => false)]),
        fetcher: fetchers.agreeOnNew(repo, digest, signal),
      });
    }
  }

  reportOn(repo: RepositoryName | undefined, digest: Digest): Report | undefined {
    const report = repo === undefined ? undefined : this.#reports.get(`${repo} ${digest}`);
    return report !== undefined && this.#deps.clock.monotonicMs() - report.askedMs < LOCATION_KEPT_MS
      ? report
      : undefined;
  }
}
