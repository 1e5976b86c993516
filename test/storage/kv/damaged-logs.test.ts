/** Damage to the two files that LevelDB appends to: the log of its latest rows, and the list of its tables. */
import { cp, mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";

import { openDataDirectory } from "../../../nodes/platform/data-directory/data-directory.ts";
import { LevelStore } from "../../../nodes/platform/level/level-store.ts";
import type { Telemetry } from "../../../nodes/ports/telemetry.ts";
import { SILENT } from "../../support/fixtures/metadata-fixture.ts";
import { putOf } from "../../support/simulated/journaled-store.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const HEADER_BYTES = 7;
const REBUILT = "the metadata store was moved aside and rebuilt from the journal";
const TORN = "a log of the metadata store was torn by a crash, or damaged; the journal is used instead";

let folder: string;
let root: string;
let remove: () => Promise<void>;
beforeEach(async () => {
  ({ path: folder, remove } = await temporaryFolder());
  root = join(folder, "data");
  await mkdir(root);
  await createWithoutTables(join(root, "meta"));
  const data = await openDataDirectory(root, SILENT);
  await data.kv.commit([putOf("key", "value")]);
  await data.close();
});
afterEach(async () => await remove());

/**
 * New tables of such a store find a free level, as they may in a large one. Otherwise they are merged with older ones
 * at once, and LevelDB itself notices when its list still names those.
 */
async function createWithoutTables(place: string): Promise<void> {
  const store = await LevelStore.open(place);
  await store.write([0, 0xff].map((byte) => ({ kind: "delete", key: Uint8Array.of(byte) })));
  await store.flush();
  await store.close();
}

async function damage(file: RegExp, change: (bytes: Buffer) => Uint8Array): Promise<void> {
  const meta = join(root, "meta");
  const path = join(meta, (await readdir(meta)).find((name) => file.test(name)) ?? "");
  await writeFile(path, change(await readFile(path)));
}

async function reopened(path = root): Promise<unknown> {
  const complaints: string[] = [];
  const log: Telemetry["log"] = (level, event) => {
    if (level === "warn" || level === "error") complaints.push(event);
  };
  const data = await openDataDirectory(path, { ...SILENT, log });
  const hasRow = (await data.kv.get(Buffer.from("key"))) !== undefined;
  await data.close();
  return { hasRow, complaints };
}

function lastRecordAt(bytes: Buffer, at = 0): number {
  const next = at + HEADER_BYTES + bytes.readUInt16LE(at + 4);
  return next < bytes.length ? lastRecordAt(bytes, next) : at;
}

test.each<[string, (bytes: Buffer) => Uint8Array]>([
  ["is cut short", (bytes) => bytes.subarray(0, -1)],
  ["is gone", (bytes) => bytes.subarray(0, lastRecordAt(bytes))],
  ["is zeroed", (bytes) => bytes.fill(0, lastRecordAt(bytes))],
  ["has a flipped bit in its length", (bytes) => bytes.with(lastRecordAt(bytes) + 5, 0x10)],
])("a store is rebuilt when the record that lists its newest table %s", async (_, change) => {
  await damage(/^MANIFEST/, change);

  expect(await reopened()).toEqual({ hasRow: true, complaints: [REBUILT] });
});

test("a store that is in use is not taken from its process, even if its list of tables is damaged", async () => {
  const first = await openDataDirectory(root, SILENT);
  await damage(/^MANIFEST/, (bytes) => bytes.fill(0));

  await expect(reopened()).rejects.toThrow("is in use");

  expect((await readdir(root)).filter((name) => name.startsWith("meta"))).toEqual(["meta"]);
  await first.close();
});

test.each<[string, RegExp, (bytes: Buffer) => Uint8Array]>([
  ["a torn append to the list of tables", /^MANIFEST/, (bytes) => Buffer.concat([bytes, bytes.subarray(0, 10)])],
  ["a flipped bit in the log of rows", /\.log$/, (bytes) => bytes.with(10, bytes.readUInt8(10) ^ 1)],
  ["a zeroed log of rows", /\.log$/, (bytes) => bytes.fill(0)],
])("%s is reported once, and needs no rebuild", async (_, file, change) => {
  await damage(file, change);

  expect(await reopened()).toEqual({ hasRow: true, complaints: [TORN] });
  expect(await reopened()).toEqual({ hasRow: true, complaints: [] });
});

test("a valid log of many blocks, as a killed process leaves it, is not reported", async () => {
  const data = await openDataDirectory(root, SILENT);
  await data.kv.commit([putOf("long", "x".repeat(100_000))]);
  await cp(root, join(folder, "killed"), { recursive: true });
  await data.close();

  expect(await reopened(join(folder, "killed"))).toEqual({ hasRow: true, complaints: [] });
});
