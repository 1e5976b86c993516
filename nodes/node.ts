/**
 * Builds one regional node. Production and the simulator both call `createNode` and differ only in the ports and
 * tunables that they pass. One function builds each tier, and returns its parts together with those below it.
 */

import type { NodeConfig } from "../shared/config/config.ts";
import { PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN } from "../shared/limits.ts";
import { VERSION } from "../shared/version.ts";
import { Enforcement } from "./cluster/accounts/enforcement.ts";
import { Accounts } from "./cluster/accounts.ts";
import { Strangers } from "./cluster/admission/strangers.ts";
import { AntiEntropy } from "./cluster/anti-entropy/anti-entropy.ts";
import { VerifyState } from "./cluster/anti-entropy/verify-state.ts";
import { Copies } from "./cluster/census/copies.ts";
import { createEarlyCopy } from "./cluster/early-copy/early-copy.ts";
import type { FollowThreshold } from "./cluster/early-copy/offer-uploads.ts";
import { Events } from "./cluster/events/events.ts";
import { addExpiryWorkers } from "./cluster/expiry/expiry-workers.ts";
import { Collector } from "./cluster/gc/collector.ts";
import { type Health, healthChecks, RESCUE_CHECK, trafficChecks } from "./cluster/health/health-checks.ts";
import { ScrubBlobs } from "./cluster/health/scrub-blobs.ts";
import { StartCatchUp } from "./cluster/health/start-catch-up.ts";
import { WatchClock } from "./cluster/health/watch-clock.ts";
import { DISK_WATCH_MS, WatchDisk } from "./cluster/health/watch-disk.ts";
import { WatchImpairments } from "./cluster/health/watch-impairments.ts";
import { WatchParked } from "./cluster/health/watch-parked.ts";
import { ImageFeed } from "./cluster/images/image-feed.ts";
import { Departures } from "./cluster/leaving/departures.ts";
import { PushesUnderWay } from "./cluster/leaving/pushes-under-way.ts";
import { Drain } from "./cluster/membership/drain.ts";
import { Membership } from "./cluster/membership/membership.ts";
import { PeerDirectory } from "./cluster/membership/peer-directory.ts";
import { discoverSeeds } from "./cluster/membership/seed-discovery.ts";
import { openUpgradeState } from "./cluster/membership/upgrade-state.ts";
import { warnOfSharedRegistry } from "./cluster/membership/warn-of-shared-registry.ts";
import { createPeerService } from "./cluster/peer-service.ts";
import { Placement } from "./cluster/placement/placement.ts";
import { openPolicyView } from "./cluster/policy/current-policy.ts";
import { announcePolicy, guardPolicy } from "./cluster/policy/guard-policy.ts";
import { PullRecorder } from "./cluster/pulls/pull-recorder.ts";
import { CopyHistories } from "./cluster/replication/copy-histories.ts";
import { FetchContent } from "./cluster/replication/fetch-content.ts";
import { guardSolo } from "./cluster/replication/guard-solo.ts";
import { NewNode } from "./cluster/replication/new-node.ts";
import { ProbeMiss } from "./cluster/replication/probe-miss.ts";
import { Replicate } from "./cluster/replication/replicate.ts";
import { RollbackCheck } from "./cluster/replication/rollback-check.ts";
import { Retention } from "./cluster/retention/retention.ts";
import { Workers } from "./cluster/runtime/worker.ts";
import { BlobContent } from "./cluster/scanning/blob-content.ts";
import { VulnerabilityIndex } from "./cluster/scanning/vulnerability-index.ts";
import { ClusterView } from "./cluster/status/cluster-view.ts";
import { createTransfers } from "./cluster/transfer/transfers.ts";
import { UnfinishedUploads } from "./cluster/uploads/unfinished-uploads.ts";
import { UnnamedBlobs } from "./cluster/uploads/unnamed-blobs.ts";
import { UpstreamAccess } from "./cluster/upstreams/upstream-access.ts";
import type { NodeInfo, PeerService } from "./ports/peers.ts";
import type { Ports } from "./ports/ports.ts";
import { Backups } from "./registry/backup/backups.ts";
import { allowedUploads } from "./registry/blobs/allowed-uploads.ts";
import { PushBlob } from "./registry/blobs/push-blob.ts";
import { AskPeers } from "./registry/consistency/ask-peers.ts";
import { FetchAhead } from "./registry/fetch-ahead/fetch-ahead.ts";
import { createOperations, type Operations } from "./registry/operations.ts";
import { OverruleDeletes } from "./registry/overrule/overrule-deletes.ts";
import { PushedImages } from "./registry/policy/pushed-images.ts";
import { Quotas } from "./registry/policy/quotas.ts";
import { SignatureGuard } from "./registry/policy/signature-guard.ts";
import { Security } from "./registry/security/security.ts";
import { UpstreamCache } from "./registry/upstreams/upstream-cache.ts";
import { Blobs } from "./storage/blobs/blobs.ts";
import { Metadata, type MetadataDeps } from "./storage/metadata/metadata.ts";
import { StoredView } from "./storage/rows/view.ts";
import { Uploads } from "./storage/uploads/uploads.ts";

