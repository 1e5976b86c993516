/** Builds the operations from the parts of a node, whose groups the README explains. */
import type { RepositoryName } from "../../shared/oci/reference.ts";
import { DEFAULT_POLICY } from "../../shared/policy/policy.ts";
import { describeEdges } from "../cluster/edges/describe-edges.ts";
import { RepositoryPulls } from "../cluster/pulls/repository-pulls.ts";
import { ChangeRights } from "../registry/accounts/change-rights.ts";
import { ManageAccounts } from "../registry/accounts/manage-accounts.ts";
import { ManageGroups } from "../registry/accounts/manage-groups.ts";
import { ManageTeamRobots } from "../registry/accounts/manage-team-robots.ts";
import { allowedUploads } from "../registry/blobs/allowed-uploads.ts";
import { DeleteBlob } from "../registry/blobs/delete-blob.ts";
import { HeadBlob } from "../registry/blobs/head-blob.ts";
import { HeldBlobs } from "../registry/blobs/held-blobs.ts";
import { LocateUpload } from "../registry/blobs/locate-upload.ts";
import { MountBlob } from "../registry/blobs/mount-blob.ts";
import { PullBlob } from "../registry/blobs/pull-blob.ts";
import { PushBlob } from "../registry/blobs/push-blob.ts";
import { Catalog } from "../registry/browse/catalog.ts";
import { CountedTotals } from "../registry/browse/counted-totals.ts";
import { InspectImage } from "../registry/browse/inspect-image.ts";
import { Search } from "../registry/browse/search.ts";
import { SortedTags } from "../registry/browse/sorted-tags.ts";
import { SummarizeScan } from "../registry/browse/summarize-scan.ts";
import { UntaggedImages } from "../registry/browse/untagged-images.ts";
import { ChangeMember } from "../registry/cluster/change-member.ts";
import { DescribeCluster } from "../registry/cluster/describe-cluster.ts";
import { DescribeFreshness } from "../registry/cluster/describe-freshness.ts";
import { DescribeScrub } from "../registry/cluster/describe-scrub.ts";
import { DescribeSync } from "../registry/cluster/describe-sync.ts";
import { DescribeUpstreams } from "../registry/cluster/describe-upstreams.ts";
import { ListUnapplied } from "../registry/cluster/list-unapplied.ts";
import { LocateMember } from "../registry/cluster/locate-member.ts";
import { RefusedPulls } from "../registry/cluster/refused-pulls.ts";
import { ReleaseOrigin } from "../registry/cluster/release-origin.ts";
import { AwaitFreshness } from "../registry/consistency/await-freshness.ts";
import { AwaitVersion } from "../registry/consistency/await-version.ts";
import { NodesAhead } from "../registry/consistency/nodes-ahead.ts";
import { SpreadChanges } from "../registry/consistency/spread-changes.ts";
import { AcceptEdgeReport } from "../registry/edges/accept-edge-report.ts";
import { ManageEdges } from "../registry/edges/manage-edges.ts";
import { WaitForEdges } from "../registry/edges/wait-for-edges.ts";
import { PlanFollow } from "../registry/follow/plan-follow.ts";
import { CollectEverywhere } from "../registry/gc/collect-everywhere.ts";
import { Purge } from "../registry/gc/purge.ts";
import { ListConflicts } from "../registry/lists/list-conflicts.ts";
import { ListDigests } from "../registry/lists/list-digests.ts";
import { ListHistory } from "../registry/lists/list-history.ts";
import { ListReferrers } from "../registry/lists/list-referrers.ts";
import { ListRepositories } from "../registry/lists/list-repositories.ts";
import { ListTagStates } from "../registry/lists/list-tag-states.ts";
import { ListTags } from "../registry/lists/list-tags.ts";
import { DeleteAsSeen } from "../registry/manifests/delete-as-seen.ts";
import { DeleteManifest } from "../registry/manifests/delete-manifest.ts";
import { DeleteRepository } from "../registry/manifests/delete-repository.ts";
import { PullManifest } from "../registry/manifests/pull-manifest.ts";
import { PushManifest } from "../registry/manifests/push-manifest.ts";
import { RepeatedPush } from "../registry/manifests/repeated-push.ts";
import { RollbackTag } from "../registry/manifests/rollback-tag.ts";
import { ApplyPolicy } from "../registry/policy/apply-policy.ts";
import { expectPushable } from "../registry/policy/cached-names.ts";
import { ListQuotas } from "../registry/policy/list-quotas.ts";
import { PlanExports } from "../registry/policy/plan-exports.ts";
import { PolicyAlerts } from "../registry/policy/policy-alerts.ts";
import { PolicyHistory } from "../registry/policy/policy-history.ts";
import { RuleCoverage } from "../registry/policy/rule-coverage.ts";
import { REFUSE_DELETE } from "../registry/refuse-delete.ts";
import { PullGate } from "../registry/security/gate/pull-gate.ts";
import { SearchVulnerabilities } from "../registry/security/search/search-vulnerabilities.ts";
import { ListDeleted } from "../registry/undelete/list-deleted.ts";
import { Undelete } from "../registry/undelete/undelete.ts";
import { UndeleteRepository } from "../registry/undelete/undelete-repository.ts";
import { LayerReads } from "../registry/upstreams/layer-reads.ts";
import { DatedTags } from "../storage/reader/dated-tags.ts";
import { ManifestVersions } from "../storage/reader/manifest-versions.ts";
import type { Parts } from "./parts.ts";

