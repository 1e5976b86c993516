/**
 * Waits after a restart until a node serves. `/readyz` does not tell: a node is ready although it is new or evicted.
 *
 * A node waits some seconds for absent members before `/healthz/serving` turns green, and answers clients meanwhile. The
 * lab knows that they will not come, and does not wait with it, or the later steps of a drill would miss their times.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Lab, LabNode } from "./lab.ts";
import { askOps } from "./node-process.ts";

const POLL_MS = 50;
const SERVING_WITHIN_MS = 10_000;
/** Time in which a node hears from the members that it can reach, as of its eviction. */
const HEARD_WITHIN_MS = 1_500;
const CATCHING_UP = "catch-up: it is catching up";

/** Resolves to `undefined` when the node serves, or to the reason why it does not. */
export async function untilServing(lab: Pick<Lab, "nodes" | "links">, node: LabNode): Promise<string | undefined> {
  const startedMs = performance.now();
  for (;;) {
    const answer = await askOps(node.ops, "healthz/serving");
    if (answer?.isPassing === true) return undefined;
    const waitedMs = performance.now() - startedMs;
    const reached = reachedBy(node, lab);
    if (answer?.why === CATCHING_UP) {
      if (reached === "none" || (reached === "some" && waitedMs > HEARD_WITHIN_MS)) return undefined;
    } else if (answer !== undefined && reached === "none") return answer.why;
    if (waitedMs > SERVING_WITHIN_MS) return answer?.why ?? "it does not answer";
    await sleep(POLL_MS);
  }
}

/** A node that is starting counts as reached. */
function reachedBy({ name }: LabNode, lab: Pick<Lab, "nodes" | "links">): "all" | "some" | "none" {
  const cut = lab.links().filter(({ mode, isCut }) => isCut || mode !== "pass");
  const apart = cut.flatMap(({ source, target }) => ([source, target].includes(name) ? [source, target] : []));
  const others = lab.nodes.filter((other) => other.name !== name);
  const reached = others.filter(
    (other) => other.pid() !== undefined && !other.isPaused() && !apart.includes(other.name),
  );
  if (reached.length === others.length) return "all";
  return reached.length === 0 ? "none" : "some";
}
