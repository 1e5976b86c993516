/** Pulls an image's manifests through the upstream cache, so that the cluster fetches them and marks them as used. */
import { INDEX_DEPTH_MAX } from "../../../../shared/limits.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { ImageName } from "../../../../shared/oci/image-name.ts";
import type { HttpSender } from "../../../platform/registry-client/client.ts";
import { RegistryClient } from "../../../platform/registry-client/registry-client.ts";
import type { ImageReader } from "../../images/image.ts";
import { forPlatform } from "../../images/platform.ts";
import { manifestIn } from "../../images/transfer.ts";
import { imageIn, readFromRegistry } from "../../remote/registry-image.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";

export const ALL_PLATFORMS = "all";
/** BuildKit's link from an attestation to its image. Docker pulls the two together. */
const SUBJECT_ANNOTATION = "vnd.docker.reference.digest";
const STALE_WARNING = /served from the cache[^"]*/;

export type FetchOptions = {
  readonly base: URL;
  readonly http: HttpSender;
  readonly platforms: readonly string[];
  readonly isRefresh: boolean;
};

export type FetchedImage = {
  readonly digest: Digest;
  /** Digests of the single-platform image manifests. */
  readonly images: ReadonlySet<Digest>;
  /** Digests of all manifests that were read, including OCI indexes. */
  readonly manifests: ReadonlySet<Digest>;
  /** Set if the tag was served from the cache without revalidation at the upstream. */
  readonly staleWarning: string | undefined;
};

export async function fetchPlatforms(
  name: ImageName,
  { base, http, platforms, isRefresh }: FetchOptions,
  signal: AbortSignal,
): Promise<FetchedImage> {
  let staleWarning: string | undefined;
  const send: HttpSender["send"] = async (request, callSignal) => {
    const headers = { ...request.headers, ...(isRefresh ? { "cache-control": "no-cache" } : {}) };
    const response = await http.send({ ...request, headers }, callSignal);
    staleWarning ??= STALE_WARNING.exec(response.header("warning") ?? "")?.[0];
    return response;
  };
  const client = new RegistryClient(base, { mayResume: true, send }, { explainsMisses: false });
  if (isRefresh) client.intendPush(name.repo);
  const source = await readFromRegistry(imageIn({ client, repo: name.repo }, name), signal);
  const manifests = new Set([source.root.digest]);
  const manifest: ImageReader["manifest"] = async (descriptor, callSignal) => {
    manifests.add(descriptor.digest);
    return await source.manifest(descriptor, callSignal);
  };
  const reader = { ...source, manifest };

  const images = new Set<Digest>();
  for (const platform of platforms) {
    const chosen = platform === ALL_PLATFORMS ? reader : await forPlatform(reader, platform, signal);
    for await (const digest of imagesIn(chosen, 0, signal)) images.add(digest);
  }
  const wanted: ReadonlySet<string | undefined> = new Set(images);
  for (const child of manifestIn(reader.root).children) {
    if (wanted.has(child.annotations?.[SUBJECT_ANNOTATION])) images.add((await reader.manifest(child, signal)).digest);
  }
  return { digest: reader.root.digest, images, manifests, staleWarning };
}

async function* imagesIn(reader: ImageReader, depth: number, signal: AbortSignal): AsyncGenerator<Digest> {
  const { children } = manifestIn(reader.root);
  if (children.length === 0) yield reader.root.digest;
  if (depth > INDEX_DEPTH_MAX) {
    const what = `its indexes are nested more than ${INDEX_DEPTH_MAX} deep`;
    throw new CliError({
      exitCode: EXIT.failed,
      what,
      where: reader.root.digest,
      hint: "name an inner one by its digest",
    });
  }
  for (const child of children) {
    yield* imagesIn({ ...reader, root: await reader.manifest(child, signal) }, depth + 1, signal);
  }
}
