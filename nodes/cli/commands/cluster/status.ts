import type { Command } from "commander";
import type {
  ClusterJson,
  LagJson,
  MemberJson,
  ParkedJson,
  ScrubJson,
  UnappliedJson,
} from "../../../../shared/api/cluster.ts";
import { isOfCluster } from "../../../../shared/cluster/member.ts";
import { formatDuration, formatSize } from "../../../../shared/format.ts";
import { NOT_MEASURED } from "../../../../shared/status/throughput.ts";
import { linkLabel } from "../../../../shared/status/too-old.ts";
import { examples, type ServerOptions, withNodeOptions, withOutputOptions, withWireOptions } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { type Column, formatTable, safeText } from "../../terminal/table.ts";
import { copiesText } from "../copies-text.ts";
import { stateLine, uploadsLine } from "../gc/gc-text.ts";
import { memberAlerts } from "./member-alerts.ts";
import { policyAlerts } from "./policy-alerts.ts";
import { unheardLine } from "./replication.ts";
import { robotAlerts } from "./robot-alerts.ts";
import { webhookAlerts } from "./webhook-alerts.ts";
import { workerAlerts, workersTable } from "./workers-text.ts";

const IMAGES_LISTED = 5;
const HASH_DIGITS = 8;
const COLUMNS: readonly Column[] = [
  { title: "REGION" },
  { title: "NODE" },
  { title: "STATE" },
  { title: "RTT", align: "right" },
  { title: "LAG", align: "right" },
  { title: "REPOSITORIES", align: "right" },
  { title: "TAGS", align: "right" },
  { title: "CONTENT" },
  { title: "UPTIME", align: "right" },
  { title: "THROUGHPUT" },
];

export function define(program: Command, session: Session): void {
  withNodeOptions(withWireOptions(withOutputOptions(program.command("status"))))
    .description("The cluster at a glance, as one node sees it. Equal CONTENT means equal tags and manifests.")
    .option("--verbose", "also list the node's background workers: state, backlog and last error")
    .addHelpText(
      "after",
      examples([
        ["meridian status", "the lab's, if one is running"],
        ["meridian status --node us-1", "as us-1 sees it"],
      ]),
    )
    .action(async (options: ServerOptions & { readonly verbose?: true }) => {
      const client = await findServer(options, session);
      const [cluster, lag] = await Promise.all([client.cluster(session.signal), client.lag(session.signal)]);
      const value = { ...cluster, converged: isConverged(cluster), lag: lag.entries };
      const text = statusText(cluster, lag) + (options.verbose === true ? workersTable(cluster) : "");
      await printResult(session, options.format, { value, text });
    });
}

/** All nodes could be asked and agree. */
export function isConverged(cluster: ClusterJson): boolean {
  const members = presentMembers(cluster);
  const [first] = members;
  return members.every(({ stateHash }) => stateHash !== undefined && stateHash === first?.stateHash);
}

function presentMembers({ members }: ClusterJson): readonly MemberJson[] {
  return members.filter((member) => member.self || !isGone(member));
}

/** It left or was evicted: nothing waits for it. */
export function isGone({ status }: MemberJson): boolean {
  return status !== undefined && !isOfCluster(status);
}

