/**
 * Builds one regional node. Production and the simulator both call `createNode` and differ only in the ports and
 * tunables that they pass. The function creates the layers in order, from storage upwards.
 */

import type { NodeConfig } from "../shared/config/config.ts";
import { PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN } from "../shared/limits.ts";
import { VERSION } from "../shared/version.ts";
import { Enforcement } from "./cluster/accounts/enforcement.ts";
import { Accounts } from "./cluster/accounts.ts";
import { Strangers } from "./cluster/admission/strangers.ts";
import { AuditState } from "./cluster/audit/audit-state.ts";
import { VerifyState } from "./cluster/audit/verify-state.ts";
import { Copies } from "./cluster/census/copies.ts";
import { Events } from "./cluster/events/events.ts";
import { Collector } from "./cluster/gc/collector.ts";
import { type Health, healthChecks, RESCUE_CHECK } from "./cluster/health/health-checks.ts";
import { ScrubBlobs } from "./cluster/health/scrub-blobs.ts";
import { WatchClock } from "./cluster/health/watch-clock.ts";
import { WatchDisk } from "./cluster/health/watch-disk.ts";
import { WatchParked } from "./cluster/health/watch-parked.ts";
import { ImageFeed } from "./cluster/images/image-feed.ts";
import { Drain } from "./cluster/membership/drain.ts";
import { Membership } from "./cluster/membership/membership.ts";
import { PeerDirectory } from "./cluster/membership/peer-directory.ts";
import { SeedDiscovery } from "./cluster/membership/seed-discovery.ts";
import { openUpgradeState } from "./cluster/membership/upgrade-state.ts";
import { createPeerService } from "./cluster/peer-service.ts";
import { Placement } from "./cluster/placement/placement.ts";
import { openPolicyView } from "./cluster/policy/current-policy.ts";
import { announcePolicy, guardPolicy } from "./cluster/policy/guard-policy.ts";
import { PullRecorder } from "./cluster/pulls/pull-recorder.ts";
import { FetchContent } from "./cluster/replication/fetch-content.ts";
import { ProbeMiss } from "./cluster/replication/probe-miss.ts";
import { Replicate, type ReplicateDeps } from "./cluster/replication/replicate.ts";
import { RollbackCheck } from "./cluster/replication/rollback-check.ts";
import { Retention } from "./cluster/retention/retention.ts";
import { Workers } from "./cluster/runtime/worker.ts";
import { ClusterView } from "./cluster/status/cluster-view.ts";
import { createTransfers } from "./cluster/transfer/transfers.ts";
import type { NodeInfo, PeerService } from "./ports/peers.ts";
import type { Ports } from "./ports/ports.ts";
import { Backups } from "./registry/backup/backups.ts";
import { allowedUploads } from "./registry/blobs/allowed-uploads.ts";
import { PushBlob } from "./registry/blobs/push-blob.ts";
import { AskPeers } from "./registry/consistency/ask-peers.ts";
import { createOperations, type Operations } from "./registry/operations.ts";
import { OverruleDeletes } from "./registry/overrule/overrule-deletes.ts";
import { Quotas } from "./registry/policy/quotas.ts";
import { Security } from "./registry/security/security.ts";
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
  readonly isEvicted: Membership["isEvicted"];
  /** Starts to look for the other nodes, and the rest of the background work. Requests may come before and after. */
  readonly start: () => void;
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
  const { clock, timers, telemetry } = ports;
  const { isRescue = false } = config;
  const switches = { isRescue, refuseDeletes: config.refuseDeletes, allowSparse: config.allowSparse };
  const { metadata, blobs, uploads } = await openStorage(config, ports, tunables);
  const workers = new Workers(ports);
  const feed = await ImageFeed.open({ ...ports, metadata, workers });
  const policy = await openPolicyView(metadata, telemetry);
  const { protocol = PROTOCOL } = tunables;
  const enforcement = await Enforcement.open(config, metadata);
  const identity = (): NodeInfo => enforcement.announce({ ...metadata.self, protocol, advertise, version: VERSION });
  const self = (): NodeInfo => announcePolicy(identity(), policy);

  const replication = await openReplication(config, ports, { metadata, self, enforcement, tunables });
  const { directory, membership, replicate, audit, verifyState, probeMiss, watchDisk } = replication;
  policy.onChange(() => directory.introduce(self()));
  const accounts = await Accounts.open({ ...ports, ...replication, config, self, metadata, enforcement });
  const transfers = createTransfers({ ...ports, isRescue, metadata, blobs, directory, membership, policy });
  const { fetchBlob } = transfers;
  const reports: ClusterView["reports"] = async (signal) => await clusterView.reports(signal);
  const placement = new Placement({
    ...ports,
    metadata,
    blobs,
    policy,
    directory,
    membership,
    fetchBlob,
    feed,
    workers,
  });
  const { images, map } = placement;
  const copies = new Copies({
    ...ports,
    self: metadata.self,
    metadata,
    blobs,
    policy,
    directory,
    membership,
    images,
    map,
    reports,
  });
  const store = new StoredView(ports.kv);
  const pulls = await PullRecorder.open({ ...ports, metadata, store, membership });
  const retention = new Retention({ ...ports, metadata, store, pulls, policy, directory, membership });
  const quotas = new Quotas({ metadata, store, policy });
  const scrubBlobs = new ScrubBlobs({ metadata, blobs, clock, timers, telemetry, ...config.storage });
  const events = await Events.open({ ...ports, metadata, directory, membership }, config.webhooks);
  const pushBlob = new PushBlob({ uploads: allowedUploads(uploads, transfers.residency) });
  const security = new Security({ ...ports, config, metadata, pushBlob, transfers, policy, directory, membership });
  const askPeers = new AskPeers({ ...replication, pins: blobs.pins, self: config, reader: metadata.reader, timers });
  const overrule = new OverruleDeletes({ ...ports, ...replication, metadata, blobs, askPeers, policy });
  const held = { gate: security.gate, overrule, metadata, blobs, transfers, placement, policy, pulls };
  const clusterView = new ClusterView({ self, ...held, directory, membership, replicate, watchDisk, clock, timers });

  const backups = new Backups({ ...ports, ...transfers, metadata, blobs, directory, membership });
  const gc = new Collector({ ...ports, ...held, config, directory, membership, retention });
  const served = { ...held, copies, gc, retention, quotas, accounts, uploads, events, backups, scrubBlobs, probeMiss };
  const told = { config, askPeers, security, clusterView, verifyState, membership, clock, timers, telemetry };
  const others = [
    workers,
    copies.census,
    security,
    retention,
    overrule,
    pulls,
    accounts,
    events,
    fetchBlob,
    placement,
    gc,
    scrubBlobs,
  ];
  const background = [...replication.background, ...others];
  const peerService = createPeerService({ self, ...held, gc, directory, membership, replicate, audit, clusterView });
  let isStarted = false;
  return {
    get self() {
      // Listeners keep this for good, so it leaves out what the policy asks of peers for now.
      return identity();
    },
    operations: createOperations({ ...replication, ...served, ...told, ...switches, store }),
    health: () => ({
      isStarted,
      checks: isRescue ? [RESCUE_CHECK] : [...healthChecks({ metadata, policy, ...replication }), ...accounts.checks()],
    }),
    peerService: accounts.guard(guardPolicy(peerService, policy, self())),
    writes: metadata,
    isEvicted: (node) => membership.isEvicted(node),
    start: () => {
      isStarted = true;
      // Not earlier, because opening the parts records this start.
      if (isRescue) return metadata.fence(new Error("it was started with --rescue"), "info");
      for (const part of [directory, membership, ...background]) part.start();
    },
    stop: async () => {
      isStarted = false;
      const parts = [...background, membership];
      await Promise.all(parts.map(async (part) => await part.stop()));
      await directory.stop();
      await uploads.close();
      await metadata.close();
    },
  };
}

