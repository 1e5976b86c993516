/**
 * Builds, starts and stops a node from the components (`Parts`) in `wiring/`. Production and the simulator both call
 * `createNode` and differ only in the ports and tunables that they pass.
 */

import { seedOf } from "../shared/cluster/inbound.ts";
import { isInCluster } from "../shared/cluster/member.ts";
import {
  type Health,
  healthChecks,
  RESCUE_CHECK,
  restoreChecks,
  trafficChecks,
} from "./cluster/health/health-checks.ts";
import type { Membership } from "./cluster/membership/membership.ts";
import { otherMembers } from "./cluster/membership/other-members.ts";
import { createPeerService } from "./cluster/peer-service.ts";
import { guardStandalone } from "./cluster/replication/guard-standalone.ts";
import type { Workers } from "./cluster/runtime/worker.ts";
import type { NodeInfo, PeerService } from "./ports/peers.ts";
import type { Ports } from "./ports/ports.ts";
import type { Metadata } from "./storage/metadata/metadata.ts";
import { createOperations, type Operations } from "./wiring/operations.ts";
import { type Advertised, openParts, type Parts, type RunConfig, type Tunables } from "./wiring/parts.ts";

/** For the simulator's backups. */
export { dumpMetadata, loadDump, rowsOfDump } from "./storage/backup/metadata-dump.ts";
/** The production key-value store, exported so that the simulator can run it on simulated files. */
export type { RecoveryReport } from "./storage/kv/journal-recovery.ts";
export { JournaledKv } from "./storage/kv/journaled-kv.ts";
export { DATA_FORMAT } from "./storage/repair/upgrades.ts";

export type { Advertised, Health, RunConfig, Tunables };

export type Node = {
  /** The identity announced to peers. Its origin may change once: see `cluster/replication/rollback-check.ts`. */
  readonly self: NodeInfo;
  readonly operations: Operations;
  /** Answers the calls of other nodes. */
  readonly peerService: PeerService;
  readonly health: () => Health;
  /** Lets other code of this process that uses the same disk fence the node (stop its writes), or check for that. */
  readonly writes: Pick<Metadata, "fence" | "fenceReason" | "lastHlc">;
  /** Lets code outside the node schedule periodic work on its workers. */
  readonly workers: Pick<Workers, "every">;
  readonly isEvicted: Membership["isEvicted"];
  readonly membership: Pick<Membership, "members" | "onChanged">;
  /** Returns seeds that lead to the other members; `undefined` while this node may not know them yet. */
  readonly memberAddresses: () => readonly string[] | undefined;
  /** Starts peer discovery and the background workers. Requests are served before that too. */
  readonly start: () => void;
  /** Announces the shutdown, so that degraded members stay ready instead of shedding their clients to this node. */
  readonly announceStop: () => void;
  /** Waits for pushes in progress to finish, for at most `graceMs` (default: `shutdownGrace`). */
  readonly finishPushes: (graceMs?: number) => Promise<void>;
  /**
   * Stops the background workers, then closes the blob and metadata stores. The caller must already have stopped
   * accepting requests. Uploads in progress can be resumed after a restart.
   */
  readonly stop: () => Promise<void>;
};

/** Opens the storage behind the ports and builds a node on it. @throws when the store cannot be opened or written. */
export async function createNode(
  config: RunConfig,
  advertise: Advertised,
  ports: Ports,
  tunables: Tunables = {},
): Promise<Node> {
  return nodeOf(await openParts(config, advertise, ports, tunables));
}

/** Builds a node from opened components. Exported for tests that inspect them. */
export function nodeOf(parts: Parts): Node {
  const { isRescue, runtime, storage, members, policy, ownInfo, newNode, replicate, watchDisk } = parts;
  const { drain, pushes, accounts, transfers, impairments, departures } = parts;
  const { metadata, blobs, uploads } = storage;
  const { directory, membership } = members;
  const { workers } = runtime;
  const background = [replicate, parts.rollbackCheck, workers, transfers.fetchBlob];
  const healthDeps = { metadata, membership, policy, watchDisk, drain, departures, drillLeases: parts.drillLeases };
  let isStarted = false;
  return {
    get self() {
      // Listeners cache this value, so it omits what the current policy requires of peers.
      return ownInfo();
    },
    operations: createOperations(parts),
    health: () => ({
      isStarted,
      checks: isRescue
        ? [RESCUE_CHECK]
        : [
            ...healthChecks(healthDeps),
            ...restoreChecks(parts.restored.waitingReason(otherMembers(parts.core.directory, parts.core.membership))),
            ...accounts.checks(),
            ...parts.isolation.checks(),
            ...(parts.enrollment?.health?.checks() ?? []),
            ...parts.watchOutcomes.checks(),
          ],
      catchUp: parts.startCatchUp.check(),
      traffic: trafficChecks({
        newNode,
        impairments,
        catchUp: parts.startCatchUp.check(),
        hasNeighbours: parts.region.neighbourCatchUp.hadNeighbours,
      }),
    }),
    peerService: guardedPeerService(parts),
    writes: metadata,
    workers,
    memberAddresses: () => memberAddressesOf(parts),
    isEvicted: (node) => membership.isEvicted(node),
    membership,
    start: () => {
      isStarted = true;
      // Fenced only now, because opening the parts writes a record of this start.
      if (isRescue) return metadata.fence(new Error("it was started with --rescue"), "info");
      for (const part of [directory, membership, ...background]) part.start();
    },
    announceStop: () => impairments.noteStopping(),
    finishPushes: async (graceMs) => await pushes.waitUntilFinished(undefined, graceMs),
    stop: async () => {
      isStarted = false;
      await Promise.all([...background, membership].map(async (part) => await part.stop()));
      await directory.stop();
      await uploads.close();
      await blobs.close();
      await parts.rollbackCheck.recordStop();
      await metadata.close();
    },
  };
}

/** Builds the handlers of peer calls, wrapped in the checks for accounts, policy and standalone mode. */
function guardedPeerService(parts: Parts): PeerService {
  const { core, config, ownInfo, earlyCopy, transfers, replicate, audit, pushes, departures } = parts;
  const { placement, pulls, addWins, gc, clusterView, upstreamAccess, edgeExchange, trafficStore } = parts;
  const handlers = { transfers, replicate, audit, pushes, departures, placement, pulls, addWins, gc, clusterView };
  const records = { edgeExchange, trafficStore, demand: parts.demand, webhooks: parts.webhooks, ...parts.region };
  const service = createPeerService({
    ...core,
    ...earlyCopy,
    ...handlers,
    ...records,
    upstreamAccess,
    ownInfo,
    config,
  });
  return parts.accounts.guard(guardStandalone(service, parts.newNode));
}

function memberAddressesOf({ members, newNode, config }: Parts): readonly string[] | undefined {
  const others = members.membership.members().filter(({ isSelf }) => !isSelf);
  if (newNode.isWaiting || others.length === 0) return undefined;
  const seeds = others.flatMap((member) => (isInCluster(member.status) ? seedOf(member, config.region) : []));
  return [...new Set(seeds)].toSorted();
}
