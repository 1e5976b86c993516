import { EDGE_SILENT_MS, type EdgeJson } from "../../../shared/api/edges.ts";
import { NODE_DEFAULT } from "../../../shared/config/sections/identity.ts";
import type { KnownEdge } from "./edge-table.ts";

/** An edge's display name. `describeEdges` appends the ID if several edges share it. */
export function shortNameOf({ node, robot }: Pick<EdgeJson, "node" | "robot">): string {
  return node === NODE_DEFAULT ? (robot ?? node) : node;
}

/** Returns the edges as JSON, sorted by name. Pass all edges, since duplicate names must be disambiguated. */
export function describeEdges(edges: readonly KnownEdge[], wallMs: number): EdgeJson[] {
  const described = edges.map(({ id, robot, status, agoMs }) => ({
    id,
    ...(robot === undefined ? {} : { robot }),
    ...status,
    state: agoMs >= EDGE_SILENT_MS ? ("silent" as const) : status.state,
    lastContact: new Date(wallMs - agoMs).toISOString(),
  }));
  return [...Map.groupBy(described, shortNameOf)]
    .flatMap(([name, group]) =>
      group.map((edge) => ({ name: group.length > 1 ? `${name}.${edge.id}` : name, ...edge })),
    )
    .toSorted((left, right) => (left.name < right.name ? -1 : 1));
}
