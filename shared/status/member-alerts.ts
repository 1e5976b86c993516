/** Alerts about the members, from what each reports and from the links between them. */
import type { ClusterJson, LagJson, MemberJson, SettingsDifferenceJson } from "../api/cluster.ts";
import { describeInability } from "../cluster/checked-operations.ts";
import { formatDuration, pluralize } from "../format.ts";
import { type Alert, critical, GATE_WITHOUT_SCANNER, warning } from "./alert.ts";
import { RESIDENT_EVENTS_WORKER, webhookWorkerOf } from "./late-events.ts";
import { hasReported, isFormerMember, nameOf } from "./members.ts";
import { describeRefusedPulls } from "./refused-pulls.ts";

export function* memberAlerts(cluster: ClusterJson, lag: LagJson["entries"]): Iterable<Alert> {
  const { node: self, members, stranded, unadmitted = [], refusedPulls = [] } = cluster;
  const present = members.filter((member) => member.self || !isFormerMember(member));
  // A node that is too old may answer at several addresses.
  for (const member of new Map(present.map((one) => [one.tooOld?.node ?? one, one])).values()) {
    yield* linkAlerts(member, self, lag);
    yield* brokenLinkAlerts(member);
    yield* reportAlerts(member);
    yield* eventAlerts(member, member.self ? "" : ` of ${member.node}`);
  }
  const withoutScanner = present.flatMap(({ alerts = [] }) => alerts).find(({ kind }) => kind === GATE_WITHOUT_SCANNER);
  if (withoutScanner !== undefined) yield withoutScanner;
  yield* undialableAlerts(members);
  yield* (cluster.settingsDifferences ?? []).map(settingsAlert);
  for (const { node, reason } of unadmitted) {
    yield critical("unadmitted", `${node} is not admitted`, { node, cause: reason });
  }
  for (const refused of refusedPulls) {
    yield critical("refused-pulls", "a drain has moved clients", { cause: describeRefusedPulls(refused) });
  }
  if (stranded === undefined || stranded.count === 0) return;
  const images = stranded.images.map((image) => ({ image }));
  const summary = `${pluralize(stranded.count, "image")} stranded on ${self} until it is admitted`;
  yield critical("stranded", summary, { node: self, images, imageCount: stranded.count });
}

/** The alert for a `join` address that never responded. A stale or mistyped address raises it until it is removed. */
export function neverAnsweredAlert(address: string): Alert {
  const advice = "if there is no node there any more, remove it from `join` on the node you asked";
  return warning("never-answered", `${address} has never answered, so its region is not known`, { advice });
}

export function settingsAlert({ node, from, keys }: SettingsDifferenceJson): Alert {
  return warning("settings-differ", `${node} differs from ${from.join(", ")} in ${keys.join(", ")}`, {
    node,
    advice:
      "the nodes of a region need the same settings: compare their configurations, and restart the one you change",
  });
}

function* linkAlerts(member: MemberJson, self: string, lag: LagJson["entries"]): Iterable<Alert> {
  const { node, tooOld } = member;
  const partitioned = lag.flatMap(({ source, target, reachable }) =>
    source === node && reachable === false ? target : [],
  );
  if (tooOld !== undefined) {
    yield critical("too-old", `${tooOld.node} is too old`, {
      node: tooOld.node,
      cause: `it speaks peer protocol ${tooOld.protocol}, and the cluster needs ${tooOld.protocolNeeded}`,
      advice: "the others exchange nothing with it, but it still answers clients: stop it, and upgrade it",
    });
  } else if (node === undefined) yield neverAnsweredAlert(member.address);
  else if (isFormerMember(member)) {
    const how = member.status === "evicted" ? "was evicted from" : "has left";
    const advice = `to take it back, run meridian members admit ${node} against another node`;
    yield critical("not-a-member", `${node} ${how} the cluster, and no other node takes its changes`, { node, advice });
  } else if (member.reachability !== "reachable") {
    const cause = `${self} has not reached it for ${formatDuration(member.forMs)}`;
    if (member.via === undefined) yield critical("unreachable", `${node} is unreachable`, { node, cause });
    else yield warning("unreachable", `the direct link to ${node} is down`, { node, cause });
  } else if (!hasReported(member)) {
    const advice = `meridian status --node ${node} waits longer for it`;
    yield warning("no-report", `${node} did not report its state in time`, { node, advice });
  } else if (partitioned.length > 0) {
    yield warning("partitioned", `${node} cannot be reached by ${partitioned.join(", ")}`, { node });
  }
}

function* brokenLinkAlerts({ node, brokenLinks = [] }: MemberJson): Iterable<Alert> {
  for (const { node: source, stalled, relays } of brokenLinks) {
    const [relay] = relays;
    if (stalled) {
      const raise = relay === undefined ? critical : warning;
      yield raise("link-stalled", `no layers arrive on the link from ${source} to ${node}`, {
        node,
        cause: "small messages pass, so large packets are probably being dropped",
        advice: `check the MTU of any VPN or tunnel between them, and that ${source} can read its storage`,
      });
    }
    if (relay !== undefined) yield warning("detour", `${node} gets layers from ${source} through ${relay}`, { node });
  }
}

