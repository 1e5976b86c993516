import type { NodeIdentity } from "../../shared/cluster/identity.ts";
import type { NodeConfig } from "../../shared/config/config.ts";
import type { RepositoryName } from "../../shared/oci/reference.ts";
import { DEFAULT_POLICY, type PolicyView } from "../../shared/policy/policy.ts";
import type { Accounts } from "../cluster/accounts.ts";
import type { VerifyState } from "../cluster/anti-entropy/verify-state.ts";
import type { Copies } from "../cluster/census/copies.ts";
import type { Events } from "../cluster/events/events.ts";
import type { Collector } from "../cluster/gc/collector.ts";
import type { ScrubBlobs } from "../cluster/health/scrub-blobs.ts";
import type { StartCatchUp } from "../cluster/health/start-catch-up.ts";
import type { Departures } from "../cluster/leaving/departures.ts";
import type { PushesUnderWay } from "../cluster/leaving/pushes-under-way.ts";
import type { Drain } from "../cluster/membership/drain.ts";
import type { Membership } from "../cluster/membership/membership.ts";
import type { PeerDirectory } from "../cluster/membership/peer-directory.ts";
import type { Placement } from "../cluster/placement/placement.ts";
import type { PullRecorder } from "../cluster/pulls/pull-recorder.ts";
import type { FetchContent } from "../cluster/replication/fetch-content.ts";
import type { NewNode } from "../cluster/replication/new-node.ts";
import type { ProbeMiss } from "../cluster/replication/probe-miss.ts";
import type { Retention } from "../cluster/retention/retention.ts";
import type { Workers } from "../cluster/runtime/worker.ts";
import type { VulnerabilityIndex } from "../cluster/scanning/vulnerability-index.ts";
import type { ClusterView } from "../cluster/status/cluster-view.ts";
import type { Transfers } from "../cluster/transfer/transfers.ts";
import type { UnfinishedUploads } from "../cluster/uploads/unfinished-uploads.ts";
import type { UnnamedBlobs } from "../cluster/uploads/unnamed-blobs.ts";
import type { UpstreamAccess } from "../cluster/upstreams/upstream-access.ts";
import type { Clock } from "../ports/clock.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import type { Timers } from "../ports/timers.ts";
import type { Blobs } from "../storage/blobs/blobs.ts";
import type { Metadata } from "../storage/metadata/metadata.ts";
import { DatedTags } from "../storage/reader/dated-tags.ts";
import type { MetadataReader } from "../storage/reader/metadata-reader.ts";
import type { Store } from "../storage/rows/view.ts";
import type { Uploads } from "../storage/uploads/uploads.ts";
import { ChangeRights } from "./accounts/change-rights.ts";
import { ManageAccounts } from "./accounts/manage-accounts.ts";
import { ManageGroups } from "./accounts/manage-groups.ts";
import { ManageTeamRobots } from "./accounts/manage-team-robots.ts";
import type { Backups } from "./backup/backups.ts";
import { allowedUploads, type UploadSessions } from "./blobs/allowed-uploads.ts";
import { DeleteBlob } from "./blobs/delete-blob.ts";
import { HeadBlob } from "./blobs/head-blob.ts";
import { HeldBlobs } from "./blobs/held-blobs.ts";
import { LocateUpload } from "./blobs/locate-upload.ts";
import { MountBlob } from "./blobs/mount-blob.ts";
import { PullBlob } from "./blobs/pull-blob.ts";
import { PushBlob } from "./blobs/push-blob.ts";
import { InspectImage } from "./browse/inspect-image.ts";
import { Search } from "./browse/search.ts";
import { SortedTags } from "./browse/sorted-tags.ts";
import { SummarizeScan } from "./browse/summarize-scan.ts";
import { ChangeMember } from "./cluster/change-member.ts";
import { DescribeCluster } from "./cluster/describe-cluster.ts";
import { DescribeFreshness } from "./cluster/describe-freshness.ts";
import { DescribeScrub } from "./cluster/describe-scrub.ts";
import { DescribeUpstreams } from "./cluster/describe-upstreams.ts";
import { ListUnapplied } from "./cluster/list-unapplied.ts";
import { LocateMember } from "./cluster/locate-member.ts";
import { ReleaseOrigin } from "./cluster/release-origin.ts";
import type { AskPeers } from "./consistency/ask-peers.ts";
import { AwaitFreshness } from "./consistency/await-freshness.ts";
import { AwaitVersion } from "./consistency/await-version.ts";
import { NodesAhead } from "./consistency/nodes-ahead.ts";
import { SpreadChanges } from "./consistency/spread-changes.ts";
import type { FetchAhead } from "./fetch-ahead/fetch-ahead.ts";
import { CollectEverywhere } from "./gc/collect-everywhere.ts";
import { Purge } from "./gc/purge.ts";
import { ListConflicts } from "./lists/list-conflicts.ts";
import { ListHistory } from "./lists/list-history.ts";
import { ListReferrers } from "./lists/list-referrers.ts";
import { ListRepositories } from "./lists/list-repositories.ts";
import { ListTagStates } from "./lists/list-tag-states.ts";
import { ListTags } from "./lists/list-tags.ts";
import { DeleteAsSeen } from "./manifests/delete-as-seen.ts";
import { DeleteManifest } from "./manifests/delete-manifest.ts";
import { DeleteRepository } from "./manifests/delete-repository.ts";
import { PullManifest } from "./manifests/pull-manifest.ts";
import { PushManifest } from "./manifests/push-manifest.ts";
import { RepeatedPush } from "./manifests/repeated-push.ts";
import { RollbackTag } from "./manifests/rollback-tag.ts";
import type { OverruleDeletes } from "./overrule/overrule-deletes.ts";
import { ApplyPolicy } from "./policy/apply-policy.ts";
import { expectPushable } from "./policy/cached-names.ts";
import { ListQuotas } from "./policy/list-quotas.ts";
import { PolicyAlerts } from "./policy/policy-alerts.ts";
import { PolicyHistory } from "./policy/policy-history.ts";
import type { PushedImages } from "./policy/pushed-images.ts";
import type { Quotas } from "./policy/quotas.ts";
import { RuleCoverage } from "./policy/rule-coverage.ts";
import type { SignatureGuard } from "./policy/signature-guard.ts";
import { REFUSE_DELETE } from "./refuse-delete.ts";
import { PullGate } from "./security/gate/pull-gate.ts";
import { SearchVulnerabilities } from "./security/search/search-vulnerabilities.ts";
import type { Security } from "./security/security.ts";
import { ListDeleted } from "./undelete/list-deleted.ts";
import { Undelete } from "./undelete/undelete.ts";
import { UndeleteRepository } from "./undelete/undelete-repository.ts";
import type { UpstreamCache } from "./upstreams/upstream-cache.ts";

