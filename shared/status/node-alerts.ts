/** Alerts about what only the answering node reports: its changes, policy, background work and robots. */

import type { ClusterJson } from "../api/cluster.ts";
import type { GcState } from "../api/gc.ts";
import type { WorkerJson } from "../api/workers.ts";
import { formatSize, pluralize } from "../format.ts";
import { type Alert, critical, warning } from "./alert.ts";
import { RENEWAL_WORKER } from "./certificates.ts";
import { describeFrozenQuota } from "./frozen-text.ts";
import { webhookWorkerOf } from "./late-events.ts";

/** Fewer consecutive failures raise no alert, because a retry may succeed. */
const WORKER_FAILURES_MIN = 3;
const ROBOTS_LISTED_MAX = 5;
const UNAPPLIED_ALERTS = {
  unknown: { cause: "a later version wrote them", advice: "upgrade this node, and it applies them when it starts" },
  unreadable: {
    cause: "they are not valid for this version",
    advice: "upgrade this node, or roll it back, and it tries again when it starts",
  },
  failed: { cause: "this version fails on them", advice: "report this bug, and run a version that does not" },
};
const POLICY_FALLBACKS = {
  "last-readable": "it obeys the last one that it could read, and deletes nothing by it",
  none: "it refuses pulls, pushes and deletes",
};

export function* changeAlerts({ node, parked = [], unapplied = [] }: ClusterJson): Iterable<Alert> {
  for (const { origin, reason, kept, proof } of parked) {
    const cause = reason === "clock" ? "its clock was far ahead" : `it sent two histories, ${proof}`;
    const advice = `meridian release ${origin} --node ${node} merges them now`;
    yield critical("changes-held-back", `${kept} changes of origin ${origin} are held back`, { node, cause, advice });
  }
  for (const { changes, origin, first, reason } of unapplied) {
    const whose = origin === undefined ? "" : ` of origin ${origin}, the first of them number ${first},`;
    const summary = `${changes} changes${whose} are stored but not applied`;
    yield critical("changes-not-applied", summary, { node, ...UNAPPLIED_ALERTS[reason] });
  }
}

export function* policyAlerts(cluster: ClusterJson): Iterable<Alert> {
  const { node, policyUnreadable, refusedGlobs = [], unsatisfiableRules = [], pushedBelowUpstreams } = cluster;
  if (policyUnreadable !== undefined) {
    const { problem, fallback } = policyUnreadable;
    const summary = `${node} cannot read the policy${problem === undefined ? "" : ` (${problem})`}`;
    const advice = "upgrade it, or apply a policy that it can read";
    yield critical("policy-unreadable", summary, { node, cause: POLICY_FALLBACKS[fallback], advice });
  }
  if (cluster.policyConflict === true) {
    const advice = "meridian policy show names them";
    yield warning("policy-conflict", "concurrent edits of the policy conflict", { advice });
  }
  for (const rule of unsatisfiableRules) {
    yield critical("unsatisfiable-rule", rule, { advice: "add a region, or change the rule" });
  }
  for (const cause of refusedGlobs) {
    yield warning("refused-glob", "a glob that is no longer accepted keeps its old meaning", { cause });
  }
  if (pushedBelowUpstreams === undefined) return;
  yield warning("pushed-below-upstream", "images were pushed below an upstream's prefix", {
    advice: "copy them to another name, and remove them here",
    images: pushedBelowUpstreams.map((image) => ({ image })),
  });
}

export function* workAlerts(cluster: ClusterJson): Iterable<Alert> {
  const { node, workers = [], webhooks = [], scrub, gc } = cluster;
  // A webhook whose endpoint fails has an alert of its own, and so has renewal.
  const reported = new Set(
    webhooks.flatMap(({ failures, endpoint }) => (failures > 0 ? webhookWorkerOf(endpoint) : [])),
  );
  reported.add(RENEWAL_WORKER);
  for (const worker of workers.filter(({ name, failures }) => failures >= WORKER_FAILURES_MIN && !reported.has(name))) {
    const summary = `worker ${worker.name} has failed ${worker.failures} times in a row`;
    yield warning("worker-failing", summary, { node, cause: lastErrorOf(worker) });
  }
  if (scrub !== undefined && scrub.lost > 0) {
    const advice = "the node fetches them as soon as it reaches one that has them";
    yield warning("blobs-lost", `${pluralize(scrub.lost, "blob")} missing or corrupt on ${node}`, { node, advice });
  }
  if (gc?.state !== "waiting") return;
  const advice = `garbage accumulates until a cycle completes; ${collectionRemedy(gc, cluster)}`;
  yield warning("collection-stalled", `garbage collection is stalled on ${node}`, { node, cause: gc.reason, advice });
}

function collectionRemedy({ waitingFor, waitsForSilence }: GcState, { members }: ClusterJson): string {
  if (waitingFor.length === 0) return "once the cause has ended, meridian gc run starts one";
  const names = waitingFor.join(", ");
  // A member behind a detour is running, and must not be evicted.
  const haveDetours = waitingFor.every((name) => members.some(({ node, via }) => node === name && via !== undefined));
  if (haveDetours) return `that needs the direct link to ${names} back`;
  if (waitsForSilence === true) return `that needs ${names} back, or silent for that long`;
  return `that needs ${names} back, or removed with meridian members evict`;
}

export function* cleanUpAlerts({ retentionPauses = [], nearlyFullQuotas = [], gc }: ClusterJson): Iterable<Alert> {
  for (const { cause, advice } of retentionPauses) {
    yield warning("retention-paused", "retention is paused", { cause, advice });
  }
  for (const { rule, usedBytes, limitBytes } of nearlyFullQuotas) {
    const frozen = gc?.frozen === undefined ? "" : `; ${describeFrozenQuota(gc.frozen)}`;
    const cause = `${formatSize(usedBytes)} of ${formatSize(limitBytes)} used${frozen}`;
    const remedies = "delete images with meridian rm NAME@DIGEST, or raise its size in the policy";
    const advice = retentionPauses.length === 0 ? remedies : `end the pause of retention, ${remedies}`;
    yield warning("quota-nearly-full", `the quota for ${rule.match} is nearly full`, { cause, advice });
  }
}

export function lastErrorOf({ lastError }: WorkerJson): string | undefined {
  return lastError === undefined ? undefined : (lastError.message ?? "(shown to administrators)");
}

export function* robotAlerts({ expiringRobots = [] }: ClusterJson): Iterable<Alert> {
  const robots = expiringRobots.toSorted((left, right) => Number(left.expired) - Number(right.expired));
  for (const { name, expires, expired } of robots.slice(0, ROBOTS_LISTED_MAX)) {
    const advice = `meridian robot renew ${name} gives it a new token`;
    yield warning("robot-expiring", `the robot ${name} ${expired ? "expired" : "expires"} ${expires}`, { advice });
  }
  const more = robots.length - ROBOTS_LISTED_MAX;
  if (more > 0) yield warning("robot-expiring", `and ${more} more`, { advice: "meridian robot list shows all robots" });
}
