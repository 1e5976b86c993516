import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { codeOf } from "../system/system-error.ts";

const STAT_BLOCK_BYTES = 512;

/** Sums the allocated bytes below `directory` as `du` does, without the `excluded` paths. */
export async function directorySize(directory: string, excluded: readonly string[]): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(directory)) {
    const path = join(directory, name);
    if (excluded.includes(path)) continue;
    try {
      const found = await lstat(path);
      bytes += found.blocks * STAT_BLOCK_BYTES;
      if (found.isDirectory()) bytes += await directorySize(path, excluded);
    } catch (cause) {
      // Files come and go, and only root may read a volume's lost+found.
      if (codeOf(cause) !== "ENOENT" && codeOf(cause) !== "EACCES") throw cause;
    }
  }
  return bytes;
}