/**
 * Everything that a client can ask of a node. Most are a class with one method, `run`; the most frequent reads also
 * have `getCached`, which answers without waiting or not at all.
 */
export type Operations = {
  readonly newNode: Pick<NewNode, "isNew" | "awaitCatchUp">;
  /** Whether the node only serves reads, for `serve --rescue`. */
  readonly isRescue: boolean;
  readonly pullManifest: PullManifest;
  readonly pushManifest: PushManifest;
  readonly repeatedPush: RepeatedPush;
  readonly rollbackTag: RollbackTag;
  readonly undelete: Undelete;
  readonly undeleteRepository: UndeleteRepository;
  readonly listDeleted: ListDeleted;
  readonly deleteRepository: Pick<DeleteRepository, "run">;
  readonly deleteAsSeen: DeleteAsSeen;
  readonly deleteManifest: Pick<DeleteManifest, "run">;

  readonly headBlob: HeadBlob;
  readonly pullBlob: PullBlob;
  readonly pushBlob: PushBlob;
  readonly mountBlob: MountBlob;
  readonly deleteBlob: Pick<DeleteBlob, "run">;
  readonly uploads: UploadSessions;
  /** For requests that this node only forwards. Operations check the policy themselves. */
  readonly residency: Pick<Transfers["residency"], "expectAllowed">;
  readonly locateUpload: LocateUpload;
  /** For the names of upstreams. */
  readonly policy: Pick<PolicyView, "current">;

  readonly listTags: ListTags;
  readonly listTagStates: ListTagStates;
  readonly listReferrers: ListReferrers;
  readonly listRepositories: ListRepositories;
  readonly manifestTags: Pick<MetadataReader, "tagsAt">;
  readonly search: Search;
  readonly sortedTags: SortedTags;
  readonly summarizeScan: SummarizeScan;
  readonly listQuotas: ListQuotas;
  readonly inspectImage: InspectImage;
  readonly listHistory: ListHistory;
  readonly listConflicts: ListConflicts;
  readonly overrule: Pick<OverruleDeletes, "hasPending" | "settle">;

  /** Runs before a read whose client has seen something elsewhere. */
  readonly awaitVersion: AwaitVersion;
  /** Runs before a read whose client limits how old the answer may be. */
  readonly awaitFreshness: AwaitFreshness;
  /** Finds the nodes to forward a read to when either wait was in vain. */
  readonly nodesAhead: NodesAhead;
  readonly spreadChanges: SpreadChanges;
  readonly locateMember: LocateMember;

  readonly describeCluster: DescribeCluster;
  readonly events: Pick<Events, "stream" | "webhooks">;
  readonly workers: Pick<Workers, "isStarted" | "status">;
  readonly gc: Collector;
  readonly unfinished: Pick<UnfinishedUploads, "total">;
  readonly collectEverywhere: CollectEverywhere;
  readonly purge: Pick<Purge, "run">;
  readonly describeScrub: DescribeScrub;
  readonly describeFreshness: DescribeFreshness;
  readonly releaseOrigin: ReleaseOrigin;
  readonly listUnapplied: ListUnapplied;
  /** How far nodes are behind each other, and how far images have been replicated; asks all nodes at each call. */
  readonly clusterView: Pick<ClusterView, "members" | "lag" | "unheard" | "replication" | "wait" | "stalenessMs">;
  /** Whether all nodes hold the same; asks all of them, within the time that the client allows. */
  readonly verifyState: Pick<VerifyState, "run">;
  readonly changeMember: ChangeMember;
  readonly departures: Pick<Departures, "isLeaving">;

  readonly accounts: Accounts;
  readonly manageAccounts: ManageAccounts;
  readonly manageGroups: ManageGroups;
  readonly manageTeamRobots: ManageTeamRobots;
  readonly changeRights: ChangeRights;
  readonly drain: Drain;
  readonly backups: Backups;
  readonly placement: Pick<Placement, "awaitWriteConcern" | "map" | "upgradeState">;
  readonly copies: Copies;

  readonly applyPolicy: ApplyPolicy;
  readonly ruleCoverage: RuleCoverage;
  readonly retention: Pick<Retention, "run" | "plan">;
  readonly quotas: Pick<Quotas, "usage">;
  readonly policyAlerts: PolicyAlerts;
  readonly pushedImages: Pick<PushedImages, "list">;
  readonly describeUpstreams: DescribeUpstreams;
  readonly policyHistory: PolicyHistory;

  readonly describeScan: Security["describeScan"];
  readonly requestScan: Security["requestScan"];
  readonly planGate: Security["planGate"];
  readonly searchVulnerabilities: SearchVulnerabilities;
};

