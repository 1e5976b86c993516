/** LevelDB may compact as soon as it opens, and gives what it reads from a corrupt table new, valid checksums. */
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ClassicLevel } from "classic-level";
import { expect, onTestFinished, test } from "vitest";
import { checkLogs } from "../../../nodes/platform/level/level-logs.ts";
import { LevelStore, StoreInUseError } from "../../../nodes/platform/level/level-store.ts";
import { noteDamaged } from "../../../nodes/platform/level/level-tables.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

/** Each opening turns the log into a table, and the fourth table starts a compaction. */
async function storeThatCompactsOnOpening(): Promise<string> {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const place = join(path, "meta");
  for (let round = 0; round < 4; round += 1) {
    const level = new ClassicLevel(place, { compression: false });
    await level.batch(["a", `row ${round}`, "z"].map((key) => ({ type: "put", key, value: "value" })));
    await level.close();
  }
  return place;
}

async function tablesAt(place: string): Promise<readonly string[]> {
  return (await readdir(place)).filter((name) => name.endsWith(".ldb")).toSorted();
}

async function corruptOneKey(place: string): Promise<void> {
  const [name = ""] = await tablesAt(place);
  const bytes = await readFile(join(place, name));
  bytes.write("s", bytes.indexOf("row "));
  await writeFile(join(place, name), bytes);
}

test.each([
  { what: "a corrupt table", damage: corruptOneKey },
  { what: "a table that was noted as corrupt", damage: async (at: string) => await noteDamaged(at, ["000005.ldb"]) },
])("a store with $what is refused before LevelDB changes its tables", async ({ damage }) => {
  const place = await storeThatCompactsOnOpening();
  await damage(place);
  const before = await tablesAt(place);

  const store = await LevelStore.openIfWhole(place);
  await store?.close();

  expect({ isOpened: store !== undefined, tables: await tablesAt(place) }).toEqual({ isOpened: false, tables: before });
});

test("a store with a corrupt table is not taken from the process that has it open", async () => {
  const place = await storeThatCompactsOnOpening();
  const level = new ClassicLevel(place, { compression: false });
  await level.open();
  await level.compactRange("a", "z");
  await corruptOneKey(place);

  await expect(LevelStore.openIfWhole(place)).rejects.toThrow(StoreInUseError);
  await level.close();
});

test("the listed tables are those that LevelDB keeps, through compactions and records of several blocks", async () => {
  const place = await storeThatCompactsOnOpening();
  const level = new ClassicLevel(place);
  for (let round = 0; round < 20; round += 1) {
    await level.put(`${round % 7}`.repeat(20_000), "value");
    await level.compactRange("0", "z");

    expect([...(await checkLogs(place)).tables].toSorted()).toEqual(await tablesAt(place));
  }
  await level.close();
});
