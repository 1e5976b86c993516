import { describe, expect, test } from "vitest";
import { RESERVE_PARTS_FOR_DELETES } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { indexOf } from "../../unit/registry/regions.ts";
import { push, tag } from "../placement/placing.ts";
import { BASE, BOTH, GC, LAYER, pushed, UNTIL_REMOVED_MS, withForeignLayer } from "./collected-image.ts";

const UNTIL_TRASHED_MS = 15_000;

async function stageOf(member: Member, bytes: Buffer): Promise<string> {
  return (await member.run(async ({ gc }) => await gc.why(digestOf(bytes), SIGNAL))).stage;
}

async function isServed(member: Member, reference: string): Promise<boolean> {
  try {
    await member.run(
      async ({ pullManifest }) => await pullManifest.run(parseRepositoryName("app"), parseReference(reference)),
    );
    return true;
  } catch (cause) {
    expect(cause).toMatchObject({ status: 404 });
    return false;
  }
}

/** Letters of the rows about blobs, manifest bytes, links, pins and marks. */
function rowsLeft({ kv }: Member): readonly string[] {
  return kv
    .image()
    .map(({ key }) => String.fromCharCode(key[0] ?? 0))
    .filter((letter) => "bBMlrwgGX".includes(letter));
}

test("an upload stays in its repository while a manifest of an unknown type mentions it", async () => {
  const { world, eu } = await pushed();
  const payload = Buffer.from("payload");
  await eu.upload("app", payload);
  await tag(
    eu,
    "app:odd",
    Buffer.from(JSON.stringify({ mediaType: "application/x-odd+json", uses: digestOf(payload) })),
  );

  await world.runFor(UNTIL_REMOVED_MS);

  expect(await eu.head("app", payload)).toMatchObject({ size: payload.length });
});

describe("a deleted image", () => {
  test("passes through the grace period and the trash, and leaves no bytes or rows on any node", async () => {
    const { cluster, world, eu, us, image } = await pushed({ minRegions: 2 });
    const stages = [await stageOf(us, LAYER)];

    await eu.deleteManifest("app", image);
    for (const ms of [8_000, 10_000, 12_000]) {
      await world.runFor(ms);
      stages.push(await stageOf(us, LAYER));
    }

    expect(stages).toEqual(["referenced", "grace", "trash", "absent"]);
    expect([cluster.holders(LAYER), rowsLeft(eu), rowsLeft(us)]).toEqual([[], [], []]);
    await expect(eu.pull("app", LAYER)).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
    await us.push("app", BASE, LAYER);
    await eu.pull("app", LAYER);
  });

  test("leaves the layers that another repository names, but not its own link to them", async () => {
    const { cluster, world, eu, image } = await pushed();
    await eu.push("other", BASE);

    await eu.deleteManifest("app", image);
    await world.runFor(UNTIL_REMOVED_MS);

    expect([cluster.holders(BASE), cluster.holders(LAYER)]).toEqual([["eu-1"], []]);
    await expect(eu.pull("app", BASE)).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
  });

  test("is not kept by a mount that no manifest followed", async () => {
    const { world, eu, us, image } = await pushed();
    expect(await us.mount("other", "app", LAYER)).toBe(true);

    await eu.deleteManifest("app", image);
    await world.runFor(UNTIL_REMOVED_MS);

    expect([rowsLeft(eu), rowsLeft(us)]).toEqual([[], []]);
  });

  test("keeps its manifest's bytes while an index lists it", async () => {
    const { world, eu, us, image } = await pushed();
    const index = await eu.putManifest("app", indexOf([image]));
    await eu.deleteManifest("app", image);
    await world.runFor(UNTIL_REMOVED_MS);
    expect(await stageOf(us, manifestOf([BASE, LAYER]))).toBe("referenced");

    await eu.deleteManifest("app", index);
    await world.runFor(2 * UNTIL_REMOVED_MS);

    expect(rowsLeft(us)).toEqual([]);
  });

  test.each(BOTH)("comes back from the trash when its manifest is pushed to %s", async (name) => {
    const { cluster, world, eu, us, image } = await pushed();
    await eu.deleteManifest("app", image);
    await world.runFor(UNTIL_TRASHED_MS);
    expect(await stageOf(eu, LAYER)).toBe("trash");

    await cluster.at(name).putManifest("app", manifestOf([BASE, LAYER]));
    await world.runFor(UNTIL_REMOVED_MS);

    await us.pull("app", LAYER);
  });

  test("survives when it is pushed again between a cycle's scan and its removals", async () => {
    const { cluster, world, eu, image } = await pushed({ gc: { interval: "1h", trash: "0s" } });
    await eu.deleteManifest("app", image);
    await eu.run(async ({ gc }) => await gc.perform("run"));
    await world.runFor(UNTIL_TRASHED_MS);
    eu.replaced.kv = {
      async *entries(range) {
        if (Buffer.from(range.from).toString() === "b") await world.delay(2_000);
        yield* eu.kv.entries(range);
      },
    };

    const cycle = eu.node.operations.gc.perform("run");
    await world.runFor(1_000);
    await eu.putManifest("app", manifestOf([BASE, LAYER]));

    expect((await world.run(cycle)).cycle).toMatchObject({ grace: { count: 3 }, removed: { count: 0 } });
    expect(cluster.holders(LAYER)).toEqual(["eu-1"]);
  });

  test("is listed by a plan, which removes nothing", async () => {
    const { cluster, world, eu, image } = await pushed({ gc: { interval: "1h", trash: "0s" } });
    await eu.deleteManifest("app", image);
    const first = await eu.run(async ({ gc }) => await gc.perform("run"));
    await world.runFor(UNTIL_TRASHED_MS);

    const plan = await eu.run(async ({ gc }) => await gc.perform("plan"));
    expect([plan.cycle?.removed.count, cluster.holders(LAYER)]).toEqual([3, ["eu-1"]]);

    const run = await eu.run(async ({ gc }) => await gc.perform("run"));
    expect([run.cycle?.items, cluster.holders(LAYER)]).toEqual([plan.cycle?.items, []]);
    expect([first.cycle?.storedBytes, run.cycle?.storedBytes]).toEqual([run.cycle?.removed.bytes, 0]);
  });
});