type ReplicationParts = {
  readonly metadata: Metadata;
  readonly self: () => NodeInfo;
  readonly enforcement: Enforcement;
  readonly tunables: Tunables;
};

/** Builds what finds the other nodes and keeps the metadata in step with them. */
async function openReplication(
  { join, forceSolo, labels, routes, peers: peerConfig, isRescue = false }: RunConfig,
  ports: Ports,
  { metadata, self, enforcement, tunables }: ReplicationParts,
) {
  const { clock, timers, random, telemetry } = ports;
  const { writeGate } = metadata;
  const fence = (cause: Error): void => metadata.fence(cause);
  const world = { clock, timers, random, telemetry };
  const peers = ports.peers(self);
  const strangers = new Strangers({ enforcement, clock, self });
  const accepts: Strangers["meet"] = (said, address) => strangers.meet(said, address);
  const directory = new PeerDirectory({ self: self(), join, peers, fence, writeGate, accepts, ...world });
  const onNewOrigin = (): void => {
    directory.introduce(self());
    membership.introduce();
    replicate.rotateOrigin();
  };
  const features = await openUpgradeState(metadata, tunables.isUpgraded);
  const isAuthenticated = peerConfig?.tls !== undefined;
  const membership = await Membership.open({
    self,
    isAuthenticated,
    labels,
    features,
    routes,
    metadata,
    directory,
    ...world,
  });
  const discovery = new SeedDiscovery({ self, join, routes, peers, directory, membership, timers, random });
  const rollbackCheck = new RollbackCheck({ metadata, directory, membership, clock, timers, telemetry, onNewOrigin });
  const onContradicted: ReplicateDeps["onContradicted"] = (...evidence) => rollbackCheck.contradicted(...evidence);
  const isAlone = isRescue || (join.length === 0 && membership.members().length <= 1);
  // Before anything can be written. A new origin needs no check: no other node can know more of it than this one.
  if (!isAlone && !metadata.isNew && !forceSolo) rollbackCheck.hold();
  const watchParked = new WatchParked({ metadata, ...world });
  const watchDisk = new WatchDisk({ reserve: ports.disk.reserve, metadata, clock, timers, telemetry });
  const watchClock = new WatchClock({ writeGate, membership, ...world });
  const replicate = new Replicate({ metadata, directory, membership, clock, timers, telemetry, onContradicted });
  const fetchContent = new FetchContent({ metadata, directory, clock, timers, random, telemetry });
  const audit = new AuditState({ metadata, directory, ...world, periodMs: tunables.auditPeriodMs });
  const verifyState = new VerifyState({ metadata, directory, membership, audit, clock, timers });
  const probeMiss = new ProbeMiss({ metadata, directory, timers, telemetry });
  const drain = await Drain.open({ metadata, directory, membership, timers });
  const background = [discovery, replicate, fetchContent, audit, rollbackCheck, watchClock, watchDisk, watchParked];
  const lookups = { probeMiss, fetchContent };
  return { directory, strangers, membership, drain, replicate, audit, verifyState, ...lookups, watchDisk, background };
}

/** Opens the storage. When it resolves, the node knows what earlier runs acknowledged, and what of it is missing. */
async function openStorage(
  { node, region, cluster, limits, gc, forceSolo, isRescue }: RunConfig,
  { clock, timers, random, disk, blobStore, kv, telemetry }: Ports,
  tunables: Tunables,
): Promise<{ readonly metadata: Metadata; readonly blobs: Blobs; readonly uploads: Uploads }> {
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
    metadata,
    clock,
    random,
    telemetry,
    graceMs: gc.graceMs,
    ...tunables,
  });
  const tookMs = Math.round(clock.monotonicMs() - openedMs);
  telemetry.log("info", "compared the blobs on disk with the metadata", {
    tookMs,
    lost: blobs.lost.size,
    unnamed: blobs.orphaned.size,
  });
  // A client that will send another chunk keeps a connection.
  const bounds = { sessionsPerClientMax: limits.uploadsPerClient, idleFilesMax: limits.connections };
  const uploads = await Uploads.open({ blobs, disk, metadata, clock, timers, random, telemetry, ...bounds }, isRescue);
  return { metadata, blobs, uploads };
}
