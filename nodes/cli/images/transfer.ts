/**
 * Copies an image from a reader to a writer: first its blobs, a few at a time, then the manifests that it names, and
 * last the image under its own name. So an image whose name is visible is complete, and a failed transfer can simply be
 * repeated.
 */

import { freeMemory } from "../../../shared/free-memory.ts";
import { INDEX_DEPTH_MAX } from "../../../shared/limits.ts";
import { isSupported, type SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { type Manifest, parseManifest } from "../../../shared/oci/manifest.ts";
import { isManifestMediaType } from "../../../shared/oci/media-types.ts";
import type { ManifestContent } from "../../platform/registry-client/content.ts";
import { UnreachableError } from "../../platform/registry-client/http/network-failure.ts";
import { forEachAbortable } from "../concurrently.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import type { ProgressItem, TransferProgress } from "../terminal/progress.ts";
import type { ImageReader, ImageWriter } from "./image.ts";
import { damagedError } from "./image-failure.ts";
import { ContentMismatchError, verifyStream } from "./verify-stream.ts";

const LABEL_DIGITS = 12;

export type Transferred = {
  readonly manifests: number;
  readonly blobs: number;
  /** Size of the blobs, whether or not they had to be sent. */
  readonly bytes: number;
  /** Number of layers that are hosted elsewhere and that the source does not hold. */
  readonly external: number;
};

type Closure = {
  /** Children before their parents; the root is last. */
  readonly manifests: ManifestContent[];
  readonly blobs: Map<string, SupportedDescriptor>;
  readonly external: Set<string>;
};

/** @throws {CliError} and any error of the reader or writer, after calling `writer.discard()`. */
export async function transferImage(
  reader: ImageReader,
  writer: ImageWriter,
  progress: TransferProgress,
  signal: AbortSignal,
): Promise<Transferred> {
  try {
    const closure = await closureOf(reader, signal);
    const blobs = [...closure.blobs.values()];
    await forEachAbortable(blobs, signal, async (descriptor, taskSignal) => {
      await copyBlob(descriptor, { reader, writer, progress }, taskSignal);
    });
    for (const content of closure.manifests.slice(0, -1)) await writer.putManifest(content, signal);
    await writer.name(reader.root, signal);
    const bytes = blobs.reduce((sum, { size }) => sum + size, 0);
    return { manifests: closure.manifests.length, blobs: blobs.length, bytes, external: closure.external.size };
  } catch (cause) {
    await writer.discard();
    if (cause instanceof ContentMismatchError) throw damagedError(reader.root.digest, cause.message, cause);
    throw cause;
  } finally {
    progress.end();
  }
}

/** Parses a manifest. @throws {CliError} that names the digest, when the manifest is invalid. */
export function manifestIn({ bytes, mediaType, digest }: ManifestContent): Manifest {
  try {
    return parseManifest(bytes, mediaType === "" ? undefined : mediaType);
  } catch (cause) {
    if (!(cause instanceof RegistryError)) throw cause;
    throw damagedError(digest, cause.message, cause);
  }
}

/** Reads all manifests of an image, and lists its blobs. */
export async function closureOf(reader: ImageReader, signal: AbortSignal): Promise<Closure> {
  const closure: Closure = { manifests: [], blobs: new Map(), external: new Set() };
  await collect(reader.root, { reader, closure, signal, seen: new Set() }, 0);
  return closure;
}

type Traversal = {
  readonly reader: ImageReader;
  readonly closure: Closure;
  readonly signal: AbortSignal;
  readonly seen: Set<string>;
};

async function collect(content: ManifestContent, traversal: Traversal, depth: number): Promise<void> {
  const { reader, closure, signal, seen } = traversal;
  if (seen.has(content.digest)) return;
  seen.add(content.digest);
  if (depth > INDEX_DEPTH_MAX) throw tooDeepError(content);
  const manifest = manifestIn(content);
  for (const child of manifest.children) await collect(await reader.manifest(child, signal), traversal, depth + 1);
  for (const blob of manifest.blobs) closure.blobs.set(blob.digest, blob);
  // `others` are entries of unknown media type: manifests if pushed as such, else blobs (e.g. build cache layers).
  const isManifest = async (part: SupportedDescriptor): Promise<boolean> =>
    manifest.kind !== "image" && (await reader.holdsAsManifest?.(part, signal)) === true;
  for (const part of manifest.others) {
    if (await isManifest(part)) await collect(await reader.manifest(part, signal), traversal, depth + 1);
    else closure.blobs.set(part.digest, part);
  }
  // Foreign layers are optional, but copy those that the source has, because it may have the only copy.
  for (const part of manifest.external) {
    const isAtSource = isSupported(part) && (await reader.has?.(part, signal)) === true;
    if (isSupported(part) && (isManifestMediaType(part.mediaType) ? isAtSource : await isManifest(part))) {
      await collect(await reader.manifest(part, signal), traversal, depth + 1);
    } else if (isAtSource) closure.blobs.set(part.digest, part);
    else closure.external.add(part.digest);
  }
  closure.manifests.push(content);
}

type Transports = { readonly reader: ImageReader; readonly writer: ImageWriter; readonly progress: TransferProgress };

async function copyBlob(
  descriptor: SupportedDescriptor,
  { reader, writer, progress }: Transports,
  signal: AbortSignal,
): Promise<void> {
  const item = progress.start(labelOf(descriptor), descriptor.size);
  const open = (): AsyncIterable<Uint8Array> => {
    item.restart();
    return withProgress(readVerified(reader, descriptor, signal), item);
  };
  const release = reader.hasFreshChunks === true ? freeChunk : undefined;
  item.finish(await writer.putBlob({ descriptor, open, release }, signal));
}

/** A chunk that is only a part of its memory may share it with the next one. */
function freeChunk({ buffer, length }: Uint8Array): void {
  if (length === buffer.byteLength) freeMemory(buffer);
}

async function* readVerified(
  reader: ImageReader,
  descriptor: SupportedDescriptor,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  let resumes = 0;
  try {
    yield* verifyStream(
      descriptor,
      reader.blob(descriptor, signal, () => {
        resumes += 1;
      }),
    );
  } catch (cause) {
    if (resumes === 0 || !(cause instanceof ContentMismatchError)) throw cause;
    // The image may be intact: a node aborts a download when it finds its copy corrupt, and then serves another one.
    const what = `the download broke, and its parts do not fit: ${cause.message}`;
    throw new UnreachableError({ kind: "unreachable", what, where: reader.root.digest, hint: "try again", cause });
  }
}

function labelOf({ digest, mediaType }: SupportedDescriptor): string {
  const kind = mediaType.endsWith("json") ? "config" : "layer";
  const start = digest.indexOf(":") + 1;
  return `${kind} ${digest.slice(start, start + LABEL_DIGITS)}`;
}

async function* withProgress(chunks: AsyncIterable<Uint8Array>, item: ProgressItem): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    const { length } = chunk;
    yield chunk;
    item.advance(length);
  }
}

function tooDeepError({ digest }: ManifestContent): CliError {
  return new CliError({
    exitCode: EXIT.failed,
    what: `indexes are nested more than ${INDEX_DEPTH_MAX} deep`,
    where: digest,
    hint: "no client could pull this; build the image again",
  });
}