test("a foreign layer that was pushed stays with its image", async () => {
  const { world, eu, us, image } = await pushed();
  await eu.putManifest("app", withForeignLayer());

  await eu.deleteManifest("app", image);
  await world.runFor(UNTIL_REMOVED_MS);

  expect(await stageOf(eu, LAYER)).toBe("referenced");
  await us.pull("app", LAYER);
});

describe("a pin", () => {
  test("is renewed by HEAD, which is answered from memory only while the pin covers it", async () => {
    const { cluster, world, eu, image } = await pushed();
    const cached = () => eu.node.operations.headBlob.getCached(parseRepositoryName("app"), digestOf(LAYER));
    await eu.deleteManifest("app", image);

    for (let round = 0; round < 4; round += 1) {
      await eu.head("app", LAYER);
      expect(cached()).toBeDefined();
      await world.runFor(8_000);
      expect(cached()).toBeUndefined();
    }

    expect([cluster.holders(BASE), cluster.holders(LAYER)]).toEqual([[], ["eu-1"]]);
  });

  test("lasts for the grace period of the node that asked, through a restart and a step of the clock", async () => {
    const { cluster, world, eu, us, image } = await pushed();
    await us.stop();
    await us.start({ config: { gc: { grace: "60s" } } });
    await world.runFor(3_000);
    await us.head("app", LAYER);
    await eu.deleteManifest("app", image);
    await eu.stop();
    for (const { clock } of cluster.members) clock.shift(86_400_000);
    await eu.start();

    await world.runFor(58_000);
    expect([cluster.holders(BASE), await stageOf(eu, LAYER)]).toEqual([[], "grace"]);

    await world.runFor(UNTIL_REMOVED_MS);
    expect(cluster.holders(LAYER)).toEqual([]);
  });
});