export type OperationsDeps = {
  readonly isRescue: boolean;
  readonly accounts: Accounts;
  readonly metadata: Metadata;
  readonly blobs: Blobs;
  readonly uploads: Uploads;
  readonly pushes: PushesUnderWay;
  readonly unnamed: UnnamedBlobs;
  readonly unfinished: UnfinishedUploads;
  readonly departures: Departures;
  readonly backups: Backups;
  readonly transfers: Transfers;
  readonly fetchAhead: FetchAhead;
  readonly events: Events;
  readonly workers: Workers;
  readonly gc: Collector;
  readonly scrubBlobs: ScrubBlobs;
  readonly askPeers: AskPeers;
  readonly overrule: OverruleDeletes;
  readonly fetchContent: FetchContent;
  readonly probeMiss: ProbeMiss;
  readonly directory: PeerDirectory;
  readonly clusterView: ClusterView;
  readonly verifyState: VerifyState;
  readonly membership: Membership;
  readonly drain: Drain;
  readonly startCatchUp: StartCatchUp;
  readonly newNode: NewNode;
  readonly placement: Placement;
  readonly copies: Copies;
  readonly config: Pick<NodeConfig, "webhooks">;
  readonly policy: PolicyView;
  readonly retention: Retention;
  readonly pulls: PullRecorder;
  readonly pushedImages: PushedImages;
  readonly quotas: Quotas;
  readonly security: Security;
  readonly vulnerabilityIndex: VulnerabilityIndex;
  readonly signatures: SignatureGuard;
  readonly upstreamAccess: UpstreamAccess;
  readonly upstreamCache: UpstreamCache;
  readonly store: Store;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly telemetry: Telemetry;
  readonly refuseDeletes: boolean;
  readonly allowSparse: boolean;
};

