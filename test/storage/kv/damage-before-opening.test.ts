/** LevelDB may compact as soon as it opens, and gives what it reads from a corrupt table new, valid checksums. */
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { checkLogs } from "../../../nodes/platform/level/level-logs.ts";
import { LevelStore, StoreInUseError } from "../../../nodes/platform/level/level-store.ts";
import { markDamaged } from "../../../nodes/platform/level/level-tables.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

async function newPlace(): Promise<string> {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  return join(path, "meta");
}

async function write(store: LevelStore, keys: readonly string[]): Promise<void> {
  await store.write(keys.map((key) => ({ kind: "put", key: Buffer.from(key), value: Buffer.from("value") })));
}

/** Each opening turns the log into a table, and the fourth table starts a compaction. */
async function storeThatCompactsOnOpening(): Promise<string> {
  const place = await newPlace();
  for (let round = 0; round < 3; round += 1) {
    const store = await LevelStore.open(place);
    await write(store, ["a", `row ${round}`, "z"]);
    await store.close();
  }
  expect(await tablesAt(place)).toHaveLength(3);
  return place;
}

async function tablesAt(place: string): Promise<readonly string[]> {
  return (await readdir(place)).filter((name) => name.endsWith(".ldb")).toSorted();
}

async function corruptOneKey(place: string): Promise<void> {
  const name = (await tablesAt(place)).at(-1) ?? "";
  const bytes = await readFile(join(place, name));
  bytes.write("s", bytes.indexOf("row "));
  await writeFile(join(place, name), bytes);
}

test.each([
  { what: "a corrupt table", damage: corruptOneKey },
  { what: "a table that was noted as corrupt", damage: async (at: string) => await markDamaged(at, ["000005.ldb"]) },
])("a store with $what is refused before LevelDB changes its tables", async ({ damage }) => {
  const place = await storeThatCompactsOnOpening();
  await damage(place);
  const before = await tablesAt(place);

  const store = await LevelStore.openIfIntact(place);
  await store?.close();

  expect({ isOpened: store !== undefined, tables: await tablesAt(place) }).toEqual({ isOpened: false, tables: before });
});

test("a store with a corrupt table is not taken from the process that has it open", async () => {
  const place = await newPlace();
  const store = await LevelStore.open(place);
  await write(store, ["row 0"]);
  await store.flush();
  await corruptOneKey(place);

  await expect(LevelStore.openIfIntact(place)).rejects.toThrow(StoreInUseError);
  await store.close();
});

test("the listed tables are those that LevelDB keeps, through compactions and records of several blocks", async () => {
  const place = await newPlace();
  const store = await LevelStore.open(place);
  const differing = async () => (await checkLogs(place)).tables.symmetricDifference(new Set(await tablesAt(place)));
  for (let round = 0; round < 20; round += 1) {
    await write(store, [`${round % 7}`.repeat(40_000)]);
    await store.flush();

    // They differ while a compaction runs.
    await expect.poll(differing).toEqual(new Set());
  }
  expect((await tablesAt(place)).length).toBeLessThan(20);
  await store.close();
});