test.each([
  ["leaves a region that became never, though its manifest stays", undefined, ["eu-1"]],
  ["stays there for an image of an allowed repository", "push", BOTH],
  ["stays there if it was uploaded again", "upload", BOTH],
] as const)("a deleted blob %s", async (_, again, holders) => {
  const { cluster, world, eu, us } = await pushed({ minRegions: 2 });
  const request = { repo: parseRepositoryName("app"), digest: digestOf(LAYER), actor: "test" };
  await eu.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));
  await cluster.apply({ replication: [{ match: "app", regions: { us: "never" } }] });

  await world.runFor(UNTIL_TRASHED_MS);
  if (again !== undefined) await us[again]("open", LAYER);
  await world.runFor(again === "upload" ? UNTIL_TRASHED_MS : UNTIL_REMOVED_MS);

  expect(cluster.holders(LAYER)).toEqual(holders);
});

describe("collection", () => {
  test("of another node makes a full member release the rest of its reserve, so that it can confirm", async () => {
    const { world, eu, us } = await pushed({ gc: { interval: "1h" } });
    await world.runFor(20_000);
    await us.disk.reserve.release(RESERVE_PARTS_FOR_DELETES);
    us.storageFaults.takenBytes = us.disk.reserve.freeBytes();

    const { state } = await eu.run(async ({ gc }) => await gc.perform("run"));

    expect([state, eu.disk.reserve.isFullyAllocated(), us.disk.reserve.heldBytes()]).toEqual(["on", true, 0]);
  });

  test("waits during a cut, says for whom, and keeps an image that the other side pushed again", async () => {
    const { cluster, world, eu, us, image } = await pushed();
    const heal = cluster.isolate(us);
    await eu.deleteManifest("app", image);
    await world.runFor(2 * UNTIL_REMOVED_MS);
    await us.putManifest("app", manifestOf([BASE, LAYER]));
    expect(eu.node.operations.gc.state()).toEqual({
      state: "waiting",
      reason: "us-1 cannot be reached; clean-up goes on after 1h without contact with us-1",
      waitingFor: ["us-1"],
      waitsForSilence: true,
    });
    expect(eu.telemetry.read("meridian_gc_stalled_seconds")).toBeGreaterThan(30);

    heal();
    await world.runFor(2 * UNTIL_REMOVED_MS);

    await us.pull("app", LAYER);
    expect(eu.telemetry.read("meridian_gc_stalled_seconds")).toBe(0);
  });

  test.each(BOTH)("waits while %s is being backed up", async (name) => {
    const { cluster, world, eu, image } = await pushed();
    const { backups } = cluster.at(name).node.operations;
    const { id } = await world.run(backups.begin());

    await eu.deleteManifest("app", image);
    await world.runFor(UNTIL_REMOVED_MS);
    expect(cluster.holders(LAYER)).toEqual(["eu-1"]);

    backups.end(id);
    await world.runFor(UNTIL_REMOVED_MS);
    expect(cluster.holders(LAYER)).toEqual([]);
  });

  test("waits for a large manifest whose bytes have not arrived", async () => {
    const { cluster, world, eu, us, image } = await pushed();
    cluster.network.cutOneWay(us.name, eu.name, ["blobs"]);
    await us.putManifest("app", manifestOf([LAYER], "x".repeat(40_000)));

    await eu.deleteManifest("app", image);
    await world.runFor(UNTIL_REMOVED_MS);

    expect([eu.node.operations.gc.state().state, cluster.holders(LAYER)]).toEqual(["waiting", ["eu-1"]]);
  });

  test("is off in an upgraded cluster until it is enabled", async () => {
    const old = { config: { gc: GC }, tunables: { isUpgraded: true } };
    const cluster = await SimCluster.start(BOTH, old);
    const eu = cluster.at("eu-1");
    await eu.deleteManifest("app", await eu.push("app", LAYER));
    const afterRestart = async (member: Member, gc: object) => {
      await member.stop();
      await member.start({ config: { gc: { ...GC, ...gc } } });
      await cluster.world.runFor(UNTIL_REMOVED_MS);
      return [eu.node.operations.gc.state().reason, cluster.holders(LAYER)];
    };

    expect(await afterRestart(eu, {})).toEqual(["the cluster was upgraded; set gc.enabled: true to collect", ["eu-1"]]);
    expect(await afterRestart(eu, { enabled: true })).toEqual([undefined, []]);
  });
});

