import {
  CLUSTER_API,
  type MemberJson,
  type QuarantinedJson,
  type ScrubJson,
  type UnappliedJson,
} from "../../../shared/api/cluster.ts";
import type { QuotaUsageJson } from "../../../shared/api/policies.ts";
import type { WorkerJson } from "../../../shared/api/workers.ts";
import type { Caller } from "../../../shared/auth/caller.ts";
import type { MemberLabels } from "../../../shared/cluster/member.ts";
import { unhealthyEdgesOf } from "../../../shared/status/edges.ts";
import { compareSettings } from "../../registry/cluster/compare-settings.ts";
import type { MemberDescription } from "../../registry/cluster/describe-cluster.ts";
import type { ScrubStatus } from "../../registry/cluster/describe-scrub.ts";
import type { UnappliedSummary } from "../../registry/cluster/list-unapplied.ts";
import type { QuarantinedOrigin } from "../../storage/replication/quarantine.ts";
import type { Operations } from "../../wiring/operations.ts";
import type { Route } from "../request/call.ts";
import { defined } from "../response/json-fields.ts";
import { apiRoute } from "./api-route.ts";
import { copiesJson } from "./copies.ts";
import { viewerOf } from "./in-use.ts";

export const CLUSTER_ROUTES: readonly Route[] = [
  apiRoute(CLUSTER_API.status, {
    access: "observe",
    summary: "All nodes",
    handle: async (call, deps) => {
      const { caller, signal } = call;
      const { operations, self, sharedUrl } = deps;
      const { watchOutcomes } = operations;
      const mayPull = (repo: string): boolean => caller.may("pull", repo);
      const [members, copies, history, pushedBelowUpstreams = [], refusedPulls = [], uploads] = await Promise.all([
        operations.describeCluster(signal),
        copiesJson(operations, { caller, signal }),
        watchOutcomes.unlessStuck(operations.policyHistory.state()),
        watchOutcomes.unlessStuck(operations.pushedImages.list(mayPull)),
        watchOutcomes.unlessStuck(operations.refusedPulls.ifDrained([], mayPull)),
        watchOutcomes.unlessStuck(operations.unfinished.total()),
      ]);
      const { cluster, node, region } = self;
      const parked = operations.releaseOrigin.list().map(quarantinedJson);
      const unapplied = operations.listUnapplied().map(unappliedJson);
      const conflicts = history?.conflicts ?? [];
      const unadmitted = operations.accounts.admission.unadmitted(members.map(({ report }) => report));
      const expiringRobots = operations.accounts
        .expiringRobots()
        .filter(
          ({ name }) =>
            name === caller.name || caller.isClusterAdmin() || operations.manageTeamRobots.manages(caller.name, name),
        );
      const unhealthyEdges = caller.isClusterAdmin() ? unhealthyEdgesOf(operations.knownEdges()) : [];
      const settingsDifferences = compareSettings(members);
      const inUseProblems = operations.describeInUse.problems(viewerOf(call, deps));
      const retentionPauses = operations.retention.pauses.list();
      const nearlyFullQuotas = await nearlyFullQuotasOf(operations, caller, signal);
      const alarms = {
        ...(inUseProblems.length > 0 ? { inUseProblems } : {}),
        ...(retentionPauses.length > 0 ? { retentionPauses } : {}),
        ...(nearlyFullQuotas.length > 0 ? { nearlyFullQuotas } : {}),
        ...(settingsDifferences.length > 0 ? { settingsDifferences } : {}),
        ...(unhealthyEdges.length > 0 ? { unhealthyEdges } : {}),
        ...(refusedPulls.length > 0 ? { refusedPulls } : {}),
        ...(pushedBelowUpstreams.length > 0 ? { pushedBelowUpstreams } : {}),
        ...(expiringRobots.length > 0 ? { expiringRobots } : {}),
        ...operations.policyAlerts.run(caller.isClusterAdmin()),
        ...(unadmitted.length > 0 ? { unadmitted } : {}),
        ...(conflicts.length > 0 ? { policyConflict: true as const } : {}),
        ...(parked.length > 0 ? { parked } : {}),
        ...(unapplied.length > 0 ? { unapplied } : {}),
      };
      const webhooks = operations.events.webhooks();
      const isEvicted = members.some(({ isSelf, status }) => isSelf && status === "evicted");
      // Images with a tag, manifest or blob that no other reachable member has.
      const stranded = isEvicted
        ? await watchOutcomes.unlessStuck(operations.copies.stranded(mayPull, signal))
        : undefined;
      const scrub = scrubJson(operations.describeScrub());
      return {
        cluster,
        node,
        region,
        ...defined({ shared: sharedUrl }),
        members: members.map((member) => memberJson(member, operations)),
        ...defined({ stranded }),
        scrub,
        gc: operations.gc.state(),
        ...defined({ uploads }),
        copies,
        workers: workersJson(operations, caller.isClusterAdmin()),
        ...alarms,
        ...(webhooks.length > 0 ? { webhooks } : {}),
      };
    },
  }),
  apiRoute(CLUSTER_API.lag, {
    access: "observe",
    summary: "Replication lag between each pair of nodes",
    handle: async ({ signal }, { operations }) => {
      const [lag, census] = await Promise.all([
        operations.clusterView.lag(signal),
        operations.copies.census.overview(signal),
      ]);
      const entries = lag.map(({ isReachable, pendingOps, lagMs, roundTripMs, throughputBytesPerSecond, ...pair }) => ({
        ...pair,
        ...defined({ reachable: isReachable, pendingOps, lagMs, roundTripMs, throughputBytesPerSecond }),
        ...(census === undefined || pendingOps === undefined
          ? {}
          : { pendingBytes: census.tally.pendingBytes(pair.target, pair.source) }),
      }));
      return { entries };
    },
  }),
  apiRoute(CLUSTER_API.release, {
    access: "manage",
    summary: "Merges the changes of an origin that this node holds back",
    handle: async ({ json }, { operations, self }) => {
      const { origin } = json;
      return { node: self.node, origin: await operations.releaseOrigin.run(origin) };
    },
  }),
];

