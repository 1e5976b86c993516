/** Classifies a manifest by its media types. A pusher can forge those, so gates also inspect the content. */
import { JsonOutline } from "../encoding/json-outline.ts";
import type { Descriptor } from "../oci/descriptor.ts";
import { digestOf } from "../oci/digest.ts";
import type { ImageManifest, Manifest } from "../oci/manifest.ts";
import { DOCKER_MANIFEST, isImageConfigMediaType, OCTET_STREAM } from "../oci/media-types.ts";
import { unlessInvalid } from "../unless.ts";
import { isSignatureType } from "./cosign.ts";

export const CYCLONEDX = "application/vnd.cyclonedx+json";
export const TRIVY_REPORT = "application/vnd.aquasec.trivy.report+json";
/** The config of most artifacts, and of their signatures too. */
export const EMPTY_JSON = digestOf(Buffer.from("{}"));

const ATTACHMENT_TYPES = new Set([
  CYCLONEDX,
  TRIVY_REPORT,
  "application/vnd.cyclonedx+xml",
  "application/spdx+json",
  "text/spdx",
  "text/spdx+json",
  "application/vnd.syft+json",
  "application/sarif+json",
  "application/vnd.in-toto+json",
  "application/vnd.dsse.envelope.v1+json",
  "application/jose+json",
  "application/cose",
]);
/** Early clients labelled the config of an image like this, so a runtime may still run it. */
const UNTYPED_CONFIG_TYPES = new Set([OCTET_STREAM, "application/json", "text/html", ""]);
const FILESYSTEM_LAYER = /^application\/vnd\.(?:oci|docker)\.image/i;

/** `attachment`: a signature, SBOM, attestation or report. `artifact`: a chart, or anything else that no runtime runs. */
export type ContentKind = "image" | "index" | "attachment" | "artifact";

export function contentKindOf(manifest: Manifest | undefined): ContentKind {
  if (manifest?.kind === "index") return "index";
  if (manifest?.kind !== "image") return "artifact";
  const types = manifest.layers.map(({ mediaType }) => mediaType);
  if (types.length > 0 && types.every((type) => isSignatureType(type) || ATTACHMENT_TYPES.has(type))) {
    return "attachment";
  }
  const config = manifest.config.mediaType;
  const isUntypedImage = hasUntypedConfig(manifest) && manifest.layers.some(isFilesystemLayer);
  return isImageConfigMediaType(config) || isUntypedImage ? "image" : "artifact";
}

export function hasUntypedConfig({ config }: ImageManifest): boolean {
  return UNTYPED_CONFIG_TYPES.has(config.mediaType);
}

export function isFilesystemLayer({ mediaType }: Descriptor): boolean {
  return FILESYSTEM_LAYER.test(mediaType);
}

/** Docker's format is for images only, so runtimes need not look at the type of its config. */
export function claimsImageConfig({ mediaType, config }: ImageManifest): boolean {
  return mediaType === DOCKER_MANIFEST || isImageConfigMediaType(config.mediaType);
}

/** Whether the types declare a Docker AI model, which has a `rootfs` like an image. Source: docker/model-runner. */
export function claimsModel(manifest: ImageManifest): boolean {
  const isModelConfig = manifest.config.mediaType.startsWith("application/vnd.docker.ai.model.config.");
  return isModelConfig && !claimsImageConfig(manifest) && !manifest.layers.some(isFilesystemLayer);
}

/** False if the manifest alone rules out an image, as when the config has the digest of `{}`. */
export function mayBeImage(manifest: Manifest | undefined): boolean {
  if (manifest?.kind !== "image") return false;
  return manifest.config.digest !== EMPTY_JSON || claimsImageConfig(manifest) || contentKindOf(manifest) === "image";
}

export function hasRootFilesystem(config: Uint8Array): boolean {
  return mayHaveField(config, /^rootfs$/iu);
}

/**
 * Whether the config's `diff_ids` name anything but these uncompressed layers. A runtime that has the named layers
 * cached would run them without a download.
 */
export function listsOtherLayers(config: Uint8Array, layers: readonly Descriptor[]): boolean {
  const own = new Set(["", ...layers.map(({ digest }) => `"${digest}"`)]);
  return diffIdListsIn(config).some((ids) => ids.some((id) => !own.has(id)));
}

/** Whether every `diff_ids` list in the config is exactly these uncompressed layers. */
export function listsExactly(config: Uint8Array, layers: readonly Descriptor[]): boolean {
  const own = layers.map(({ digest }) => `"${digest}"`).join();
  const lists = diffIdListsIn(config);
  return lists.length > 0 && lists.every((ids) => ids.join() === own);
}

/** The text is searched, because Go merges repeated fields where `JSON.parse` keeps the last. IDs keep their quotes. */
function diffIdListsIn(config: Uint8Array): readonly (readonly string[])[] {
  return new TextDecoder()
    .decode(config)
    .replaceAll(/\\u([\da-f]{4})/gi, (_, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16)))
    .matchAll(/"diff_ids"\s*:\s*\[([^\]]*)/giu)
    .map(([, ids = ""]) => ids.split(",").map((id) => id.trim()))
    .toArray();
}

/** A runtime may infer the type of an unknown manifest from its fields, or from a parent index. */
export function hasImageFields(manifest: Uint8Array): boolean {
  return mayHaveField(manifest, /^(?:layers|fsLayers|manifests)$/iu);
}

/** Go matches field names by Unicode case folding, and its stream decoder ignores what follows an object. */
function mayHaveField(json: Uint8Array, name: RegExp): boolean {
  const outline = new JsonOutline();
  const object = unlessInvalid(() => {
    outline.write(json);
    return outline.end();
  });
  if (object === undefined) return new TextDecoder().decode(json).trimStart().startsWith("{");
  return Object.keys(object).some((key) => name.test(key));
}
