/**
 * Adds an image to an OCI layout, safely alongside concurrent pulls. Blobs are content-addressed and need no lock.
 * `index.json` is updated last, under a file lock.
 *
 * Each attachment is an entry of `index.json` too, as with `oras cp --recursive`. Other tools may need the image's name
 * to choose among the entries.
 */
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { isJsonArray, isJsonObject, type JsonObject } from "../../../../shared/encoding/json.ts";
import { DIGEST_ALGORITHMS } from "../../../../shared/oci/digest.ts";
import { OCI_IMAGE_INDEX } from "../../../../shared/oci/media-types.ts";
import { makeDirectories } from "../../../platform/files/directories.ts";
import type { BlobArrival, ManifestContent } from "../../../platform/registry-client/content.ts";
import { replaceFile, withFileLock } from "../../shared-file.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { withFileFailure } from "../../terminal/file-failure.ts";
import type { AttachmentRef, BlobToWrite, ImageWriter, LayoutWriter } from "../image.ts";
import { directoryFiles } from "../read/directory-files.ts";
import { blobName, readJsonObject } from "../read/image-files.ts";
import { expectLayout, findInLayout, REF_NAME, SUBJECT } from "../read/oci-layout.ts";
import { writeChunks } from "./write-chunks.ts";

export const LAYOUT_MARKER = { imageLayoutVersion: "1.0.0" } as const;
export const INDEX_HEADER = { schemaVersion: 2, mediaType: OCI_IMAGE_INDEX } as const;

export function indexEntry(
  { mediaType, digest, bytes }: ManifestContent,
  annotations: JsonObject | undefined,
): JsonObject {
  return { mediaType, digest, size: bytes.length, annotations };
}

export function attachmentAnnotations({ tag, subject }: AttachmentRef): JsonObject {
  return { [REF_NAME]: tag, [SUBJECT]: subject };
}

/** Creates the layout if it is missing. The new image replaces one of the same `reference`. @throws {CliError} */
export async function createOciLayout(directory: string, reference: string | undefined): Promise<LayoutWriter> {
  const withIndexLock = async (update: () => Promise<void>): Promise<void> =>
    await withFileFailure(directory, withFileLock(join(directory, "index.json"), update));
  const putManifest = async ({ digest, bytes }: ManifestContent): Promise<void> =>
    await withFileFailure(directory, replaceFile(join(directory, blobName(digest)), bytes));

  await withFileFailure(directory, makeDirectories(directory));
  await withIndexLock(async () => await prepare(directory));
  const writerWith = (annotations: JsonObject | undefined): ImageWriter => ({
    putBlob: async (offer) => await withFileFailure(directory, storeBlob(directory, offer)),
    putManifest,
    name: async (root) => {
      await putManifest(root);
      await withIndexLock(async () => await addToIndex(directory, root, annotations));
    },
    // There is nothing to undo: unreferenced complete blobs are harmless, and the next attempt reuses them.
    discard: async () => await Promise.resolve(),
  });
  return {
    ...writerWith(reference === undefined ? undefined : { [REF_NAME]: reference }),
    attachments: {
      name: `oci:${directory}`,
      find: async (ref) => await findInLayout(directoryFiles(directory), ref),
      writerFor: (ref) => writerWith(attachmentAnnotations(ref)),
    },
  };
}

async function prepare(directory: string): Promise<void> {
  const names = (await readdir(directory)).filter((name) => name !== "index.json.lock");
  if (names.length === 0) await replaceFile(join(directory, "oci-layout"), JSON.stringify(LAYOUT_MARKER));
  else if (!names.includes("oci-layout")) {
    const what = "the directory is not empty, and not an OCI layout";
    throw new CliError({ exitCode: EXIT.conflict, what, where: directory, hint: "choose an empty or a new directory" });
  }
  await expectLayout(directoryFiles(directory));
  for (const algorithm of DIGEST_ALGORITHMS) await makeDirectories(join(directory, "blobs", algorithm));
}

async function storeBlob(directory: string, { descriptor, open, release }: BlobToWrite): Promise<BlobArrival> {
  const path = join(directory, blobName(descriptor.digest));
  const found = await lstat(path).catch(() => undefined);
  if (found?.isFile() === true && found.size === descriptor.size) return "already there";
  await replaceFile(path, async (file) => await writeChunks(file, open(), release));
  return "stored";
}

/** Keeps the rest of the file, including fields that this program does not know. */
async function addToIndex(directory: string, root: ManifestContent, added: JsonObject | undefined): Promise<void> {
  const reference = added?.[REF_NAME];
  const files = directoryFiles(directory);
  const index = (await files.has("index.json")) ? await readJsonObject(files, "index.json") : {};
  const entries = isJsonArray(index["manifests"]) ? index["manifests"].filter(isJsonObject) : [];
  const others = entries.filter(({ digest, annotations }) => {
    const name = isJsonObject(annotations) ? annotations[REF_NAME] : undefined;
    return name !== reference || (name === undefined && digest !== root.digest);
  });
  const manifests = [...others, indexEntry(root, added)];
  await replaceFile(join(directory, "index.json"), JSON.stringify({ ...INDEX_HEADER, ...index, manifests }));
}
