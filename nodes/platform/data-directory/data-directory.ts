/**
 * The data directory, which holds all of a node's state:
 *
 *   format.json   version of the layout (`format.ts`)
 *   meta/         the metadata store, whose lock protects the whole directory
 *   journal/      the write-ahead log, from which the metadata store can be rebuilt
 *   keys/         the keys that sign tokens and encrypt secrets (`key-files.ts`); no backup has them
 *   holder.json   the process that last took the lock; informational only
 *   crash.json    diagnostic report of the last crash, if any
 *   blobs/        committed blobs, unless they are in the bucket that blob-store.json names
 *   staging/      uploads and transfers in progress, and the disk cache of a node on a bucket
 *   reserve/      ballast files, deleted when the disk is full
 *
 * Before the lock is held, only empty directories are created, and a new store under a temporary name. So two processes
 * never use one directory, even from different containers.
 */
import { constants, existsSync } from "node:fs";
import { access } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { DiskFullError } from "../../../shared/disk-errors.ts";
import { COMMIT_SPACE_BYTES } from "../../../shared/limits.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { JournalFiles } from "../../ports/journal-files.ts";
import type { KeyFiles } from "../../ports/key-files.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { JournaledKv, type JournaledKvDeps } from "../../storage/kv/journaled-kv.ts";
import { ReserveFiles } from "../blobs/reserve-files.ts";
import { DataDirectoryError } from "../files/data-directory-error.ts";
import { listIfExists, makeDurableDirectory } from "../files/directories.ts";
import { withDiskErrors } from "../files/disk-failure.ts";
import { stampAt } from "../files/file-stamp.ts";
import { readJson, writeJson } from "../files/json-files.ts";
import { FileJournal } from "../journal/file-journal.ts";
import { levelStoreAt, StoreInUseError } from "../level/level-store.ts";
import { markStarted, markStarting } from "../level/level-tables.ts";
import type { WatchTablesDeps } from "../level/watch-tables.ts";
import { codeOf } from "../system/system-error.ts";
import { systemRandom } from "../system/system-random.ts";
import { expectAccess, isPermissionError } from "./expect-access.ts";
import { FileDisk } from "./file-disk.ts";
import { readFormat, upgrade } from "./format.ts";
import { keyFilesIn } from "./key-files.ts";
import { LEGACY_SPARES, legacySpares, migrateJournalLinks, removeLegacyCopy } from "./legacy-copies.ts";
import { restrictMetadata } from "./restrict-metadata.ts";
import { claimVolume, expectOwnVolume } from "./volume-owner.ts";

export type DataDirectory = {
  readonly disk: FileDisk;
  readonly kv: JournaledKv;
  readonly keyFiles: KeyFiles;
  /** The LevelDB directory, and a notifier that fires when a read hits corruption. Used by `watchTables`. */
  readonly tables: Pick<WatchTablesDeps, "directory" | "unreadable">;
  /** Must be called when the node has started. Otherwise the next start checks every table. */
  readonly started: () => Promise<void>;
  /** Releases the lock, so it has to be called last. */
  readonly close: () => Promise<void>;
};

const STORE_DIRECTORY = "meta";
/** This file exists while `meridian restore` is filling the data directory. */
export const RESTORE_MARKER = "restore.incomplete";
const LOCK_OWNER_FILE = "holder.json";
const CHOWN_HINT = "if another user restored it, make the node's user own all of it with chown -R";

type StoreDeps = Required<Pick<JournaledKvDeps, "reserve" | "telemetry" | "isUsed">> & {
  readonly unreadable: Notifier;
};

/**
 * Opens the data directory, creating it with owner-only permissions if needed. `nodeName` is `CLUSTER/NODE`.
 * @throws {DataDirectoryError}
 */
export async function openDataDirectory(
  path: string,
  telemetry: Telemetry,
  purpose: "serve" | "restore" = "serve",
  nodeName?: string,
): Promise<DataDirectory> {
  const root = resolve(path);
  await expectWritable(root, async () => !(await makeDurableDirectory(root)));
  return await explainingPermissions(root, async () => {
    if (purpose === "serve") await expectNoRestore(root);
    return await lockAndOpen(root, telemetry, nodeName);
  });
}

