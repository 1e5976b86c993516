import type { ClusterJson, MemberJson } from "../../../shared/api/cluster.ts";
import type { CopiesJson } from "../../../shared/api/copies.ts";
import type { ConflictsJson } from "../../../shared/api/repositories.ts";
import { counted, spacedDuration } from "../../../shared/format.ts";
import { describeLateEvents } from "../../../shared/status/late-events.ts";
import { describeRefusedPulls } from "../../../shared/status/refused-pulls.ts";
import { describeTooOld } from "../../../shared/status/too-old.ts";
import { describeUndialable } from "../../../shared/status/undialable.ts";
import { isActive, type LagEntry, nameOf } from "./topology.ts";

export type Alert = {
  readonly tone: "bad" | "warn";
  readonly title: string;
  readonly text: string;
  readonly images?: readonly string[];
};

const IMAGES_SHOWN = 3;

const bad = (title: string, text: string): Alert => ({ tone: "bad", title, text });
const warn = (title: string, text: string): Alert => ({ tone: "warn", title, text });

/** What needs an operator's attention, the worst first. */
export function alertsOf(cluster: ClusterJson, lag: readonly LagEntry[], conflicts: ConflictsJson): readonly Alert[] {
  return [
    ...cluster.members.flatMap((member) => [...ofMember(member, cluster.node, lag)]),
    ...(cluster.refusedPulls ?? []).map((one) =>
      bad("A drain makes pulls fail", `Clients have moved, and ${describeRefusedPulls(one)}.`),
    ),
    ...describeTooOld(cluster.members).map(({ what, why, advice }) => bad(what, `It ${why}. ${advice}.`)),
    ...describeUndialable(cluster.members).map(({ what, advice }) => bad("One-way link", `${what}: ${advice}.`)),
    ...(cluster.copies === undefined ? [] : ofCopies(cluster.copies)),
    ...ofConflicts(conflicts),
    ...ofOverruledDeletes(conflicts),
    ...ofPolicy(cluster),
    ...ofUpstreams(cluster),
    ...(cluster.unsatisfiableRules ?? []).map((line) => bad("A rule cannot be met", line)),
    ...(cluster.unadmitted ?? []).map(({ node, reason }) => bad(`${node} is not admitted`, reason)),
    ...ofNode(cluster),
    ...ofWebhooks(cluster),
    ...cluster.members
      .flatMap(describeLateEvents)
      .map(({ what, advice }) => warn("Late events", `${what}; ${advice}.`)),
  ].toSorted((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));
}

function* ofMember(member: MemberJson, self: string, lag: readonly LagEntry[]): Iterable<Alert> {
  const name = nameOf(member);
  if (!isActive(member)) {
    if (member.self) yield bad(`${name} is no longer a member`, "Open the console of another node.");
    return;
  }
  // It has an alert of its own.
  if (member.tooOld !== undefined) return;
  const cutOff = lag
    .filter(({ source, reachable }) => source === name && reachable === false)
    .map(({ target }) => target);
  if (member.reachability !== "reachable") {
    yield bad(`${name} is unreachable`, `${self} has not reached it for ${spacedDuration(member.forMs)}.`);
  } else if (cutOff.length > 0) yield warn(`${name} is partly cut off`, `${cutOff.join(", ")} cannot reach it.`);
  if (member.writeRefusal !== undefined) yield bad(`${name} refuses writes`, member.writeRefusal);
  if (member.drained !== true) return;
  const stop = `meridian members drain ${name} --dry-run lists the pulls that fail if it is stopped.`;
  yield warn(`${name} is drained`, `Load balancers send it no traffic. ${stop}`);
}

function* ofCopies(copies: CopiesJson): Iterable<Alert> {
  const { unavailable = 0, underReplicated = 0 } = copies;
  const images = (wanted: string) =>
    copies.images.flatMap(({ state, image }) => (state === wanted ? [image] : [])).slice(0, IMAGES_SHOWN);
  if (unavailable > 0) {
    yield {
      ...bad(`${counted(unavailable, "image")} unavailable`, "A part was deleted, or is on no reachable node."),
      images: images("unavailable"),
    };
  }
  if (underReplicated > 0) {
    yield {
      ...warn(`${counted(underReplicated, "image")} with too few copies`, "Only copies on reachable nodes count."),
      images: images("under-replicated"),
    };
  }
  for (const { node, reason } of copies.paused) yield warn(`${node} has paused copying`, reason);
  if (copies.awaitingFirstPolicy) {
    yield warn("No policy yet", "An upgraded cluster copies no layers until one is applied.");
  }
  if (copies.stale) yield warn("Still counting copies", "The numbers may be out of date.");
}

function* ofConflicts({ conflicts, overruledDeletes, next }: ConflictsJson): Iterable<Alert> {
  if (conflicts.length === 0) return;
  const hasMore = next !== undefined && overruledDeletes === undefined;
  const title = `${hasMore ? "More than " : ""}${counted(conflicts.length, "tag conflict")}`;
  yield {
    ...warn(title, "Concurrent pushes met. Choose which one stays."),
    images: conflicts.map(({ name, tag }) => `${name}:${tag}`),
  };
}

function* ofOverruledDeletes({ overruledDeletes, next }: ConflictsJson): Iterable<Alert> {
  if (overruledDeletes === undefined) return;
  const title = `${next === undefined ? "" : "More than "}${counted(overruledDeletes.length, "overruled delete")}`;
  yield {
    ...warn(title, "These were tagged while another node deleted them, and stay. Push the tag again, or delete it."),
    images: [...new Set(overruledDeletes.map(({ name, tag }) => `${name}:${tag}`))],
  };
}

function* ofPolicy({ node, policyConflict, policyUnreadable, refusedGlobs = [] }: ClusterJson): Iterable<Alert> {
  if (policyUnreadable !== undefined) {
    yield bad(`${node} cannot read the policy`, "Upgrade it, or apply a policy that it can read.");
  }
  if (policyConflict === true) {
    yield warn("The policy has a conflict", "Apply a policy to settle the concurrent edits.");
  }
  if (refusedGlobs.length > 0) {
    yield warn(`${counted(refusedGlobs.length, "glob")} to correct`, "meridian status names the right spelling.");
  }
}

function* ofUpstreams({ pushedBelowUpstreams }: ClusterJson): Iterable<Alert> {
  if (pushedBelowUpstreams === undefined) return;
  yield {
    ...warn("Pushed images below an upstream's prefix", "Copy them to another name, and delete them here."),
    images: pushedBelowUpstreams.slice(0, IMAGES_SHOWN),
  };
}

function* ofWebhooks({ members }: ClusterJson): Iterable<Alert> {
  for (const { node, webhooks = [] } of members) {
    for (const { endpoint, error, rejected = 0 } of webhooks) {
      const name = `Webhook ${endpoint} of ${node}`;
      if (error !== undefined) yield warn(`${name} fails`, error);
      if (rejected === 0) continue;
      yield warn(
        `${name} rejected ${counted(rejected, "event")}`,
        `meridian events --rejected --node ${node} says which.`,
      );
    }
  }
}

function* ofNode({ parked = [], unapplied = [], scrub }: ClusterJson): Iterable<Alert> {
  const more = "meridian status says more.";
  for (const { kept, reason } of parked) yield bad(`${counted(kept, "change")} held back (${reason})`, more);
  for (const { changes, reason } of unapplied) yield bad(`${counted(changes, "change")} not applied (${reason})`, more);
  if (scrub !== undefined && scrub.lost > 0) yield warn(`${counted(scrub.lost, "blob")} missing or corrupt`, more);
}
