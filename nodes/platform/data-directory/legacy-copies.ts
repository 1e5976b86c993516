/**
 * Earlier versions kept two more copies of the metadata beside the blobs, and promised that `blobs/` alone restores a
 * node: hard links to the journal in `blobs/journal/`, and a file of rows for each tag, manifest and small blob in
 * `blobs/spares/`. The first start recovers missing data from them and removes them, because they would go
 * stale. The caller holds the lock of the directory.
 */
import { open, readdir, readFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import type { KvEntry } from "../../ports/kv.ts";
import type { SalvagedRows } from "../../ports/row-store.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { decodeBatch } from "../../storage/kv/journal-record.ts";
import { hasValidChecksum } from "../../storage/schema/envelope.ts";
import { listIfExists, syncDirectory, writeAtomically } from "../files/directories.ts";

export const LEGACY_SPARES = join("blobs", "spares");
const LEGACY_JOURNAL = join("blobs", "journal");
const SPARE_NAME = /^[0-9a-f]{64}$/;

/** Restores journal files that survive only in `blobs/journal/`, then removes that directory. */
export async function migrateJournalLinks(root: string, telemetry: Telemetry): Promise<void> {
  const links = await listIfExists(join(root, LEGACY_JOURNAL));
  if (links === undefined) return;
  const journal = join(root, "journal");
  const present = await readdir(journal);
  const inodes = await Promise.all(present.map(async (name) => (await stat(join(journal, name))).ino));
  for (const name of links.filter((link) => !present.includes(link))) {
    await using link = await open(join(root, LEGACY_JOURNAL, name));
    const { ino, nlink } = await link.stat();
    // A rename was interrupted: the journal has this file under its new name.
    if (nlink > 1 && inodes.includes(ino)) continue;
    await writeAtomically(journal, name, link.createReadStream());
    telemetry.log("error", "a file missing from the journal was restored from blobs/journal", { file: name });
  }
  await removeLegacyCopy(root, LEGACY_JOURNAL);
}

/** Yields each file in `blobs/spares/` as a small store to salvage from. */
export async function* legacySpares(root: string): AsyncGenerator<SalvagedRows, void> {
  for (const name of (await listIfExists(join(root, LEGACY_SPARES))) ?? []) {
    if (!SPARE_NAME.test(name)) continue;
    const rows = decodeRows(await readFile(join(root, LEGACY_SPARES, name)));
    yield {
      get: async (lookupKey) => rows.find(({ key }) => Buffer.compare(key, lookupKey) === 0)?.value,
      async *entries({ from, to }) {
        const found = rows.filter(({ key }) => Buffer.compare(from, key) <= 0 && Buffer.compare(key, to) < 0);
        if (found.length > 0) yield found;
      },
      close: async () => undefined,
    };
  }
}

export async function removeLegacyCopy(root: string, directory: string): Promise<void> {
  await rm(join(root, directory), { recursive: true });
  await syncDirectory(join(root, "blobs"));
}

/** Returns no rows of a damaged file, because the intact ones could refer to missing ones. */
function decodeRows(spare: Uint8Array): readonly KvEntry[] {
  try {
    const { seq: count, writes } = decodeBatch(spare);
    const rows = writes.flatMap((write) =>
      write.kind === "put" && hasValidChecksum(write.key, write.value) ? [write] : [],
    );
    return rows.length === count ? rows : [];
  } catch (cause) {
    if (cause instanceof MalformedBytesError) return [];
    throw cause;
  }
}
