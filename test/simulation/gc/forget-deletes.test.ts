import { describe, expect, test } from "vitest";
import { parseOrigin } from "../../../shared/cluster/identity.ts";
import { parseReference, parseTag } from "../../../shared/oci/reference.ts";
import { SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { indexOf } from "../../unit/registry/regions.ts";
import { push, tag } from "../placement/placing.ts";
import {
  CONFIG,
  deleteOld,
  expectEqual,
  forgottenWithoutAp,
  imageOf,
  KEPT,
  LATER,
  OLD,
  registerOf,
  repo,
  rowsAbout,
  served,
  started,
  UNTIL_FORGOTTEN_MS,
} from "./forgetting-cluster.ts";

describe("forgetDeletesAfter", () => {
  test("leaves no row of a deleted image on any node once the time is over, and none goes before", async () => {
    const { cluster, world, eu, us } = await started();

    await eu.deleteManifest("app", imageOf(OLD));
    await world.runFor(9_000);
    expect(rowsAbout(us, OLD)).toEqual(expect.arrayContaining(["m", "t", "c"]));
    await world.runFor(UNTIL_FORGOTTEN_MS);

    expect(cluster.members.flatMap((member) => rowsAbout(member, OLD))).toEqual([]);
    expect([await served(us, "old"), await served(us, "kept")]).toEqual([undefined, imageOf(KEPT)]);
    await expectEqual(cluster, eu);
  });

  test.each([
    ["without the key", {}, true],
    ["while nothing was deleted", { forgetDeletesAfter: "10s" }, false],
  ])("writes no floor %s", async (_, policy, deletes) => {
    const { world, eu } = await started(policy);

    if (deletes) await eu.deleteManifest("app", imageOf(OLD));
    await world.runFor(UNTIL_FORGOTTEN_MS);

    expect(eu.parts.storage.floor.current()).toBeUndefined();
  });

  test("forgets nothing while a member is absent", async () => {
    const { cluster, world, eu, ap } = await started();
    for (const member of cluster.members) {
      await member.stop();
      await member.start({ config: { gc: { ...CONFIG.gc, absentAfter: "2s" } } });
      await world.runFor(3_000);
    }
    cluster.isolate(ap);

    await eu.deleteManifest("app", imageOf(OLD));
    await world.runFor(2 * UNTIL_FORGOTTEN_MS);

    expect(eu.node.operations.gc.state().state).toBe("on");
    expect(rowsAbout(eu, OLD)).toContain("t");
  });
});

describe("a node from before the floor", () => {
  test("drops what was deleted, keeps its unreplicated push, and brings nothing back", async () => {
    const { cluster, eu, ap, readmit } = await forgottenWithoutAp();
    await push(ap, "app:own", LATER);

    await readmit();

    for (const member of [eu, ap]) {
      const tags = [await served(member, "old"), await served(member, "kept"), await served(member, "own")];
      expect(tags).toEqual([undefined, imageOf(KEPT), imageOf(LATER)]);
    }
    await eu.pull("app", LATER);
    expect(rowsAbout(ap, OLD)).toEqual([]);
    await expectEqual(cluster, ap);
  });

  test("keeps a deleted image that its unreplicated index lists", async () => {
    const { cluster, eu, ap, readmit } = await forgottenWithoutAp();
    await tag(ap, "app:index", indexOf([imageOf(OLD)]));

    await readmit();

    expect([await served(eu, imageOf(OLD)), await served(eu, "old")]).toEqual([imageOf(OLD), undefined]);
    await eu.pull("app", OLD);
    await expectEqual(cluster, ap);
  });

  test("cannot bring a tag back by its answer to a lookup", async () => {
    const { world, eu, ap } = await forgottenWithoutAp();
    const changes = await world.run(ap.node.peerService(eu.node.self).lookup(repo, parseReference("old"), SIGNAL));
    expect(changes).toHaveLength(2);

    await world.run(eu.parts.storage.metadata.applyRemote({ kind: "live", changes }));

    expect(await served(eu, "old")).toBeUndefined();
  });
});

test("no floor rises for a tombstone that has seen an op which no node has", async () => {
  const cluster = await SimCluster.start(["eu-1"], { config: CONFIG });
  const eu = cluster.at("eu-1");
  await push(eu, "app:old", OLD);
  await deleteOld(eu);
  const { versions, context } = await registerOf(eu, "old");
  const register = { versions, context: new Map([...context, [parseOrigin("0123456789abcdef"), 7]]) };
  const key = { kind: "tag", repo, tag: parseTag("old") } as const;
  const { metadata, floor } = eu.parts.storage;
  await cluster.world.run(metadata.transact("test", async (transaction) => await transaction.overwrite(key, register)));

  await cluster.apply({ forgetDeletesAfter: "10s" });
  await cluster.world.runFor(UNTIL_FORGOTTEN_MS);

  expect(floor.current()).toBeUndefined();
});

test("a forgotten delete from a clock that was ahead postpones the expiry of no untagged image", async () => {
  const { world, eu, us } = await started();
  eu.clock.shift(365 * 24 * 3_600_000);
  await deleteOld(eu);
  eu.clock.shift(-365 * 24 * 3_600_000);

  await world.runFor(UNTIL_FORGOTTEN_MS);

  expect(us.parts.storage.floor.current()?.lastDeleteMs).toBeCloseTo(us.clock.wallMs(), -5);
});