/**
 * Everything that a client can ask of a node. Most are a class with one method, `run`; the most frequent reads also
 * have `getCached`, which answers without waiting or not at all.
 */
export type Operations = Readonly<ReturnType<typeof createOperations>>;

export function createOperations(parts: Parts) {
  const { runtime, storage, members, transfers, pushes, quotas, askPeers, fetchAhead, accounts, isRescue } = parts;
  const { core, policy, pulls, probeMiss, upstreamCache, upstreamAccess, clusterView } = parts;
  const { metadata, reader, blobs, unnamed } = storage;
  const { residency, cachedBlobs } = transfers;
  const { gate } = parts.security;
  const expectUploadable = (repo: RepositoryName): void => {
    expectPushable(policy.current(), repo);
    residency.expectAllowed(repo);
  };
  const names = { expectAllowed: expectUploadable };
  const uploads = allowedUploads(pushes.track(storage.uploads), { names, unnamed, quotas });
  const rows = metadata.rowSource();
  const held = new HeldBlobs({ rows, lost: blobs.lost });
  const pullGate = new PullGate({ gate, reader, accounts, isRescue });
  const pullBlob = new PullBlob({
    ...runtime,
    ...storage,
    ...transfers,
    policy,
    gate: pullGate,
    rules: gate,
    held,
    outcomes: parts.outcomes,
    fetchAhead,
    layerReads: new LayerReads(core),
  });
  const sources = { reader, rows, probeMiss, upstreamCache, upstreamAccess, policy: policyForReads(parts) };
  return {
    pullManifest: new PullManifest({ ...runtime, ...sources, pulls, fetchAhead, gate: pullGate, warnings: gate }),
    repeatedPush: new RepeatedPush({
      ...core,
      policy: sources.policy,
      images: parts.feed.images,
      placement: parts.placement,
      pulls,
    }),
    ...imageWrites(parts),

    headBlob: new HeadBlob({ cachedBlobs, reader, held, blobs, pushes, policy, residency, askPeers }),
    pullBlob,
    pushBlob: new PushBlob({ uploads }),
    mountBlob: new MountBlob({ ...storage, policy, residency, gate, pushes, quotas, askPeers, ...parts.earlyCopy }),
    uploads,
    /** For requests that this node only forwards. Operations check the policy themselves. */
    residency,
    /** For the names of upstreams. */
    policy,
    locateUpload: new LocateUpload({ ...runtime, ...members, self: metadata.self.node }),

    ...listings(parts),
    inspectImage: new InspectImage({ ...runtime, reader, pullBlob, gate }),
    overrule: parts.overrule,

    /** Runs before a read whose client has seen something elsewhere. */
    awaitVersion: new AwaitVersion({ ...runtime, metadata }),
    /** Runs before a read whose client limits how old the answer may be. */
    awaitFreshness: new AwaitFreshness({ ...runtime, metadata, clusterView }),
    /** Finds the nodes to forward a read to when either wait was in vain. */
    nodesAhead: new NodesAhead(members),
    spreadChanges: new SpreadChanges(core),
    locateMember: new LocateMember({ ...members, clusterView }),

    ...edgeOperations(parts),
    ...clusterOperations(parts),

    accounts,
    manageAccounts: new ManageAccounts({ ...runtime, metadata, accounts }),
    manageGroups: new ManageGroups({ metadata, accounts }),
    manageTeamRobots: new ManageTeamRobots({ ...runtime, metadata, accounts }),
    changeRights: new ChangeRights({ metadata, accounts }),

    ...policyOperations(parts),
  };
}