export function createOperations(deps: OperationsDeps): Operations {
  const { metadata, blobs, askPeers, directory, clusterView, verifyState } = deps;
  const { membership, pushes, timers, refuseDeletes } = deps;
  const { fetchBlob, fetchRange, residency, cachedBlobs } = deps.transfers;
  const expectUploadable = (repo: RepositoryName): void => {
    expectPushable(deps.policy.current(), repo);
    residency.expectAllowed(repo);
  };
  const names = { expectAllowed: expectUploadable };
  const uploads = allowedUploads(pushes.track(deps.uploads), { ...deps, names });
  const { reader } = metadata;
  const self: NodeIdentity = metadata.self;
  const rows = metadata.rowSource();
  const held = new HeldBlobs({ rows, lost: blobs.lost });
  const { gate } = deps.security;
  const pullGate = new PullGate({ gate, reader, accounts: deps.accounts, isRescue: deps.isRescue });
  const sources = { fetchBlob, fetchRange, residency, cachedBlobs };
  const pullBlob = new PullBlob({ ...deps, ...sources, gate: pullGate, reader, held });
  return {
    pullManifest: new PullManifest({ ...readDeps(deps), gate: pullGate, warnings: gate, reader, rows }),
    ...imageWrites(deps, askPeers),

    headBlob: new HeadBlob({ cachedBlobs, reader, held, blobs, pushes, residency, askPeers }),
    pullBlob,
    pushBlob: new PushBlob({ uploads }),
    mountBlob: new MountBlob({ ...deps, gate, residency }),
    uploads,
    residency,
    policy: deps.policy,
    locateUpload: new LocateUpload({ self: self.node, directory, membership, timers }),

    ...listings(deps),
    inspectImage: new InspectImage({ reader, pullBlob, gate, timers }),
    overrule: deps.overrule,

    awaitVersion: new AwaitVersion({ metadata, timers }),
    awaitFreshness: new AwaitFreshness({ clusterView, metadata, timers }),
    nodesAhead: new NodesAhead({ directory }),
    spreadChanges: new SpreadChanges(deps),
    locateMember: new LocateMember(deps),

    describeCluster: new DescribeCluster({ view: clusterView }),
    events: deps.events,
    workers: deps.workers,
    gc: deps.gc,
    unfinished: deps.unfinished,
    collectEverywhere: new CollectEverywhere(deps),
    purge: refuseDeletes ? REFUSE_DELETE : new Purge(deps),
    describeScrub: new DescribeScrub(deps),
    describeFreshness: new DescribeFreshness({ ...deps, listUnapplied: new ListUnapplied({ metadata }) }),
    releaseOrigin: new ReleaseOrigin({ metadata }),
    listUnapplied: new ListUnapplied({ metadata }),
    clusterView,
    verifyState,
    backups: deps.backups,
    placement: deps.placement,
    copies: deps.copies,
    drain: deps.drain,
    newNode: deps.newNode,
    changeMember: new ChangeMember(deps),
    departures: deps.departures,

    isRescue: deps.isRescue,
    accounts: deps.accounts,
    manageAccounts: new ManageAccounts(deps),
    manageGroups: new ManageGroups(deps),
    manageTeamRobots: new ManageTeamRobots(deps),
    changeRights: new ChangeRights(deps),

    ...policyOperations(deps),
    ...securityOperations(deps),
  };
}

