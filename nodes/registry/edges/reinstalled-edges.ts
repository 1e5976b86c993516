/**
 * Lets a reinstalled edge take over from its former entry, for which every wait would otherwise fail. Sites that share a
 * robot and a name look the same while one is off, and forgetting that one would make a wait succeed wrongly. So an entry
 * is replaced only if it was the only one of that name, and has not reported since the new one appeared. If it does return,
 * it is listed again beside the new one, for good.
 */
import type { EdgeRecord } from "../../../shared/api/edge-records.ts";
import { EDGE_SILENT_MS, type EdgeReport } from "../../../shared/api/edges.ts";
import { NODE_DEFAULT } from "../../../shared/config/sections/identity.ts";
import type { EdgeTable } from "../../cluster/edges/edge-table.ts";
import type { Ports } from "../../ports/ports.ts";

type Deps = Pick<Ports, "clock"> & { readonly edgeTable: EdgeTable };
type Reporter = { readonly id: string; readonly robot: string | undefined; readonly report: EdgeReport };

/** Removes the former entry once it is stopped or silent. Until then, returns it for the reporter's record. */
export function replaceFormerEntry(deps: Deps, reporter: Reporter): EdgeRecord["replaces"] {
  const { edgeTable } = deps;
  const known = edgeTable.get(reporter.id);
  const replaces = known === undefined ? findFormerEntry(deps, reporter) : known.replaces;
  const former = replaces && edgeTable.get(replaces.id);
  // A record's version is the time of its report.
  if (replaces === undefined || former === undefined || former.version > replaces.sinceMs) return undefined;
  if (former.status.isStopped !== true && former.agoMs < EDGE_SILENT_MS) return replaces;
  edgeTable.write({ id: former.id, answers: [] });
  return undefined;
}

function findFormerEntry({ edgeTable, clock }: Deps, { id, robot, report }: Reporter): EdgeRecord["replaces"] {
  const { node } = report.status;
  const isNameless = robot === undefined && node === NODE_DEFAULT;
  if (isNameless || report.isCopy === true || edgeTable.wasRemoved(id)) return undefined;
  const [only, other] = edgeTable.named(robot, node);
  // An edge of the last release does not send `isCopy`, but a copied disk keeps its origin.
  if (only === undefined || other !== undefined || only.start?.origin === report.start?.origin) return undefined;
  return { id: only.id, sinceMs: Math.ceil(clock.wallMs()) };
}
