import { EDGE_PROBLEM_LENGTH_MAX, EDGE_SILENT_MS, type EdgeJson } from "../../../shared/api/edges.ts";
import { NODE_DEFAULT } from "../../../shared/config/sections/identity.ts";
import { mayOverlap } from "../../../shared/glob/compare.ts";
import { compileGlob, type Glob } from "../../../shared/glob/glob.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Accounts } from "../accounts.ts";
import type { EdgeTable, KnownEdge } from "./edge-table.ts";

export type ListEdgesDeps = Pick<Ports, "clock"> & {
  readonly edgeTable: EdgeTable;
  readonly accounts: Pick<Accounts, "phase" | "directory">;
};

/** An edge's display name. `describeEdges` appends the ID if several edges share it. */
export function shortNameOf({ node, robot }: Pick<EdgeJson, "node" | "robot">): string {
  return node === NODE_DEFAULT ? (robot ?? node) : node;
}

/**
 * Returns the edges as this node knows them now. One that has lost its access is failing, whatever it has reported: it
 * hears of no more pushes, and the hub may refuse its reports.
 */
export function listEdges({ edgeTable, accounts, clock }: ListEdgesDeps): EdgeJson[] {
  const globs = new Map<string, Glob>();
  const edges = edgeTable.all().map((edge): KnownEdge => {
    const { robot, status } = edge;
    if (robot === undefined || accounts.phase !== "ready") return edge;
    const problem = accessProblem(accounts, robot, globs.getOrInsertComputed(status.match, compileGlob));
    if (problem === undefined) return edge;
    const state = status.isStopped === true ? status.state : "failing";
    return { ...edge, status: { ...status, state, problem: problem.slice(0, EDGE_PROBLEM_LENGTH_MAX) } };
  });
  return describeEdges(edges, clock.wallMs());
}

export function accessProblem(
  { directory }: ListEdgesDeps["accounts"],
  robot: string,
  followed: Glob,
): string | undefined {
  const { byName, rights } = directory.current;
  if (!byName.has(robot)) return `its robot ${robot} has been removed`;
  const mayPull = rights.globsOf(robot, "pull").some((granted) => mayOverlap(granted, followed));
  return mayPull ? undefined : `its robot ${robot} may not pull ${followed.pattern}`;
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
