import { describe, expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt } from "../placement/placing.ts";
import { change, crashAndEvict, LAYER_BYTES, PREFIX, reclaim, type Scene, startScene } from "./former-member.ts";

/** The bucket refuses new objects, so no repair gives the layer a holder. */
async function withoutRepairs(): Promise<Scene> {
  const scene = await startScene();
  scene.bucket.faults.strike = ({ operation, key }) =>
    ["put", "copy"].includes(operation) && key.includes("/blobs/") ? "refused" : undefined;
  return scene;
}

async function lastCopies(member: Member, ...nodes: readonly Member[]): Promise<number> {
  const names = nodes.map(({ name }) => name);
  return (await member.run(async ({ copies }) => await copies.lastCopiesOn(names, SIGNAL))).count;
}

async function stateAt(member: Member, { image }: Scene) {
  const { regions, copies } = await member.run(
    async ({ clusterView }) => await clusterView.replication(parseRepositoryName("app"), parseReference(image), SIGNAL),
  );
  const { counts } = (await censusAt(member)).tally;
  return { levels: regions.map(({ level }) => level), state: copies?.state, counts };
}

describe.each(["eu-1", "us-1"])("asked at %s, an image that only the bucket has", (name) => {
  test.each(["dead", "evicted"])("is pullable and under-replicated while its holder is %s", async (status) => {
    const scene = await withoutRepairs();
    await (status === "dead" ? scene.gone.crash() : crashAndEvict(scene));
    await scene.world.runFor(40_000);

    expect(await stateAt(scene.cluster.at(name), scene)).toEqual({
      levels: ["pullable", "pullable"],
      state: "under-replicated",
      counts: { "under-replicated": 1, unavailable: 0 },
    });
  });

  test("is unavailable once the object is gone too", async () => {
    const scene = await startScene();
    scene.bucket.lose(PREFIX, digestOf(scene.layer));
    await crashAndEvict(scene);

    expect(await stateAt(scene.cluster.at(name), scene)).toEqual({
      levels: ["known", "known"],
      state: "unavailable",
      counts: { "under-replicated": 0, unavailable: 1 },
    });
  });

  test("is not called lost by a count that the bucket has not answered", async () => {
    const scene = await withoutRepairs();
    await crashAndEvict(scene);
    scene.bucket.faults.strike = ({ key }) =>
      key.startsWith(PREFIX) || key.includes("/blobs/") ? "refused" : undefined;

    expect((await censusAt(scene.cluster.at(name))).unreachable).toEqual(["eu-1", "eu-2"]);
  });

  test("is a last copy while its holder alone can read it", async () => {
    const scene = await withoutRepairs();
    scene.bucket.faults.isOwnPrefixOnly = true;

    expect(await lastCopies(scene.cluster.at(name), scene.gone)).toBe(1);
  });

  test("can be pulled while its holder is up, but has lost its access to the bucket", async () => {
    const { cluster, bucket, layer } = await startScene();
    bucket.faults.strike = ({ client }) => (client === PREFIX ? "refused" : undefined);

    await expect(cluster.at(name).pull("app", layer)).resolves.toBeLessThan(5_000);
  });

  test("loses no last copy with its holder, up or down, unless no reader or no object remains", async () => {
    const scene = await withoutRepairs();
    const { cluster, gone, eu } = scene;
    const at = cluster.at(name);
    expect([await lastCopies(at, gone), await lastCopies(at, gone, eu, cluster.at("eu-2"))]).toEqual([0, 1]);

    await gone.crash();
    await scene.world.runFor(40_000);
    expect(await lastCopies(at, gone)).toBe(0);

    scene.bucket.lose(PREFIX, digestOf(scene.layer));
    expect(await lastCopies(at, gone)).toBe(1);
  });
});

test("a small blob that no neighbour has yet is a last copy, because it is not in the bucket", async () => {
  const { cluster, eu, gone, world } = await startScene({ tunables: { blobInlineBytesMax: 16 * 1024 } });
  for (const member of cluster.members.filter((one) => one !== gone)) {
    member.storageFaults.takenBytes = 2 ** 40 - 2 ** 27;
  }
  await world.runFor(15_000);

  await gone.push("small", blob("config"));

  expect(await lastCopies(eu, gone)).toBe(1);
});

test("the last node on the bucket is warned of, and hands over what a former member has left", async () => {
  const scene = await withoutRepairs();
  const { cluster, eu, us, layer } = scene;
  await crashAndEvict(scene);
  expect(await lastCopies(us, eu)).toBe(0);
  await change(cluster.at("eu-2"), cluster.at("eu-2"), "leave");
  expect([await lastCopies(us, eu), cluster.holders(layer)]).toEqual([1, []]);
  // Otherwise us-1's own repair would end before the leave, even without a hand-over.
  us.storageFaults.diskMs = 300;

  await change(eu, eu, "leave");

  expect(cluster.holders(layer)).toEqual(["us-1"]);
});

test("usage shows what a former member has left, until that is reclaimed", async () => {
  const scene = await startScene();
  const usage = async () => {
    const nodes = await scene.us.run(async ({ collectEverywhere }) => await collectEverywhere.usage(SIGNAL));
    return nodes.find(({ node }) => node === "eu-1");
  };
  expect((await usage())?.leftovers).toBeUndefined();

  await crashAndEvict(scene);
  expect((await usage())?.leftovers).toEqual([{ node: "eu-3", objects: 1, bytes: LAYER_BYTES }]);

  scene.bucket.faults.isOwnPrefixOnly = true;
  expect(await usage()).toMatchObject({ stored: {}, note: expect.stringContaining("former members") });
  scene.bucket.faults.isOwnPrefixOnly = false;

  await reclaim(scene.eu);
  expect(await usage()).toEqual({ node: "eu-1", stored: expect.any(Object), registers: expect.any(Object) });
});
