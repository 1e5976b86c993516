/** Immutable tags under a policy that has no write concern. */
import { describe, expect, test } from "vitest";
import type { Ports } from "../../../nodes/ports/ports.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { alertSentence } from "../../../shared/status/alert.ts";
import { type Member, manifestOf, ROUND_TRIP_MS, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, headBeforePush, LAZY, push, SETTLE_MS, THREE, tag } from "../placement/placing.ts";

const repo = parseRepositoryName("app");
const [FIRST, SECOND] = [blob("first"), blob("second")];
const [A, B] = [digestOf(manifestOf([FIRST])), digestOf(manifestOf([SECOND]))];
const NO_TAG = { status: 503, detail: { tagMayExist: false } };
const MAY_EXIST = { status: 503, detail: { tagMayExist: true } };
const ONE_REGION = ["eu-1", "eu-2", "eu-3"];
const TWO_BY_TWO = ["eu-1", "eu-2", "us-1", "us-2"];

async function start(names = THREE, replication: PolicyDocument["replication"] = [LAZY]) {
  const cluster = await SimCluster.start(names);
  await cluster.apply({ replication, immutable: [{ match: "**", tags: "v*" }] });
  return {
    cluster,
    eu: cluster.at("eu-1"),
    us: cluster.members.find(({ region }) => region === "us") ?? cluster.at(1),
  };
}

/** Separates the named nodes from all others, until `healAll`. */
async function split(cluster: SimCluster, ...side: readonly string[]): Promise<void> {
  for (const [left, right] of cluster.pairs()) {
    if (side.includes(left) !== side.includes(right)) cluster.network.cut(left, right);
  }
  await cluster.world.runFor(5_000);
}

async function tagAt({ node }: Member) {
  return (await node.operations.manifestTags.lastWrittenTo(repo, parseTag("v1")))?.digest;
}

async function digestsAfterHeal(cluster: SimCluster) {
  cluster.healAll();
  await cluster.world.runFor(20_000);
  return [...new Set(await cluster.world.run(Promise.all(cluster.members.map(tagAt))))];
}

/** Leaves `FIRST` as `v1` at the member alone, by cutting it off between the commit and the confirmation. */
async function failInLastStep(cluster: SimCluster, member: Member): Promise<void> {
  const cutAtCommit = async (): Promise<void> => {
    while ((await tagAt(member)) === undefined) await cluster.world.delay(1);
    cluster.isolate(member);
  };
  const cut = cutAtCommit();
  await expect(push(member, "app:v1", FIRST)).rejects.toMatchObject(MAY_EXIST);
  await cut;
}

