/**
 * The longest stall of the event loop, and the growth of memory, under each kind of content whose size a pusher or an
 * upstream decides. Each kind has new nodes. The stall is the one that the nodes report in their metrics.
 */
import process from "node:process";
import { expectStatus, RegistryClient } from "../../support/clients/registry-client.ts";
import { applyPolicy } from "../../support/fixtures/lazy-policy.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { isChosen } from "../cells.ts";
import { pause, type ServerPool, type StartedNode, withServerPool } from "../harness/contestants.ts";
import { growthMiB } from "../harness/processes.ts";
import { atMost, type Judgement } from "../harness/results.ts";
import { PUSHED, type Push, REPO } from "./pushed.ts";
import { SUBJECT, UPSTREAMS, type Upstream } from "./upstream.ts";

const STALL_MS_MAX = 100;
/** The metric is the time between two runs of a timer with this interval. */
const TIMER_MS = 10;
/** For the workers that follow a change. */
const SETTLE_MS = 3_000;
const WAIT_MS_MAX = 20 * 60_000;
const POLICY = {
  replication: [{ match: "**", regions: { "*": "eager" } }],
  retention: [{ match: "**", keepLast: 1_000_000 }],
  quotas: [{ match: "**", size: "1TiB" }],
};

export async function judgeStalls(): Promise<readonly Judgement[]> {
  const kinds = [
    ...Object.entries(PUSHED).map(([name, push]) => ({ name, run: (pool: ServerPool) => underPush(pool, push) })),
    ...Object.entries(UPSTREAMS).map(([name, of]) => ({ name, run: (pool: ServerPool) => underUpstream(pool, of()) })),
  ].filter(({ name }) => isChosen(name, process.env["KINDS"] ?? ""));
  if (kinds.length === 0) throw new Error(`KINDS: there are ${Object.keys({ ...PUSHED, ...UPSTREAMS }).join(", ")}`);

  const judgements: Judgement[] = [];
  for (const { name, run } of kinds) {
    console.log(name);
    judgements.push(atMost(`stalls, ${name}, ms`, Math.max(...(await withServerPool(run))), STALL_MS_MAX));
  }
  return judgements;
}

/** Pushes at one node, reads at the one that copies it, and deletes. */
async function underPush(pool: ServerPool, push: Push): Promise<readonly number[]> {
  const first = await pool.startNode("pushed-to");
  const nodes = [first, await pool.startNode("copying", [first.peer])] as const;
  using pusher = clientOf(first);
  using reader = clientOf(nodes[1]);
  await apply(first, POLICY);
  const stalls: number[] = [];
  const step = async <Value>(name: string, work: () => Promise<Value>): Promise<Value> =>
    await measured(nodes, name, work, stalls);

  const { image, policy } = await step("push and copy", async () => {
    const pushed = await push(pusher);
    const body = JSON.stringify({ image: `${REPO}:v1`, regions: "all", level: "resident", timeoutMs: WAIT_MS_MAX });
    const { body: outcome } = expectStatus(await pusher.post("/api/v1/wait", { body }), 200);
    if (!outcome.includes('"reached":true')) throw new Error(`the image was not copied: ${outcome.toString()}`);
    return pushed;
  });
  if (policy !== undefined) await apply(first, { ...POLICY, ...policy });
  const api = `/api/v1/repositories/${REPO}`;
  await step("pull", async () => {
    // The account-less client may push, so a gate lets it read the manifest after it has checked it.
    for (const path of ["manifests/v1", "tags/list", `referrers/${image.digest}`]) {
      expectStatus(await reader.get(`/v2/${REPO}/${path}`), 200);
    }
  });
  await step("browse", async () => {
    for (const path of [
      `/api/v1/image?image=${REPO}:v1`,
      `/api/v1/scan?image=${REPO}:v1`,
      `${api}/images`,
      `${api}/digests`,
    ]) {
      expectStatus(await reader.get(path), 200);
    }
  });
  await step("delete", async () => expectStatus(await pusher.delete(`/v2/${REPO}/manifests/${image.digest}`), 202));
  return stalls;
}

async function underUpstream(pool: ServerPool, upstream: Upstream): Promise<readonly number[]> {
  const { answers, headers, asked, isRefused = false } = upstream;
  await using server = await startScriptedServer(({ url }) => {
    const answer = answers.get(url.pathname) ?? { status: 404 };
    return { ...answer, headers: { ...headers, ...answer.headers } };
  });
  const node = await pool.startNode("caching");
  using client = clientOf(node);
  const follow = asked === "sync" ? { follow: [{ match: "app", tags: "v*" }] } : {};
  const stalls: number[] = [];
  const ask = async (): Promise<void> => {
    await apply(node, { upstreams: [{ prefix: "up", url: `http://${server.host}`, ...follow }] });
    const path = asked === "tags" ? "tags/list" : `referrers/${SUBJECT}`;
    const { status, body } = await (asked === "sync"
      ? client.post("/api/v1/sync/run")
      : client.get(`/v2/up/app/${path}`));
    const hasFailed = status !== 200 || (asked === "sync" && !body.includes('"problems":[]'));
    if (hasFailed !== isRefused) throw new Error(`the node has answered ${status} ${body.subarray(0, 500).toString()}`);
  };
  await measured([node], asked, ask, stalls);
  return stalls;
}

/** Adds the longest stall of any node to `stalls`. */
async function measured<Value>(
  nodes: readonly [StartedNode, ...StartedNode[]],
  name: string,
  work: () => Promise<Value>,
  stalls: number[],
): Promise<Value> {
  await Promise.all(nodes.map(stallMs));
  const result = work();
  const settled = result.then(async () => await pause(SETTLE_MS));
  const grown = Math.max(
    ...(await Promise.all(nodes.map(async ({ pid }) => await growthMiB(pid, async () => await settled, 50)))),
  );
  const stall = Math.max(...(await Promise.all(nodes.map(stallMs))));
  console.log(`  ${name.padEnd(16)}${stall.toFixed(0).padStart(6)} ms${grown.toFixed(0).padStart(6)} MiB more`);
  stalls.push(stall);
  return await result;
}

/** The longest since the last call. */
async function stallMs({ ops }: StartedNode): Promise<number> {
  const metrics = await (await fetch(`http://${ops}/metrics`)).text();
  return 1000 * Number(/^nodejs_eventloop_lag_max_seconds\S* (\S+)$/m.exec(metrics)?.[1]) - TIMER_MS;
}

function clientOf({ address }: StartedNode): RegistryClient & Disposable {
  const client = new RegistryClient(address.host, address.port);
  return Object.assign(client, { [Symbol.dispose]: () => client.close() });
}

async function apply({ address }: StartedNode, policy: object): Promise<void> {
  await applyPolicy(`${address.host}:${address.port}`, JSON.stringify(policy));
}
