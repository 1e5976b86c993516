/**
 * The one list of alerts, for `status`, its JSON and the console. The client derives it from the node's status, so a
 * new CLI also raises its alerts for nodes of the last release.
 */
import type { ClusterJson, LagJson } from "../api/cluster.ts";
import type { ConflictsJson } from "../api/repositories.ts";
import type { Alert } from "./alert.ts";
import { certificateAlerts, clusterCertificates, type OwnedCertificate, renewalAlerts } from "./certificates.ts";
import { drillAlerts } from "./drill.ts";
import { edgeAlerts } from "./edges.ts";
import { conflictAlerts, copyAlerts } from "./image-alerts.ts";
import { inUseAlerts } from "./in-use.ts";
import { balancerAlerts, memberAlerts } from "./member-alerts.ts";
import { isFormerMember } from "./members.ts";
import { changeAlerts, cleanUpAlerts, policyAlerts, robotAlerts, workAlerts } from "./node-alerts.ts";

/** The query for the tag conflicts that an alert lists: the first ten. */
export const CONFLICTS_QUERY = { n: "10" } as const;

export type ClusterFacts = {
  readonly cluster: ClusterJson;
  readonly lag: LagJson["entries"];
  /** `undefined` if the node did not list them. */
  readonly conflicts: ConflictsJson | undefined;
  /** The certificates that the client saw when it connected, which may be a proxy's. */
  readonly observed?: readonly OwnedCertificate[];
};

/** Returns the critical alerts first. */
export function alertsOf({ cluster, lag, conflicts, observed = [] }: ClusterFacts): readonly Alert[] {
  const isFormer = cluster.members.some((member) => member.self && isFormerMember(member));
  return [
    ...drillAlerts(cluster),
    ...memberAlerts(cluster, lag),
    ...certificateAlerts(clusterCertificates(cluster.members, observed)),
    ...renewalAlerts(cluster.members),
    ...balancerAlerts(cluster.members),
    ...copyAlerts(cluster.copies),
    // A former member lists no conflicts, and has an alert of its own.
    ...(conflicts === undefined && isFormer ? [] : conflictAlerts(conflicts)),
    ...changeAlerts(cluster),
    ...policyAlerts(cluster),
    ...cleanUpAlerts(cluster),
    ...workAlerts(cluster),
    ...robotAlerts(cluster),
    ...edgeAlerts(cluster),
    ...inUseAlerts(cluster),
  ].toSorted((left, right) => Number(right.severity === "critical") - Number(left.severity === "critical"));
}
