/** What `status` says about the webhook endpoints and late events of all nodes that have answered. */
import type { ClusterJson } from "../../../../shared/api/cluster.ts";
import { counted } from "../../../../shared/format.ts";
import { describeLateEvents } from "../../../../shared/status/late-events.ts";
import { safeText } from "../../terminal/table.ts";

export function webhookAlerts(cluster: ClusterJson): readonly string[] {
  return Array.from(problemsOf(cluster), (line) => `\n! ${safeText(line)}\n`);
}

function* problemsOf(cluster: ClusterJson): Iterable<string> {
  for (const { node, webhooks = [] } of [cluster, ...cluster.members.filter(({ self }) => !self)]) {
    for (const { endpoint, failures, waitingSince, error, rejected = 0 } of webhooks) {
      const name = node === cluster.node ? `webhook ${endpoint}` : `webhook ${endpoint} of ${node}`;
      if (failures > 0) yield `${name} fails: ${error}; events wait since ${waitingSince} (attempts: ${failures})`;
      if (rejected === 0) continue;
      yield `${name} rejected ${counted(rejected, "event")}; to see which, run meridian events --rejected --node ${node}`;
    }
  }
  for (const { what, advice } of cluster.members.flatMap(describeLateEvents)) yield `${what}; ${advice}`;
}
