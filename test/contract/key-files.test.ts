import { open, stat } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { SimKeyFiles } from "../../cluster-sim/ports/sim-key-files.ts";
import { keyFilesIn } from "../../nodes/platform/data-directory/key-files.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const [FIRST, SECOND] = ["a".repeat(64), "b".repeat(64)];
const KEY = Buffer.alloc(32, 7);

async function newFolder(): Promise<string> {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  return path;
}

test.for([
  ["files", async () => keyFilesIn(await newFolder())],
  ["the simulator", async () => new SimKeyFiles().port()],
] as const)("%s: a key is read as it was last written, until it is erased", async ([, make]) => {
  const keyFiles = await make();
  expect(await keyFiles.readAll()).toEqual(new Map());

  await keyFiles.write(FIRST, Buffer.alloc(40));
  for (const id of [FIRST, SECOND]) await keyFiles.write(id, KEY);
  for (const id of [SECOND, SECOND]) await keyFiles.erase(id);

  expect(await keyFiles.readAll()).toEqual(new Map([[FIRST, KEY]]));
});

test("only its owner can read a key's file, and erasing overwrites it", async () => {
  const root = await newFolder();
  const keyFiles = keyFilesIn(root);
  await keyFiles.write(FIRST, KEY);
  await using file = await open(join(root, "keys", FIRST));
  const modes = [(await stat(join(root, "keys"))).mode, (await file.stat()).mode];

  await keyFiles.erase(FIRST);

  expect([modes.map((mode) => mode & 0o777), await file.readFile()]).toEqual([[0o700, 0o600], Buffer.alloc(32)]);
});
