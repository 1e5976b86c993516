/**
 * The blob directories below the data directory, readable only by the node's user:
 *
 *   blobs/sha256/ab/ab12…   committed blobs, named by digest
 *   staging/NAME            uploads and transfers in progress
 *   quarantine/sha256-ab12… blobs that failed digest verification
 *
 * All are on one mount, so that renames are atomic: if blobs/ is a separate volume, the other two are inside it. Each
 * algorithm is sharded into 256 directories, which keeps them small and their fsyncs cheap.
 */
import { readdir, rename, stat } from "node:fs/promises";
import { join } from "node:path";
import { invariant } from "../../../shared/invariant.ts";
import { algorithmOf, DIGEST_ALGORITHMS, type Digest, hexOf, isDigest } from "../../../shared/oci/digest.ts";
import type { StagingName } from "../../ports/staging.ts";
import { DataDirectoryError } from "../files/data-directory-error.ts";
import { makeFolder, makeFolders, syncFolder } from "../files/folders.ts";
import { codeOf } from "../system/system-error.ts";

const STAGING_NAME = /^[a-z0-9-]{1,64}$/;
/** Name of a shard directory: the first byte of a digest. */
const FOLDER = /^[0-9a-f]{2}$/;

export class BlobFolders {
  readonly staging: string;
  readonly #blobs: string;
  readonly #quarantine: string;
  /** Shards whose directory entry this process has synced. A crashed process may have left others unsynced. */
  readonly #durable = new Set<string>();

  private constructor(blobs: string, beside: string) {
    this.#blobs = blobs;
    this.staging = join(beside, "staging");
    this.#quarantine = join(beside, "quarantine");
  }

  /** Makes the directories below `root`, durably. @throws {DataDirectoryError} when they are not on one mount. */
  static async open(root: string): Promise<BlobFolders> {
    const blobs = join(root, "blobs");
    await makeFolders(blobs, 0o700);
    const folders = new BlobFolders(blobs, (await canRename(root, blobs)) ? root : blobs);
    await makeFolder(folders.staging);
    await makeFolder(folders.#quarantine);
    await syncFolder(root);
    for (const algorithm of DIGEST_ALGORITHMS) await makeFolder(join(folders.#blobs, algorithm));
    await syncFolder(folders.#blobs);
    await folders.#expectOneFileSystem();
    return folders;
  }

  stagingPath(name: StagingName): string {
    invariant(isStagingName(name), "a staging name is 1 to 64 lower-case letters, digits and hyphens");
    return join(this.staging, name);
  }

  blobPath(digest: Digest): string {
    return join(this.folderOf(digest), hexOf(digest));
  }

  get quarantine(): string {
    return this.#quarantine;
  }

  quarantinePath(digest: Digest): string {
    return join(this.#quarantine, `${algorithmOf(digest)}-${hexOf(digest)}`);
  }

  /** Yields the digests of all blob files, in order. */
  async *blobs(): AsyncGenerator<Digest, void> {
    for (const algorithm of [...DIGEST_ALGORITHMS].toSorted()) {
      // Unrelated files, such as `.DS_Store` or `lost+found`, are ignored.
      const folders = (await readdir(join(this.#blobs, algorithm))).filter((name) => FOLDER.test(name));
      for (const folder of folders.toSorted()) {
        for (const name of (await readdir(join(this.#blobs, algorithm, folder))).toSorted()) {
          const digest = `${algorithm}:${name}`;
          if (isDigest(digest) && name.startsWith(folder)) yield digest;
        }
      }
    }
  }

  folderOf(digest: Digest): string {
    return join(this.#blobs, algorithmOf(digest), hexOf(digest).slice(0, 2));
  }

  /** Creates the shard directory of `digest`, and syncs its parent. */
  async prepare(digest: Digest): Promise<void> {
    const folder = this.folderOf(digest);
    if (this.#durable.has(folder)) return;
    await makeFolder(folder);
    await syncFolder(join(this.#blobs, algorithmOf(digest)));
    this.#durable.add(folder);
  }

  async #expectOneFileSystem(): Promise<void> {
    const blobs = DIGEST_ALGORITHMS.map((algorithm) => join(this.#blobs, algorithm));
    for (const path of [...blobs, this.#quarantine]) {
      if (await canRename(this.staging, path)) continue;
      throw new DataDirectoryError(
        `${this.staging} and ${path} must be on one file system; mount the volume at ${this.#blobs}`,
      );
    }
  }
}

/** Bind mounts share a device number, but a rename between them fails with EXDEV, even for a missing file. */
async function canRename(source: string, target: string): Promise<boolean> {
  if ((await stat(source)).dev !== (await stat(target)).dev) return false;
  return (await rename(join(source, ".absent"), join(target, ".absent")).catch(codeOf)) !== "EXDEV";
}

/** The path of a blob in a data directory, a backup or a bucket. */
export function relativeBlobPath(digest: Digest): string {
  return `blobs/${algorithmOf(digest)}/${hexOf(digest).slice(0, 2)}/${hexOf(digest)}`;
}

export function isStagingName(text: string): text is StagingName {
  return STAGING_NAME.test(text);
}
