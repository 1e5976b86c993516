/**
 * `format.json`, which says how a data directory is laid out. A later format is refused and never misread; an earlier
 * one is upgraded at the start, in an order that a crash may cut anywhere:
 *
 *   1. the journal, from which all metadata can be rebuilt, is copied to `format-N.backup/`, whole or not at all
 *   2. the rows are changed (`storage/upgrades.ts`)
 *   3. `format.json` is replaced; until then every start begins again, and keeps the backup that it finds
 */
import { open, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";

import { mapped } from "../../shared/mapped.ts";
import { VERSION } from "../../shared/version.ts";
import type { Kv } from "../ports/kv.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import { inGroups } from "../storage/journal.ts";
import { UPGRADES } from "../storage/upgrades.ts";
import { DataDirectoryError } from "./data-directory-error.ts";
import { changingDisk } from "./disk-failure.ts";
import { stampAt } from "./file-stamp.ts";
import { makeFolder, syncFolder, writeWhole } from "./folders.ts";
import { readJson, writeJson } from "./json-files.ts";

const FILE = "format.json";
const JOURNAL = "journal";
const FORMAT = UPGRADES.length + 1;
const COMMIT_BYTES = 1024 * 1024;

/**
 * Returns the format of the directory; `undefined` if it does not say, as a new one.
 * @throws {DataDirectoryError} when this version can't read it.
 */
export async function formatOf(root: string): Promise<number | undefined> {
  const found = await readJson(root, FILE);
  if (found === undefined) return undefined;
  if (found === "damaged") {
    throw new DataDirectoryError(
      `the file ${join(root, FILE)} is damaged, and nothing says which format the directory has; ` +
        `if Meridian ${VERSION} or an earlier one wrote it (meta/ and journal/ lie beside it), remove the file: ` +
        "everything else in the directory is checked when the node starts",
    );
  }
  const { format } = found;
  if (typeof format === "number" && Number.isInteger(format) && format >= 1 && format <= FORMAT) return format;
  throw new DataDirectoryError(
    `the data directory ${root} has the format ${typeof format === "number" ? format : "of something else"}, ` +
      `and this version reads ${FORMAT} and earlier ones; use the version of meridian that wrote it`,
  );
}

/**
 * Brings the directory from the format `from` to the present one. If it does not say, every step is run, which finds
 * nothing to do in a new one. The caller holds the lock, and nobody else uses `kv` yet.
 */
export async function upgrade(root: string, from: number | undefined, kv: Kv, telemetry: Telemetry): Promise<void> {
  if (from === FORMAT) return;
  const backup = from === undefined ? undefined : await changingDisk("a backup", async () => await backUp(root, from));
  for (const step of UPGRADES.slice((from ?? 1) - 1)) {
    const writes = mapped(step(kv), (write) => [write]);
    for await (const group of inGroups(writes, COMMIT_BYTES)) await kv.commit(group);
  }
  await writeJson(root, FILE, { format: FORMAT });
  if (backup !== undefined) telemetry.log("info", "the data directory was upgraded", { from, to: FORMAT, backup });
}

/** @returns the folder of the backup. */
async function backUp(root: string, format: number): Promise<string> {
  const backup = join(root, `format-${format}.backup`);
  if ((await stampAt(backup)) !== undefined) return backup;
  const draft = `${backup}.new`;
  await rm(draft, { recursive: true, force: true });
  try {
    await copyDurably(root, draft);
    await rename(draft, backup);
  } finally {
    // It may have filled the disk, on which the earlier version could still run.
    await rm(draft, { recursive: true, force: true });
  }
  await syncFolder(root);
  return backup;
}

async function copyDurably(root: string, target: string): Promise<void> {
  const copy = async (folder: string, name: string): Promise<void> => {
    await using source = await open(join(root, folder, name));
    await writeWhole(join(target, folder), name, source.createReadStream());
  };
  await makeFolder(target);
  await makeFolder(join(target, JOURNAL));
  for (const name of await readdir(join(root, JOURNAL))) await copy(JOURNAL, name);
  // Last, because it syncs the name of the journal's folder as well.
  await copy(".", FILE);
}
