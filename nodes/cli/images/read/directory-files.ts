import { existsSync, lstatSync } from "node:fs";
import { open, stat } from "node:fs/promises";
import { join } from "node:path";
import { fileFailure, withFileFailure } from "../../terminal/file-failure.ts";
import { damagedError } from "../image-failure.ts";
import type { ImageFiles } from "./image-files.ts";

const CHUNK_BYTES = 1024 * 1024;
const PIPE_BYTES = 256 * 1024;

/** Opens the files of an OCI layout. @throws {CliError} if a blob directory is a symbolic link. */
export function directoryFiles(directory: string): ImageFiles {
  const linked = ["blobs", "blobs/sha256", "blobs/sha512"].map((name) => join(directory, name)).find(isLink);
  if (linked !== undefined) throw damagedError(linked, "a symbolic link instead of a directory");
  return {
    path: directory,
    has: async (name) => await Promise.resolve(existsSync(join(directory, name))),
    open: async (name) => {
      const path = join(directory, name);
      const found = await withFileFailure(path, stat(path));
      if (!found.isFile()) throw damagedError(path, "not a regular file");
      return { size: found.size, isLink: isLink(path), read: () => chunksOf(path, found.size) };
    },
    close: async () => await Promise.resolve(),
  };
}

function isLink(path: string): boolean {
  return existsSync(path) && lstatSync(path).isSymbolicLink();
}

/** Reads a file or a named pipe to its end. `size` spares a small file a large buffer. */
export async function* chunksOf(path: string, size = PIPE_BYTES): AsyncGenerator<Uint8Array> {
  try {
    await using file = await open(path);
    while (true) {
      const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(Math.min(Math.max(size, 1), CHUNK_BYTES)));
      if (bytesRead === 0) return;
      yield buffer.subarray(0, bytesRead);
    }
  } catch (cause) {
    throw fileFailure(cause, path);
  }
}
