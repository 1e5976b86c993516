/**
 * Keeps each key in a file of its own below `keys/`. The files are written in place, because a rename would leave
 * copies in blocks that `erase` cannot overwrite. A torn file does no harm: the ID of a key is its hash.
 */
import { open, readFile, unlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { KeyFiles } from "../../ports/key-files.ts";
import { listIfExists, makeDirectory, PRIVATE_FILE, syncDirectory } from "../files/directories.ts";
import { unlessMissing } from "../system/system-error.ts";

const FILE_NAME = /^[0-9a-f]{64}$/;

export function keyFilesIn(root: string): KeyFiles {
  const directory = join(root, "keys");
  return {
    readAll: async () => {
      const ids = ((await listIfExists(directory)) ?? []).filter((name) => FILE_NAME.test(name));
      return new Map(await Array.fromAsync(ids, async (id) => [id, await readFile(join(directory, id))] as const));
    },
    write: async (id, key) => {
      await makeDirectory(directory);
      await writeFile(join(directory, id), key, { mode: PRIVATE_FILE, flush: true });
      await syncDirectory(directory);
      await syncDirectory(root);
    },
    erase: async (id) => {
      await using file = await unlessMissing(open(join(directory, id), "r+"));
      if (file === undefined) return;
      await file.writeFile(new Uint8Array((await file.stat()).size));
      await file.sync();
      await unlink(join(directory, id));
      await syncDirectory(directory);
    },
  };
}