describe("a new immutable tag", () => {
  test("fails in a region that is cut off, which stores nothing of it, and still moves mutable tags", async () => {
    const { cluster, eu, us } = await start();
    await split(cluster, "eu-1");

    await push(us, "app:v1", FIRST);
    await expect(push(eu, "app:v1", SECOND)).rejects.toMatchObject({
      ...NO_TAG,
      message:
        "an immutable tag needs 2 of 3 regions, and ap-1, us-1 did not agree; no tag was set; push in a region that reaches a majority, or run meridian status",
    });
    expect(await eu.run(async ({ manifestTags }) => await manifestTags.manifestLink(repo, B))).toBeUndefined();
    await push(eu, "app:latest", SECOND);

    expect(await digestsAfterHeal(cluster)).toEqual([A]);
  });

  test.for([undefined, { regions: 2, timeout: "5s" }])(
    "is set on only one side of a partition through a region, with the write concern %o",
    async (writeConcern) => {
      const names = ["eu-1", "eu-2", "eu-3", "us-1", "ap-1"];
      const { cluster, us } = await start(names, [{ ...LAZY, ...(writeConcern && { writeConcern }) }]);
      await split(cluster, "eu-3", "ap-1");

      await push(us, "app:v1", FIRST);
      await expect(push(cluster.at("eu-3"), "app:v1", SECOND)).rejects.toMatchObject(NO_TAG);

      expect(await digestsAfterHeal(cluster)).toEqual([A]);
    },
  );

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

  test.for([
    { where: "a cluster of one region", names: ONE_REGION, replication: LAZY },
    {
      where: "the only allowed region",
      names: [...ONE_REGION, "us-1"],
      replication: { ...LAZY, regions: { us: "never" } },
    },
  ] as const)("needs a majority of the nodes in $where", async ({ names, replication }) => {
    const { cluster, eu } = await start([...names], [replication]);
    await split(cluster, "eu-1");

    await push(cluster.at("eu-2"), "app:v1", FIRST);
    await expect(push(eu, "app:v1", SECOND)).rejects.toMatchObject({
      ...NO_TAG,
      message:
        "an immutable tag needs 2 of 3 nodes, and eu-2, eu-3 did not agree; no tag was set; push at a node that reaches a majority, or run meridian status",
    });

    expect(await digestsAfterHeal(cluster)).toEqual([A]);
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

  test("needs a majority, and no more, under a write concern that degrades", async () => {
    const writeConcern = { regions: 3, timeout: "2s", onTimeout: "degrade" } as const;
    const { cluster, eu, us } = await start(THREE, [{ ...LAZY, writeConcern }]);
    await split(cluster, "eu-1");

    expect(await push(us, "app:v1", FIRST)).toContain("the image is in 2 of 3 regions");
    await expect(push(eu, "app:v1", SECOND)).rejects.toMatchObject(NO_TAG);

    expect(await digestsAfterHeal(cluster)).toEqual([A]);
  });

  test("counts an agreement that names no node for nobody", async () => {
    const cluster = SimCluster.unstarted(TWO_BY_TWO);
    const peers: Ports["peers"] = (self) => ({
      dial: (address) => {
        const link = cluster.network.peers(self).dial(address);
        const ask = link.reserveTags.bind(link);
        const reserveTags: typeof ask = async (...request) => ({ ...(await ask(...request)), storedBy: [] });
        return Object.assign(link, { reserveTags });
      },
    });
    await cluster.startAll({ ports: { peers } });
    await cluster.apply({ immutable: [{ match: "**" }] });
    await split(cluster, "eu-1", "us-1");

    await expect(push(cluster.at("eu-1"), "app:v1", FIRST)).rejects.toMatchObject(NO_TAG);
  });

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

describe("the same digest, on a side without a majority", () => {
  test("is accepted at each node once all members had the tag, even after a restart", async () => {
    const { cluster, eu, us } = await start([...THREE, "eu-2"]);
    await push(us, "app:v1", FIRST);
    await cluster.world.runFor(2 * SETTLE_MS);
    await split(cluster, "eu-1", "eu-2");
    await push(cluster.at("eu-2"), "app:v1", FIRST);
    await split(cluster, "eu-1");
    await eu.crash();
    await eu.start();

    for (let again = 0; again < 2; again += 1) await push(eu, "app:v1", FIRST);

    expect(await headBeforePush(eu, "app:v1", "possible")).toBe(A);
    await expect(push(eu, "app:v1", SECOND)).rejects.toMatchObject({ status: 403 });
  });

  test("is accepted only at a node that has seen it confirmed, if a member never had the tag", async () => {
    const { cluster, eu, us } = await start();
    await cluster.at("ap-1").crash();
    await push(us, "app:v1", FIRST);
    await cluster.world.runFor(SETTLE_MS);
    await split(cluster, "eu-1");

    await push(us, "app:v1", FIRST);
    await expect(push(eu, "app:v1", FIRST)).rejects.toMatchObject(MAY_EXIST);
  });

  test("is not skipped after a HEAD while it is unconfirmed, and loses to the majority's", async () => {
    const { cluster, eu, us } = await start();
    await failInLastStep(cluster, eu);
    await push(us, "app:v1", SECOND);

    await expect(headBeforePush(eu, "app:v1", "possible")).rejects.toMatchObject({ status: 503 });
    expect(await headBeforePush(eu, "app:v1", "comparing")).toBeUndefined();
    await expect(push(eu, "app:v1", FIRST)).rejects.toMatchObject(MAY_EXIST);

    expect(await digestsAfterHeal(cluster)).toEqual([B]);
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