/** The kv port of production, a journal in front of a store. The simulator opens it on simulated files. */
export type { RecoveryReport } from "./storage/kv/journal-recovery.ts";
export { JournaledKv } from "./storage/kv/journaled-kv.ts";

export type { Health };

export type Node = {
  /** What the node tells others about itself. Its origin may change once, early: see `cluster/replication/rollback-check.ts`. */
  readonly self: NodeInfo;
  readonly operations: Operations;
  /** Answers the calls of other nodes. */
  readonly peerService: PeerService;
  readonly health: () => Health;
  /** The right to write, for work that the process does on the same disk beside the node. */
  readonly writes: Pick<Metadata, "fence" | "fenceReason">;
  /** Runs the periodic part of that work. */
  readonly workers: Pick<Workers, "every">;
  readonly isEvicted: Membership["isEvicted"];
  /** Starts to look for the other nodes, and the rest of the background work. Requests may come before and after. */
  readonly start: () => void;
  /** Tells impaired members that they should keep their clients. */
  readonly announceStop: () => void;
  /** Resolves when no push needs this node any more, or after `graceMs`, which is `shutdownGrace` by default. */
  readonly finishPushes: (graceMs?: number) => Promise<void>;
  /**
   * Ends the background work, then the work with the disk and the store, and closes the store. The caller must have
   * stopped taking requests before. Uploads under way can be resumed after the next start.
   */
  readonly stop: () => Promise<void>;
};

/** With `isRescue` the node only serves what it has: see `server/rescue.ts`. */
export type RunConfig = NodeConfig & { readonly isRescue?: boolean };

/** Where others reach the node: `registry` is a URL, `peer` is `host:port`. */
export type Advertised = { readonly registry: string; readonly peer: string };

/**
 * Sizes that production takes from `shared/limits.ts` and a simulation draws at random, so that rare paths become
 * common; and `protocol` and `read`, which decodes changes: with them a simulation runs nodes of other versions.
 */
export type Tunables = Pick<MetadataDeps, "opLogOpsMax" | "read"> & {
  readonly protocol?: NodeInfo["protocol"];
  readonly blobInlineBytesMax?: number;
  readonly auditPeriodMs?: number;
  readonly evictionWindow?: number;
  readonly windowScans?: number;
  readonly followThreshold?: FollowThreshold;
  /** Makes a new data directory count as one from a release without policies. */
  readonly isUpgraded?: boolean;
};

const PROTOCOL = { min: PROTOCOL_VERSION_MIN, max: PROTOCOL_VERSION_MAX };

/** Opens the storage behind the ports and builds a node on it. @throws when the store cannot be opened or written. */
export async function createNode(
  config: RunConfig,
  advertise: Advertised,
  ports: Ports,
  tunables: Tunables = {},
): Promise<Node> {
  const storage = await openStorage(config, ports, tunables);
  const replication = await openReplication(storage, advertise, tunables);
  const cluster = await openCluster(replication);
  const parts = await openRegistry(cluster);
  const { isRescue, metadata, uploads, workers, policy, directory, membership, accounts, identity, self } = parts;
  const background = [parts.replicate, parts.rollbackCheck, workers, parts.fetchAhead, parts.fetchBlob];
  let isStarted = false;
  return {
    get self() {
      // Listeners keep this for good, so it leaves out what the policy asks of peers for now.
      return identity();
    },
    operations: createOperations({ ...parts, refuseDeletes: config.refuseDeletes, allowSparse: config.allowSparse }),
    health: () => ({
      isStarted,
      checks: isRescue ? [RESCUE_CHECK] : [...healthChecks(parts), ...accounts.checks()],
      catchUp: parts.startCatchUp.check(),
      traffic: trafficChecks(parts),
    }),
    peerService: accounts.guard(guardPolicy(guardSolo(createPeerService(parts), parts.newNode), policy, self())),
    writes: metadata,
    workers,
    isEvicted: (node) => membership.isEvicted(node),
    start: () => {
      isStarted = true;
      // Not earlier, because opening the parts records this start.
      if (isRescue) return metadata.fence(new Error("it was started with --rescue"), "info");
      for (const part of [directory, membership, ...background]) part.start();
    },
    announceStop: () => parts.impairments.noteStopping(),
    finishPushes: async (graceMs) => await parts.pushes.finished(undefined, graceMs),
    stop: async () => {
      isStarted = false;
      await Promise.all([...background, parts.upstreamCache, membership].map(async (part) => await part.stop()));
      await directory.stop();
      await uploads.close();
      await parts.blobs.close();
      await metadata.close();
    },
  };
}

