import { expect, test } from "vitest";
import { COPY_FREE_BYTES_MIN } from "../../../nodes/storage/blobs/reservation.ts";
import { UPLOAD_ABANDONED_MS, UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { layer, leaveFree, MB, stagedBytes, Uploader } from "./uploader.ts";

const SILENCE_MS = UPLOAD_ABANDONED_MS + 10_000;
const [a, b, c] = [layer("a", 2), layer("b", 2), layer("c", 2)];

async function started(names = ["eu-1", "us-1"]) {
  const cluster = await SimCluster.start(names);
  await cluster.world.runFor(20_000);
  const { world } = cluster;
  return { cluster, world, eu: cluster.at("eu-1"), client: new Uploader(cluster, "eu-1", "app") };
}

async function unfinished(member: Member) {
  return (await member.run(async ({ gc }) => await gc.perform("status"))).uploads;
}

async function purgeTrash(member: Member) {
  return await member.run(async ({ purge }) => await purge({ target: "trash", actor: "ada" }, SIGNAL));
}

test("open sessions, blobs without a manifest and their copies show until a manifest names them, also after a crash", async () => {
  const { cluster, world, eu, client } = await started();
  await world.run(client.begin(layer("x", 1)));
  await eu.upload("app", a);
  await eu.push("other", b);
  await world.runFor(15_000);
  await eu.crash();
  await eu.start();

  expect(await unfinished(eu)).toEqual({ count: 2, bytes: 3 * MB, abandonedBytes: 0 });
  await world.runFor(SILENCE_MS);
  expect(await unfinished(cluster.at("us-1"))).toEqual({ count: 1, bytes: 2 * MB, abandonedBytes: 2 * MB });
  expect(eu.telemetry.read("meridian_unfinished_upload_bytes", { state: "abandoned" })).toBe(3 * MB);

  await eu.deleteManifest("app", await eu.putManifest("app", manifestOf([a])));
  expect(await unfinished(eu)).toEqual({ count: 1, bytes: MB, abandonedBytes: MB });
});

test("abandoned uploads stay while there is room, and make way for a push that needs it", async () => {
  const { cluster, world, eu, client } = await started();
  await world.run(client.begin(a));
  await eu.upload("app", b);
  await world.runFor(10 * SILENCE_MS);
  expect([await stagedBytes(eu), cluster.holders(b)]).toEqual([a.length, ["eu-1", "us-1"]]);

  leaveFree(eu, UPLOAD_FREE_BYTES_MIN + MB / 2);
  await world.run(new Uploader(cluster, "eu-1", "other").whole(layer("large", 4)));

  expect([await stagedBytes(eu), cluster.holders(b)]).toEqual([0, ["us-1"]]);
});

test("nothing is given up for an upload whose stated size cannot fit, but for one that can", async () => {
  const { cluster, world, eu, client } = await started();
  await world.run(client.begin(a));
  await eu.upload("app", b);
  await world.runFor(2 * SILENCE_MS);
  leaveFree(eu, UPLOAD_FREE_BYTES_MIN + MB);
  const other = new Uploader(cluster, "eu-1", "other");

  await expect(world.run(other.whole(layer("huge", 8), 8 * MB))).rejects.toThrow("disk full");

  expect([await stagedBytes(eu), cluster.holders(b)]).toEqual([a.length, ["eu-1", "us-1"]]);
  await world.run(other.whole(layer("large", 4), 4 * MB));
});

test("the copies of a push that goes on at another node are not abandoned", async () => {
  const { cluster, world, eu, client } = await started();
  await eu.upload("app", a);
  const slow = client.inChunks(b, SILENCE_MS / 2);
  await world.runFor(2 * SILENCE_MS);

  expect(await unfinished(cluster.at("us-1"))).toEqual({ count: 1, bytes: 2 * MB, abandonedBytes: 0 });
  await world.run(slow);
});

test("an upload that ran out of room makes way at once, and can be resumed if nobody needed its room", async () => {
  const { world, eu, client } = await started();
  leaveFree(eu, UPLOAD_FREE_BYTES_MIN + 3 * MB);
  const id = await world.run(client.begin(a));
  await expect(world.run(client.append(id, b))).rejects.toThrow("disk full");
  await world.runFor(10_000);
  expect(await stagedBytes(eu)).toBe(a.length);

  await eu.push("other", c);

  await expect(world.run(client.finish(id, a))).rejects.toMatchObject({ code: "BLOB_UPLOAD_UNKNOWN" });
});

test.each(["eu-1", "eu-2"])("a slow push that goes on at %s loses nothing to a full disk or a purge", async (next) => {
  const { cluster, world, eu } = await started(["eu-1", "eu-2"]);
  await eu.upload("app", a);
  const slow = new Uploader(cluster, next, "app").inChunks(b, SILENCE_MS / 2);
  await world.runFor(3 * SILENCE_MS + 1_000);

  leaveFree(eu, UPLOAD_FREE_BYTES_MIN + 2 * MB);
  await expect(eu.upload("other", layer("large", 3))).rejects.toThrow("disk full");
  await purgeTrash(eu);
  await world.run(slow);

  await eu.putManifest("app", manifestOf([a, b]));
  expect(cluster.holders(a)).toContain("eu-1");
});

test("an abandoned upload of a deleted image's layer does not take the layer from the trash", async () => {
  const { cluster, world, eu } = await started();
  await eu.deleteManifest("app", await eu.push("app", a));
  await eu.upload("other", a);
  await eu.upload("other", b);
  await world.runFor(SILENCE_MS);

  leaveFree(eu, UPLOAD_FREE_BYTES_MIN - 10 * MB);
  await world.runFor(10_000);

  expect([cluster.holders(a), cluster.holders(b)]).toEqual([["eu-1", "us-1"], ["us-1"]]);
});

test("the copy of an abandoned upload makes way for the copy of an image", async () => {
  const { cluster, world, eu } = await started();
  await eu.upload("app", a);
  await world.runFor(SILENCE_MS);
  leaveFree(cluster.at("us-1"), COPY_FREE_BYTES_MIN + MB);

  await eu.push("other", b);
  await world.runFor(60_000);

  expect([cluster.holders(a), cluster.holders(b)]).toEqual([["eu-1"], ["eu-1", "us-1"]]);
});

test("a purge of the trash frees abandoned uploads on every node, and keeps those in use", async () => {
  const { cluster, world, eu, client } = await started();
  await world.run(client.begin(layer("x", 1)));
  await eu.upload("app", a);
  await eu.upload("retried", b);
  await world.runFor(SILENCE_MS);
  await eu.head("retried", b);
  const id = await world.run(new Uploader(cluster, "eu-1", "other").begin(c));

  const { complete, nodes } = await purgeTrash(cluster.at("us-1"));

  expect([complete, nodes]).toEqual([
    true,
    [
      { node: "eu-1", count: 2, bytes: 3 * MB },
      { node: "us-1", count: 1, bytes: 2 * MB },
    ],
  ]);
  await world.run(new Uploader(cluster, "eu-1", "other").finish(id, c));
  expect([a, b].map((blob) => cluster.holders(blob))).toEqual([[], ["eu-1", "us-1"]]);
});