/** The operations of a hub on its edges. */
function edgeOperations({ core, accounts, pulls, clusterView, edgeTable, edgeExchange }: Parts) {
  const edges = { ...core, accounts, edgeTable, edgeExchange };
  return {
    acceptEdgeReport: new AcceptEdgeReport({ ...edges, pulls }),
    manageEdges: new ManageEdges(edges),
    /** From memory, because the cluster's status must not wait for the members. */
    knownEdges: () => describeEdges(edgeTable.all(), core.clock.wallMs()),
    waitForEdges: new WaitForEdges({ ...edges, clusterView }),
  };
}

/** The operations that report on the nodes and look after them. */
function clusterOperations(parts: Parts) {
  const { config, runtime, storage, members, core, accounts, gc, clusterView, startCatchUp, departures } = parts;
  const listUnapplied = new ListUnapplied(storage);
  return {
    describeCluster: new DescribeCluster({ view: clusterView }),
    events: parts.events,
    workers: runtime.workers,
    outcomes: parts.outcomes,
    watchOutcomes: parts.watchOutcomes,
    gc,
    unfinished: parts.unfinished,
    collectEverywhere: new CollectEverywhere({ ...runtime, ...members, gc }),
    purge: config.refuseDeletes ? REFUSE_DELETE : new Purge({ ...core, accounts, gc }),
    describeScrub: new DescribeScrub({ ...storage, scrubBlobs: parts.scrubBlobs }),
    describeFreshness: new DescribeFreshness({ clusterView, startCatchUp, listUnapplied }),
    releaseOrigin: new ReleaseOrigin(storage),
    listUnapplied,
    /** How far nodes are behind each other, and how far images have been replicated; asks all nodes at each call. */
    clusterView,
    /** Whether all nodes hold the same; asks all of them, within the time that the client allows. */
    verifyState: parts.verifyState,
    backups: parts.backups,
    placement: parts.placement,
    copies: parts.copies,
    drain: parts.drain,
    isolation: parts.isolation,
    hubUpstreams: parts.hubUpstreams,
    refusedPulls: new RefusedPulls({ ...members, lists: storage.lists, policy: parts.policy, drain: parts.drain }),
    newNode: parts.newNode,
    changeMember: new ChangeMember({ ...members, accounts, departures }),
    departures,
    /** Why the node may refuse clients' writes. */
    restrictions: {
      isRescue: parts.isRescue,
      isReadOnly: config.readOnly,
      hubUrl: config.follow?.url,
      hasAccounts: config.auth !== undefined,
    },
  };
}