/** Opens the storage. When it resolves, the node knows what earlier runs acknowledged. */
async function openStorage(config: RunConfig, ports: Ports, tunables: Tunables) {
  const { node, region, cluster, limits, gc, forceSolo, isRescue = false } = config;
  const { clock, timers, random, disk, blobStore, diskCache, kv, telemetry } = ports;
  const writeRate = { perSecond: limits.changesPerSecond, burst: limits.changesBurst };
  const store = { kv, clock, random, telemetry, writeRate, ...tunables };
  const metadata = await Metadata.open(store, { cluster, node, region });
  // Nobody will be asked whether the directory was restored, so it is treated as if it had been.
  if (forceSolo && !metadata.isNew) {
    const origin = await metadata.rotateOrigin(metadata.self.origin);
    telemetry.log("warn", "forceSolo is set: continuing under a new origin, as at every start until it is removed", {
      origin,
    });
  }
  const openedMs = clock.monotonicMs();
  const blobs = await Blobs.open({
    disk,
    blobStore,
    diskCache,
    metadata,
    clock,
    random,
    telemetry,
    graceMs: gc.graceMs,
    ...tunables,
  });
  const workers = new Workers(ports);
  if (diskCache !== undefined) workers.every(DISK_WATCH_MS, { name: "disk-cache", work: diskCache.trim });
  const compareBlobs = async (signal?: AbortSignal): Promise<"done"> => {
    await blobs.compare(signal);
    telemetry.log("info", "compared the blobs on disk with the metadata", {
      tookMs: Math.round(clock.monotonicMs() - openedMs),
      lost: blobs.lost.size,
      unnamed: blobs.orphaned.size,
    });
    return "done";
  };
  if (blobs.isCompared || isRescue) await compareBlobs();
  else workers.add({ name: "blob-comparison", work: compareBlobs, waitForWork: async () => {} });
  // A client that will send another chunk keeps a connection.
  const bounds = { sessionsPerClientMax: limits.uploadsPerClient, idleFilesMax: limits.connections };
  const uploads = await Uploads.open({ blobs, disk, metadata, clock, timers, random, telemetry, ...bounds }, isRescue);
  return {
    ...ports,
    config,
    isRescue,
    evictionWindow: tunables.evictionWindow,
    metadata,
    blobs,
    ageClock: blobs.ageClock,
    uploads,
    unnamed: await UnnamedBlobs.open({ metadata, clock }),
    windowScans: tunables.windowScans,
    followThreshold: tunables.followThreshold,
    store: new StoredView(kv),
    workers,
  };
}

