import type { MemberJson } from "../api/cluster.ts";
import { type Alert, warning } from "./alert.ts";

/** One alert per outdated load balancer configuration, however many nodes report it. */
export function* balancerAlerts(members: readonly MemberJson[]): Iterable<Alert> {
  const entries = members.flatMap(({ unlisted = [] }) => unlisted);
  for (const missing of Map.groupBy(entries, ({ program, region }) => `${program} ${region}`).values()) {
    const [{ node, program, region } = {}] = missing;
    const nodes = [...new Set(missing.map((entry) => entry.node))].toSorted();
    const [whose, option] = region === "" ? ["", ""] : [` for ${region}`, ` --region ${region}`];
    yield warning("missing-from-front", `the ${program} file in use${whose} lacks ${nodes.join(", ")}`, {
      node: nodes.length === 1 ? node : undefined,
      advice: `write it again with meridian config front ${program}${option} and its other options, and reload ${program}`,
    });
  }
}
