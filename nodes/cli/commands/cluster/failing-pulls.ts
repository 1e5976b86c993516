/** The pulls that fail when a node is drained, leaves or is evicted. */
import { COPIES_API, type LastCopiesJson, type RefusedPullsJson } from "../../../../shared/api/copies.ts";
import { describeRefusedPulls } from "../../../../shared/status/refused-pulls.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";
import { imageLines } from "../alerts-text.ts";

export type NodeRemoval = { readonly action: "drain" | "leave" | "evict"; readonly node: string };

export type FailingPulls = NodeRemoval & {
  /** For a drain, also the nodes that are drained already: they are likely to be stopped together. */
  readonly nodes: readonly string[];
  readonly isLastNode: boolean;
  /** Fields for the JSON output; `undefined` where there is nothing to report. */
  readonly json: {
    readonly lastCopies: LastCopiesJson | undefined;
    readonly refusedPulls: readonly RefusedPullsJson[] | undefined;
  };
};

export async function findFailingPulls(
  client: ManagementClient,
  { action, node }: NodeRemoval,
  signal: AbortSignal,
): Promise<FailingPulls> {
  const isDrain = action === "drain";
  const others = (isDrain ? (await client.cluster(signal)).members : []).filter(
    (member) => member.node !== node && (member.status === "alive" || member.status === "suspect"),
  );
  const nodes = [node, ...others.flatMap((member) => (member.drained === true ? (member.node ?? []) : []))].toSorted();
  const query = { nodes: nodes.join(), skipCached: isDrain ? ("true" as const) : undefined };
  const { refusedPulls, ...copies } = await client.request(COPIES_API.last, { query }, signal);
  // A graceful leave hands off the node's blobs first, so no copy is lost.
  const lastCopies = copies.count === 0 || action === "leave" ? undefined : copies;
  const isLastNode = isDrain && others.every(({ drained }) => drained === true);
  return { action, node, nodes, isLastNode, json: { lastCopies, refusedPulls } };
}

export function warnOfFailingPulls({ action, node, nodes, isLastNode, json }: FailingPulls, session: Session): void {
  const { lastCopies, refusedPulls = [] } = json;
  if (isLastNode) warn(session, "no other node takes traffic, so a load balancer may fail every pull");
  for (const refused of refusedPulls) {
    warn(session, safeText(`when clients move to another region, ${describeRefusedPulls(refused)}`));
  }
  if (lastCopies === undefined) return;
  const holders = safeText(`${nodes.join(", ")} ${nodes.length === 1 ? "is" : "are"}`);
  warn(
    session,
    action === "drain"
      ? `these images have no other copy, and their pulls get 503 while ${holders} stopped:`
      : `these images lose their last copy with ${node}; push them again, or admit it if it comes back:`,
  );
  session.err.write(imageLines(lastCopies));
  const uncounted = lastCopies.unreachable.filter((other) => !nodes.includes(other));
  if (uncounted.length > 0) warn(session, safeText(`copies on ${uncounted.join(", ")} could not be counted`));
}
