/** The costs in a plan, on whole simulated nodes. `planned-month.test.ts` compares a plan with what then flows. */
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { DAY_MS } from "../../../shared/units.ts";
import { costsOf } from "../../support/simulated/planned-month.ts";
import { manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { ONE_IN_TEN, playDay, pullImage } from "../../support/simulated/synthetic-month.ts";
import { ARM_IN_AP, release as releasePlatforms } from "../placement/arm-region.ts";
import { blob, EAGER, LAZY, push, SETTLE_MS, THREE } from "../placement/placing.ts";

const APP = parseRepositoryName("app");
const PRICES = [
  { from: "eu", to: "us", perGB: 2e6 },
  { from: "us", to: "ap", perGB: 1e6 },
  { from: "*", to: "*", perGB: 9e6 },
];

type Rules = NonNullable<PolicyDocument["replication"]>;

async function startLazy(): Promise<SimCluster> {
  const cluster = await SimCluster.start(THREE);
  await cluster.apply({ replication: [LAZY] });
  return cluster;
}

async function passDays(cluster: SimCluster, days: number): Promise<void> {
  await cluster.world.runFor(SETTLE_MS);
  for (const { clock } of cluster.members) clock.elapse(days * DAY_MS);
  await cluster.world.runFor(SETTLE_MS);
}

/** Pushes a shared layer and one of its own in eu, 1,000 bytes each, and pulls them at `pullers`. */
async function release(cluster: SimCluster, tag: string, ...pullers: readonly string[]): Promise<readonly Buffer[]> {
  const blobs = [Buffer.alloc(0), blob("base"), blob(tag)];
  await push(cluster.at("eu-1"), `app:${tag}`, ...blobs);
  await cluster.world.runFor(500);
  for (const name of pullers) await pullImage(cluster.at(name), APP, tag, blobs.slice(1));
  return blobs;
}

/** Returns the bytes that the history so far would have taken to each region. */
async function receivedUnder(cluster: SimCluster, ...replication: Rules): Promise<Record<string, number>> {
  const { soFar } = await costsOf(cluster, { replication });
  return Object.fromEntries(soFar?.planned.links.map(({ target, bytes }) => [target, bytes]) ?? []);
}

test("a region with platforms is expected to copy only those, and a lazy one only what it has pulled", async () => {
  const cluster = await startLazy();
  await playDay(cluster, { ...ONE_IN_TEN, services: 1, hasPlatforms: true }, 0);
  const [pulled, ofOnePlatform] = [50_025, 60_050];

  expect(await receivedUnder(cluster, LAZY)).toEqual({ us: pulled, ap: pulled });
  expect(await receivedUnder(cluster, { ...EAGER, platforms: { ap: ["linux/arm64"] } })).toEqual({
    us: 2 * ofOnePlatform,
    ap: ofOnePlatform,
  });
});

test("both policies are priced as the planned one says, and copies take the cheapest source", async () => {
  const cluster = await startLazy();
  await release(cluster, "v1", "ap-1");
  await release(cluster, "v2");
  await passDays(cluster, 10);

  const costs = await costsOf(cluster, { replication: [{ ...EAGER, minRegions: 1 }], prices: PRICES });

  const link = (source: string, target: string, bytes: number, cost: number) => ({ source, target, bytes, cost });
  expect(costs).toEqual({
    once: { bytes: 4_000, cost: 7, unpricedBytes: 0, links: [link("eu", "us", 3_000, 6), link("us", "ap", 1_000, 1)] },
    month: {
      current: { bytes: 6_000, cost: 54, unpricedBytes: 0, links: [link("eu", "ap", 6_000, 54)] },
      planned: {
        bytes: 18_000,
        cost: 27,
        unpricedBytes: 0,
        links: [link("eu", "us", 9_000, 18), link("us", "ap", 9_000, 9)],
      },
    },
    historyMs: expect.closeTo(10 * DAY_MS, -5),
    unanswered: [],
  });
});

test("a write concern takes its copies from the region of the push, whatever they cost", async () => {
  const cluster = await startLazy();
  await release(cluster, "v1");

  const { soFar } = await costsOf(cluster, {
    replication: [{ ...EAGER, writeConcern: { regions: 3 } }],
    prices: PRICES,
  });

  expect(soFar?.planned.links.map(({ source, cost }) => [source, cost])).toEqual([
    ["eu", 18],
    ["eu", 4],
  ]);
});

test.each([
  ["minRegions", {}],
  ["a write concern", { writeConcern: { regions: 2 } }],
])("the copy in a region with platforms that took the push does not count for %s", async (_, keys) => {
  const policy = {
    replication: [{ ...ARM_IN_AP, ...keys }],
    prices: [{ from: "us", to: "eu", perGB: 2e6 }, ...PRICES],
  };
  const cluster = await SimCluster.start(THREE);
  await cluster.apply(policy);
  await releasePlatforms(cluster.at("ap-1"));

  const { soFar } = await costsOf(cluster, policy);

  const links = soFar?.planned.links.map(({ source, target }) => `${source} ${target}`);
  expect([links, cluster.wanBytes("eu", "us") + cluster.wanBytes("us", "eu")]).toEqual([["ap eu", "ap us"], 0]);
});

test("a link without a price is unpriced, not free", async () => {
  const cluster = await startLazy();
  await release(cluster, "v1");

  const partly = await costsOf(cluster, { replication: [EAGER], prices: PRICES.slice(0, 1) });
  const none = await costsOf(cluster, { replication: [EAGER] });

  expect(partly.once).toMatchObject({ bytes: 4_000, cost: 4, unpricedBytes: 2_000 });
  expect(none.once).toEqual({ bytes: 4_000, unpricedBytes: 4_000, links: expect.any(Array) });
});

test("the estimate follows modes, tag rules, minRegions and write concerns, and counts a shared layer once", async () => {
  const cluster = await startLazy();
  for (const tag of ["v1", "v2"]) await release(cluster, tag, "us-1");
  for (const tag of ["v3", "v4", "v5", "v6", "nightly"]) await release(cluster, tag);
  const noAp = { ...LAZY, regions: { ap: "never" } } as const;

  expect(await receivedUnder(cluster, LAZY)).toEqual({ us: 3_000 });
  expect(await receivedUnder(cluster, EAGER)).toEqual({ us: 8_000, ap: 8_000 });
  expect(await receivedUnder(cluster, { ...LAZY, regions: { "*": "auto" } })).toEqual({ us: 6_000 });
  expect(await receivedUnder(cluster, { ...LAZY, regions: { us: "never" } })).toEqual({});
  expect(await receivedUnder(cluster, { ...EAGER, tags: "nightly" }, LAZY)).toEqual({ us: 4_000, ap: 2_000 });
  expect(await receivedUnder(cluster, { ...noAp, minRegions: 2 })).toEqual({ us: 8_000 });
  expect(await receivedUnder(cluster, { ...noAp, writeConcern: { regions: 2 } })).toEqual({ us: 8_000 });
});

test("a deleted image counts, under the rule of the tag that it had", async () => {
  const cluster = await startLazy();
  for (const tag of ["v1", "v2"]) await release(cluster, tag);
  for (const tag of ["ci-1", "ci-2", "ci-3"]) {
    await cluster.at("eu-1").deleteManifest(APP, digestOf(manifestOf(await release(cluster, tag))));
  }

  expect(await receivedUnder(cluster, EAGER)).toEqual({ us: 6_000, ap: 6_000 });
  expect(await receivedUnder(cluster, { ...EAGER, tags: "v*" }, LAZY)).toEqual({ us: 3_000, ap: 3_000 });
});

test("a layer of an older image is not pushed anew, and pulls of older images go on where a region stays lazy", async () => {
  const cluster = await startLazy();
  const blobs = await release(cluster, "v1");
  await passDays(cluster, 60);
  await release(cluster, "v2");
  await pullImage(cluster.at("ap-1"), APP, "v1", blobs.slice(1));

  expect(await receivedUnder(cluster, LAZY)).toEqual({ ap: 2_000 });
  expect(await receivedUnder(cluster, EAGER)).toEqual({ us: 1_000, ap: 1_000 });
});

test("no month is estimated from less than a week, and nothing from no history", async () => {
  const cluster = await startLazy();
  const periods = async () => Object.keys(await costsOf(cluster, {})).filter((key) => ["month", "soFar"].includes(key));
  expect(await periods()).toEqual([]);

  await release(cluster, "v1");
  await passDays(cluster, 6.9);
  expect(await periods()).toEqual(["soFar"]);
  await passDays(cluster, 0.2);
  expect(await periods()).toEqual(["month"]);
  await passDays(cluster, 30);
  expect(await periods()).toEqual([]);
});

test("the estimate names a member whose counts are missing, and expects its region to return", async () => {
  const cluster = await startLazy();
  await release(cluster, "v1");
  await cluster.at("ap-1").stop();
  await cluster.world.runFor(60_000);

  expect((await costsOf(cluster, {})).unanswered).toEqual(["ap-1"]);
  expect(await receivedUnder(cluster, EAGER)).toEqual({ us: 2_000, ap: 2_000 });
});
