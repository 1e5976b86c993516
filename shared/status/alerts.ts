/**
 * The one list of alerts, for `status`, its JSON and the console. The client derives it from the node's facts, so a new
 * command line also warns of what a node of an earlier release reports.
 */
import type { ClusterJson, LagJson } from "../api/cluster.ts";
import type { ConflictsJson } from "../api/repositories.ts";
import type { Alert } from "./alert.ts";
import { conflictAlerts, copyAlerts } from "./image-alerts.ts";
import { memberAlerts } from "./member-alerts.ts";
import { changeAlerts, policyAlerts, robotAlerts, workAlerts } from "./node-alerts.ts";

/** The page of conflicts that an alert names. */
export const CONFLICTS_QUERY = { n: "10" } as const;

export type ClusterFacts = {
  readonly cluster: ClusterJson;
  readonly lag: LagJson["entries"];
  /** `undefined` if the node did not list them. */
  readonly conflicts: ConflictsJson | undefined;
};

/** Returns the critical alerts first. */
export function alertsOf({ cluster, lag, conflicts }: ClusterFacts): readonly Alert[] {
  return [
    ...memberAlerts(cluster, lag),
    ...copyAlerts(cluster.copies),
    ...conflictAlerts(conflicts),
    ...changeAlerts(cluster),
    ...policyAlerts(cluster),
    ...workAlerts(cluster),
    ...robotAlerts(cluster),
  ].toSorted((left, right) => Number(right.severity === "critical") - Number(left.severity === "critical"));
}