/** Makes the checks of `openDataDirectory` that need no lock, and writes nothing. @throws {DataDirectoryError} */
export async function inspectDataDirectory(path: string, nodeName: string): Promise<{ readonly isUsed: boolean }> {
  const root = resolve(path);
  await expectWritable(root, async () => await expectCreatable(root));
  return await explainingPermissions(root, async () => {
    await expectNoRestore(root);
    return await inspect(root, nodeName);
  });
}

async function explainingPermissions<Result>(root: string, work: () => Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (cause) {
    if (!isPermissionError(cause)) throw cause;
    throw new DataDirectoryError(`cannot use the data directory ${root}: ${cause.message}; ${CHOWN_HINT}`, { cause });
  }
}

async function expectNoRestore(root: string): Promise<void> {
  if ((await stampAt(join(root, RESTORE_MARKER))) === undefined) return;
  throw new DataDirectoryError(
    `a restore into ${root} has not finished; wait for it, or empty the directory and restore again`,
  );
}

async function inspect(root: string, nodeName: string | undefined) {
  const format = await readFormat(root);
  const hasLegacySpares = (await stampAt(join(root, LEGACY_SPARES))) !== undefined;
  const isUsed = format !== undefined || hasLegacySpares;
  if (!isUsed) await expectNoBackup(root);
  if (!isUsed && nodeName !== undefined) await expectOwnVolume(root, nodeName);
  await expectAccess(root);
  return { format, hasLegacySpares, isUsed };
}

async function lockAndOpen(root: string, telemetry: Telemetry, nodeName: string | undefined): Promise<DataDirectory> {
  const { format, hasLegacySpares, isUsed } = await inspect(root, nodeName);
  const reserve = await ReserveFiles.open(root);
  const unreadable = new Notifier();
  const openKv = async (): Promise<JournaledKv> => await openStore(root, { reserve, telemetry, isUsed, unreadable });
  const kv = await openKv().catch(async (cause: unknown) => {
    // A DiskFullError means that this process got the lock, so it may delete the reserve.
    if (!(cause instanceof DiskFullError) || reserve.heldBytes() === 0) throw cause;
    await reserve.release();
    return await openKv();
  });
  try {
    await restrictMetadata(root, telemetry);
    // Startup needs some free space too.
    await reserve.measure();
    if (reserve.freeBytes() < COMMIT_SPACE_BYTES) await reserve.release();
    const lockOwner = { pid: process.pid, since: new Date().toISOString() };
    await withDiskErrors("a marker file", () => writeJson(root, LOCK_OWNER_FILE, lockOwner));
    const directory = join(root, STORE_DIRECTORY);
    await withDiskErrors("a marker file", () => markStarting(directory));
    await upgrade(root, format, kv, telemetry);
    if (hasLegacySpares) await removeLegacyCopy(root, LEGACY_SPARES);
    const disk = await FileDisk.open(root, reserve);
    if (nodeName !== undefined) await claimVolume(root, nodeName);
    return {
      kv,
      disk,
      keyFiles: keyFilesIn(root),
      started: async () => await markStarted(directory),
      tables: { directory, unreadable },
      close: async () => {
        await Promise.all([disk.close(), kv.close()]);
      },
    };
  } catch (cause) {
    await kv.close();
    throw cause;
  }
}

/** A backup has its layers where a node has, so a node would adopt them, and then collect them as garbage. */
async function expectNoBackup(root: string): Promise<void> {
  const files = (await listIfExists(join(root, "snapshots"))) ?? [];
  if (!files.some((file) => file.endsWith(".metadata"))) return;
  throw new DataDirectoryError(
    `${root} is a backup, which a node cannot serve directly; make a data directory from it with meridian restore ${root} --data DIRECTORY`,
  );
}

/** Returns whether the directory exists. @throws if it does not, and its nearest ancestor takes no new one. */
async function expectCreatable(root: string): Promise<boolean> {
  if ((await listIfExists(root)) !== undefined) return true;
  let ancestor = dirname(root);
  while (!existsSync(ancestor)) ancestor = dirname(ancestor);
  await access(ancestor, constants.W_OK);
  return false;
}

