/** Finds, reads and writes an image in a registry. */

import type { ImportMode } from "../../../shared/crdt/imports.ts";
import { isCosignTag } from "../../../shared/oci/cosign-tags.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { isDockerHub } from "../../../shared/oci/docker-hub.ts";
import {
  ANY_HOST,
  formatImageName,
  type ImageName,
  ImageNameError,
  parseImageName,
  referenceOf,
} from "../../../shared/oci/image-name.ts";
import { isManifestMediaType } from "../../../shared/oci/media-types.ts";
import { parseRepositoryName, type Reference, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import type { HttpSender } from "../../platform/registry-client/client.ts";
import type { ManifestContent } from "../../platform/registry-client/content.ts";
import { putManifest, type Repository } from "../../platform/registry-client/referrers.ts";
import { byDigest, byTag, RegistryClient } from "../../platform/registry-client/registry-client.ts";
import type { AttachmentStore, ImageReader, ImageWriter } from "../images/image.ts";
import { CliError, EXIT, ignoreErrors } from "../terminal/cli-error.ts";
import type { Session } from "../terminal/session.ts";
import { type HttpSettings, httpClientFor, resolveServer } from "./connect.ts";

export type RegistryImage = {
  readonly client: RegistryClient;
  readonly host: string;
  readonly repo: RepositoryName;
  /** The digest if the user named one, else the tag, else the tag `latest`. */
  readonly reference: Reference;
  /** Whether the user named a tag or a digest. */
  readonly hasReference: boolean;
  readonly name: ImageName;
  /** The full name, for messages: `host/repo:tag`, `host/repo@digest`, or both. */
  readonly fullName: string;
};

export const SHORT_DIGEST = /^(.*)@((?:sha256:|sha512:)?[0-9a-f]{7,63})$/;
const WITH_URL = /^(https?:\/\/[^/]+)\/?(.*)$/i;

/** @throws {CliError} usage, when `text` names no image. */
export async function findImage(
  text: string,
  options: HttpSettings,
  session: Session,
  http: HttpSender = httpClientFor(options, session),
): Promise<RegistryImage> {
  const [, named = text, shortDigest] = SHORT_DIGEST.exec(text) ?? [];
  const parsed = parseName(named);
  const base = await resolveServer(parsed.registry, options, session);
  const isOfficialImage = isDockerHub(base.host) && !parsed.repo.includes("/");
  const repo = isOfficialImage ? parseRepositoryName(`library/${parsed.repo}`) : parsed.repo;
  let { digest } = parsed;
  if (shortDigest !== undefined) {
    const { expandDigest } = await import("./short-digest.ts");
    digest = await expandDigest(shortDigest, { base, http, repo, tag: parsed.tag }, session.signal);
  }
  return imageIn({ client: new RegistryClient(base, http), repo }, { tag: parsed.tag, digest });
}

export function imageIn(
  { client, repo }: Repository,
  { tag, digest }: { readonly tag?: Tag | undefined; readonly digest?: Digest | undefined },
): RegistryImage {
  const parsed = { registry: registryNameOf(client.base), repo, tag, digest };
  const reference = referenceOf(parsed);
  const name = { ...parsed, tag: reference.kind === "tag" ? reference.tag : tag };
  const hasReference = tag !== undefined || digest !== undefined;
  return { client, host: client.host, repo, reference, hasReference, name, fullName: formatImageName(name) };
}

/** Adds the port to a host without a dot, which would otherwise be parsed as part of the repository name. */
function registryNameOf({ host, protocol }: URL): string {
  if (isDockerHub(host)) return "docker.io";
  return /[.:]|^localhost$/.test(host) ? host : `${host}:${protocol === "https:" ? 443 : 80}`;
}

/** Returns the digest-pinned name `host/repo:tag@digest`. */
export function nameWithDigest({ name }: RegistryImage, digest: Digest): string {
  return formatImageName({ ...name, digest });
}

/** Fetches the root manifest now, and everything else on demand. @throws {CliError} */
export async function readFromRegistry(
  { client, repo, reference }: RegistryImage,
  signal: AbortSignal,
  purpose: "pull" | "inspect" = "pull",
): Promise<ImageReader> {
  const root = await client.manifest(repo, reference, signal, purpose);
  // Cache manifests: a copy walks the image twice, and some registries rate-limit manifest reads.
  const manifests = new Map<Digest, Promise<ManifestContent>>();
  return readerOf(
    { client, repo },
    root,
    async ({ digest }, readSignal) =>
      await manifests.getOrInsertComputed(
        digest,
        async () => await client.manifest(repo, byDigest(digest), readSignal, purpose),
      ),
  );
}

export function readerOf(
  { client, repo }: Repository,
  root: ManifestContent,
  manifest: ImageReader["manifest"],
): ImageReader {
  return {
    root,
    manifest,
    blob: (descriptor, readSignal, onResume) => client.blob(repo, descriptor, readSignal, { onResume }),
    hasFreshChunks: true,
    has: async ({ digest, mediaType }, readSignal) =>
      isManifestMediaType(mediaType)
        ? (await client.find(repo, byDigest(digest), readSignal, "read")) !== undefined
        : await client.hasBlob(repo, digest, readSignal),
    // Check for a blob first, because some registries fail a manifest request for a layer's digest.
    holdsAsManifest: async ({ digest }, readSignal) =>
      (client.isMeridian || !(await client.hasBlob(repo, digest, readSignal))) &&
      (await client.find(repo, byDigest(digest), readSignal, "read")) !== undefined,
    close: async () => await Promise.resolve(),
  };
}

/** For an attachment, `beforeTag` is the tag that its image is to get. */
export function writeToRegistry(
  { client, name, reference }: Pick<RegistryImage, "client" | "name" | "reference">,
  beforeTag?: Tag,
  importMode?: ImportMode,
): ImageWriter {
  const { repo, tag } = name;
  const intendedTag = tag === undefined || isCosignTag(tag) ? beforeTag : tag;
  return {
    putBlob: async (offer, signal) => await client.putBlob(repo, offer, undefined, signal),
    putManifest: async (content, signal) =>
      await putManifest({ client, repo }, byDigest(content.digest), { ...content, beforeTag }, signal),
    intendedTag,
    name: async (root, signal) => {
      if (reference.kind === "digest" && reference.digest !== root.digest) throw digestMismatchError(name, root.digest);
      const content = { ...root, beforeTag: intendedTag, importMode };
      await putManifest({ client, repo }, tag === undefined ? reference : byTag(tag), content, signal);
    },
    discard: async () => await Promise.resolve(),
  };
}

export function attachmentsInRegistry({ client, repo }: Repository, signal: AbortSignal): AttachmentStore {
  return {
    name: `${client.host}/${repo}`,
    find: async ({ digest, tag }) =>
      await ignoreErrors(
        [EXIT.notFound],
        client.manifest(repo, tag === undefined ? byDigest(digest) : byTag(tag), signal),
      ),
    writerFor: (ref, beforeTag) => writeToRegistry(imageIn({ client, repo }, ref), beforeTag),
  };
}

/** The `registry` of the result keeps an `http://` or `https://`. */
function parseName(text: string): ImageName {
  try {
    const [, origin, path] = WITH_URL.exec(text) ?? [];
    if (origin === undefined) return parseImageName(text.replace(/^docker:\/\//i, ""));
    return { ...parseImageName(`${ANY_HOST}/${path}`), registry: origin };
  } catch (cause) {
    if (!(cause instanceof ImageNameError)) throw cause;
    throw new CliError({
      exitCode: EXIT.usage,
      what: cause.message,
      hint: "write HOST:PORT/NAME:TAG, such as 127.0.0.1:5001/hello:v1",
      cause,
    });
  }
}

function digestMismatchError(name: ImageName, actual: Digest): CliError {
  return new CliError({
    exitCode: EXIT.conflict,
    what: `the image has the digest ${actual}, not the one you gave`,
    where: formatImageName(name),
    hint: "leave the digest out, or check that it is the image you mean",
  });
}
