/** States that a running node passes through too quickly to be backed up in them, made on simulated storage. */
import { appendFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { BackupDirectory } from "../../../nodes/cli/backup/backup-directory.ts";
import { pruneSnapshots } from "../../../nodes/cli/backup/prune-snapshots.ts";
import { describeImage } from "../../../nodes/cli/backup/snapshot-gaps.ts";
import { snapshotsWithLostChanges } from "../../../nodes/cli/backup/take-backup.ts";
import { DumpedImages } from "../../../nodes/storage/backup/dumped-images.ts";
import { dumpMetadata } from "../../../nodes/storage/backup/metadata-dump.ts";
import { DATA_FORMAT } from "../../../nodes/storage/repair/upgrades.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { addChecksum } from "../../../nodes/storage/schema/envelope.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { digestOf, parseDigest } from "../../../shared/oci/digest.ts";
import { parseTag } from "../../../shared/oci/reference.ts";
import {
  imageNamed,
  indexOf,
  LATEST,
  openMetadata,
  push,
  REPO,
  sync,
} from "../../support/fixtures/metadata-fixture.ts";
import { RowCounter } from "../../support/simulated/counting-kv.ts";
import { built, push as pushTo } from "../../support/simulated/exporting.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { scratchPaths } from "./commands.ts";

const newFolder = await scratchPaths();
const SOURCE = { id: "", cluster: "test", node: "eu-1", version: "", dataFormat: DATA_FORMAT };
const BLOB = digestOf(Buffer.from("v1"));
const { signal } = new AbortController();

async function snapshot(folder: BackupDirectory, kv: SimKv, facts: object = {}): Promise<string> {
  await folder.create();
  const name = await folder.nextName(0);
  const metadata = await folder.writeMetadata(name, dumpMetadata(kv));
  await folder.commit(name, { source: SOURCE, metadata, fetched: [], missing: [], ...facts });
  return name;
}

test("a dump reads like the store that it was taken from", async () => {
  const [kv, folder] = [new SimKv(), new BackupDirectory(newFolder())];
  const eu = await openMetadata(kv, "eu");
  for (let count = 0; count < 100; count += 1) await push(eu, imageNamed(String(count)));

  const { view } = (await folder.images(await snapshot(folder, kv))).reader;

  const stored = await Array.fromAsync(new StoredView(kv).rows({ from: "", to: "\xff" }));
  expect(stored.length).toBeGreaterThan(500);
  for (const [at, { key, value }] of stored.entries()) {
    const from = keys.justAfter(keys.keyOf(key));
    expect((await view.get(keys.keyOf(key)))?.toHex()).toBe(value.toHex());
    const next = await Array.fromAsync(view.rows({ from, to: "\xff" }, { limit: 2 }), (row) => row.key.toHex());
    expect(next).toEqual(stored.slice(at + 1, at + 3).map((row) => row.key.toHex()));
  }
});

test("an image is named when its large manifest has not arrived, or nothing but its tag has", async () => {
  const [kv, folder] = [new SimKv(), new BackupDirectory(newFolder())];
  const [eu, us] = [await openMetadata(kv, "eu"), await openMetadata(new SimKv(), "us")];
  const large = imageNamed("large", { annotations: { padding: "x".repeat(40_000) } });
  const { digest } = imageNamed("pushed elsewhere");
  await push(us, large);
  await us.transact("tester", async (transaction) => {
    await transaction.set({ kind: "tag", repo: REPO, tag: parseTag("early") }, { kind: "tag", digest });
  });
  await sync(us, eu);

  const { images, files } = await folder.open(await snapshot(folder, kv));

  expect((await images.incomplete(files)).map(describeImage)).toEqual([
    `${REPO}:latest: manifest ${large.digest} had not reached the node`,
    `${REPO}:early: manifest ${digest} had not reached the node`,
  ]);
});

test("the check of whole images reads the dump in sequence, and still finds each one that lacks a blob", async () => {
  const kv = new SimKv();
  const eu = await openMetadata(kv, "eu");
  const names = Array.from({ length: 50 }, (_, at) => `image ${at}`);
  const blobs = names.map((name) => digestOf(Buffer.from(name)));
  await eu.transact("tester", async (transaction) => {
    for (const blob of blobs) transaction.storeBlob(blob, 20_000, undefined);
  });
  for (const name of names) await push(eu, imageNamed(name), []);
  await push(eu, indexOf([imageNamed("image 0"), imageNamed("image 1")]));
  const counter = new RowCounter(kv);
  const images = new DumpedImages(new StoredView(counter.kv));
  const lacking = async (from: number) =>
    (await images.incomplete(new Set(blobs.slice(from)))).map(({ tags, lacks }) => [tags, lacks.length]);

  expect(await lacking(0)).toEqual([]);
  expect(counter.takeCalls().get("M")).toBe(2);
  expect(await lacking(1)).toEqual([[[LATEST], 1]]);
  expect(await lacking(3)).toEqual(
    expect.arrayContaining([
      [[LATEST], 2],
      [[], 1],
    ]),
  );
});

test.each([
  ["evicted between plain runs", { all: false }, [], []],
  ["lost between plain runs", { all: false }, [BLOB], ["content"]],
  ["evicted after --all", { all: true }, [], ["content"]],
  ["evicted after a run of an earlier release", {}, [], ["content"]],
])("--keep and a blob that was %s", async (_, earlier, missing, reasons) => {
  const [kv, folder] = [new SimKv(), new BackupDirectory(newFolder())];
  await push(await openMetadata(kv, "eu"), imageNamed("v1"));
  await snapshot(folder, kv, { ...earlier, fetched: [BLOB] });
  await snapshot(folder, kv, { all: false, missing });

  expect((await pruneSnapshots(folder, 1, signal)).retained.map(({ reason }) => reason)).toEqual(reasons);
});

test("--keep removes nothing if the new snapshot was damaged after the run had read it", async () => {
  const [kv, folder] = [new SimKv(), new BackupDirectory(newFolder())];
  await openMetadata(kv, "eu");
  const first = await snapshot(folder, kv);
  await using _ = await folder.lock();
  const second = await snapshot(folder, kv);
  await folder.open(second);

  await appendFile(join(folder.root, "snapshots", `${second}.metadata`), "x");

  await expect(pruneSnapshots(folder, 1, signal)).rejects.toThrow("damaged");
  expect(await folder.names()).toEqual([first, second]);
});

test("--keep waits until a wiped node has caught up, and notices a row that was lost", async () => {
  const [kv, wipedKv, folder] = [new SimKv(), new SimKv(), new BackupDirectory(newFolder())];
  const [eu, wiped] = [await openMetadata(kv, "eu"), await openMetadata(wipedKv, "eu", { seed: 1 })];
  const retained = async (): Promise<readonly string[]> => {
    await snapshot(folder, wipedKv);
    return (await pruneSnapshots(folder, 1, signal)).retained.map(({ reason }) => reason);
  };
  for (const name of ["v1", "v2"]) await push(eu, imageNamed(name));
  await sync(eu, wiped);
  await push(eu, imageNamed("v1"));
  await snapshot(folder, kv);

  for (let run = 0; run < 10; run += 1) expect(await retained()).toEqual(["history"]);
  await sync(eu, wiped);
  expect(await retained()).toEqual([]);
  await wipedKv.commit([
    { kind: "delete", key: keys.bytesOf(keys.registerRow({ kind: "tag", repo: REPO, tag: LATEST })) },
  ]);
  expect(await retained()).toEqual(["history"]);
});

test.each([
  ["removes a snapshot whose images were deleted and forgotten since", "none", []],
  ["removes it also if the store was damaged before it", "earlier", []],
  ["removes one whose tombstones were forgotten, despite damage since", "harmless", []],
  ["keeps one with a tag below the floor that was lost silently", "silent", ["history"]],
  ["keeps one with a tag below the floor that was lost to damage", "later", ["history"]],
])("--keep %s", async (_, damage, reasons) => {
  const folder = new BackupDirectory(newFolder());
  const cluster = await SimCluster.start(["eu-1"], { config: { gc: { grace: "1s", trash: "0s", interval: "1s" } } });
  const [eu, { world }] = [cluster.at("eu-1"), cluster];
  const restartDamaged = async (): Promise<void> => {
    const key = keys.bytesOf(keys.SUSPECTED_LOSS);
    await eu.stop();
    await world.run(eu.kv.commit([{ kind: "put", key, value: addChecksum(key, Buffer.from("a torn journal")) }]));
    await eu.start();
  };
  const copyWithout = async (...lost: readonly string[]): Promise<SimKv> => {
    const kv = new SimKv();
    const rows = eu.kv.image().filter(({ key }) => !lost.some((prefix) => keys.keyOf(key).startsWith(prefix)));
    await kv.commit(rows.map((row) => ({ kind: "put", ...row })));
    return kv;
  };
  await cluster.apply({ forgetDeletesAfter: "10s" });
  await pushTo(eu, `${REPO}:latest`, built("kept"));
  const old = parseDigest(await pushTo(eu, `${REPO}:old`, built("old")));
  if (damage === "earlier") await restartDamaged();
  if (damage !== "harmless") await snapshot(folder, await copyWithout());
  await eu.deleteManifest(REPO, old);
  if (damage === "harmless") await snapshot(folder, await copyWithout());
  await world.runFor(18_000);
  if (damage === "later" || damage === "harmless") await restartDamaged();

  const tag = keys.TAGS.row(REPO, LATEST);
  const lost = { silent: [tag], later: [tag, keys.LIVE_INDEX.all.from] }[damage] ?? [];
  const { reader } = await folder.images(await snapshot(folder, await copyWithout(...lost)));

  expect((await reader.register({ kind: "manifest", repo: REPO, digest: old })).versions).toEqual([]);
  expect((await pruneSnapshots(folder, 1, signal)).retained.map(({ reason }) => reason)).toEqual(reasons);
});

test("--keep still spares what a reverted node has lost, after a floor has passed its sequence numbers", async () => {
  const folder = new BackupDirectory(newFolder());
  const cluster = await SimCluster.start(["eu-1"], { config: { gc: { grace: "1s", trash: "0s", interval: "1s" } } });
  const [eu, { world }] = [cluster.at("eu-1"), cluster];
  const backUp = async (): Promise<readonly string[]> => {
    const kv = new SimKv();
    await kv.commit(eu.kv.image().map((row) => ({ kind: "put", ...row })));
    const name = await folder.nextName(0);
    const metadata = await folder.writeMetadata(name, dumpMetadata(kv));
    const forgotten = await snapshotsWithLostChanges(folder, await folder.images(name));
    await folder.commit(name, { source: SOURCE, metadata, fetched: [], missing: [], forgotten });
    return (await pruneSnapshots(folder, 1, signal)).retained.map(({ reason }) => reason);
  };
  await folder.create();
  await cluster.apply({ forgetDeletesAfter: "10s" });
  const volumeSnapshot = eu.kv.image();
  await pushTo(eu, `${REPO}:release`, built("release"));
  await backUp();
  await eu.stop();
  await world.run(eu.kv.commit(eu.kv.image().map(({ key }) => ({ kind: "delete", key }))));
  await world.run(eu.kv.commit(volumeSnapshot.map((row) => ({ kind: "put", ...row }))));
  await eu.start();
  expect(await backUp()).toEqual(["history"]);

  await eu.deleteManifest(REPO, parseDigest(await pushTo(eu, `${REPO}:build`, built("build"))));
  await world.runFor(18_000);

  expect(eu.parts.storage.floor.current()).toBeDefined();
  expect(await backUp()).toEqual(["history"]);
});
