/**
 * Reads an OCI layout: `oci-layout`, `index.json` and `blobs/<algorithm>/<hex>`. File names come only from parsed
 * digests. Source: image-spec, "Image Layout".
 *
 * A layout has no list of referrers. As in oras-go's `content/oci`, each has an entry in `index.json`, and is found by
 * the `subject` in its manifest. A cosign tag is the name of an entry.
 */

import { isJsonArray, isJsonObject } from "../../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../../shared/encoding/try-parse-json.ts";
import { MANIFEST_BYTES_MAX } from "../../../../shared/limits.ts";
import {
  formatPlatform,
  isSupported,
  parseDescriptor,
  type SupportedDescriptor,
} from "../../../../shared/oci/descriptor.ts";
import { type Digest, digestOf, hasDigest } from "../../../../shared/oci/digest.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { readManifest as tryParseManifest } from "../../../../shared/oci/manifest.ts";
import { isManifestMediaType, OCI_IMAGE_INDEX } from "../../../../shared/oci/media-types.ts";
import type { ManifestContent } from "../../../platform/registry-client/content.ts";
import type { AttachmentRef, ImageReader } from "../image.ts";
import { damagedError } from "../image-failure.ts";
import { verifyStream } from "../verify-stream.ts";
import { blobName, type ImageFiles, readBytes, readJsonObject } from "./image-files.ts";
import type { ImageChoice } from "./pick-image.ts";

export const REF_NAME = "org.opencontainers.image.ref.name";
/** Where containerd and Docker put the full name; they keep only the tag in {@link REF_NAME}. */
export const FULL_NAME = "io.containerd.image.name";
/** Marks an entry as an attachment of another, as in containerd's exports. It is no image to choose from. */
export const SUBJECT = "io.containerd.manifest.subject";

/** @throws {CliError} */
export async function expectLayout(files: ImageFiles): Promise<void> {
  const { imageLayoutVersion: version } = await readJsonObject(files, "oci-layout");
  if (typeof version === "string" && version.startsWith("1.")) return;
  throw damagedError(files.path, `not an OCI layout of version 1: imageLayoutVersion is ${JSON.stringify(version)}`);
}

/** @throws {CliError} */
export async function listLayout(files: ImageFiles): Promise<readonly ImageChoice[]> {
  const entries = (await entriesOf(files)).filter(({ annotations }) => annotations?.[SUBJECT] === undefined);
  if (!isPlatformIndex(entries)) {
    return entries.map((entry) => ({
      digest: entry.digest,
      names: namesOf(entry),
      open: async () => readerOf(files, await readManifest(files, entry)),
    }));
  }
  const bytes = await readBytes(files, "index.json");
  const root = { digest: digestOf(bytes), mediaType: OCI_IMAGE_INDEX, bytes };
  return [
    {
      digest: root.digest,
      names: entries.flatMap(namesOf),
      open: async () => await Promise.resolve(readerOf(files, root)),
    },
  ];
}

/** Some tools list the platforms of an image directly in `index.json`, which then is the image's index. */
function isPlatformIndex(entries: readonly SupportedDescriptor[]): boolean {
  const platforms = entries.flatMap(({ platform }) => (platform === undefined ? [] : formatPlatform(platform)));
  const names = new Set(entries.map((entry) => namesOf(entry).join()));
  return platforms.length === entries.length && new Set(platforms).size > 1 && names.size === 1;
}

function namesOf({ annotations = {} }: SupportedDescriptor): readonly string[] {
  return [FULL_NAME, REF_NAME].flatMap((key) => annotations[key] ?? []);
}

async function entriesOf(files: ImageFiles): Promise<readonly SupportedDescriptor[]> {
  const manifests = (await readJsonObject(files, "index.json"))["manifests"] ?? [];
  if (!isJsonArray(manifests)) throw damagedError(files.path, "index.json holds no list of manifests");
  try {
    return manifests.map((entry, at) => parseDescriptor(entry, `manifests[${at}]`)).filter(isSupported);
  } catch (cause) {
    throw damagedError(files.path, `index.json: ${messageOf(cause)}`, cause);
  }
}

