/** Turns members and lag into the diagram: regions on an ellipse, and one link for each pair of them. */

import type { LagJson, MemberJson } from "../../../shared/api/cluster.ts";
import type { LabJson } from "../../../shared/api/lab.ts";
import { pluralize, spacedDuration, spacedSize } from "../../../shared/format.ts";
import { hasReported, isFormerMember, nameOf } from "../../../shared/status/members.ts";
import { NOT_MEASURED, throughputBetween } from "../../../shared/status/throughput.ts";
import type { Tone } from "../ui/format.ts";

export type LagJsonEntry = LagJson["entries"][number];
export type State = { readonly label: string; readonly tone: Tone };

/** A position, in percent of the diagram's width and height. */
type Point = { readonly x: number; readonly y: number };
export type DiagramRegion = Point & { readonly name: string; readonly members: readonly MemberJson[] };

export type Link = State & {
  readonly name: string;
  /** The link points in the direction of the larger backlog. */
  readonly source: DiagramRegion;
  readonly target: DiagramRegion;
  readonly labelAt: Point;
  /** The label for pending replication. Empty if there is none. */
  readonly backlog: string;
  /** The rate of the faster direction. Empty if neither is measured. */
  readonly throughput: string;
  readonly throughputByDirection: string;
};

const LAG_WARNING_MS = 5_000;

export function isActive(member: MemberJson): boolean {
  return !isFormerMember(member);
}

export function stateOfMember(member: MemberJson): State {
  if (!isActive(member)) return { label: member.status ?? "", tone: "neutral" };
  if (member.tooOld !== undefined) return { label: "too old", tone: "bad" };
  if (member.via !== undefined) return { label: `via ${member.via}`, tone: "warn" };
  if (member.reachability === "unreachable") return { label: "unreachable", tone: "bad" };
  if (member.reachability === "connecting") return { label: "connecting", tone: "warn" };
  if (!hasReported(member)) return { label: "no response", tone: "warn" };
  if (member.writeRefusal !== undefined) return { label: "refuses writes", tone: "warn" };
  if (member.drainedByDrill === true) return { label: "in a drill", tone: "warn" };
  return member.drained === true ? { label: "drained", tone: "warn" } : { label: "healthy", tone: "good" };
}

export function stateOfLag({ reachable, pendingOps, pendingBytes = 0, lagMs = 0 }: LagJsonEntry): State {
  if (pendingOps === undefined) return { label: "unknown", tone: "neutral" };
  if (reachable === false) return { label: "unreachable", tone: "bad" };
  if (pendingOps === 0 && pendingBytes > 0) return { label: spacedSize(pendingBytes), tone: "info" };
  if (pendingOps === 0) return { label: "in sync", tone: "good" };
  return {
    label: lagMs > 0 ? spacedDuration(lagMs) : pluralize(pendingOps, "change"),
    tone: lagMs < LAG_WARNING_MS ? "info" : "warn",
  };
}

export function regionsOf(members: readonly MemberJson[]): readonly DiagramRegion[] {
  const active = members.filter(isActive).toSorted((a, b) => nameOf(a).localeCompare(nameOf(b)));
  const names = [...new Set(active.flatMap(({ region }) => region ?? []))].toSorted();
  const angles = names.map((_, index) => ((2 * index + 1) * Math.PI) / names.length);
  const xs = scaleToPercent(angles.map((angle) => -Math.sin(angle)));
  const ys = scaleToPercent(angles.map((angle) => Math.cos(angle)));
  return names.map((name, index) => ({
    name,
    members: active.filter(({ region }) => region === name),
    x: xs[index] ?? 0,
    y: ys[index] ?? 0,
  }));
}

/** Scales values to span 0 to 100, or centres them if they are all equal. */
function scaleToPercent(values: readonly number[]): readonly number[] {
  const [min, max] = [Math.min(...values), Math.max(...values)];
  return values.map((value) => (max - min < 1e-6 ? 50 : (100 * (value - min)) / (max - min)));
}

