/**
 * The alerts as `status` and the console show them to people. A cut link with a detour raises several alerts at both of
 * its ends, which become one here. Scripts match the separate ones, so `status --format json` keeps those.
 */
import type { ClusterJson } from "../api/cluster.ts";
import { type Alert, warning } from "./alert.ts";
import { alertsOf, type ClusterFacts } from "./alerts.ts";

type CutLink = { readonly ends: readonly [string, string]; readonly relay: string };

/** Returns the critical alerts first, and then the cut links. */
export function groupedAlertsOf(facts: ClusterFacts): readonly Alert[] {
  const { cluster } = facts;
  const cuts = cutLinksOf(cluster);
  const isCut = (one: string, other: string): boolean => cuts.has(linkName(one, other));
  const members = cluster.members.map((member) => ({
    ...member,
    brokenLinks: (member.brokenLinks ?? []).filter(({ node, stalled }) => stalled || !isCut(member.node ?? "", node)),
  }));
  const lag = facts.lag.filter(({ source, target }) => !isCut(source, target));
  const { waitingFor = [] } = cluster.gc ?? {};
  const others = alertsOf({ ...facts, cluster: { ...cluster, members }, lag }).filter(({ kind, severity }) => {
    // This alert is a warning only if the member has a detour.
    if (kind === "unreachable") return severity === "critical";
    if (kind !== "collection-stalled") return true;
    return waitingFor.length === 0 || waitingFor.some((member) => !isCut(cluster.node, member));
  });
  return [
    ...others.filter(({ severity }) => severity === "critical"),
    ...Array.from(cuts.values(), (cut) => cutAlert(cut, cluster)),
    ...others.filter(({ severity }) => severity === "warning"),
  ];
}

/** Returns the links that are down and have a detour, by name. */
function cutLinksOf({ node: self, members }: ClusterJson): ReadonlyMap<string, CutLink> {
  const cuts = new Map<string, CutLink>();
  const add = (one: string, other: string, relay: string | undefined): void => {
    if (relay !== undefined) cuts.set(linkName(one, other), { ends: [one, other], relay });
  };
  for (const { node, reachability, via, brokenLinks = [] } of members) {
    if (node === undefined) continue;
    if (reachability !== "reachable") add(self, node, via);
    for (const link of brokenLinks) if (!link.stalled) add(node, link.node, link.relays[0]);
  }
  return cuts;
}

function linkName(...ends: readonly string[]): string {
  return ends.toSorted().join(" and ");
}

function cutAlert({ ends, relay }: CutLink, { node, gc }: ClusterJson): Alert {
  const isCollectionWaiting = ends.includes(node) && ends.some((end) => gc?.waitingFor.includes(end) === true);
  const collection = isCollectionWaiting ? ", but garbage collection waits for the link" : "";
  return warning("link-cut", `the direct link between ${linkName(...ends)} is down`, {
    cause: `pulls and copies take a detour through ${relay}${collection}`,
    advice: "check the network between the two",
  });
}
