/** Real nodes that lose their store, or their journal as well, whose tables rot while they run, or that hit a bug. */
import { readdir, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";

import { BLOB_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import { UNCAUGHT } from "../../support/bugs/torture-bugs.ts";
import { eventually } from "../../support/eventually.ts";
import { config, digestOf, image, layer, noise } from "../../support/fixtures/oci-fixtures.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { meridian, type StartStore, type StoreProcess } from "../../support/torture/harness/store-process.ts";

/** Generous, because each node is a process, and a busy machine is slow to start one. */
const TIMEOUT_MS = 300_000;
const REPO = "shop/api";
const PARTS = { config: config("lost"), layers: [layer("lost", BLOB_INLINE_BYTES_MAX + 1), layer("large", 700_000)] };
const IMAGE = image(PARTS);

let folder: string;
let remove: () => Promise<void>;
const processes: StoreProcess[] = [];
beforeEach(async () => {
  ({ path: folder, remove } = await temporaryFolder());
});
afterEach(async () => {
  await Promise.all(processes.splice(0).map(async (store) => await store.kill()));
  await remove();
});

async function start(region: string, seed = "", bug?: string): Promise<StoreProcess> {
  const environment = { MERIDIAN_NODE: `${region}-1`, MERIDIAN_REGION: region, MERIDIAN_JOIN: seed };
  const begin: StartStore = meridian(bug === undefined ? { environment } : { environment, bug });
  const store = await begin(join(folder, region));
  processes.push(store);
  return store;
}

async function lose(region: string, names: readonly string[]): Promise<void> {
  for (const name of names) await rm(join(folder, region, "data", name), { recursive: true });
}

function told({ log }: StoreProcess, event: string): boolean {
  return log.some((line) => line.includes('"level":"error"') && line.includes(event));
}

async function expectImage({ client }: StoreProcess): Promise<void> {
  expect((await client.getManifest(REPO, "v1")).body).toEqual(IMAGE.bytes);
  for (const { digest, bytes } of [PARTS.config, ...PARTS.layers]) {
    expect((await client.getBlob(REPO, digest)).body.equals(bytes)).toBe(true);
  }
}

test("a node that has lost its store and its journal recovers from another node the images whose blobs only it has", {
  timeout: TIMEOUT_MS,
}, async () => {
  const before = await start("eu");
  const peer = await start("us", before.addresses.peer);
  await before.client.pushManifest(REPO, "v1", IMAGE, [PARTS.config, ...PARTS.layers]);
  await eventually(async () => (await peer.client.getManifest(REPO, "v1")).status === 200, 60_000);
  await before.kill();
  await lose("eu", ["meta", "journal"]);

  const after = await start("eu", peer.addresses.peer);

  expect(told(after, "acknowledged changes may be missing")).toBe(true);
  await eventually(async () => (await after.client.getManifest(REPO, "v1")).status === 200, 60_000);
  for (const { client } of [after, peer]) {
    for (const { digest } of PARTS.layers) {
      await eventually(async () => digestOf((await client.getBlob(REPO, digest)).body) === digest, 60_000);
    }
  }
});

test("a node exits on an uncaught exception, logs its stack, leaves a report without its environment, and has lost nothing after a restart", {
  timeout: TIMEOUT_MS,
}, async () => {
  const before = await start("eu", "", UNCAUGHT.name);
  await before.client.pushManifest(REPO, "v1", IMAGE, [PARTS.config, ...PARTS.layers]);
  process.kill(before.pid, "SIGUSR2");
  await before.ended();

  await expect.poll(() => told(before, UNCAUGHT.fault)).toBe(true);
  expect(before.log.join("\n")).toMatch(/"stack":"Error: left to nobody.*run-node\.ts:\d+/);
  const report = await readFile(join(folder, "eu", "data", "crash.json"), "utf8");
  expect(JSON.parse(report)).toMatchObject({ javascriptStack: { message: expect.stringContaining("left to nobody") } });
  expect(report).not.toContain("MERIDIAN_REGION");
  const after = await start("eu");
  expect((await after.client.getManifest(REPO, "v1")).body).toEqual(IMAGE.bytes);
});

test("a node whose mapped tables can't be read any more ends, and rebuilds its store at the next start", {
  timeout: TIMEOUT_MS,
}, async () => {
  const before = await start("eu");
  await before.client.pushManifest(REPO, "v1", IMAGE, [PARTS.config, ...PARTS.layers]);
  for (let count = 0; count < 20; count += 1) await before.client.pushBlob(REPO, noise(10_000, `filler ${count}`));
  await before.kill();
  const store = await start("eu");
  const meta = join(folder, "eu", "data", "meta");
  // To the process, pages beyond the end of a file are like those that the disk can't read.
  for (const name of await readdir(meta)) if (name.endsWith(".ldb")) await truncate(join(meta, name));

  // The count of copies that follows a start may read such a page before this request does.
  await expect(store.client.getBlob(REPO, digestOf(noise(10_000, "filler 10")))).rejects.toMatchObject({
    code: expect.stringMatching(/^ECONN(?:RESET|REFUSED)$/),
  });
  await store.ended();

  const after = await start("eu");
  expect(told(after, "rebuilt from the journal")).toBe(true);
  await expectImage(after);
});

test("a running node detects corrupt tables, rebuilds its store from the journal, and continues", {
  timeout: TIMEOUT_MS,
}, async () => {
  const before = await start("eu");
  await before.client.pushManifest(REPO, "v1", IMAGE, [PARTS.config, ...PARTS.layers]);
  await before.kill();
  // From this start on, what the first process has written is in tables.
  const store = await start("eu");
  const meta = join(folder, "eu", "data", "meta");
  for (const name of (await readdir(meta)).filter((one) => one.endsWith(".ldb"))) {
    const bytes = await readFile(join(meta, name));
    bytes[100] = 0x10 ^ (bytes[100] ?? 0);
    await writeFile(join(meta, name), bytes, { flag: "r+" });
  }

  await eventually(async () => await Promise.resolve(told(store, "rebuilt from the journal")), 60_000);
  const answers = async (): Promise<boolean> =>
    await store.client.getManifest(REPO, "v1").then(
      ({ body }) => body.equals(IMAGE.bytes),
      () => false,
    );
  await eventually(answers, 60_000);
  expect(store.isRunning).toBe(true);
});