export function linksOf(
  regions: readonly DiagramRegion[],
  lag: readonly LagJsonEntry[],
  lab?: LabJson,
): readonly Link[] {
  const lagBetween = (source: DiagramRegion, target: DiagramRegion) =>
    lag.filter((entry) => entry.sourceRegion === source.name && entry.targetRegion === target.name);
  const backlogSize = (entries: readonly LagJsonEntry[]) => sum(entries, "pendingBytes") + sum(entries, "pendingOps");
  return regions.flatMap((one, index) =>
    regions.slice(index + 1).map((other, offset) => {
      const [forward, back] = [lagBetween(one, other), lagBetween(other, one)];
      // Links between opposite regions all cross in the centre, where their labels would cover each other.
      const ratio = regions.length > 2 && 2 * (offset + 1) === regions.length ? 0.3 : 0.5;
      return {
        name: `${one.name} ⇄ ${other.name}`,
        ...(backlogSize(forward) >= backlogSize(back)
          ? { source: one, target: other }
          : { source: other, target: one }),
        labelAt: { x: one.x + (other.x - one.x) * ratio, y: one.y + (other.y - one.y) * ratio },
        ...stateOfLink([...forward, ...back], lab),
        backlog: backlogOf([...forward, ...back]),
        ...throughputOf([...forward, ...back], one.name, other.name),
      };
    }),
  );
}

function throughputOf(
  entries: readonly LagJsonEntry[],
  one: string,
  other: string,
): Pick<Link, "throughput" | "throughputByDirection"> {
  const [forward, back] = [throughputBetween(entries, one, other), throughputBetween(entries, other, one)];
  const best = Math.max(forward ?? 0, back ?? 0);
  return {
    throughput: best === 0 ? "" : rateText(best),
    throughputByDirection:
      best === 0 ? NOT_MEASURED : `${one} → ${other} ${rateText(forward)}, ${other} → ${one} ${rateText(back)}`,
  };
}

function rateText(bytesPerSecond: number | undefined): string {
  return bytesPerSecond === undefined ? NOT_MEASURED : `${spacedSize(bytesPerSecond)}/s`;
}

/**
 * A link is `degraded` if only some of its nodes reach each other, and `unknown` if neither end answers this node. A
 * working one is blue while something is in transit, and amber from `LAG_WARNING_MS` on.
 */
function stateOfLink(entries: readonly LagJsonEntry[], lab: LabJson | undefined): State {
  // The lab knows of a partition some seconds before the nodes do.
  const cuts = lab?.links.filter(({ isCut, mode }) => isCut || mode !== "pass") ?? [];
  const isCut = ({ source, target }: LagJsonEntry) =>
    cuts.some((cut) => cut.source === source && cut.target === target);
  if (entries.some(isCut)) return { label: entries.every(isCut) ? "partitioned" : "partial partition", tone: "bad" };

  const reported = entries.filter(({ reachable }) => reachable !== undefined);
  const working = reported.filter(({ reachable }) => reachable === true);
  if (reported.length === 0) return { label: "unknown", tone: "neutral" };
  if (working.length === 0) return { label: "unreachable", tone: "bad" };
  if (working.length < reported.length) return { label: "degraded", tone: "warn" };
  const roundTrips = working.flatMap(({ roundTripMs }) => roundTripMs ?? []);
  const label = roundTrips.length === 0 ? "connected" : spacedDuration(Math.min(...roundTrips));
  if (worstLagMs(entries) >= LAG_WARNING_MS) return { label, tone: "warn" };
  return { label, tone: backlogOf(entries) === "" ? "good" : "info" };
}

function backlogOf(entries: readonly LagJsonEntry[]): string {
  const [bytes, changes, lagMs] = [sum(entries, "pendingBytes"), sum(entries, "pendingOps"), worstLagMs(entries)];
  const behind = lagMs > 0 ? spacedDuration(lagMs) : pluralize(changes, "change");
  return [...(bytes > 0 ? [`${spacedSize(bytes)} to copy`] : []), ...(changes > 0 ? [`${behind} behind`] : [])].join(
    "\n",
  );
}

export function worstLagMs(entries: readonly LagJsonEntry[]): number {
  return entries.reduce((worst, { lagMs = 0 }) => Math.max(worst, lagMs), 0);
}

/** Omits the lag to and from unreachable members, which keeps growing during a partition. */
export function amongReachable(
  entries: readonly LagJsonEntry[],
  members: readonly MemberJson[],
): readonly LagJsonEntry[] {
  const reached = new Set(members.flatMap(({ node, reachability }) => (reachability === "reachable" ? [node] : [])));
  return entries.filter(({ source, target }) => reached.has(source) && reached.has(target));
}

export function sum(entries: readonly LagJsonEntry[], field: "pendingBytes" | "pendingOps"): number {
  return entries.reduce((total, entry) => total + (entry[field] ?? 0), 0);
}
