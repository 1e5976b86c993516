/**
 * What a push costs in a region of three nodes, beside the same region of the last release. One client pushes images of a
 * config and three layers (LAYER_KIB=n) as docker does, and sends each request to the next node, as a load balancer would.
 */
import { eventually } from "../support/eventually.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { OWN, pause, RELEASED, type ServerPool, type StartedNode, withServerPool } from "./harness/contestants.ts";
import { Exchange, expectStatus, requestHead } from "./harness/exchange.ts";
import { type Judgement, medianAtMost, medianOf } from "./harness/results.ts";
import { positive } from "./harness/variables.ts";
import { pushBlob, pushManifest, uniqueBlob, uniqueConfig, uniqueManifest } from "./pushes.ts";

const ROUNDS = positive("ROUNDS", 5);
const LAYER_BYTES = Math.ceil(1024 * positive("LAYER_KIB", 1024));
const LAYERS = 3;
const IMAGES = 30;
const WARMING_ROUNDS = 3;
/** Lets the copies of one measurement end before the next begins. */
const SETTLE_MS = 1_000;
const RATIO_MAX = 1.2;
const POLICY = 'immutable: [{ match: "immutable/**" }]';

export async function judgeRegionPush(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const regions = { own: await startRegion(pool, OWN), released: await startRegion(pool, RELEASED) };
    const judgements: Judgement[] = [];
    for (const kind of ["mutable", "immutable"]) {
      const rounds: Record<keyof typeof regions, number>[] = [];
      for (let round = 0; round < WARMING_ROUNDS + ROUNDS; round += 1) {
        const times = { own: 0, released: 0 };
        const order = round % 2 === 0 ? (["own", "released"] as const) : (["released", "own"] as const);
        for (const name of order) times[name] = await pushMs(regions[name], kind);
        if (round >= WARMING_ROUNDS) rounds.push(times);
      }
      const msOf = (name: keyof typeof regions): string => medianOf(rounds.map((times) => times[name])).toFixed(1);
      console.log(`${kind} tags: a push takes ${msOf("own")} ms, and ${msOf("released")} ms with the last release`);
      const ratios = rounds.map(({ own, released }) => own / released);
      judgements.push(medianAtMost(`region-push, ${kind} tags: time / last release`, ratios, RATIO_MAX));
    }
    return judgements;
  });
}

async function startRegion(pool: ServerPool, name: string): Promise<readonly StartedNode[]> {
  const keys = { cluster: name, region: "eu" };
  const first = await pool.startNode(`${name}-1`, [], keys);
  await applyPolicy(`${first.address.host}:${first.address.port}`, POLICY);
  const others = await Array.fromAsync([2, 3], async (at) => await pool.startNode(`${name}-${at}`, [first.peer], keys));
  for (const { ops } of others) await eventually(async () => (await fetch(`http://${ops}/healthz/region`)).ok);
  return [first, ...others];
}

/** Returns the median time of a push. */
async function pushMs(nodes: readonly StartedNode[], prefix: string): Promise<number> {
  await pause(SETTLE_MS);
  const exchanges = nodes.map(({ address }) => new Exchange(address));
  let turn = 0;
  const next = (): Exchange => {
    turn += 1;
    const exchange = exchanges[turn % exchanges.length];
    if (exchange === undefined) throw new Error("the region has no nodes");
    return exchange;
  };
  const times: number[] = [];
  for (let image = 0; image < IMAGES; image += 1) {
    const repository = `${prefix}/app${image}`;
    const [config, layers] = [uniqueConfig(), Array.from({ length: LAYERS }, () => uniqueBlob(LAYER_BYTES))];
    const manifest = uniqueManifest(config, ...layers);
    const startedMs = performance.now();
    for (const blob of [...layers, config]) {
      expectStatus(await next().ask([requestHead("HEAD", `/v2/${repository}/blobs/${blob.digest}`)], true), 404);
      await pushBlob(next(), blob, repository);
    }
    await pushManifest(next(), manifest, repository);
    times.push(performance.now() - startedMs);
  }
  for (const exchange of exchanges) exchange.close();
  return medianOf(times);
}
