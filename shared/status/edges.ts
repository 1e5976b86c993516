import type { ClusterJson } from "../api/cluster.ts";
import type { EdgeJson } from "../api/edges.ts";
import { pluralize } from "../format.ts";
import { type Alert, warning } from "./alert.ts";

const EDGES_NAMED_MAX = 10;

/** Returns the state under which people see an edge. */
export function edgeLabel({ state, isStopped }: Pick<EdgeJson, "state" | "isStopped">): EdgeJson["state"] | "stopped" {
  return isStopped === true ? "stopped" : state;
}

/** Returns the names of the edges that would go on serving an image after their hub has blocked it. */
export function edgesTooOldToBlock(edges: readonly Pick<EdgeJson, "name" | "blocked">[]): readonly string[] {
  return edges.filter(({ blocked }) => blocked === undefined).map(({ name }) => name);
}

/** Returns `undefined` if `names`, the result of `edgesTooOldToBlock`, is empty. */
export function tooOldToBlockText(names: readonly string[]): string | undefined {
  if (names.length === 0) return undefined;
  return `${pluralize(names.length, "edge")} cannot enforce a block or a ban until upgraded: ${namesOfEdges(names)}`;
}

/** Summarises the silent and the failing edges for the cluster's status, which must stay small. */
export function unhealthyEdgesOf(
  edges: readonly Pick<EdgeJson, "name" | "state">[],
): NonNullable<ClusterJson["unhealthyEdges"]> {
  return (["silent", "failing"] as const).flatMap((state) => {
    const names = edges.filter((edge) => edge.state === state).map(({ name }) => name);
    return names.length === 0 ? [] : [{ state, count: names.length, names: names.slice(0, EDGES_NAMED_MAX) }];
  });
}

export function edgeAlerts({ unhealthyEdges = [] }: ClusterJson): readonly Alert[] {
  return unhealthyEdges.map(({ state, count, names }) => {
    const [what, advice] =
      state === "silent"
        ? ["stopped reporting", "meridian edges shows since when, and meridian edges rm NAME removes a closed site"]
        : ["cannot copy images", "meridian edges shows why"];
    return warning(`edges-${state}`, `${pluralize(count, "edge")} ${what}: ${namesOfEdges(names, count)}`, { advice });
  });
}

/** Names the first few of `count` edges. */
export function namesOfEdges(names: readonly string[], count = names.length): string {
  const named = names.slice(0, EDGES_NAMED_MAX);
  return named.join(", ") + (count > named.length ? ` and ${count - named.length} more` : "");
}