async function nearlyFullQuotasOf(
  { quotas, listQuotas, watchOutcomes }: Operations,
  caller: Caller,
  signal: AbortSignal,
): Promise<QuotaUsageJson[]> {
  const nearlyFull = quotas.nearlyFull();
  if (nearlyFull.length === 0 || caller.isClusterAdmin()) return [...nearlyFull];
  const visible = (await watchOutcomes.unlessStuck(listQuotas(caller, undefined, signal))) ?? [];
  return nearlyFull.filter(({ rule }) => visible.some((one) => one.rule.number === rule.number));
}

function memberJson(
  {
    isSelf,
    status,
    statusForMs,
    incarnation,
    labels,
    reachability,
    forMs,
    address,
    report,
    ...member
  }: MemberDescription,
  { drain }: Operations,
): MemberJson {
  const { node, region, registry, version, roundTripMs } = member;
  return {
    ...defined({ node, region, registry, version, roundTripMs }),
    address,
    self: isSelf,
    ...defined({ status, statusForMs, incarnation, ...labelsJson(labels) }),
    reachability,
    forMs,
    ...defined({
      writeRefusal: report?.writeRefusal,
      failing: report?.failing?.slice(),
      alerts: report?.alerts?.slice(),
      readOnly: member.readOnly,
      caKey: member.caKey,
      inbound: member.inbound,
      tooOld: member.tooOld,
      drained: node !== undefined && drain.isDrained(node) ? true : undefined,
      webhooks: report?.webhooks?.slice(),
      undialable: report?.undialable?.slice(),
      brokenLinks: report?.brokenLinks?.slice(),
      via: member.via,
      unlisted: report?.unlisted?.slice(),
      lateEvents: report?.lateEvents?.slice(),
      certificates: report?.certificates?.slice(),
      disk: report?.disk,
      uptimeMs: report?.uptimeMs,
      repositories: report?.repositories,
      tags: report?.tags,
      stateHash: report?.stateHash,
    }),
  };
}

/** Returns only the labels that an operator has set. */
function labelsJson(labels: MemberLabels | undefined) {
  if (labels === undefined) return {};
  const { zone, role, capacityBytes, costClass } = labels;
  return {
    zone: zone === "" ? undefined : zone,
    role,
    capacityBytes,
    costClass: costClass === "" ? undefined : costClass,
  };
}

function workersJson({ workers }: Operations, isAdmin: boolean): WorkerJson[] {
  if (!workers.isStarted) return [];
  return workers
    .status()
    .toSorted((left, right) => (left.name < right.name ? -1 : 1))
    .map(({ lastError, ...worker }) => {
      if (lastError === undefined) return worker;
      const at = new Date(lastError.atMs).toISOString();
      return { ...worker, lastError: isAdmin ? { at, message: lastError.message } : { at } };
    });
}

function scrubJson({ startedMs, isUnderWay, blobs, bytes, corrupt, lost }: ScrubStatus): ScrubJson {
  const since = startedMs === undefined ? {} : { since: new Date(startedMs).toISOString() };
  // `rotten` is the released name for the number of corrupt blobs.
  return { ...since, underWay: isUnderWay, blobs, bytes, rotten: corrupt, lost };
}

function quarantinedJson({ origin, reason, sinceMs, at, upto, untilMs, proof }: QuarantinedOrigin): QuarantinedJson {
  const hex = (chain: Uint8Array): string => Buffer.from(chain).toString("hex");
  const until = reason === "clock" ? new Date(untilMs).toISOString() : undefined;
  const divergence =
    proof === undefined ? undefined : `up to change ${proof.seq}: ${hex(proof.held)} here, ${hex(proof.told)} there`;
  // `from` is the first quarantined op and `kept` their count. `proof` has the local (`held`) and peer (`told`) hashes.
  const row = { origin, reason, since: new Date(sinceMs).toISOString(), from: at, kept: upto - at + 1 };
  return { ...row, ...defined({ until, proof: divergence }) };
}

function unappliedJson({ reason, changes, origin, first, sinceMs }: UnappliedSummary): UnappliedJson {
  return { reason, changes, since: new Date(sinceMs).toISOString(), ...defined({ origin, first }) };
}
