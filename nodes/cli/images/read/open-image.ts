/**
 * Opens an image in a directory or an archive. The format is detected from the content, not from the `oci:` prefix.
 * Many archives have both `index.json` and `manifest.json`; only the first has all platforms and the true digest.
 */
import { stat } from "node:fs/promises";
import { formatPlatform, isRunnable } from "../../../../shared/oci/descriptor.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import type { ImageReader } from "../image.ts";
import { damagedError } from "../image-failure.ts";
import { forPlatform } from "../platform.ts";
import { type FileLocation, STANDARD_INPUT } from "../source-name.ts";
import { manifestIn } from "../transfer.ts";
import { type ArchiveInput, archiveFiles } from "./archive-files.ts";
import { directoryFiles } from "./directory-files.ts";
import { listDockerSave } from "./docker-save.ts";
import type { ImageFiles } from "./image-files.ts";
import { expectLayout, listLayout } from "./oci-layout.ts";
import { imagesMatching, pickImage } from "./pick-image.ts";

export type OpenOptions = ArchiveInput & {
  readonly platform?: string | undefined;
  readonly onWarning: (line: string) => void;
};

/** @throws {CliError} */
export async function openImage(location: FileLocation, options: OpenOptions): Promise<ImageReader> {
  const { platform, signal } = options;
  if (await isDirectory(location)) {
    const files = directoryFiles(location.path);
    await expectLayout(files);
    return await forPlatform(await pickImage(await listLayout(files), location).open(), platform, signal);
  }
  const files = await archiveFiles(location.path, options);
  try {
    const reader = await forPlatform(await openInArchive(files, location, options), platform, signal);
    return await withoutAbsentPlatforms(reader, location.path, options);
  } catch (cause) {
    await files.close();
    throw cause;
  }
}

async function isDirectory({ kind, path }: FileLocation): Promise<boolean> {
  if (path === STANDARD_INPUT) return false;
  return (await stat(path).catch(() => undefined))?.isDirectory() ?? kind === "oci";
}

async function openInArchive(
  files: ImageFiles,
  location: FileLocation,
  { onWarning, signal }: OpenOptions,
): Promise<ImageReader> {
  const hasIndex = await files.has("index.json");
  const indexed = hasIndex ? await listLayout(files) : [];
  const saved = await listDockerSave(files);
  if (!hasIndex && saved.length === 0 && !(await files.has("manifest.json"))) {
    throw damagedError(files.path, "no manifest.json and no index.json: this is not the archive of an image");
  }
  if (indexed.length === 0) return await pickImage(saved, location).open();

  const isDockerSave = imagesMatching(saved, location.reference).length === 1;
  const isOnlyImage = isDockerSave && saved.length === 1 && imagesMatching(indexed, undefined).length === 1;
  if (isOnlyImage || !isDockerSave || imagesMatching(indexed, location.reference).length > 0) {
    const reader = await pickImage(indexed, isOnlyImage ? { ...location, reference: undefined } : location).open();
    if (!isDockerSave || manifestIn(reader.root).kind === "index" || (await isComplete(reader, signal))) return reader;
  }
  onWarning("index.json does not describe this image; it is read from manifest.json, and gets a new digest");
  return await pickImage(saved, location).open();
}

/** Docker and containerd save an image's whole index, but only those platforms that they have pulled. */
async function withoutAbsentPlatforms(
  reader: ImageReader,
  path: string,
  { onWarning, signal }: OpenOptions,
): Promise<ImageReader> {
  const { children } = manifestIn(reader.root);
  if (children.length === 0 || (await isComplete(reader, signal))) return reader;
  const present = new Map<string, ImageReader>();
  for (const child of children) {
    if (!isRunnable(child.platform) || (await reader.has?.(child, signal)) === false) continue;
    const image = { ...reader, root: await reader.manifest(child, signal) };
    if (await isComplete(image, signal)) present.set(formatPlatform(child.platform), image);
  }

  const [only] = present.values();
  if (only === undefined) return reader;
  const platforms = [...present.keys()].join(", ");
  const what = `of the index ${reader.root.digest} the archive holds only ${platforms}`;
  if (present.size > 1) {
    throw new CliError({
      exitCode: EXIT.failed,
      what,
      where: path,
      hint: `save all platforms, or use --platform with one of ${platforms}`,
    });
  }
  onWarning(`${what}; that image is pushed, with its own digest`);
  return only;
}

async function isComplete(reader: ImageReader, signal: AbortSignal): Promise<boolean> {
  const { blobs, children } = manifestIn(reader.root);
  for (const part of [...blobs, ...children]) if ((await reader.has?.(part, signal)) === false) return false;
  for (const child of children) {
    if (!(await isComplete({ ...reader, root: await reader.manifest(child, signal) }, signal))) return false;
  }
  return true;
}