function policyOperations(deps: OperationsDeps) {
  const { retention, quotas, pushedImages, metadata } = deps;
  return {
    retention,
    quotas,
    pushedImages,
    describeUpstreams: new DescribeUpstreams(deps),
    policyAlerts: new PolicyAlerts(deps),
    policyHistory: new PolicyHistory({ reader: metadata.reader }),
    applyPolicy: new ApplyPolicy(deps),
    ruleCoverage: new RuleCoverage(deps),
  };
}

function securityOperations(deps: OperationsDeps) {
  const { describeScan, requestScan, planGate } = deps.security;
  return { describeScan, requestScan, planGate, searchVulnerabilities: new SearchVulnerabilities(deps) };
}

/** For the reads that may ask an upstream. A node in rescue mode asks none, and answers only from what it holds. */
function readDeps(deps: OperationsDeps) {
  return deps.isRescue ? { ...deps, policy: { current: () => DEFAULT_POLICY } } : deps;
}

function imageWrites(deps: OperationsDeps, askPeers: AskPeers) {
  const { metadata, policy, probeMiss, directory, membership, transfers, signatures, refuseDeletes } = deps;
  const { reader } = metadata;
  const { residency } = transfers;
  const sparse = deps.allowSparse ? { directory, membership } : undefined;
  const pushManifest = new PushManifest({ ...deps, signatures, residency, askPeers, sparse });
  const deleteManifest = refuseDeletes
    ? REFUSE_DELETE
    : new DeleteManifest({ signatures, policy, metadata, probeMiss });
  const restoring = { ...deps, residency, askPeers, pushManifest };
  return {
    pushManifest,
    rollbackTag: new RollbackTag({ ...deps, reader, policy, pushManifest }),
    undelete: new Undelete(restoring),
    undeleteRepository: new UndeleteRepository(restoring),
    listDeleted: new ListDeleted(restoring),
    deleteRepository: refuseDeletes ? REFUSE_DELETE : new DeleteRepository(deps),
    deleteManifest,
    deleteAsSeen: new DeleteAsSeen({ ...deps, deleteManifest }),
    deleteBlob: refuseDeletes ? REFUSE_DELETE : new DeleteBlob({ signatures, policy, metadata, askPeers }),
  };
}

/** The lists, and `repeatedPush`, which shares their cache of tags. */
function listings(deps: OperationsDeps) {
  const { metadata, security, timers } = deps;
  const { reader, lists } = metadata;
  const datedTags = new DatedTags(metadata.rowSource(), lists);
  return {
    repeatedPush: new RepeatedPush({ ...readDeps(deps), datedTags }),
    listTags: new ListTags({ ...readDeps(deps), reader, lists }),
    listTagStates: new ListTagStates({ ...deps, reader, lists }),
    listReferrers: new ListReferrers({ ...readDeps(deps), reader, lists }),
    listRepositories: new ListRepositories({ lists }),
    manifestTags: reader,
    search: new Search({ reader, lists }),
    sortedTags: new SortedTags({ ...deps, reader, datedTags }),
    summarizeScan: new SummarizeScan({ describeScan: security.describeScan, timers }),
    listQuotas: new ListQuotas({ ...deps, lists }),
    listHistory: new ListHistory({ reader }),
    listConflicts: new ListConflicts({ reader }),
  };
}
