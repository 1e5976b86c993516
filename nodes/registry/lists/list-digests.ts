import type { DigestsJson } from "../../../shared/api/repositories.ts";
import { dotsOf, hasSeen, type ListedVersion, listedVersionOf } from "../../../shared/crdt/listed-version.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import { bansHashOf, listedBans } from "../../../shared/policy/listed-bans.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { expectFollowed, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import { forEachYielding } from "../../cluster/runtime/for-each-yielding.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { ListedManifest, TombstoneAnswer } from "../../ports/meridian-api.ts";
import type { Timers } from "../../ports/timers.ts";
import { readMissingWrites } from "../../storage/floor/forgotten-writes.ts";
import type { Lists } from "../../storage/reader/lists.ts";
import type { ManifestVersions } from "../../storage/reader/manifest-versions.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { TagListCache, TimestampedTag } from "../../storage/reader/tag-list-cache.ts";
import type { UpstreamCache } from "../upstreams/upstream-cache.ts";
import type { RepositoryVerdicts, Verdicts } from "./repository-verdicts.ts";

/** Maximum wait for revalidation. It then continues, and the follower gets the result by event or its next poll. */
const REVALIDATE_WAIT_MS = 2_000;
/** Maximum wait for the gate, which must not delay a release. The follower's next poll of the blocks has the rest. */
const VERDICTS_WAIT_MS = 250;

export type Digests = Pick<DigestsJson, "referrers"> & {
  readonly tags: readonly TimestampedTag[];
  readonly manifests?: ListedManifest[];
  readonly blocksHash?: string | undefined;
  readonly bans?: { readonly hash: string }[] | undefined;
  readonly bansHash?: string | undefined;
};

type ListDigestsDeps = {
  readonly reader: MetadataReader;
  readonly lists: Lists;
  readonly datedTags: TagListCache;
  readonly manifestVersions: ManifestVersions;
  readonly verdicts: Pick<RepositoryVerdicts, "of">;
  readonly policy: Pick<PolicyView, "current">;
  readonly upstreamCache: Pick<UpstreamCache, "manifests">;
  readonly workers: Pick<Workers, "begin" | "signal">;
  readonly timers: Timers;
};

/** Lists a repository's digests for followers. Hundreds may poll it, so it uses caches and calls no peer. */
export class ListDigests {
  readonly #deps: ListDigestsDeps;
  readonly #revalidating = new Set<RepositoryName>();

  constructor(deps: ListDigestsDeps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async run(repo: RepositoryName): Promise<Digests> {
    const { reader, lists, datedTags } = this.#deps;
    if (!(await reader.repositoryExists(repo))) throw new RegistryError("NAME_UNKNOWN", { name: repo });
    return { tags: await datedTags.of(repo), referrers: await lists.allReferrers(repo) };
  }

  /** Like `run`, with all manifests. They are read first, so that a push in between does not look untagged. */
  async withVersions(repo: RepositoryName): Promise<Required<Digests>> {
    const { lists, datedTags, manifestVersions, timers } = this.#deps;
    const verdicts = await this.#deps.verdicts.of(repo, VERDICTS_WAIT_MS);
    const all = await manifestVersions.of(repo);
    const [tags, referrers] = [await datedTags.of(repo), await lists.allReferrers(repo)];
    const referenced = new Set<string>();
    await forEachYielding(timers, tags, ({ digest }) => referenced.add(digest));
    await forEachYielding(timers, referrers, ({ digest }) => referenced.add(digest));
    await forEachYielding(timers, all, ({ entries = [] }) => {
      for (const entry of entries) referenced.add(entry);
    });
    const manifests: ListedManifest[] = [];
    const examined = new Set<string>();
    await forEachYielding(timers, verdicts?.examined ?? [], ({ digest }) => examined.add(digest));
    await forEachYielding(timers, all, ({ digest, version }) => {
      const verdict = verdicts && (examined.has(digest) ? verdictOf(verdicts, digest) : { undecided: true });
      manifests.push({ digest, version, ...(!referenced.has(digest) && { untagged: true }), ...verdict });
    });
    const policy = this.#deps.policy.current();
    const bans = { bans: listedBans(policy, repo), bansHash: bansHashOf(policy) };
    return { tags, referrers, manifests, blocksHash: verdicts?.hash, ...bans };
  }

  /**
   * Returns the version of a tag's or manifest's tombstone, or `undefined` if it is live or unknown to this node. Returns
   * `known`, a version at which the follower saw it, if it was deleted since and that delete is forgotten, and `lost` if it is
   * gone for another reason.
   */
  async tombstone(repo: RepositoryName, reference: Reference, known?: ListedVersion): Promise<TombstoneAnswer> {
    const { reader } = this.#deps;
    const { wereForgotten, wereLost } = await readMissingWrites(reader.view);
    const register = await reader.register(
      reference.kind === "tag" ? { ...reference, repo } : { kind: "manifest", repo, digest: reference.digest },
    );
    const winner = winnerOf(register);
    if (winner !== undefined && winner.value.kind !== "removed") return undefined;
    const deleted = winner && listedVersionOf(register, winner);
    if (known === undefined || (deleted !== undefined && hasSeen(deleted, known))) return deleted;
    // After a forgotten delete, the name may have been pushed and deleted again, without the earlier context.
    if (await wereForgotten(dotsOf(known))) return known;
    return winner === undefined && (await wereLost(dotsOf(known))) ? "lost" : deleted;
  }

  /**
   * Revalidates cached tags with the upstream; call it before `run`. Pulls at a follower never trigger that here.
   * @throws {RegistryError} `DENIED` at an edge that does not follow the repository.
   */
  async revalidateTags(repo: RepositoryName): Promise<void> {
    const { datedTags, policy, upstreamCache, workers, timers } = this.#deps;
    const from = upstreamOf(policy.current().upstreams, repo);
    expectFollowed(from);
    if (from === undefined || this.#revalidating.has(repo)) return;
    const ended = new Notifier();
    this.#revalidating.add(repo);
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
        this.#revalidating.delete(repo);
        ended.notify();
      }
    });
    await ended.nextWithin(timers, REVALIDATE_WAIT_MS, workers.signal);
  }
}

function verdictOf({ refusals }: Verdicts, digest: Digest): Pick<ListedManifest, "blocked" | "undecided"> {
  const refusal = refusals.get(digest);
  if (refusal === undefined) return {};
  return refusal === "undecided" ? { undecided: true } : { blocked: refusal };
}