/** Builds what finds the other nodes and keeps the metadata in step with them. */
async function openReplication(
  storage: Awaited<ReturnType<typeof openStorage>>,
  advertise: Advertised,
  tunables: Tunables,
) {
  const { config, metadata, isRescue } = storage;
  const { join, forceSolo, labels, routes } = config;
  const { protocol = PROTOCOL } = tunables;
  const policy = await openPolicyView(metadata, storage.telemetry);
  const enforcement = await Enforcement.open(config, metadata);
  const identity = (): NodeInfo => enforcement.announce({ ...metadata.self, protocol, advertise, version: VERSION });
  const self = (): NodeInfo => announcePolicy(identity(), policy);
  const local = { ...storage, policy, enforcement, identity, self, writeGate: metadata.writeGate };
  const peers = storage.peers(self);

  const strangers = new Strangers(local);
  const directory = new PeerDirectory({
    ...local,
    self: self(),
    join,
    peers,
    fence: (cause) => metadata.fence(cause),
    accepts: (said, address) => strangers.meet(said, address),
  });
  policy.onChange(() => directory.introduce(self()));
  const features = await openUpgradeState(metadata, tunables.isUpgraded);
  const isAuthenticated = config.peers?.tls !== undefined;
  const membership = await Membership.open({ ...local, isAuthenticated, labels, features, routes, directory });
  const deps = { ...local, strangers, directory, membership };

  discoverSeeds({ ...deps, join, routes, peers });
  warnOfSharedRegistry(deps);
  const onNewOrigin = (): void => {
    directory.introduce(self());
    membership.introduce();
    replicate.rotateOrigin();
  };
  const rollbackCheck = new RollbackCheck({ ...deps, onNewOrigin });
  const isAlone = isRescue || (join.length === 0 && membership.members().length <= 1);
  // Before anything can be written. A new origin needs no check: no other node can know more of it than this one.
  if (!isAlone && !metadata.isNew && !forceSolo) rollbackCheck.hold();
  const replicate = new Replicate({
    ...deps,
    onContradicted: (...evidence) => rollbackCheck.contradicted(...evidence),
  });
  const audit = await AntiEntropy.open({ ...deps, periodMs: tunables.auditPeriodMs });
  const newNode = await NewNode.open(deps);
  return {
    ...deps,
    newNode,
    rollbackCheck,
    replicate,
    audit,
    watchParked: new WatchParked(deps),
    watchDisk: new WatchDisk({ ...deps, reserve: storage.disk.reserve }),
    watchClock: new WatchClock(deps),
    fetchContent: new FetchContent(deps),
    copyHistories: new CopyHistories(deps),
    verifyState: new VerifyState({ ...deps, audit }),
    probeMiss: new ProbeMiss(deps),
    drain: await Drain.open(deps),
    startCatchUp: new StartCatchUp({ ...deps, newNode }),
    pushes: new PushesUnderWay(deps),
    upstreamAccess: new UpstreamAccess(deps),
  };
}

/** Builds the work on images and blobs that the replicated metadata calls for. */
async function openCluster(replication: Awaited<ReturnType<typeof openReplication>>) {
  const { config } = replication;
  await addExpiryWorkers(replication);
  const feed = await ImageFeed.open(replication);
  const accounts = await Accounts.open(replication);
  const transfers = createTransfers(replication);
  const deps = { ...replication, ...transfers, transfers, accounts, feed, images: feed.images };
  const placement = new Placement(deps);
  const pulls = await PullRecorder.open(deps);
  return {
    ...deps,
    placement,
    pulls,
    impairments: new WatchImpairments(deps),
    departures: new Departures(deps),
    retention: new Retention({ ...deps, pulls }),
    vulnerabilityIndex: await VulnerabilityIndex.open(deps),
    scrubBlobs: new ScrubBlobs({ ...deps, ...config.storage }),
    events: await Events.open(deps, config.webhooks),
  };
}

/** Builds the rules that requests must pass, and the parts that report or wait for their outcome. */
async function openRegistry(cluster: Awaited<ReturnType<typeof openCluster>>) {
  const { metadata, blobs, uploads, unnamed, residency, placement } = cluster;
  const unfinished: UnfinishedUploads = new UnfinishedUploads({
    ...cluster,
    removeAbandoned: async (digests, signal) => await gc.removeAbandoned(digests, signal),
  });
  const quotas = await Quotas.open({ ...cluster, unfinished });
  const security = new Security({
    ...cluster,
    pushBlob: new PushBlob({ uploads: allowedUploads(uploads, { names: residency, unnamed }) }),
  });
  const askPeers = new AskPeers({ ...cluster, pins: blobs.pins, self: cluster.config, reader: metadata.reader });
  const overrule = new OverruleDeletes({ ...cluster, askPeers });
  const signatures = new SignatureGuard({ ...cluster, reader: metadata.reader, content: new BlobContent(cluster) });
  const deps = { ...cluster, unfinished, quotas, signatures, security, gate: security.gate, askPeers, overrule };
  const clusterView = new ClusterView(deps);
  const reports: ClusterView["reports"] = async (signal) => await clusterView.reports(signal);
  const gc = new Collector(deps);
  return {
    ...deps,
    ...createEarlyCopy(deps),
    clusterView,
    copies: new Copies({ ...deps, self: metadata.self, map: placement.map, reports }),
    upstreamCache: new UpstreamCache(deps),
    fetchAhead: new FetchAhead(deps),
    backups: new Backups(deps),
    pushedImages: new PushedImages(deps),
    gc,
  };
}
