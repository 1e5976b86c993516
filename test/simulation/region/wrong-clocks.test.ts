/** A wrong clock keeps no other node from an immutable tag, and nothing of it outlasts its correction. */
import { expect, test } from "vitest";
import { WINDOW_AHEAD_MS_MAX } from "../../../nodes/cluster/region/reservation-table.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY, push, THREE } from "../placement/placing.ts";

const [FIRST, SECOND] = [blob("first"), blob("second")];
const HOUR_MS = 3_600_000;
const NO_TAG = { status: 503, detail: { tagMayExist: false } };
const TWO = ["eu-1", "us-1"];

async function start(names: readonly string[]) {
  const cluster = await SimCluster.start(names);
  await cluster.apply({ replication: [LAZY], immutable: [{ match: "**", tags: "v*" }] });
  return { cluster, first: cluster.at(0), second: cluster.at(1) };
}

/** Reserves `app:v1` for `FIRST`, as a pusher would that does not check its own clock. */
async function reserve(cluster: SimCluster, voter: Member, fromMs: number) {
  const tags = [{ tag: parseTag("v1"), digest: digestOf(manifestOf([FIRST])) }];
  const request = { repo: parseRepositoryName("app"), tags, fromMs, untilMs: fromMs + 2_000, changes: [] };
  const calls = voter.node.peerService(cluster.at(0).node.self);
  return await cluster.world.run(calls.reserveTags({ ...request, isFromNeighbour: false }, SIGNAL));
}

async function msOfRelease(cluster: SimCluster, member: Member, image: string): Promise<number> {
  const startedMs = cluster.world.nowMs;
  await push(member, image, SECOND);
  return cluster.world.nowMs - startedMs;
}

test.for([
  { names: THREE, noticedMs: 5_000, aheadMs: 2 * HOUR_MS },
  { names: THREE, noticedMs: 5_000, aheadMs: 5_000 },
  { names: THREE, noticedMs: 0, aheadMs: 2 * HOUR_MS },
  { names: ["eu-1", "eu-2", "eu-3"], noticedMs: 0, aheadMs: 2 * HOUR_MS },
])("in $names, a release that fails $noticedMs ms after a jump of $aheadMs ms reserves nothing", async (row) => {
  const { cluster, first, second } = await start(row.names);
  first.clock.shift(row.aheadMs);
  await cluster.world.runFor(row.noticedMs);
  await expect(push(first, "app:v1", FIRST)).rejects.toMatchObject({ status: 503 });
  first.clock.shift(-row.aheadMs);

  expect(await msOfRelease(cluster, second, "app:v1")).toBeLessThan(1_000);
});

test.for([HOUR_MS, -HOUR_MS])("two nodes whose clocks differ by %d ms both release, each tag once", async (byMs) => {
  const { cluster, first, second } = await start(TWO);
  first.clock.shift(byMs);
  await cluster.world.runFor(5_000);

  await push(first, "app:v1", FIRST);
  await push(second, "app:v2", FIRST);
  first.clock.shift(-byMs);
  await cluster.world.runFor(5_000);

  await expect(push(second, "app:v1", SECOND)).rejects.toMatchObject({ status: 403 });
  await expect(push(first, "app:v2", SECOND)).rejects.toMatchObject({ status: 403 });
  for (const member of cluster.members) expect(await msOfRelease(cluster, member, "app:v3")).toBeLessThan(1_000);
});

test("of more nodes, one whose clock is ahead says so", async () => {
  const { first } = await start(THREE);
  first.clock.shift(HOUR_MS);

  await expect(push(first, "app:v1", FIRST)).rejects.toMatchObject({
    ...NO_TAG,
    message: "the tag's timestamp would be 1h ahead of the other nodes' clocks; no tag was set; correct the clocks",
  });
});

test("a node agrees to a window only up to ten seconds ahead", async () => {
  const { cluster, second } = await start(THREE);
  const limitMs = second.clock.wallMs() + WINDOW_AHEAD_MS_MAX;

  await expect(reserve(cluster, second, limitMs + 100)).rejects.toMatchObject({ status: 503 });
  await expect(reserve(cluster, second, limitMs - 100)).resolves.toMatchObject({ storedBy: ["us-1"] });
});

test.for([HOUR_MS, -HOUR_MS])(
  "a node whose clock is off by %d ms still counts for the others' quorum",
  async (byMs) => {
    const { cluster, first } = await start(["eu-1", "eu-2", "us-1"]);
    cluster.at("us-1").clock.shift(byMs);
    await cluster.world.runFor(5_000);

    expect(await msOfRelease(cluster, first, "app:v1")).toBeLessThan(1_000);
  },
);

test.for([false, true])(
  "a window from when all clocks were ahead ends after their correction; restarts: %s",
  async (restarts) => {
    const { cluster, first, second } = await start(["eu-1", "eu-2"]);
    for (const { clock } of cluster.members) clock.shift(HOUR_MS / 2);
    await cluster.world.runFor(5_000);
    await reserve(cluster, second, second.clock.wallMs());
    for (const { clock } of cluster.members) clock.shift(-HOUR_MS / 2);
    for (const member of restarts ? cluster.members : []) {
      await member.crash();
      await member.start();
    }
    await cluster.world.runFor(35_000);

    expect(await msOfRelease(cluster, first, "app:v1")).toBeLessThan(1_000);
  },
);

test("a node that is alone with a clock that is behind keeps its word", async () => {
  const { cluster, second } = await start(THREE);
  const fromMs = second.clock.wallMs();
  await reserve(cluster, second, fromMs);
  cluster.isolate(second);
  await second.crash();
  second.clock.shift(-HOUR_MS);
  await second.start();
  await cluster.world.runFor(1_000);

  const calls = second.node.peerService(cluster.at(0).node.self);
  expect(await cluster.world.run(calls.reservationCeiling(SIGNAL))).toBeGreaterThanOrEqual(fromMs + 2_000);
});
