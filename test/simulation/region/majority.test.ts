/** Immutable tags under a policy that has no write concern. */
import { describe, expect, test } from "vitest";
import type { Ports } from "../../../nodes/ports/ports.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { headBeforePush, LAZY, push, SETTLE_MS, THREE } from "../placement/placing.ts";
import {
  A,
  B,
  digestsAfterHeal,
  FIRST,
  NO_TAG,
  ONE_REGION,
  repo,
  SECOND,
  split,
  start,
  TWO_BY_TWO,
  tagAt,
} from "./split-cluster.ts";

const MAY_EXIST = { status: 503, detail: { tagMayExist: true } };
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