test("without a retention rule, tagged and untagged images outlast years of collection", async () => {
  const { cluster, world, eu, us, image } = await pushed();
  const [tagged, garbage] = [Buffer.from("tagged"), Buffer.from("garbage")];
  await push(eu, "app:v1", tagged);
  await eu.upload("app", garbage);

  for (const { clock } of cluster.members) clock.elapse(1_000 * 86_400_000);
  await world.runFor(2 * UNTIL_REMOVED_MS);

  expect([LAYER, tagged, garbage].map((blob) => cluster.holders(blob))).toEqual([["eu-1"], ["eu-1"], []]);
  expect([await isServed(us, image), await isServed(us, "v1")]).toEqual([true, true]);
});

test.for([{}, { opLogOpsMax: 2 }])("a node that was offline brings no deleted image back (%j)", async (tunables) => {
  const cluster = await SimCluster.start(BOTH, { config: { gc: GC }, tunables });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const image = await us.push("app", BASE, LAYER);
  await tag(us, "app:v1", manifestOf([BASE, LAYER]));
  await cluster.world.runFor(1_000);
  await us.crash();
  await eu.deleteManifest("app", image);
  for (const name of ["a", "b", "c"]) await push(eu, `app:${name}`, Buffer.from(name));
  await cluster.world.runFor(UNTIL_REMOVED_MS);

  await us.start();
  await cluster.world.runFor(UNTIL_REMOVED_MS);

  for (const at of [eu, us]) {
    expect([await isServed(at, image), await isServed(at, "v1"), await isServed(at, "c")]).toEqual([
      false,
      false,
      true,
    ]);
  }
});

test("a push by digest, unlike a tag, loses to a later delete that has not seen it", async () => {
  const { cluster, world, eu, us, image } = await pushed();
  const heal = cluster.isolate(us);
  await us.push("app", BASE, LAYER);
  await eu.deleteManifest("app", image);

  heal();
  await world.runFor(UNTIL_REMOVED_MS);

  expect([await isServed(eu, image), await isServed(us, image)]).toEqual([false, false]);
});

describe("the first layer of a push that outlasts the grace period", () => {
  const repo = parseRepositoryName("app");
  const SLOW_GC = { config: { gc: { ...GC, grace: "30s" } } };

  /** Takes five minutes. */
  async function uploadSlowly(member: Member, { world }: SimCluster): Promise<void> {
    const body = async function* (): AsyncGenerator<Uint8Array> {
      for (const byte of LAYER) {
        await world.delay(60_000);
        yield Buffer.of(byte);
      }
    };
    await member.run(async ({ uploads }) => {
      const { id } = await uploads.start(repo, "test");
      const request = { repo, id, digest: digestOf(LAYER), range: undefined, actor: "test", signal: SIGNAL };
      await uploads.finish({ ...request, body: body() });
    });
  }

  test.each(["eu-1", "eu-2"])("stays while the last is uploaded to %s", async (name) => {
    const cluster = await SimCluster.start(["eu-1", "eu-2"], SLOW_GC);
    await cluster.at("eu-1").upload(repo, BASE);

    await uploadSlowly(cluster.at(name), cluster);

    const manifest = manifestOf([BASE, LAYER]);
    expect(await cluster.at(name).putManifest(repo, manifest)).toBe(digestOf(manifest));
  });

  test("is collected when the push has ended without a manifest", async () => {
    const cluster = await SimCluster.start(["eu-1"], SLOW_GC);
    await cluster.at("eu-1").upload(repo, BASE);
    await uploadSlowly(cluster.at("eu-1"), cluster);

    await cluster.world.runFor(90_000);

    expect([cluster.holders(BASE), cluster.holders(LAYER)]).toEqual([[], []]);
  });
});
