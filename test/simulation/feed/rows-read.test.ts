/** A large registry behaves like a small one: everyday events read no more rows with ten times the images. */
import { beforeAll, describe, expect, test } from "vitest";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt, SETTLE_MS, tag } from "../placement/placing.ts";

const POLICY = `
replication: [{ match: "**", regions: { "*": eager } }]
retention: [{ match: a, keepLast: 1000, untagged: 7d }]
quotas: [{ match: "**", size: 1GiB }]
`;
const OTHER_RULE = POLICY.replace("replication: [", "replication: [{ match: other, minRegions: 1 }, ");
const REPOSITORIES = ["a", "b"];
const BASE = blob("base");
const IMAGES = 20;
const WATCH_MS = 70_000;
/** Includes the first collection cycle, which reads everything on a schedule of its own. */
const WARM_UP_MS = 330_000;

async function pushImage(member: Member, index: number) {
  const [repo = "", layer] = [REPOSITORIES[index % REPOSITORIES.length], blob(`layer ${index}`)];
  await member.upload(repo, layer);
  await tag(member, `${repo}:v${index}`, manifestOf([BASE, layer]));
}

async function apply(member: Member, text: string) {
  await member.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "test" }));
}

const EVENTS: Record<string, (member: Member) => Promise<unknown>> = {
  "a clean restart": async (member) => {
    await member.stop();
    await member.start();
  },
  "the push after it": async (member) => await pushImage(member, 9_997),
  "a comment in the policy": async (member) => await apply(member, `${POLICY}# a comment`),
  "the push after that": async (member) => await pushImage(member, 9_999),
  "a rule for another repository": async (member) => await apply(member, OTHER_RULE),
  "a status": async (member) => await member.run(async ({ copies }) => await copies.census.overview(SIGNAL)),
};

/** Counted until it is answered: retention's next round reads the repository, once for all pushes since the last. */
const PUSH_UNDER_RETENTION = "a push under a retention rule";

/** Returns what each node has read for each event at the first, background work included. */
async function rowsRead(nodes: readonly string[], images: number) {
  const cluster = await SimCluster.start(nodes);
  const eu = cluster.at("eu-1");
  const take = () => cluster.members.map((member) => member.rowsRead.take());
  await apply(eu, POLICY);
  for (const repo of REPOSITORIES) await eu.upload(repo, BASE);
  for (let index = 0; index < images; index += 1) await pushImage(eu, index);
  await cluster.world.runFor(WARM_UP_MS);
  take();

  const counts = new Map<string, ReturnType<typeof take>>();
  for (const [name, happen] of Object.entries(EVENTS)) {
    await happen(eu);
    await cluster.world.runFor(WATCH_MS);
    counts.set(name, take());
  }
  await pushImage(eu, 9_998);
  counts.set(PUSH_UNDER_RETENTION, take());
  await cluster.world.runFor(SETTLE_MS);
  // Reading little is worth nothing unless the work was done.
  expect(cluster.holders(blob("layer 9999"))).toEqual(nodes);
  expect((await censusAt(eu)).tally.listed).toEqual([]);
  return counts;
}

describe.for([["eu-1"], ["eu-1", "us-1", "ap-1"]].map((nodes) => ({ nodes })))("among $nodes", ({ nodes }) => {
  const sizes: Awaited<ReturnType<typeof rowsRead>>[] = [];
  beforeAll(async () => {
    for (const images of [IMAGES, 10 * IMAGES]) sizes.push(await rowsRead(nodes, images));
  }, 300_000);

  test.for([...Object.keys(EVENTS), PUSH_UNDER_RETENTION])("%s reads no more with ten times the images", (name) => {
    const [small = [], large = []] = sizes.map((counts) => counts.get(name));

    expect(large).toHaveLength(nodes.length);
    for (const [at, { total }] of large.entries()) {
      expect(total, JSON.stringify([nodes[at], small[at], large[at]])).toBeLessThanOrEqual(small[at]?.total ?? 0);
    }
  });
});
