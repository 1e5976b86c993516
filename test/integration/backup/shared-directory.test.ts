/** Two nodes with the same names that are given one backup directory by mistake, and the node that takes another's place. */
import { readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { BackupDirectory } from "../../../nodes/cli/backup/backup-directory.ts";
import type { BackupResult } from "../../../nodes/cli/backup/take-backup.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { pushImage, REPO } from "../storage/images.ts";
import { applyPolicy, backup, fileOf, restore, scratchPaths, tryBackup } from "./commands.ts";

const newFolder = await scratchPaths();

async function run(node: ConfiguredNode, dir: string, keep: number) {
  const { exitCode, out } = await tryBackup(node, dir, "--keep", String(keep));
  const { snapshot, removed, retained }: BackupResult = JSON.parse(out);
  return { exitCode, snapshot, removed, reasons: retained.map(({ reason }) => reason) };
}

async function pushAndBackUp(node: ConfiguredNode, dir: string, tag: string): Promise<string> {
  await pushImage(node.client, tag);
  return (await backup(node, dir)).snapshot;
}

test("nodes of two clusters with the same names remove only their own snapshots, and each keeps its own number", async () => {
  const dir = newFolder();
  await using production = await startConfiguredNode({ data: newFolder() });
  await using staging = await startConfiguredNode({ data: newFolder() });
  const [first, second] = [await pushAndBackUp(production, dir, "v1"), await pushAndBackUp(production, dir, "v2")];
  await pushImage(staging.client, "test");

  const stagingRun = await run(staging, dir, 1);
  expect(stagingRun).toMatchObject({ exitCode: 6, removed: [] });
  expect(await run(production, dir, 3)).toMatchObject({ removed: [] });
  expect(await run(staging, dir, 1)).toMatchObject({
    exitCode: 6,
    removed: [stagingRun.snapshot],
    reasons: ["shared", "shared", "shared"],
  });
  expect(await run(production, dir, 3)).toMatchObject({ removed: [first] });

  const files = await readdir(await restore(dir, "--snapshot", second), { recursive: true });
  expect(files).toEqual(expect.arrayContaining([fileOf("v1"), fileOf("v2")]));
});

test("a restored twin and its original never remove each other's snapshots, although neither has news", async () => {
  const dir = newFolder();
  await using original = await startConfiguredNode({ data: newFolder() });
  const before = [await pushAndBackUp(original, dir, "v1"), await pushAndBackUp(original, dir, "v2")];
  await using twin = await startConfiguredNode({ data: await restore(dir) });

  let twinRun = await run(twin, dir, 1);
  expect(twinRun).toMatchObject({ exitCode: 0, removed: [], reasons: ["predecessor", "predecessor"] });
  let own = before.toReversed();
  for (let round = 0; round < 3; round += 1) {
    const originalRun = await run(original, dir, 1);
    expect(originalRun).toMatchObject({ exitCode: 6, removed: own, reasons: ["shared"] });
    own = [originalRun.snapshot];
    const removed = [twinRun.snapshot];
    twinRun = await run(twin, dir, 1);
    expect(twinRun).toMatchObject({ exitCode: 6, removed, reasons: ["shared"] });
  }
});

test("a restored node without peers takes over the earlier snapshots when it removes the first of its own", async () => {
  const dir = newFolder();
  await using original = await startConfiguredNode({ data: newFolder() });
  const old = await pushAndBackUp(original, dir, "v1");
  await original.stop();
  await using restored = await startConfiguredNode({ data: await restore(dir) });

  const first = await run(restored, dir, 2);

  expect(first).toMatchObject({ exitCode: 0, removed: [], reasons: [] });
  expect(await run(restored, dir, 2)).toMatchObject({ exitCode: 0, removed: [], reasons: ["predecessor"] });
  expect(await run(restored, dir, 2)).toMatchObject({ exitCode: 0, removed: [first.snapshot, old], reasons: [] });
});

test("a node on a new disk takes them over as soon as it has caught up with its cluster", async () => {
  const dir = newFolder();
  await using us = await startConfiguredNode({ data: newFolder(), node: "us-1", region: "us" });
  await applyPolicy(us, newFolder(), 'replication: [{ match: "**", minRegions: 1 }]');
  await pushImage(us.client, "v1");
  const start = async () => await startConfiguredNode({ data: newFolder(), join: [us.peer] });
  await using before = await start();
  await expect.poll(async () => (await before.client.head(`/v2/${REPO}/manifests/v1`)).status).toBe(200);
  const { snapshot } = await backup(before, dir, "--all");
  await backup(us, newFolder(), "--all");
  await before.stop();
  await using replaced = await start();
  await expect.poll(async () => (await replaced.client.head(`/v2/${REPO}/manifests/v1`)).status).toBe(200);

  expect(await backup(replaced, dir, "--all", "--keep", "1")).toMatchObject({ removed: [snapshot], retained: [] });
});

test("a run is refused while another has the directory, and one whose lock was taken commits and removes nothing", async () => {
  const dir = newFolder();
  await using node = await startConfiguredNode({ data: newFolder() });
  const snapshot = await pushAndBackUp(node, dir, "v1");
  const directory = new BackupDirectory(dir);
  const description = await directory.open(snapshot);
  await using cleanup = new AsyncDisposableStack();
  cleanup.use(await directory.lock());
  expect(await tryBackup(node, dir, "--keep", "1")).toMatchObject({ exitCode: 5, out: "" });

  await writeFile(join(dir, ".lock-holder"), "a run whose clock made the lock look expired");
  const justCopied = join(dir, "blobs/sha256", "0".repeat(64));
  await writeFile(justCopied, "");
  const files = await readdir(dir, { recursive: true });

  await expect(directory.commit(await directory.nextName(0), description)).rejects.toThrow("another backup");
  await expect(directory.removeSnapshots([snapshot])).rejects.toThrow("another backup");
  await expect(directory.removeUnusedBlobs()).rejects.toThrow("another backup");
  expect(await readdir(dir, { recursive: true })).toEqual(files);
});

test("a node refuses a backup directory as its data directory, where it would collect the layers", async () => {
  const dir = newFolder();
  await using node = await startConfiguredNode({ data: newFolder() });
  await pushAndBackUp(node, dir, "v1");
  const files = await readdir(dir, { recursive: true });

  await expect(startConfiguredNode({ data: dir })).rejects.toThrow("is a backup");

  expect(await readdir(dir, { recursive: true })).toEqual(files);
});
