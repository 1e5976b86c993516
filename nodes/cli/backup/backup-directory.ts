/**
 * A directory of backups of one node. Snapshots share the blobs, so each blob is copied once:
 *
 *   snapshots/NAME.json       the snapshot's description; written last, which commits the snapshot atomically
 *   snapshots/NAME.metadata   its metadata (`storage/backup/metadata-dump.ts`)
 *   blobs/sha256/ab/ab12…     blobs, as in a data directory
 *   .lock/, .lock-holder      the lock of a run, and the random ID of the run that took it last
 */
import { createHash, randomUUID } from "node:crypto";
import { closeSync, openSync, readSync } from "node:fs";
import { open, readdir, readFile, rm, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { LRUCache } from "lru-cache";
import { lock } from "proper-lockfile";
import { type Static, Type } from "typebox";
import { Check } from "typebox/schema";
import { BackupSchema } from "../../../shared/api/backups.ts";
import { mapAsync } from "../../../shared/collections/map-async.ts";
import { algorithmOf, type Digest, digestFromHex, digestOf, hexOf, isDigest } from "../../../shared/oci/digest.ts";
import { relativeBlobPath } from "../../platform/blobs/blob-directories.ts";
import {
  listIfExists,
  makeDurableDirectory,
  syncDirectory,
  writeAtomically,
} from "../../platform/files/directories.ts";
import { readJson, writeJson } from "../../platform/files/json-files.ts";
import { codeOf, unlessMissing } from "../../platform/system/system-error.ts";
import type { KvEntry } from "../../ports/kv.ts";
import { DumpView } from "../../storage/backup/dump-view.ts";
import { DumpedImages } from "../../storage/backup/dumped-images.ts";
import { rowsOfDump } from "../../storage/backup/metadata-dump.ts";
import { patchDump } from "../../storage/backup/patch-dump.ts";
import { DATA_FORMAT } from "../../storage/repair/upgrades.ts";
import { hashStream } from "../images/verify-stream.ts";
import { CliError, EXIT, ignoreErrors } from "../terminal/cli-error.ts";

const READ_BYTES = 1024 * 1024;
const LOCK_HOLDER = ".lock-holder";
/** The new snapshot, the previous one, and one that is being compared with them. */
const OPEN_DUMPS_MAX = 3;
const DESCRIPTION = /^\d{8}T\d{9}Z\.json$/;

const DigestSchema = Type.Refine(Type.Unsafe<Digest>({ type: "string" }), isDigest);
const SnapshotSchema = Type.Object({
  source: BackupSchema,
  metadata: DigestSchema,
  /** Blobs that the node did not hold, and fetched from others for this snapshot. */
  fetched: Type.Array(DigestSchema),
  /** Blobs that should be in the snapshot, and that no node could provide. */
  missing: Type.Array(DigestSchema),
  // The fields below are absent in snapshots of older releases.
  region: Type.Optional(Type.String()),
  /** Whether it was to contain every image, and not only what the node held. */
  all: Type.Optional(Type.Boolean()),
  /** What its user chose to leave out: blobs that only other nodes hold, and repositories barred from the region. */
  accepted: Type.Optional(Type.Object({ elsewhere: Type.Boolean(), excluded: Type.Boolean() })),
  /** Nodes whose latest changes may be missing from the snapshot, although the node tried to catch up. */
  behind: Type.Optional(Type.Array(Type.String())),
  /** The last snapshot before each time that the node lost changes, e.g. after a disk wipe. */
  forgotten: Type.Optional(Type.Array(Type.String())),
  /** The name of the first snapshot of each origin that has written to the directory, even if it has been removed. */
  firstSnapshots: Type.Optional(Type.Record(Type.String(), Type.String())),
});
export type Snapshot = Static<typeof SnapshotSchema>;

export type OpenSnapshot = Snapshot & {
  readonly name: string;
  readonly images: DumpedImages;
  /** The snapshot's blobs under `blobs/`. */
  readonly files: ReadonlySet<Digest>;
};

export class BackupDirectory {
  readonly root: string;
  readonly #snapshots: string;
  /** The dumps that were verified or written under the lock, by `#stampOf`. */
  readonly #opened = new LRUCache<string, DumpedImages>({ max: OPEN_DUMPS_MAX });
  #lockId: string | undefined;

  constructor(root: string) {
    this.root = root;
    this.#snapshots = join(root, "snapshots");
  }

  /** @throws {CliError} when the directory holds something else. */
  async create(): Promise<void> {
    const names = (await listIfExists(this.root)) ?? [];
    const other = names.find((name) => name !== "lost+found" && !name.startsWith("."));
    if (other !== undefined && !names.includes("snapshots")) {
      const what = `the directory is neither empty nor a backup: it holds ${other}`;
      throw new CliError({ exitCode: EXIT.conflict, what, where: this.root, hint: "choose a new or empty directory" });
    }
    await makeDurableDirectory(this.#snapshots);
  }

  /** Excludes concurrent runs, because one run's pruning would remove the blobs that another has just copied. */
  async lock(): Promise<AsyncDisposable> {
    await using cleanup = new AsyncDisposableStack();
    const release = await lock(this.root, { lockfilePath: join(this.root, ".lock") }).catch((cause: unknown) => {
      if (codeOf(cause) !== "ELOCKED") throw cause;
      throw lockError(this.root, "wait for it; the lock of a killed run expires after ten seconds");
    });
    cleanup.defer(release);
    this.#lockId = randomUUID();
    await writeAtomically(this.root, LOCK_HOLDER, Buffer.from(this.#lockId));
    return cleanup.move();
  }

  /** The lock expires by the clock, so another run takes it if this one stalls, or if its machine's clock is ahead. */
  async #expectLockHeld(): Promise<void> {
    if (this.#lockId === undefined || (await readFile(join(this.root, LOCK_HOLDER), "utf8")) === this.#lockId) return;
    throw lockError(
      this.root,
      "run one backup at a time, and check the clocks of the machines that share the directory",
    );
  }

  /** Lists the snapshots, the oldest first. */
  async names(): Promise<readonly string[]> {
    const files = (await listIfExists(this.#snapshots)) ?? [];
    return files
      .filter((file) => DESCRIPTION.test(file))
      .map((file) => basename(file, ".json"))
      .toSorted();
  }

  /** Names a new snapshot by the time. It sorts after all others, even if the clock was set back. */
  async nextName(nowMs: number): Promise<string> {
    const latest = (await this.names()).at(-1) ?? "";
    const latestMs = Date.parse(latest.replace(/^(.{4})(..)(..T..)(..)(..)/, "$1-$2-$3:$4:$5."));
    return new Date(latestMs >= nowMs ? latestMs + 1 : nowMs).toISOString().replaceAll(/[-:.]/g, "");
  }

  /** Returns `undefined` when the description is damaged. */
  async describe(name: string): Promise<Snapshot | undefined> {
    const file = await readJson(this.#snapshots, `${name}.json`);
    const { checksum, ...snapshot } = typeof file === "object" ? file : {};
    return checksum === checksumOf(snapshot) && Check(SnapshotSchema, snapshot) ? snapshot : undefined;
  }

  /** Reads a description, and checks the metadata against it. @throws {CliError} when either is damaged. */
  async open(name: string): Promise<OpenSnapshot> {
    const snapshot = await this.describe(name);
    if (snapshot === undefined) throw damagedError(join(this.#snapshots, `${name}.json`), "its description is invalid");
    this.expectReadable(snapshot.source);
    if (!this.#opened.has(await this.#stampOf(name, snapshot.metadata))) {
      const fault = await verifyFile(this.#metadataPath(name), snapshot.metadata);
      if (fault !== undefined) throw damagedError(this.#metadataPath(name), `its metadata ${fault}`);
    }
    const images = await this.images(name, snapshot.metadata);
    const files = new Set(snapshot.fetched).union(await images.storedBlobs()).difference(new Set(snapshot.missing));
    return { ...snapshot, name, images, files };
  }

  /** @throws {CliError} for a newer data format, in which this release cannot find the referenced blobs. */
  expectReadable({ dataFormat, version }: Snapshot["source"]): void {
    if (dataFormat <= DATA_FORMAT) return;
    const what = `the backup has the data format ${dataFormat}, and this version reads up to ${DATA_FORMAT}`;
    throw new CliError({ exitCode: EXIT.conflict, what, where: this.root, hint: `use Meridian ${version} or later` });
  }

  async openIfIntact(name: string): Promise<OpenSnapshot | undefined> {
    return await ignoreErrors([EXIT.failed], this.open(name));
  }

  rows(name: string): AsyncIterable<KvEntry> {
    return rowsOfDump(chunksOf(this.#metadataPath(name)));
  }

  /** `verified` is the digest that the metadata was found to have. Under the lock, the result is then reused. */
  async images(name: string, verified?: Digest): Promise<DumpedImages> {
    const [path, key] = [this.#metadataPath(name), await this.#stampOf(name, verified)];
    const opened = this.#opened.get(key);
    if (opened !== undefined) return opened;
    const view = await DumpView.open(chunksOf(path), async (start, length) => await readPart(path, start, length));
    const images = new DumpedImages(view);
    if (verified !== undefined && this.#lockId !== undefined) this.#opened.set(key, images);
    return images;
  }

  /** Yields the dump of `base` with a patch applied. @throws {CliError} if `base` was damaged since it was opened. */
  async *patched(base: OpenSnapshot, patch: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void> {
    const [path, hash] = [this.#metadataPath(base.name), createHash(algorithmOf(base.metadata))];
    const hashed = mapAsync(chunksOf(path), (chunk) => {
      hash.update(chunk);
      return chunk;
    });
    yield* patchDump(hashed, patch);
    if (hash.digest("hex") !== hexOf(base.metadata)) throw damagedError(path, "its metadata does not match its digest");
  }

  blobPath(digest: Digest): string {
    return join(this.root, relativeBlobPath(digest));
  }

  async writeMetadata(name: string, dump: AsyncIterable<Uint8Array>): Promise<Digest> {
    await writeAtomically(this.#snapshots, `${name}.metadata`, dump);
    return digestFromHex("sha256", await hashStream(chunksOf(this.#metadataPath(name))));
  }

  async writeBlob(digest: Digest, bytes: AsyncIterable<Uint8Array>): Promise<void> {
    const directory = dirname(this.blobPath(digest));
    await makeDurableDirectory(directory);
    await writeAtomically(directory, hexOf(digest), bytes);
  }

  async commit(name: string, snapshot: Snapshot): Promise<void> {
    await this.#expectLockHeld();
    await writeJson(this.#snapshots, `${name}.json`, { ...snapshot, checksum: checksumOf(snapshot) });
  }

  /** Also removes metadata without a description, which an interrupted run leaves. Unrelated files are kept. */
  async removeSnapshots(names: readonly string[]): Promise<void> {
    const kept = (await this.names()).filter((name) => !names.includes(name));
    // Sorted, so that a description is removed before its metadata.
    for (const file of (await readdir(this.#snapshots)).toSorted()) {
      const [name = ""] = file.split(".");
      if (DESCRIPTION.test(`${name}.json`) && !kept.includes(name)) await this.#remove(join(this.#snapshots, file));
    }
    await syncDirectory(this.#snapshots);
  }

  async removeUnusedBlobs(): Promise<void> {
    const needed = new Set<string>();
    for (const name of await this.names()) {
      for (const digest of (await this.open(name)).files) needed.add(hexOf(digest));
    }
    const blobs = join(this.root, "blobs");
    await makeDurableDirectory(blobs);
    for (const file of await readdir(blobs, { recursive: true })) {
      if (/\/[0-9a-f]{64,}(\.new)?$/.test(file) && !needed.has(basename(file))) await this.#remove(join(blobs, file));
    }
  }

  async #remove(path: string): Promise<void> {
    await this.#expectLockHeld();
    await rm(path);
  }

  /** Changes when the file does, so that `--keep` relies on no snapshot that was removed or overwritten during the run. */
  async #stampOf(name: string, digest: Digest | undefined): Promise<string> {
    const file = await unlessMissing(stat(this.#metadataPath(name)));
    return [name, digest, file?.ino, file?.size, file?.ctimeMs].join(" ");
  }

  #metadataPath(name: string): string {
    return join(this.#snapshots, `${name}.metadata`);
  }
}

function lockError(root: string, hint: string): CliError {
  return new CliError({
    exitCode: EXIT.conflict,
    what: "another backup is writing to the directory",
    where: root,
    hint,
  });
}

export function damagedError(path: string, cause: string, remedy = "use another snapshot or another copy"): CliError {
  const hint = `${remedy}; if the node still runs, meridian backup --verify makes a good one`;
  return new CliError({ exitCode: EXIT.failed, what: `the backup is damaged: ${cause}`, where: path, hint });
}

export async function* chunksOf(path: string): AsyncIterable<Buffer> {
  await using file = await open(path);
  yield* file.createReadStream({ highWaterMark: READ_BYTES });
}

/** Reads synchronously: three trips through the thread pool cost ten times as much, and each image needs several reads. */
async function readPart(path: string, position: number, length: number): Promise<Uint8Array> {
  // Timers must go on renewing the lease and the lock.
  await setImmediate();
  const [file, buffer] = [openSync(path, "r"), Buffer.allocUnsafe(length)];
  try {
    if (readSync(file, buffer, { position }) < length) throw damagedError(path, "its metadata is truncated");
    return buffer;
  } finally {
    closeSync(file);
  }
}

/** Returns `undefined` when there is no such file. */
export async function sizeOf(path: string): Promise<number | undefined> {
  return (await unlessMissing(stat(path)))?.size;
}

/** Verifies a file against `digest`. Returns the problem, or `undefined` if the file is intact. */
export async function verifyFile(path: string, digest: Digest): Promise<string | undefined> {
  if ((await sizeOf(path)) === undefined) return "is missing";
  try {
    const hex = await hashStream(chunksOf(path), algorithmOf(digest));
    return hex === hexOf(digest) ? undefined : "does not match its digest";
  } catch (cause) {
    if (codeOf(cause) === "EIO") return "cannot be read";
    throw cause;
  }
}

function checksumOf(snapshot: object): string {
  return digestOf(Buffer.from(JSON.stringify(snapshot)));
}