/** The operations on the policy and on what its rules call for: retention, quotas, upstreams and scans. */
function policyOperations(parts: Parts) {
  const { config, runtime, storage, policy, core, accounts, placement, pushedImages, clusterView } = parts;
  const { retention, quotas, pulls, vulnerabilityIndex } = parts;
  const { describeScan, requestScan, planGate } = parts.security;
  return {
    retention,
    quotas,
    pushedImages,
    describeUpstreams: new DescribeUpstreams({ ...runtime, policy, clusterView }),
    describeSync: new DescribeSync({ policy, clusterView, sync: parts.sync, self: storage.metadata.self }),
    policyAlerts: new PolicyAlerts({ config, policy, accounts, placement }),
    policyHistory: new PolicyHistory(storage),
    applyPolicy: new ApplyPolicy({ ...core, accounts, pushedImages }),
    ruleCoverage: new RuleCoverage({ ...runtime, ...storage }),
    describeScan,
    requestScan,
    planGate,
    planFollow: new PlanFollow({ ...core, upstreamAccess: parts.upstreamAccess }),
    planExports: new PlanExports({ ...parts.ports, ...storage, transfers: parts.transfers, images: parts.feed.images }),
    searchVulnerabilities: new SearchVulnerabilities({ ...core, pulls, vulnerabilityIndex, clusterView }),
  };
}

/** For the reads that may ask an upstream. A node in rescue mode asks none, and answers only from what it holds. */
function policyForReads({ isRescue, policy }: Parts) {
  return isRescue ? { current: () => DEFAULT_POLICY } : policy;
}

/** The operations that change which images a repository has. */
function imageWrites(parts: Parts) {
  const { members, policy, core, signatures, quotas, placement, askPeers, probeMiss, fetchContent } = parts;
  const { refuseDeletes, allowSparse } = parts.config;
  const { metadata } = parts.storage;
  const writing = { ...core, quotas, placement, askPeers, residency: parts.transfers.residency };
  const pushManifest = new PushManifest({ ...writing, signatures, probeMiss, members, allowSparse });
  const deleteManifest = refuseDeletes
    ? REFUSE_DELETE
    : new DeleteManifest({ signatures, policy, metadata, probeMiss });
  const restoring = { ...writing, fetchContent, pushManifest };
  return {
    pushManifest,
    rollbackTag: new RollbackTag({ ...core, pushManifest, gate: parts.security.gate }),
    undelete: new Undelete(restoring),
    undeleteRepository: new UndeleteRepository(restoring),
    listDeleted: new ListDeleted(restoring),
    deleteRepository: refuseDeletes ? REFUSE_DELETE : new DeleteRepository(core),
    deleteManifest,
    deleteAsSeen: new DeleteAsSeen({ ...core, deleteManifest, reader: metadata.reader }),
    deleteBlob: refuseDeletes ? REFUSE_DELETE : new DeleteBlob({ signatures, policy, metadata, askPeers }),
  };
}

function listings(parts: Parts) {
  const { runtime, storage, members, security, pulls, quotas, upstreamCache } = parts;
  const { metadata, reader, lists } = storage;
  const policy = policyForReads(parts);
  const datedTags = new DatedTags(metadata.rowSource(), lists);
  const manifestVersions = new ManifestVersions(metadata.rowSource());
  return {
    listTags: new ListTags({ reader, lists, policy, upstreamCache }),
    listTagStates: new ListTagStates({ ...runtime, ...members, reader, lists, pulls }),
    listDigests: new ListDigests({ ...runtime, reader, lists, datedTags, manifestVersions, policy, upstreamCache }),
    listReferrers: new ListReferrers({ reader, lists, policy, upstreamCache }),
    listRepositories: new ListRepositories({ lists }),
    manifestTags: reader,
    search: new Search({ reader, lists }),
    catalog: new Catalog({
      ...runtime,
      lists,
      totals: new CountedTotals({ ...runtime, metadata }),
      pulls: new RepositoryPulls({ ...runtime, ...members, pulls }),
    }),
    untaggedImages: new UntaggedImages({ metadata }),
    sortedTags: new SortedTags({ ...runtime, ...members, reader, pulls, datedTags }),
    summarizeScan: new SummarizeScan({ ...runtime, describeScan: security.describeScan }),
    listQuotas: new ListQuotas({ policy: parts.policy, quotas, lists }),
    listHistory: new ListHistory({ reader }),
    listConflicts: new ListConflicts({ reader }),
  };
}