/** Alerts from a member's own health report. */
function* reportAlerts(member: MemberJson): Iterable<Alert> {
  const { node, writeRefusal: cause, failing = [], alerts = [], drained, drainedByDrill } = member;
  if (cause !== undefined) yield critical("refuses-pushes", `${node} refuses pushes`, { node, cause });
  for (const { operation, reason, needsRestart } of failing) {
    // Skip the failure if the alert above already reports it.
    if (cause === `it ${describeInability(operation)}: ${reason}`) continue;
    const restart = needsRestart ? { advice: "remove that cause; it needs a restart" } : {};
    yield critical("operation-failing", `${node} ${describeInability(operation)}`, { node, cause: reason, ...restart });
  }
  for (const alert of alerts) if (alert.kind !== GATE_WITHOUT_SCANNER) yield { ...alert, node };
  const advice = `meridian members undrain ${node} sends it traffic again`;
  if (drained === true && drainedByDrill !== true) yield warning("drained", `${node} is drained`, { node, advice });
}

function* eventAlerts({ node, webhooks = [], lateEvents = [] }: MemberJson, ownerSuffix: string): Iterable<Alert> {
  for (const { endpoint, failures, waitingSince, error, rejected = 0 } of webhooks) {
    const name = `webhook ${endpoint}${ownerSuffix}`;
    const cause = `${error}; events wait since ${waitingSince} (attempts: ${failures})`;
    if (failures > 0) yield warning("webhook-failing", `${name} fails`, { node, cause });
    if (rejected === 0) continue;
    const advice = `to see which, run meridian events --rejected --node ${node}`;
    yield warning("webhook-rejected", `${name} rejected ${pluralize(rejected, "event")}`, { node, advice });
  }
  for (const { worker, delayMs } of lateEvents) {
    const webhook = webhooks.find(({ endpoint }) => worker === webhookWorkerOf(endpoint));
    if (webhook !== undefined && webhook.failures > 0) continue;
    const eventsLabel = worker === RESIDENT_EVENTS_WORKER ? "image.resident events" : "events";
    const [events, advice] =
      webhook === undefined
        ? [eventsLabel, `meridian status --verbose --node ${node} shows the worker ${worker}`]
        : [`events for webhook ${webhook.endpoint}`, "the endpoint has to answer faster, or subscribe to fewer events"];
    yield warning("late-events", `${events} of ${node} are ${formatDuration(delayMs)} late`, { node, advice });
  }
}

function* undialableAlerts(members: readonly MemberJson[]): Iterable<Alert> {
  for (const node of new Set(members.flatMap(({ undialable = [] }) => undialable))) {
    const called = members.filter(({ undialable = [] }) => undialable.includes(node)).map(nameOf);
    const caller = members.find((member) => member.node === node);
    // A node that has left may still run and call.
    if (caller !== undefined && isFormerMember(caller)) continue;
    const { address = "its peer address", registry = "its URL", inbound } = caller ?? {};
    const where =
      inbound === "dial-out" ? "over its spare connections" : `at ${inbound === "tunnel" ? registry : address}`;
    yield critical("undialable", `${node} can dial ${called.join(", ")}, but cannot be dialled ${where}`, {
      node,
      cause: "its pushes may reach nobody, and garbage collection waits for it",
      advice: undialableAdvice(inbound, called),
    });
  }
}

function undialableAdvice(inbound: string | undefined, called: readonly string[]): string {
  if (inbound === undefined) {
    return "open that address, correct its advertise.peer, or set peers.tunnel. A site behind NAT needs peers.dialOut, or can be an edge: meridian serve --follow URL";
  }
  if (inbound === "tunnel") return `the logs of ${called.join(", ")} say why its tunnel fails`;
  return "only one region can have peers.dialOut";
}

/** One alert per outdated load balancer configuration, however many nodes report it. */
export function* balancerAlerts(members: readonly MemberJson[]): Iterable<Alert> {
  const entries = members.flatMap(({ unlisted = [] }) => unlisted);
  for (const missing of Map.groupBy(entries, ({ program, region }) => `${program} ${region}`).values()) {
    const [{ node, program, region } = {}] = missing;
    const nodes = [...new Set(missing.map((entry) => entry.node))].toSorted();
    const [ownerSuffix, option] = region === "" ? ["", ""] : [` for ${region}`, ` --region ${region}`];
    yield warning("missing-from-front", `the ${program} file in use${ownerSuffix} lacks ${nodes.join(", ")}`, {
      node: nodes.length === 1 ? node : undefined,
      advice: `write it again with meridian config front ${program}${option} and its other options, and reload ${program}`,
    });
  }
}
