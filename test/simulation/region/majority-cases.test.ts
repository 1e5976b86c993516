/** Which nodes count towards the majority for an immutable tag, and the alert when it is missing. `majority.test.ts` has the main cases. */
import { describe, expect, test } from "vitest";
import { parseTag } from "../../../shared/oci/reference.ts";
import { alertSentence } from "../../../shared/status/alert.ts";
import { type Member, manifestOf, ROUND_TRIP_MS, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { headBeforePush, LAZY, push, SETTLE_MS, THREE, tag } from "../placement/placing.ts";
import {
  A,
  digestsAfterHeal,
  FIRST,
  NO_TAG,
  ONE_REGION,
  repo,
  SECOND,
  split,
  start,
  TWO_BY_TWO,
} from "./split-cluster.ts";

describe("a new immutable tag", () => {
  test("in two regions of two nodes needs three of them", async () => {
    const { cluster, eu, us } = await start(TWO_BY_TWO);
    await split(cluster, "eu-1", "us-1");
    await expect(push(us, "app:v1", SECOND)).rejects.toMatchObject(NO_TAG);

    cluster.healAll();
    await split(cluster, "us-2");
    await push(eu, "app:v1", FIRST);

    expect(await digestsAfterHeal(cluster)).toEqual([A]);
  });

  test("counts the nodes of a region that reach the pusher, but not each other", async () => {
    const { cluster, eu } = await start(["eu-1", "us-1", "us-2", "ap-1"]);
    cluster.network.cut(cluster.at("us-1").name, cluster.at("us-2").name);
    await split(cluster, "ap-1");

    await push(eu, "app:v1", FIRST);

    expect(await digestsAfterHeal(cluster)).toEqual([A]);
  });

  test("counts a dead node until it is evicted", async () => {
    const { cluster, eu, us } = await start(["eu-1", "us-1"]);
    await us.crash();
    await cluster.world.runFor(60_000);
    await expect(push(eu, "app:v1", FIRST)).rejects.toMatchObject(NO_TAG);

    await eu.run(
      async ({ evictMember }) => await evictMember.run({ node: us.name, actor: "admin", keepKey: true }, SIGNAL),
    );

    await expect(push(eu, "app:v1", FIRST)).resolves.toBeUndefined();
  });

  test("in one region of two nodes waits while the other restarts, and fails while it stays down", async () => {
    const { cluster, eu } = await start(["eu-1", "eu-2"]);
    await cluster.at("eu-2").shutDown();
    await expect(push(eu, "app:v1", FIRST)).rejects.toMatchObject(NO_TAG);

    const restart = cluster.world.delay(5_000).then(async () => await cluster.at("eu-2").start());
    await push(eu, "app:v1", FIRST);
    await restart;

    expect(await digestsAfterHeal(cluster)).toEqual([A]);
  });

  test.for([THREE, ONE_REGION].map((names) => ({ names })))(
    "needs no majority of $names with regions: 1",
    async ({ names }) => {
      const { cluster, eu } = await start(names, [{ ...LAZY, writeConcern: { regions: 1 } }]);
      await split(cluster, "eu-1");

      await push(eu, "app:v1", FIRST);

      expect(await digestsAfterHeal(cluster)).toEqual([A]);
    },
  );

  test.for([100, 20_000])("with a manifest of over %d bytes copies no layer", async (size) => {
    const { cluster, eu } = await start();
    await eu.upload(repo, FIRST);

    await tag(eu, "app:v1", manifestOf([FIRST], "x".repeat(size)));
    await cluster.world.runFor(SETTLE_MS);

    expect(cluster.holders(FIRST)).toEqual(["eu-1"]);
    expect(await digestsAfterHeal(cluster)).toEqual([expect.stringMatching(/^sha256:/)]);
  });

  test("takes at most three round trips, and makes one event", async () => {
    const { cluster, eu } = await start();
    const roundTrips: number[] = [];
    for (const name of ["a", "b", "c", "d", "e", "f"]) {
      await eu.upload(name, FIRST);
      const startedMs = cluster.world.nowMs;
      await tag(eu, `${name}:v1`, manifestOf([FIRST]));
      roundTrips.push(Math.round((cluster.world.nowMs - startedMs) / ROUND_TRIP_MS));
    }

    const isWanted = ({ type }: { type: string }) => type === "image.pushed";
    const request = { cursor: undefined, agoMs: 60_000, isFollowing: false, isWanted };
    const messages = await eu.run(async ({ events }) => await Array.fromAsync(events.stream(request, SIGNAL)));
    expect(Math.max(...roundTrips)).toBe(3);
    expect(messages.flatMap(({ event }) => (event === undefined ? [] : [event.data.tag]))).toEqual(Array(6).fill("v1"));
  });
});

test.for([
  { end: "stop", digest: A },
  { end: "crash", digest: undefined },
] as const)(
  "while a member is down, a HEAD after the $end of the pusher finds $digest, and writes no tag",
  async (row) => {
    const { cluster, eu, us } = await start();
    await cluster.at("ap-1").crash();
    await push(us, "app:v1", FIRST);
    await us[row.end]();
    await us.start();
    await cluster.world.runFor(5_000);

    expect(await headBeforePush(eu, "app:v1", "possible")).toBe(row.digest);

    expect(await eu.run(async ({ manifestTags }) => await manifestTags.history(repo, parseTag("v1")))).toHaveLength(1);
  },
);

describe("the alert for failing pushes", () => {
  function failingAt({ node, telemetry }: Member) {
    const gauge = telemetry.read("meridian_write_concern_failing", { rule: "immutable 1" });
    return { isSet: gauge === 1, alerts: node.operations.policyAlerts.failingWriteConcerns(true).map(alertSentence) };
  }

  test("names an immutable rule only on the side without a majority, until the partition heals", async () => {
    const { cluster, us } = await start(["eu-1", "eu-2", "eu-3", "us-1", "ap-1"], []);
    await split(cluster, "eu-3", "ap-1");

    expect(failingAt(us)).toEqual({ isSet: false, alerts: [] });
    expect(failingAt(cluster.at("ap-1"))).toEqual({
      isSet: true,
      alerts: [
        "new tags under immutable rule 1 (**:v*) fail: they need 2 of 3 regions, each with more than half of its nodes, and ap-1 does not reach eu-1, eu-2, us-1; bring back eu-1, eu-2, us-1, or release there if they are running; only if they are not, set writeConcern.regions to 1 in a new, last replication rule for these tags with meridian policy apply until then",
      ],
    });
    await digestsAfterHeal(cluster);
    expect(failingAt(cluster.at("ap-1"))).toEqual({ isSet: false, alerts: [] });
  });

  test("names both ways out in a region of two nodes", async () => {
    const { cluster, eu } = await start(["eu-1", "eu-2"]);
    await split(cluster, "eu-1");

    expect(failingAt(eu).alerts).toEqual([
      "new tags under immutable rule 1 (**:v*) fail: they need 2 of 2 nodes, and eu-1 does not reach eu-2; bring back eu-2, or set writeConcern.regions to 1 in replication rule 1 with meridian policy apply until then; with a third node, one may be down",
    ]);
  });

  test("names the repositories that a later never rule leaves in two regions", async () => {
    const { cluster, eu } = await start(THREE, [LAZY, { match: "west/**", regions: { ap: "never" } }]);
    await split(cluster, "us-1");

    expect(failingAt(eu).alerts).toEqual([
      expect.stringContaining("(**:v*) in west/** fail: they need 2 of 2 regions"),
    ]);
  });

  test.for([
    { writeConcern: { regions: 2 }, alerts: [expect.stringContaining("under replication rule 1")] },
    { writeConcern: { regions: 1 }, alerts: [] },
  ])("leaves out an immutable rule under the write concern $writeConcern", async ({ writeConcern, alerts }) => {
    const { cluster, eu } = await start(THREE, [{ ...LAZY, writeConcern }]);
    await split(cluster, "eu-1");

    expect(failingAt(eu)).toEqual({ isSet: false, alerts });
  });

  test.for([
    {
      names: ["eu-1", "us-1"],
      warnings: [
        "new tags under immutable rule 1 (**:v*) need both eu and us, and fail while either is down; add a third region, or set writeConcern.regions to 1 in replication rule 1",
      ],
    },
    {
      names: ["eu-1", "eu-2"],
      warnings: [
        "new tags under immutable rule 1 (**:v*) need both eu-1 and eu-2, and fail while either is down; add a third node, or set writeConcern.regions to 1 in replication rule 1",
      ],
    },
    { names: ONE_REGION, warnings: [] },
    { names: THREE, warnings: [] },
  ])("is announced by a plan for $names", async ({ names, warnings }) => {
    const { policyAlerts, policy } = (await start(names)).eu.node.operations;

    expect(policyAlerts.failingPushes(policy.current()).map(({ message }) => message)).toEqual(warnings);
  });
});