/** Returns the manifest that has the attachment's tag, or its digest if it has no tag. */
export async function findInLayout(files: ImageFiles, ref: AttachmentRef): Promise<ManifestContent | undefined> {
  const entries = (await files.has("index.json")) ? await entriesOf(files) : [];
  const entry = entries.find((each) => (ref.tag === undefined ? each.digest === ref.digest : hasTag(each, ref.tag)));
  return entry === undefined ? undefined : await readManifest(files, entry);
}

function hasTag(entry: SupportedDescriptor, tag: string): boolean {
  return namesOf(entry).some((name) => name === tag || name.endsWith(`:${tag}`));
}

/** Reads the manifests of all entries once, at the first question. */
function attachmentsIn(files: ImageFiles): NonNullable<ImageReader["attachments"]> {
  const readEntry = async (entry: SupportedDescriptor) => {
    const content = await readManifest(files, entry);
    const manifest = tryParseManifest(content.bytes, content.mediaType);
    return { entry, subject: manifest?.subject?.digest, artifactType: manifest?.artifactType };
  };
  const readAll = async () => {
    const entries = (await entriesOf(files)).filter(({ mediaType }) => isManifestMediaType(mediaType));
    return await Array.fromAsync(entries, readEntry);
  };
  let reading: ReturnType<typeof readAll> | undefined;
  const listed = async () => await (reading ??= readAll());
  const attachments = {
    referrersOf: async (digest: Digest) => {
      const referrers = (await listed()).filter(({ subject }) => subject === digest);
      const types = new Map(referrers.map(({ entry, artifactType }) => [entry.digest, artifactType]));
      return Array.from(types, ([referrer, artifactType]) => ({ digest: referrer, artifactType }));
    },
    digestOf: async (tag: string) => (await listed()).find(({ entry }) => hasTag(entry, tag))?.entry.digest,
    byDigest: async (digest: Digest): Promise<ImageReader> => {
      const found = (await listed()).find(({ entry }) => entry.digest === digest);
      if (found === undefined) throw damagedError(files.path, `index.json does not list ${digest}`);
      return readerOf(files, await readManifest(files, found.entry), attachments);
    },
  };
  return attachments;
}

function readerOf(files: ImageFiles, root: ManifestContent, attachments = attachmentsIn(files)): ImageReader {
  return {
    root,
    attachments,
    manifest: async (descriptor) => await readManifest(files, descriptor),
    blob: (descriptor, signal) => readBlob(files, descriptor, signal),
    hasFreshChunks: true,
    has: async ({ digest }) => await files.has(blobName(digest)),
    holdsAsManifest: async (descriptor) => await looksLikeManifest(files, descriptor),
    close: files.close,
  };
}

/** A layout stores manifests and blobs alike, so this inspects the content. */
async function looksLikeManifest(
  files: ImageFiles,
  { digest, mediaType, size }: SupportedDescriptor,
): Promise<boolean> {
  if (size > MANIFEST_BYTES_MAX || !(await files.has(blobName(digest)))) return false;
  const json = tryParseJson(await readBytes(files, blobName(digest)));
  return isJsonObject(json) && (json["mediaType"] === mediaType || json["schemaVersion"] === 2);
}

async function readManifest(files: ImageFiles, { digest, mediaType }: SupportedDescriptor): Promise<ManifestContent> {
  const bytes = await readBytes(files, blobName(digest));
  if (!hasDigest(bytes, digest)) throw damagedError(files.path, `the content of ${digest} does not match its digest`);
  return { digest, mediaType, bytes };
}

async function* readBlob(
  files: ImageFiles,
  descriptor: SupportedDescriptor,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const { isLink, read } = await files.open(blobName(descriptor.digest));
  // Bazel's blobs are symlinks. A symlink could point to a private file, so verify it before sending any of it.
  if (isLink) for await (const _ of verifyStream(descriptor, read())) signal.throwIfAborted();
  yield* read();
}
