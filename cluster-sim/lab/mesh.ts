/**
 * A new node is ready before it has met the others and caught up with them. A lab waits for both, because a node that is
 * cut off before its first catch-up refuses every client.
 */
import { setTimeout as sleep } from "node:timers/promises";

const POLL_MS = 50;
const STILL_NEW = "[-] catch-up: it is new";
const REACHABLE = /^meridian_peers\{reachability="reachable"\} (\d+)$/m;

/** Reports whether each node reaches all the others and has caught up, within `withinMs`. `ops` is host:port. */
export async function isMeshedWithin(nodes: readonly { readonly ops: string }[], withinMs: number): Promise<boolean> {
  const limit = AbortSignal.timeout(withinMs);
  while (!limit.aborted) {
    const answers = await Promise.all(nodes.map(async ({ ops }) => await hasMet(ops, nodes.length - 1, limit)));
    if (answers.every(Boolean)) return true;
    await sleep(POLL_MS);
  }
  return false;
}

/** Waits, at most `withinMs`, until every node has caught up. Before that, a new node with accounts takes no login. */
export async function untilCaughtUp(nodes: readonly { readonly ops: string }[], withinMs: number): Promise<void> {
  const signal = AbortSignal.timeout(withinMs);
  for (const { ops } of nodes) {
    while (!signal.aborted) {
      const response = await fetch(`http://${ops}/healthz/region`, { method: "HEAD", signal }).catch(() => undefined);
      if (response?.ok === true) break;
      await sleep(POLL_MS);
    }
  }
}

async function hasMet(ops: string, peers: number, signal: AbortSignal): Promise<boolean> {
  const read = async (path: string): Promise<string> => await (await fetch(`http://${ops}/${path}`, { signal })).text();
  try {
    const reachable = Number(REACHABLE.exec(await read("metrics"))?.[1] ?? 0);
    return reachable >= peers && !(await read("healthz/serving")).includes(STILL_NEW);
  } catch {
    return false;
  }
}
