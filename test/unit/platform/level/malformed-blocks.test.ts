/** Blocks that were malformed before they got their checksum, so that only the decompressor can notice. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { crc32c, maskCrc } from "../../../../nodes/platform/level/crc32c.ts";
import { damagedTables, validEntries } from "../../../../nodes/platform/level/level-tables.ts";
import { decompressSnappy } from "../../../../nodes/platform/level/snappy.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

const [PLAIN, SNAPPY] = [0, 1];
const NO_RESTARTS = [0, 0, 0, 0];

function block(content: readonly number[], compression: number): Buffer {
  const bytes = Buffer.from([...content, compression, 0, 0, 0, 0]);
  bytes.writeUInt32LE(maskCrc(crc32c(bytes.subarray(0, -4))), bytes.length - 4);
  return bytes;
}

/** Writes a table whose last block serves as both of its indexes. Returns the folder. */
async function tableOf(data: readonly Buffer[], index: Buffer): Promise<string> {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const handle = [Buffer.concat(data).length, index.length - 5];
  const footer = Buffer.alloc(48);
  footer.set([...handle, ...handle]);
  footer.write("57fb808b247547db", 40, "hex");
  await writeFile(join(path, "1.ldb"), Buffer.concat([...data, index, footer]));
  return path;
}

test.each([
  ["claims 2 GiB", [0xff, 0xff, 0xff, 0xff, 0x07, 0, 0]],
  ["claims 4 GiB", [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0]],
  ["has a size without end", [0x80, 0x80]],
  ["has a literal of a negative length", [8, 0xfc, 0xfa, 0xff, 0xff, 0xff, 0, 0]],
  ["ends in the length of a literal", [8, 0xf4, 1]],
  ["copies from before its start", [8, 0x02, 9, 0]],
  ["is empty", [0]],
])("a block that %s is damaged, and the other blocks are salvaged", async (_, content) => {
  const [bad, good] = [block(content, SNAPPY), block([0, 1, 1, 7, 9, ...NO_RESTARTS], PLAIN)];
  const index = block([0, 0, 2, 0, bad.length - 5, 0, 0, 2, bad.length, good.length - 5, ...NO_RESTARTS], PLAIN);

  expect(await damagedTables(await tableOf([], bad), 1000)).toEqual(["1.ldb"]);
  expect(await validEntries(join(await tableOf([bad, good], index), "1.ldb"))).toEqual([
    { key: Buffer.from([7]), value: Buffer.from([9]) },
  ]);
});

test("the tag of the longest literal may occur within other elements", () => {
  const literal = Array.from({ length: 0xfd }, () => 0xfc);
  const copies = [0x01, 0xfc, 0x0e, 0xfc, 0, 0x0f, 0xfc, 0, 0, 0];

  expect(decompressSnappy(Buffer.from([0x89, 2, 0xf0, 0xfc, ...literal, ...copies]))).toEqual(Buffer.alloc(265, 0xfc));
});
