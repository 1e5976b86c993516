/** Damages the files of a real metadata store in every way, one at a time. The next start must find every row. */
import { randomBytes } from "node:crypto";
import { cp, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { everyRowOf } from "../../../cluster-sim/host/host-store.ts";
import { SimJournalFiles } from "../../../cluster-sim/ports/sim-journal-files.ts";
import { plentyOfSpace } from "../../../cluster-sim/ports/sim-reserve.ts";
import { Prng } from "../../../cluster-sim/prng.ts";
import { FileJournal } from "../../../nodes/platform/journal/file-journal.ts";
import { checkLogs } from "../../../nodes/platform/level/level-logs.ts";
import { LevelStore, levelStoreAt, TABLES_CHECKED_BYTES_MAX } from "../../../nodes/platform/level/level-store.ts";
import { damagedTables, markStarting } from "../../../nodes/platform/level/level-tables.ts";
import { systemRandom } from "../../../nodes/platform/system/system-random.ts";
import { JournaledKv } from "../../../nodes/storage/kv/journaled-kv.ts";
import { DamagedRowError, verifyChecksum } from "../../../nodes/storage/schema/envelope.ts";
import { DiskFullError } from "../../../shared/disk-errors.ts";
import { SILENT } from "../../support/fixtures/metadata-fixture.ts";
import { effort } from "../../support/runner/effort.ts";
import { putOf } from "../../support/simulated/journaled-store.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const ROWS = 300;
const PAGE_BYTES = 4_096;
const EVERYTHING: ReadonlyMap<string, string> = new Map(
  Array.from({ length: ROWS }, (_, row) => [`key ${row}`, valueOf(row)]),
);

/** Half of it is text that compresses, half is not. */
function valueOf(row: number): string {
  return `${"a value that repeats itself ".repeat(4)}${new Prng(row).bytes(60).join(" ")}`;
}

async function openAt(root: string, onUnreadable?: () => void): Promise<JournaledKv> {
  await mkdir(root, { recursive: true });
  const files = await FileJournal.open(join(root, "journal"));
  const place = levelStoreAt(join(root, "meta"), () => "today", onUnreadable);
  return await JournaledKv.open({ files, place, random: systemRandom, telemetry: SILENT, reserve: plentyOfSpace() });
}

async function rowsOf(kv: JournaledKv): Promise<ReadonlyMap<string, string>> {
  const found = new Map<string, string>();
  for await (const { key, value } of everyRowOf(kv)) {
    found.set(Buffer.from(key).toString(), Buffer.from(verifyChecksum(key, value)).toString());
  }
  for (const name of found.keys()) {
    const value = (await kv.get(Buffer.from(name))) ?? new Uint8Array();
    expect(Buffer.from(verifyChecksum(Buffer.from(name), value)).toString()).toBe(found.get(name));
  }
  return found;
}

type Damage = (bytes: Buffer, prng: Prng) => Buffer | undefined;

const DAMAGES: Readonly<Record<string, Damage>> = {
  "a flipped bit": (bytes, prng) => {
    const at = prng.integer(0, bytes.length - 1);
    bytes[at] = (bytes[at] ?? 0) ^ (1 << prng.integer(0, 7));
    return bytes;
  },
  "a zeroed page": (bytes, prng) => {
    const page = prng.integer(0, Math.floor((bytes.length - 1) / PAGE_BYTES));
    return bytes.fill(0, page * PAGE_BYTES, Math.min(bytes.length, (page + 1) * PAGE_BYTES));
  },
  "two swapped pages": (bytes) => {
    if (bytes.length < 2 * PAGE_BYTES) return undefined;
    const [first, second] = [bytes.subarray(0, PAGE_BYTES), bytes.subarray(PAGE_BYTES, 2 * PAGE_BYTES)];
    return Buffer.concat([second, first, bytes.subarray(2 * PAGE_BYTES)]);
  },
  "a lost end": (bytes, prng) => bytes.subarray(0, prng.integer(0, bytes.length - 1)),
};

describe.each(["that was closed", "that was killed"])("a store %s", (ending) => {
  let pristine: string;
  let removeFolder: () => Promise<void>;
  let folder: string;
  beforeAll(async () => {
    const made = await temporaryFolder();
    removeFolder = made.remove;
    folder = made.path;
    pristine = join(folder, "pristine");
    const first = await openAt(join(folder, "open"));
    for (let row = 0; row < ROWS; row += 2) await first.commit([putOf(`key ${row}`, valueOf(row))]);
    await first.close();
    const second = await openAt(join(folder, "open"));
    for (let row = 1; row < ROWS; row += 2) await second.commit([putOf(`key ${row}`, valueOf(row))]);
    if (ending === "that was closed") await second.close();
    await cp(join(folder, "open"), pristine, { recursive: true });
    await second.close();
  });
  afterAll(async () => await removeFolder());

  async function copy(): Promise<string> {
    const root = join(folder, "damaged");
    await rm(root, { recursive: true, force: true });
    await cp(pristine, root, { recursive: true });
    return root;
  }

  test("has tables whose checksums match those of LevelDB, and every flipped bit in them is detected", async () => {
    const meta = join(await copy(), "meta");
    const { tables } = await checkLogs(meta);
    // Closing may have interrupted a compaction, which leaves a half-written table.
    for (const name of await readdir(meta)) if (name.endsWith(".ldb") && !tables.has(name)) await rm(join(meta, name));
    expect(tables.size).toBeGreaterThan(0);
    expect(await damagedTables(meta, Number.POSITIVE_INFINITY)).toEqual([]);
    expect(await damagedTables(meta, 10)).toEqual([]);

    for (const name of tables) {
      const whole = await readFile(join(meta, name));
      for (let at = 0; at < whole.length; at += effort(613, 61)) {
        const damaged = Buffer.from(whole);
        damaged[at] = (damaged[at] ?? 0) ^ 0x04;
        await writeFile(join(meta, name), damaged);
        expect(await damagedTables(meta, Number.POSITIVE_INFINITY), `byte ${at}`).toEqual([name]);
      }
      await writeFile(join(meta, name), whole);
    }
  });

  test("is not rebuilt because of a table that was half written at a power cut", async () => {
    const root = await copy();
    await writeFile(join(root, "meta", "999999.ldb"), Buffer.alloc(3 * PAGE_BYTES));

    const kv = await openAt(root);

    expect([kv.report.rebuilt, await rowsOf(kv)]).toEqual([undefined, EVERYTHING]);
    await kv.close();
  });

  test("is not rebuilt when LevelDB reuses the number of a half-written table", async () => {
    const root = await copy();
    const meta = join(root, "meta");
    const last = Math.max(...(await readdir(meta)).map((name) => Number.parseInt(name, 10)).filter(Number.isFinite));
    const names = Array.from({ length: 8 }, (_, index) => `${String(last + 1 + index).padStart(6, "0")}.ldb`);
    for (const name of names) await writeFile(join(meta, name), Buffer.alloc(PAGE_BYTES));

    const kv = await openAt(root);

    expect([kv.report.rebuilt, await rowsOf(kv)]).toEqual([undefined, EVERYTHING]);
    await kv.close();
  });

  test.each(Object.keys(DAMAGES))(
    "keeps every row after %s in any one file of the store or the journal (leveldb 251)",
    async (kind) => {
      const names = await filesBelow(pristine);
      expect(names.length).toBeGreaterThan(4);
      let rebuilt = 0;
      for (const [index, name] of names.entries()) {
        const root = await copy();
        const bytes = await readFile(join(root, name));
        const damaged = bytes.length === 0 ? undefined : DAMAGES[kind]?.(bytes, new Prng(`${kind} ${index}`));
        if (damaged === undefined) continue;
        await writeFile(join(root, name), damaged);

        const kv = await openAt(root);
        const { lost } = kv.report;
        const rows = new Map(await rowsOf(kv));
        await kv.close();

        const isJournalAlone = name.startsWith("journal") && ending === "that was killed";
        if (!isJournalAlone) expect([lost, rows], name).toEqual([undefined, EVERYTHING]);
        rows.delete("S");
        for (const [key, value] of rows) expect(EVERYTHING.get(key), name).toBe(value);
        if (kv.report.rebuilt === undefined) continue;
        rebuilt += 1;
        expect(await readdir(root)).toContain("meta.damaged-today");
      }
      expect(rebuilt).toBeGreaterThan(0);
    },
  );

  test("keeps every row after any one of its files was removed", async () => {
    for (const name of await filesBelow(pristine)) {
      if (name.startsWith("journal") && ending === "that was killed") continue;
      const root = await copy();
      await rm(join(root, name));

      const kv = await openAt(root);
      expect([kv.report.lost, await rowsOf(kv)], name).toEqual([undefined, EVERYTHING]);
      await kv.close();
    }
  });
});

test("a table that rots under an open store loses no row for reads by key, fails range reads, and ends all writing", async () => {
  const { path: root, remove } = await temporaryFolder();
  const before = await openAt(root);
  await before.commit([...EVERYTHING].map(([name, value]) => putOf(name, value)));
  await before.close();
  let unreadable = 0;
  const kv = await openAt(root, () => {
    unreadable += 1;
  });
  const meta = join(root, "meta");
  for (const name of (await readdir(meta)).filter((one) => one.endsWith(".ldb"))) {
    const bytes = await readFile(join(meta, name));
    // Only the first half, with rows: LevelDB finds the others by an index at the end.
    await writeFile(join(meta, name), bytes.fill("Z", 0, bytes.length > PAGE_BYTES ? bytes.length >> 1 : 0));
  }

  await expect(rowsOf(kv)).rejects.toThrow(DamagedRowError);
  expect(unreadable).toBe(1);
  await expect(kv.commit([putOf("one", "more")])).rejects.toThrow("has failed");
  const keys = [...EVERYTHING.keys()].map((name) => Buffer.from(name));
  for (const values of [await Promise.all(keys.map(kv.get)), await kv.getMany(keys)]) {
    const found = values.map((value, index) =>
      verifyChecksum(keys[index] ?? Buffer.of(), value ?? Buffer.of()).toString(),
    );
    expect(found).toEqual([...EVERYTHING.values()]);
  }
  await kv.close();
  await remove();
});

test("a store whose journal cannot be recreated on a full disk is closed, and opens once there is room", async () => {
  const { path, remove } = await temporaryFolder();
  const place = levelStoreAt(join(path, "meta"), () => "today");
  const deps = { place, random: systemRandom, telemetry: SILENT, reserve: plentyOfSpace() };
  const before = await JournaledKv.open({ ...deps, files: new SimJournalFiles() });
  await before.commit([putOf("key", "value")]);
  await before.close();
  const files = new SimJournalFiles({ capacityBytes: 0 });

  await expect(JournaledKv.open({ ...deps, files })).rejects.toThrow(DiskFullError);
  files.setCapacity(1_000_000);
  const after = await JournaledKv.open({ ...deps, files });

  expect(await rowsOf(after)).toEqual(new Map([["key", "value"]]));
  await after.close();
  await remove();
});

/** Returns the files of the store and the journal whose contents matter. */
async function filesBelow(root: string): Promise<readonly string[]> {
  const names: string[] = [];
  for (const folder of ["journal", "meta"]) {
    for (const name of await readdir(join(root, folder))) {
      if (name !== "LOCK" && !name.startsWith("LOG")) names.push(join(folder, name));
    }
  }
  return names.toSorted();
}

test("a table that one start does not check is checked by the next, if the first start did not complete", async () => {
  const { path, remove } = await temporaryFolder();
  const place = join(path, "meta");
  const store = await LevelStore.open(place);
  const mebibytes = 1.25 * (TABLES_CHECKED_BYTES_MAX / 2 ** 20);
  for (let number = 0; number < mebibytes; number += 1) {
    await store.write([{ kind: "put", key: Buffer.from(`${1_000 + number}`), value: randomBytes(2 ** 20) }]);
  }
  await store.flush();
  await store.close();
  const tables = (await readdir(place)).filter((name) => name.endsWith(".ldb"));
  const oldest = join(
    place,
    tables.toSorted((left, right) => Number.parseInt(left, 10) - Number.parseInt(right, 10))[0] ?? "",
  );
  await writeFile(oldest, (await readFile(oldest)).fill(0));

  expect(await damagedTables(place, TABLES_CHECKED_BYTES_MAX)).toEqual([]);
  await markStarting(place);
  expect(await LevelStore.openIfIntact(place)).toBeUndefined();
  await remove();
});
