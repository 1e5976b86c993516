/** What a drill and the assessment of a loss agree on: which regions there are, and which nodes can take clients. */
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { NodeReport } from "../../ports/peers.ts";
import { isHealthyReport } from "../health/watch-impairments.ts";
import type { Drain } from "../membership/drain.ts";

/** @throws {RegistryError} `NAME_UNKNOWN` unless one of `members` is in the region. */
export function findRegion(members: readonly { readonly region: Region }[], name: string): Region {
  const regions = [...new Set(members.map(({ region }) => region))].toSorted();
  const found = regions.find((region) => region === name);
  if (found !== undefined) return found;
  const hint = `the regions are ${regions.join(", ")}`;
  throw new RegistryError("NAME_UNKNOWN", { regions, hint }, { message: "no member is in this region" });
}

/** Says why a node cannot take the clients of a lost region; `undefined` if it can. */
export function whyNoSurvivor(
  drain: Pick<Drain, "isDrained">,
  node: NodeId,
  report: NodeReport | undefined,
): string | undefined {
  if (report === undefined) return `${node} does not answer`;
  if (drain.isDrained(node)) return `${node} is drained`;
  if (isHealthyReport(report)) return undefined;
  return `${node} ${report.writeRefusal === undefined ? "fails its health checks" : `refuses pushes: ${report.writeRefusal}`}`;
}
