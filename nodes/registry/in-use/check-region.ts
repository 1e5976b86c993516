/** Finds out which listed images a region could serve if it were cut off, by asking its nodes what they store. */
import type { InUseImageJson } from "../../../shared/api/in-use.ts";
import { describeInability } from "../../../shared/cluster/checked-operations.ts";
import type { Region } from "../../../shared/cluster/identity.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { bansRegion } from "../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { READ_CONCURRENCY, type ResolvedImage } from "../../cluster/in-use/resolve-listed.ts";
import { queryBlobs } from "../../cluster/membership/ask-have.ts";
import type { AskMembersDeps } from "../../cluster/membership/ask-members.ts";
import { otherMembers } from "../../cluster/membership/other-members.ts";
import type { ClusterView } from "../../cluster/status/cluster-view.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { defectOf, type Images } from "../../storage/images/images.ts";
import type { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { describeMissing, nameFields } from "./describe-missing.ts";

const HAVE_TIMEOUT_MS = 3_000;

export type CheckRegionDeps = AskMembersDeps & {
  readonly metadata: Metadata;
  readonly blobs: Pick<Blobs, "lost">;
  readonly images: Images;
  readonly policy: PolicyView;
  readonly clusterView: Pick<ClusterView, "reports">;
};

type Query = { readonly region: Region; readonly host: string; readonly listed: readonly ResolvedImage[] };

/** `obstacle` is why the image cannot be served whatever the region stores. */
type Needs = { readonly digests: Set<Digest>; readonly blobs: Set<Digest>; obstacle?: string | undefined };

export async function checkRegion(deps: CheckRegionDeps, query: Query, signal: AbortSignal): Promise<InUseImageJson[]> {
  const { region, host, listed } = query;
  const policy = deps.policy.current();
  const graphs = new Map<RepositoryName, RepositoryGraph>();
  const checks = listed.map((image): Needs & { image: ResolvedImage } => ({
    image,
    digests: new Set(),
    blobs: new Set(),
  }));
  await forEachConcurrently(checks, READ_CONCURRENCY, async (check) => {
    signal.throwIfAborted();
    const { repo } = check.image;
    const graph = graphs.getOrInsertComputed(repo, () => deps.images.graphOf(repo));
    await addNeeds(deps, graph, check.image, check);
    if (bansRegion(policy, repo, region)) check.obstacle = `the policy does not allow it in ${region}`;
  });
  const { held, silent } = await heldIn(deps, region, [...new Set(checks.flatMap(({ blobs }) => [...blobs]))], signal);
  const outage = await findReadOutage(deps, region, signal);

  return checks.map(({ image, digests, blobs, obstacle }): InUseImageJson => {
    const fields = { ...nameFields(image), digests: [...digests] };
    const missing = describeMissing(image, policy, host);
    const absent = blobs.difference(held).size;
    if (missing !== undefined) return { ...fields, ...missing, state: "missing" };
    if (obstacle !== undefined) return { ...fields, state: "remote", reason: obstacle };
    if (absent === 0 && outage !== undefined) return { ...fields, state: "unknown", reason: outage };
    if (absent === 0) return { ...fields, state: "stored" };
    if (silent.length > 0) return { ...fields, state: "unknown", reason: `no answer from ${silent.join(", ")}` };
    return { ...fields, state: "remote", reason: `${absent} of ${blobs.size} blobs are not in ${region}` };
  });
}

async function addNeeds(
  { metadata }: CheckRegionDeps,
  graph: RepositoryGraph,
  { repo, manifests, index }: ResolvedImage,
  needs: Needs,
): Promise<void> {
  for (const digest of manifests) needs.digests.add(digest);
  for (const digest of needs.digests) {
    for (const child of await graph.childrenOf(digest)) needs.digests.add(child.digest);
  }
  for (const digest of new Set(index === undefined ? manifests : [...manifests, index])) {
    const contents = await graph.contentsOf(digest);
    const blobs = contents.blobs.map((blob) => blob.digest);
    for (const blob of blobs) needs.blobs.add(blob);
    needs.obstacle ??= defectOf(contents);
    if (contents.cachedAtMs === undefined) continue;
    if (contents.ownBlobs.length === 0 || (await metadata.reader.unverifiedAmong(repo, blobs)).size > 0) {
      needs.obstacle ??= "it is not fully cached; see meridian upstream warm";
    }
  }
}

/** A node answers from its index which blobs it has, even while its disk or bucket fails. */
async function findReadOutage(deps: CheckRegionDeps, region: Region, signal: AbortSignal): Promise<string | undefined> {
  const failing = (await deps.clusterView.reports(signal, "brief")).find(
    ({ report }) =>
      report?.nodeInfo.region === region &&
      report.failing?.some(({ operation }) => operation === "read-layer") === true,
  );
  return failing && `${failing.node} ${describeInability("read-layer")}`;
}

async function heldIn(
  { metadata, blobs, images, directory, membership, timers }: CheckRegionDeps,
  region: Region,
  digests: readonly Digest[],
  signal: AbortSignal,
): Promise<{ readonly held: ReadonlySet<Digest>; readonly silent: readonly string[] }> {
  const held = new Set(region === metadata.self.region ? (await images.stored(digests)).difference(blobs.lost) : []);
  const query = { digests: digests.filter((digest) => !held.has(digest)), timeoutMs: HAVE_TIMEOUT_MS };
  const members = otherMembers(directory, membership).filter((member) => member.region === region);
  const calls = members.map(async ({ node }) => {
    const peer = directory.reachable().find(({ nodeInfo }) => nodeInfo.node === node);
    const { found, failure } = await queryBlobs(timers, peer, query, signal);
    for (const { digest } of found) held.add(digest);
    return failure === undefined ? [] : [node];
  });
  return { held, silent: (await Promise.all(calls)).flat() };
}
