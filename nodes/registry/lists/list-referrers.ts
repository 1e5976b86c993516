import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { REFERRERS_PAGE_BYTES_MAX, REFERRERS_SKIPPED_BYTES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import {
  expectFollowed,
  followRuleOf,
  isHub,
  type UpstreamRepository,
  upstreamOf,
} from "../../../shared/policy/sections/upstreams.ts";
import { isSignatureArtifact } from "../../../shared/security/cosign.ts";
import { ScanReader } from "../../cluster/scanning/scan-reader.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { Lists, Referrer } from "../../storage/reader/lists.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { locationOfReferrers, wasAbsent } from "../upstreams/absent-attachments.ts";
import { staleWarning } from "../upstreams/shared-calls.ts";
import type { UpstreamCache } from "../upstreams/upstream-cache.ts";
import { inDigestOrder } from "../upstreams/upstream-lists.ts";

export type ListReferrersRequest = {
  readonly repo: RepositoryName;
  readonly subject: Digest;
  /** Only referrers of these artifact types are listed; an empty array selects all. */
  readonly artifactTypes: readonly string[];
  readonly after: string | undefined;
  /** The maximum number of entries; with `undefined`, only the size in bytes limits the page. */
  readonly limit: number | undefined;
  /** Skips the upstream registry. */
  readonly isCacheOnly?: boolean;
};

export type ReferrersPage = {
  readonly entries: readonly Referrer[];
  /** The `after` of the next page; `undefined` when this is the last. */
  readonly continuesAfter: Digest | undefined;
  readonly warning?: string;
};

type ListReferrersDeps = {
  readonly reader: MetadataReader;
  readonly lists: Pick<Lists, "referrers">;
  readonly policy: Pick<PolicyView, "current">;
  readonly upstreamCache: Pick<UpstreamCache, "lists">;
};

/** Bytes reserved for the JSON around the descriptors. */
const ENVELOPE_BYTES = 4_096;

/**
 * Lists a manifest's referrers, sorted by digest. Several clients read only the first page, so each page is filled up
 * to the largest response that they accept.
 * Source: distribution-spec, "Listing Referrers".
 * Neither the repository nor the subject need exist: then the list is empty.
 * @throws {RegistryError} the upstream's error, if serving only cached referrers would make the subject look unsigned.
 */
export async function listReferrers(deps: ListReferrersDeps, request: ListReferrersRequest): Promise<ReferrersPage> {
  const { reader, lists, policy, upstreamCache } = deps;
  const { repo, subject, after, isCacheOnly = false } = request;
  const from = isCacheOnly ? undefined : upstreamOf(policy.current().upstreams, repo);
  expectFollowed(from);
  if (from === undefined) return await pageOfReferrers(lists.referrers(repo, subject, after), request);

  const local = (await Array.fromAsync(lists.referrers(repo, subject))).flat();
  const isLocalEnough = (await hasWantedType(deps, local, request)) || (await isFollowedImage(deps, from, subject));
  const call = upstreamCache.lists.referrers(from, subject);
  // `timely` settles at a short soft timeout, and `ended` when the upstream call has finished.
  const softResult = await call.timely;
  const isOutage = softResult.failure?.cause instanceof UpstreamError;
  const mayServeStale = isLocalEnough || (isOutage && (await wasAbsent(reader, repo, locationOfReferrers(subject))));
  const { value: remote = [], failure } = mayServeStale ? softResult : await call.ended;
  if (failure !== undefined && !mayServeStale) throw failure;
  const all = inDigestOrder([...remote, ...local]).filter(({ digest }) => digest > (after ?? ""));
  const page = await pageOfReferrers([all], request);
  return failure === undefined ? page : { ...page, warning: staleWarning(failure.message) };
}

/** Whether a follow rule copies the image, and so its referrers. An edge without `follow.tags` follows all. */
async function isFollowedImage(deps: ListReferrersDeps, from: UpstreamRepository, subject: Digest): Promise<boolean> {
  if (from.rule.follow.length === 0) return false;
  const followsAll = isHub(from.rule) && from.rule.follow.every(({ tags }) => tags === undefined);
  if (followsAll) return (await deps.reader.manifest(from.repo, subject)) !== undefined;
  const graph = new RepositoryGraph(deps.reader.view, from.repo);
  const isFollowed = (tag: Tag): boolean => followRuleOf(from, tag) !== undefined;
  if ((await graph.tagsOf(subject)).some(isFollowed)) return true;
  return (await graph.rootsOf(subject)).some(({ tags }) => tags.some(isFollowed));
}

/** Whether cached referrers suffice in an outage. Verifiers ignore warnings, so the wanted type must be cached. */
async function hasWantedType(
  deps: ListReferrersDeps,
  local: readonly Referrer[],
  { repo, subject, artifactTypes }: ListReferrersRequest,
): Promise<boolean> {
  const isWanted = (type: string): boolean =>
    artifactTypes.length === 0 ? isSignatureArtifact(type) : artifactTypes.includes(type);
  if (local.some(({ artifactType }) => isWanted(artifactType))) return true;
  // Docker lists the referrers of an image's attestation during a pull, and aborts the pull if that fails.
  return (await new ScanReader(deps.reader, repo).readWithKind(subject))?.kind === "attachment";
}

export async function pageOfReferrers(
  groups: AsyncIterable<readonly Referrer[]> | Iterable<readonly Referrer[]>,
  { artifactTypes, limit }: Pick<ListReferrersRequest, "artifactTypes" | "limit">,
): Promise<ReferrersPage> {
  const entries: Referrer[] = [];
  if (limit === 0) return { entries, continuesAfter: undefined };
  let bytes = ENVELOPE_BYTES;
  let skippedBytes = 0;
  for await (const group of groups) {
    for (const referrer of group) {
      if (artifactTypes.length > 0 && !artifactTypes.includes(referrer.artifactType)) {
        skippedBytes += referrer.descriptor.length;
        if (skippedBytes > REFERRERS_SKIPPED_BYTES_MAX) return { entries, continuesAfter: referrer.digest };
        continue;
      }
      bytes += referrer.descriptor.length + 1;
      const isFull = entries.length === limit || (entries.length > 0 && bytes > REFERRERS_PAGE_BYTES_MAX);
      if (isFull) return { entries, continuesAfter: entries.at(-1)?.digest };
      entries.push(referrer);
    }
  }
  return { entries, continuesAfter: undefined };
}
