/** The slow cases of a reclaim, and the return of its node. `reclaim.test.ts` has the main ones. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { LEASE_MS } from "../../../nodes/cluster/bucket/prefix-locks.ts";
import { Blobs } from "../../../nodes/storage/blobs/blobs.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { blob } from "../placement/placing.ts";
import {
  change,
  deletedAndEvicted,
  evicted,
  kindsLeft,
  layers,
  PREFIX,
  plant,
  plantMany,
  reclaim,
  reclaiming,
  startScene,
  untilDeleting,
} from "./former-member.ts";

describe("a reclaim", () => {
  test("keeps a needed layer of which no member can get a verified copy", async () => {
    const scene = await deletedAndEvicted();
    scene.bucket.corrupt(PREFIX, digestOf(scene.layer));

    const { problems } = await reclaim(scene.eu, { deletesUnknown: true });

    expect([problems, scene.owners(scene.layer)]).toEqual([[expect.stringContaining(digestOf(scene.layer))], ["eu-3"]]);
  });

  test("keeps an unknown object that an image has come to need since the reclaim began", async () => {
    const scene = await evicted();
    const last = Array.from({ length: 50 }, (_, index) => blob(`late ${index}`, 20_000)).reduce((left, right) =>
      digestOf(left) > digestOf(right) ? left : right,
    );
    plantMany(scene, 1_000);
    plant(scene, last);
    scene.bucket.faults.latencyMs = 100;
    const running = reclaiming(scene.eu, { deletesUnknown: true });
    await untilDeleting(scene);

    await scene.us.push("app", last);
    await scene.world.run(running);

    await scene.eu.pull("app", last);
  });

  test("deletes 10,000 objects in minutes on a bucket that takes 30 ms for each request, with progress", async () => {
    const scene = await evicted();
    plantMany(scene, 10_000);
    scene.bucket.faults.latencyMs = 30;
    const startedMs = scene.world.nowMs;
    const steps: number[] = [];

    const request = { node: "eu-3", actor: "admin", isDryRun: false, deletesUnknown: true };
    const result = await scene.us.run(async (all) => await all.reclaim(request, SIGNAL, (_, n) => steps.push(n)));

    expect([result.problems, result.deleted.count, steps.length]).toEqual([[], 10_001, 41]);
    expect(scene.world.nowMs - startedMs).toBeLessThan(120_000);
  });

  test("that the bucket interrupts is finished by a repeat", async () => {
    const scene = await deletedAndEvicted();
    scene.bucket.faults.refusesDeletes = true;
    expect((await reclaim(scene.eu)).problems).toEqual([expect.stringContaining("AccessDenied")]);

    scene.bucket.faults.refusesDeletes = false;

    expect(await reclaim(scene.us)).toMatchObject({ problems: [], deleted: layers(1) });
  });
});

describe("a node that returns", () => {
  test("is not admitted while its objects are being deleted, but right afterwards", async () => {
    const scene = await evicted();
    const running = reclaiming(scene.eu);
    await untilDeleting(scene);

    await expect(change(scene.us, scene.gone, "admit")).rejects.toThrow("its objects are being deleted");
    await scene.world.run(running);
    await scene.world.runFor(500);
    await change(scene.us, scene.gone, "admit");
  });

  test("is admitted when the lock of a crashed reclaim has run out", async () => {
    const scene = await evicted();
    reclaiming(scene.eu).catch(() => undefined);
    await untilDeleting(scene);
    await scene.eu.crash();

    await scene.world.runFor(LEASE_MS - 5_000);
    await expect(change(scene.us, scene.gone, "admit")).rejects.toMatchObject({ code: "DENIED" });
    await scene.world.runFor(5_000);
    await change(scene.us, scene.gone, "admit");
  });

  test("does not count its deleted objects as copies", async () => {
    const scene = await deletedAndEvicted();
    await scene.gone.start();
    await scene.world.runFor(120_000);
    await reclaim(scene.eu);
    const stored = async () =>
      await scene.gone.run(async ({ placement }) => (await placement.images.stored([digestOf(scene.layer)])).size);
    expect(await stored()).toBe(1);

    await change(scene.eu, scene.gone, "admit");
    await scene.world.runFor(20_000);

    expect(await stored()).toBe(0);
    await scene.gone.push("app", scene.other);
  });

  test("by itself stops the reclaim, and accepts no push until the lock has ended", async () => {
    const scene = await startScene();
    await change(scene.eu, scene.gone, "leave");
    await scene.world.runFor(2_000);
    plantMany(scene, 200);
    scene.bucket.faults.latencyMs = 4_000;
    const running = reclaiming(scene.eu, { deletesUnknown: true });
    await untilDeleting(scene);

    await scene.world.run(scene.gone.process.membership.rejoin(true));
    await scene.world.runFor(1_500);
    scene.bucket.faults.latencyMs = 2;

    await expect(scene.gone.upload("app", scene.other)).rejects.toThrow("deleting its objects");
    expect((await scene.world.run(running)).problems).toEqual([`eu-1: the member eu-3 uses the prefix ${PREFIX}`]);
    await scene.world.runFor(1_000);
    await scene.gone.push("app", scene.other);
  });
});

describe("a purge", () => {
  async function purge(member: Member, digest: Digest | "trash") {
    const target = digest === "trash" ? "trash" : { repo: parseRepositoryName("app"), digest };
    return await member.run(async (operations) => await operations.purge({ target, actor: "admin" }, SIGNAL));
  }

  test("needs no permission to list a former member's prefix", async () => {
    const scene = await deletedAndEvicted();
    scene.bucket.faults.strike = ({ operation, key }) =>
      operation === "list" && key === PREFIX ? "refused" : undefined;

    expect([(await purge(scene.us, scene.image)).complete, scene.owners(scene.layer)]).toEqual([true, []]);
  });

  test("reaches the old prefix of a member that now uses its disk, and so does a reclaim", async () => {
    const scene = await startScene();
    const { eu, gone, world } = scene;
    await gone.push("app", scene.other);
    await gone.stop();
    await gone.start({ ...gone.settings, portsOf: () => ({}) });
    await world.runFor(30_000);
    await eu.deleteManifest("app", scene.image);

    expect([(await purge(scene.us, scene.image)).complete, scene.owners(scene.layer)]).toEqual([true, []]);
    expect([(await reclaim(eu)).problems, scene.owners(scene.other).includes("eu-3")]).toEqual([[], false]);
    await scene.us.pull("app", scene.other);
  });

  test.each(["refusesDeletes", "isOwnPrefixOnly"] as const)("is incomplete with a bucket that %s", async (fault) => {
    const scene = await deletedAndEvicted();
    scene.bucket.faults[fault] = true;
    expect((await purge(scene.us, scene.image)).complete).toBe(false);

    scene.bucket.faults[fault] = false;

    expect([(await purge(scene.us, scene.image)).complete, scene.owners(scene.layer)]).toEqual([true, []]);
  });
});

test.each([
  { what: "waits for a member that hashes a layer for minutes", bytesPerStep: 1, layersLeft: 0 },
  { what: "keeps a layer whose hashing stands still", bytesPerStep: 0, layersLeft: 1 },
])("a reclaim $what", async ({ bytesPerStep, layersLeft }) => {
  const scene = await deletedAndEvicted();
  // oxlint-disable-next-line vitest/no-restricted-vi-methods -- stands for a layer of many gigabytes
  const slowScrub = vi.spyOn(Blobs.prototype, "scrub").mockImplementation(async (_digest, pace) => {
    for (let step = 0; step < 10; step += 1) {
      await scene.world.delay(30_000);
      await pace(bytesPerStep);
    }
    return "valid";
  });
  onTestFinished(() => slowScrub.mockRestore());

  await reclaim(scene.eu);

  expect(kindsLeft(scene).filter((kind) => kind === "blob")).toHaveLength(layersLeft);
});