export function statusText(cluster: ClusterJson, lag: LagJson): string {
  const members = presentMembers(cluster);
  const up = members.filter(({ reachability }) => reachability === "reachable").length;
  const agreement = isConverged(cluster) ? "all nodes agree" : "not all nodes agree, or some did not answer";
  const head = `cluster ${safeText(cluster.cluster)}, seen from ${safeText(cluster.node)}: ${up} of ${members.length} nodes reachable, ${agreement}\n\n`;
  const rows = members.map((member) => [
    member.region ?? "",
    member.node ?? member.address,
    linkLabel(member),
    member.self || member.roundTripMs === undefined ? "" : formatDuration(member.roundTripMs),
    lagOf(member.node, lag),
    told(member.repositories),
    told(member.tags),
    (member.stateHash ?? "").slice(0, HASH_DIGITS),
    member.uptimeMs === undefined ? "" : formatDuration(member.uptimeMs),
    member.self ? "" : throughputOf(member.node, cluster.node, lag),
  ]);
  const unheard = members
    .filter(({ node, tooOld }) => node === undefined && tooOld === undefined)
    .map(({ address }) => `\n${unheardLine(address)}`);
  const evicted = members.filter(({ self, status }) => self && status === "evicted").map(evictedLine);
  const kept = [
    ...(cluster.parked ?? []).map((parked) => parkedLine(parked, cluster.node)),
    ...(cluster.unapplied ?? []).map(unappliedLine),
  ];
  const webhooks = webhookAlerts(cluster);
  kept.push(...policyAlerts(cluster), ...workerAlerts(cluster), ...robotAlerts(cluster));
  const gc = cluster.gc === undefined ? "" : stateLine(cluster.gc) + uploadsLine(cluster.node, cluster.uploads);
  const scrub = cluster.scrub === undefined ? "" : scrubLines(cluster.scrub);
  return `${head}${formatTable(COLUMNS, rows)}${copiesText(cluster.copies, IMAGES_LISTED)}${scrub}${gc}${[...unheard, ...evicted, memberAlerts(cluster), ...kept, ...webhooks].join("")}`;
}

function scrubLines({ since, underWay, blobs, bytes, rotten: corrupt, lost }: ScrubJson): string {
  const found = corrupt === 0 ? "none corrupt" : `${corrupt} corrupt`;
  const round = underWay ? `in the round since ${since}` : `in the last round, which began ${since}`;
  const state = since === undefined ? "not begun" : `${blobs} blobs checked (${formatSize(bytes)}) ${round}, ${found}`;
  const alarm = `\n! ${lost} blobs are missing or corrupt here, and are fetched as soon as a node that has them can be reached\n`;
  return `\nscrubbing: ${state}\n${lost === 0 ? "" : alarm}`;
}

function evictedLine({ node = "" }: MemberJson): string {
  const remedy = `to take it back, run meridian members admit ${node} against another node`;
  return `\n! ${node} was evicted from the cluster, and no other node takes its changes; ${remedy}\n`;
}

/** An alarm, for an operator who has not read the log. */
function parkedLine({ origin, reason, kept, until, proof }: ParkedJson, node: string): string {
  const why = reason === "clock" ? `its clock is far ahead; merged at ${until}` : `it sent two histories, ${proof}`;
  return `\n! ${kept} changes of origin ${origin} are held back: ${why}; meridian release ${origin} --node ${safeText(node)} merges them now\n`;
}

const UNAPPLIED_WHY: Readonly<Record<UnappliedJson["reason"], string>> = {
  unknown: "a later version wrote them; upgrade this node, and it applies them when it starts",
  unreadable:
    "they are not valid for this version; upgrade this node, or roll it back, and it tries again when it starts",
  failed: "this version fails on them; report this bug, and run a version that does not",
};

/** An alarm, because the node goes on but shows less than others do. */
function unappliedLine({ changes, origin, first, reason }: UnappliedJson): string {
  const whose = origin === undefined ? "" : ` of origin ${origin}, the first of them number ${first},`;
  return `\n! ${changes} changes${whose} are stored but not applied: ${UNAPPLIED_WHY[reason]}\n`;
}

/** Returns the longest lag of the node behind any other. */
function lagOf(node: string | undefined, { entries }: LagJson): string {
  const behind = entries.filter(({ target }) => target === node).flatMap(({ lagMs }) => lagMs ?? []);
  return behind.length === 0 ? "" : formatDuration(Math.max(...behind));
}

/** `in` is from the peer to the node that answers. A direction that was not measured is left out. */
function throughputOf(peer: string | undefined, self: string, { entries }: LagJson): string {
  const shown = (from: string | undefined, to: string | undefined, direction: string): readonly string[] => {
    const rate = entries.find(({ source, target }) => source === from && target === to)?.throughputBytesPerSecond;
    return rate === undefined ? [] : [`${formatSize(rate)}/s ${direction}`];
  };
  const rates = [...shown(peer, self, "in"), ...shown(self, peer, "out")];
  return rates.length === 0 ? NOT_MEASURED : rates.join(", ");
}

function told(count: number | undefined): string {
  return count === undefined ? "" : String(count);
}
