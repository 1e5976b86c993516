import type { DigestsJson } from "../../../shared/api/repositories.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { expectFollowed, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Timers } from "../../ports/timers.ts";
import type { DatedTag, DatedTags } from "../../storage/reader/dated-tags.ts";
import type { Lists } from "../../storage/reader/lists.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { UpstreamCache } from "../upstreams/upstream-cache.ts";

/** The checks then go on, and the follower learns their results from the events or in its next round. */
const CHECK_WAIT_MS = 2_000;

export type Digests = Pick<DigestsJson, "referrers"> & { readonly tags: readonly DatedTag[] };

type ListDigestsDeps = {
  readonly reader: MetadataReader;
  readonly lists: Lists;
  readonly datedTags: DatedTags;
  readonly policy: Pick<PolicyView, "current">;
  readonly upstreamCache: Pick<UpstreamCache, "manifests">;
  readonly workers: Pick<Workers, "begin" | "signal">;
  readonly timers: Timers;
};

/** What a follower compares. Hundreds of them ask for the same, so the tags come from memory, and no peer is asked. */
export class ListDigests {
  readonly #deps: ListDigestsDeps;
  readonly #checking = new Set<RepositoryName>();

  constructor(deps: ListDigestsDeps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async run(repo: RepositoryName): Promise<Digests> {
    const { reader, lists, datedTags } = this.#deps;
    if (!(await reader.repositoryExists(repo))) throw new RegistryError("NAME_UNKNOWN", { name: repo });
    return { tags: await datedTags.of(repo), referrers: await lists.allReferrers(repo) };
  }

  /**
   * Call it before `run`. A cached tag is otherwise checked by a pull, and the pulls at a follower never come here.
   * @throws {RegistryError} `DENIED` at an edge that does not follow the repository.
   */
  async checkCachedTags(repo: RepositoryName): Promise<void> {
    const { datedTags, policy, upstreamCache, workers, timers } = this.#deps;
    const from = upstreamOf(policy.current().upstreams, repo);
    expectFollowed(from);
    if (from === undefined || this.#checking.has(repo)) return;
    const ended = new Notifier();
    this.#checking.add(repo);
    workers.begin(async () => {
      try {
        for (const { tag } of await datedTags.of(repo)) {
          workers.signal.throwIfAborted();
          await upstreamCache.manifests.ensure(from, { kind: "tag", tag });
        }
      } catch (cause) {
        // The tags stay as they are, and `upstream status` has the upstream's errors.
        if (cause instanceof InvariantError) throw cause;
      } finally {
        this.#checking.delete(repo);
        ended.notify();
      }
    });
    await ended.nextWithin(timers, CHECK_WAIT_MS, workers.signal);
  }
}
