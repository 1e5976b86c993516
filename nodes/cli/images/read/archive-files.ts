/**
 * The files of a tar archive. A plain file is read in place. A pipe or a compressed archive is first written to a
 * temporary file, because the list of images may come after the layers.
 */

import { randomUUID } from "node:crypto";
import { type FileHandle, open, stat, unlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, posix } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { codeOf } from "../../../platform/system/system-error.ts";
import { CliError, EXIT, usageError } from "../../terminal/cli-error.ts";
import { fileFailure, withFileFailure } from "../../terminal/file-failure.ts";
import type { Session } from "../../terminal/session.ts";
import { shellWord } from "../../terminal/shell-word.ts";
import { damagedError } from "../image-failure.ts";
import { STANDARD_INPUT } from "../source-name.ts";
import { readTarEntry, readTarIndex, TarError } from "../tar.ts";
import { chunksOf } from "./directory-files.ts";
import type { ImageFiles } from "./image-files.ts";

const MAGIC_BYTES = 6;
const CHUNK_BYTES = 256 * 1024;
/** In hex. A zstd stream may begin with a skippable frame, as those of pzstd do (RFC 8878, 3.1.2). */
const MAGIC_NUMBERS = [
  ["gzip", /^1f8b/],
  ["zstd", /^(?:28b52ffd|5.2a4d18)/],
  ["xz", /^fd377a585a00/],
  ["bzip2", /^425a683.3141/],
] as const;

export type ArchiveInput = Pick<Session, "input" | "signal">;

export function compressionOf(start: Uint8Array): (typeof MAGIC_NUMBERS)[number][0] | undefined {
  const hex = Buffer.from(start.subarray(0, MAGIC_BYTES)).toString("hex");
  return MAGIC_NUMBERS.find(([, magic]) => magic.test(hex))?.[0];
}

/** @throws {CliError} */
export async function archiveFiles(path: string, session: ArchiveInput): Promise<ImageFiles> {
  const opened = new AsyncDisposableStack();
  try {
    const stored = opened.use(await openSeekable(path, session));
    const file = opened.use(await decompress(stored, path, session.signal));
    if (file !== stored) await stored.close();
    const entries = await readTarIndex(file);
    return {
      path,
      has: async (name) => await Promise.resolve(entries.has(posix.normalize(name))),
      open: async (name) => {
        const entry = entries.get(posix.normalize(name));
        if (entry === undefined) throw damagedError(path, `${JSON.stringify(name)} is listed but not in the archive`);
        return await Promise.resolve({ size: entry.size, isLink: false, read: () => readTarEntry(file, entry) });
      },
      close: async () => await opened.disposeAsync(),
    };
  } catch (cause) {
    await opened.disposeAsync();
    if (cause instanceof TarError) throw damagedError(path, cause.message, cause);
    if (/^(?:Z_|ZSTD_)/.test(codeOf(cause) ?? "")) {
      throw damagedError(path, `cannot be decompressed: ${messageOf(cause)}`, cause);
    }
    throw fileFailure(cause, codeOf(cause) === "ENOSPC" ? `${tmpdir()} (TMPDIR)` : path);
  }
}

async function openSeekable(path: string, { input, signal }: ArchiveInput): Promise<FileHandle> {
  const isStdin = path === STANDARD_INPUT || path === "/dev/stdin";
  if (!isStdin && (await stat(path)).isFile()) return await open(path);
  if (isStdin && input.isTTY === true) {
    const hint = "pipe an archive into it: docker save NAME | meridian push - IMAGE";
    throw usageError("standard input is a terminal", hint);
  }
  return await spool(async (sink) => await pipeline(isStdin ? input : chunksOf(path), sink, { signal }));
}

/** Returns `file` itself when it is not compressed. */
async function decompress(file: FileHandle, path: string, signal: AbortSignal): Promise<FileHandle> {
  const compression = compressionOf((await file.read(Buffer.alloc(MAGIC_BYTES), 0, MAGIC_BYTES, 0)).buffer);
  if (compression === undefined) return file;
  if (compression === "xz" || compression === "bzip2") {
    const what = `the archive is compressed with ${compression}; only gzip and zstd are read`;
    const hint = `${compression} -dc ${shellWord(path)} | meridian push - IMAGE`;
    throw new CliError({ exitCode: EXIT.failed, what, where: path, hint });
  }
  const source = readTarEntry(file, { start: 0, size: (await file.stat()).size });
  const decoder = (compression === "gzip" ? createGunzip : createZstdDecompress)({ chunkSize: CHUNK_BYTES });
  return await spool(async (sink) => await pipeline(source, decoder, sink, { signal }));
}

type Sink = (chunks: AsyncIterable<Uint8Array | string>) => Promise<void>;

/** Spools to a temporary file, which is unlinked immediately so that even a crash leaves nothing behind. */
async function spool(fill: (sink: Sink) => Promise<void>): Promise<FileHandle> {
  const path = join(tmpdir(), `meridian-${randomUUID()}`);
  const file = await withFileFailure(`${tmpdir()} (TMPDIR)`, open(path, "wx+", 0o600));
  try {
    await unlink(path);
    await fill(async (chunks) => await writeFile(file, chunks));
    return file;
  } catch (cause) {
    await file.close();
    throw cause;
  }
}