/** `prepare` returns whether the directory was there before. */
async function expectWritable(root: string, prepare: () => Promise<boolean>): Promise<void> {
  let exists = false;
  try {
    exists = await prepare();
    // Check now, for a clearer error than the first write would give.
    if (exists) await access(root, constants.W_OK);
  } catch (cause) {
    if (codeOf(cause) === "EROFS") {
      const why = "is on a read-only file system; check the kernel's log, and remount it read-write";
      throw new DataDirectoryError(`the data directory ${root} ${why}`, { cause });
    }
    const why = codeOf(cause) ?? String(cause);
    const hint = exists && isPermissionError(cause) ? `; ${CHOWN_HINT}` : "";
    throw new DataDirectoryError(`cannot write the data directory ${root}: ${why}${hint}`, { cause });
  }
}

async function openStore(root: string, { unreadable, ...deps }: StoreDeps): Promise<JournaledKv> {
  const { telemetry } = deps;
  try {
    const journal: JournalFiles = await FileJournal.open(join(root, "journal"));
    // The migration needs the lock, which is held by the time the journal is first listed.
    let migrating: Promise<void> | undefined;
    const list: JournalFiles["list"] = async () => {
      migrating ??= migrateJournalLinks(root, telemetry);
      await migrating;
      return await journal.list();
    };
    const files = { ...journal, list };
    const today = (): string => new Date().toISOString().slice(0, 10);
    const onDamaged = (): void => unreadable.notify();
    const place = levelStoreAt(join(root, STORE_DIRECTORY), today, onDamaged, (logs) => logTornFiles(logs, telemetry));
    const startedMs = performance.now();
    const spares = legacySpares(root);
    const kv = await JournaledKv.open({ files, place, spares, random: systemRandom, onDamaged, ...deps });
    logRecovery(root, kv, telemetry);
    const tookMs = Math.round(performance.now() - startedMs);
    telemetry.log("info", "the metadata store is open and up to date with its journal", { tookMs });
    return kv;
  } catch (cause) {
    if (!(cause instanceof StoreInUseError)) throw cause;
    throw new DataDirectoryError(
      `the data directory ${root} is in use by ${await describeLockHolder(root)}; ` +
        "stop it, or give this node its own directory",
      { cause },
    );
  }
}

function logTornFiles(files: readonly string[], telemetry: Telemetry): void {
  const event = "a log of the metadata store was torn by a crash, or damaged; the journal is used instead";
  telemetry.log("warn", event, { files });
}

/** Logs any replay, rebuild or data loss found while opening the store. */
function logRecovery(root: string, { report }: JournaledKv, telemetry: Telemetry): void {
  const { replayed, rebuilt, lost, journalDamage } = report;
  if (replayed > 0) {
    telemetry.log("info", "the last batches of the journal were replayed into the metadata store", { replayed });
  }
  if (rebuilt !== undefined) {
    telemetry.count("meridian_storage_errors_total", { operation: "open-store" });
    telemetry.log("error", "the metadata store was moved aside and rebuilt from the journal", {
      why: rebuilt,
      place: join(root, STORE_DIRECTORY),
    });
  }
  if (journalDamage !== undefined) {
    telemetry.count("meridian_storage_errors_total", { operation: "read-journal" });
    telemetry.log("error", "the journal was damaged and has been rewritten; nothing was lost", {
      why: journalDamage,
    });
  }
  if (lost !== undefined) {
    telemetry.count("meridian_storage_errors_total", { operation: "read-journal" });
    const remedy = "the node asks its peers, under a new origin; without peers, restore a backup";
    telemetry.log("error", `acknowledged changes may be missing: ${remedy}`, { why: lost });
  }
}

async function describeLockHolder(root: string): Promise<string> {
  const lockOwner = await readJson(root, LOCK_OWNER_FILE);
  const pid = typeof lockOwner === "object" ? lockOwner["pid"] : undefined;
  return typeof pid === "number" ? `another process (${pid})` : "another process";
}
