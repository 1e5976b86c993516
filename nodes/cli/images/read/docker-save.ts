/**
 * Reads the formats of `docker save` that store no manifest: `manifest.json`, which names a config and layers by their
 * paths, and before Docker 1.10 `repositories`, which names the top of a chain of layer directories.
 *
 * The reader makes an OCI manifest over the layers exactly as they are stored. Nothing is compressed, so the same
 * archive always gets the same digest. Source: moby/docker-image-spec, "Combined Image JSON + Filesystem Changeset
 * Format".
 */
import { createHash } from "node:crypto";
import { isJsonArray, isJsonObject, type JsonObject } from "../../../../shared/encoding/json.ts";
import { type Digest, digestFromHex, digestOf } from "../../../../shared/oci/digest.ts";
import { OCI_IMAGE_CONFIG, OCI_IMAGE_MANIFEST } from "../../../../shared/oci/media-types.ts";
import type { ImageReader } from "../image.ts";
import { damagedError } from "../image-failure.ts";
import { compressionOf } from "./archive-files.ts";
import { type ImageFiles, readBytes, readJson, readJsonObject } from "./image-files.ts";
import type { ImageChoice } from "./pick-image.ts";

const LAYER_TAR = "application/vnd.oci.image.layer.v1.tar";

type Layer = { readonly name: string; readonly mediaType: string; readonly digest: Digest; readonly size: number };

/** Opening an image reads each of its layers once, to learn its digest. @throws {CliError} */
export async function listDockerSave(files: ImageFiles): Promise<readonly ImageChoice[]> {
  if (!(await files.has("manifest.json"))) return (await files.has("repositories")) ? await listLegacy(files) : [];
  const document = (await readJson(files, "manifest.json")) ?? [];
  if (!isJsonArray(document)) throw damagedError(files.path, "manifest.json is not a list");
  return document.map((image) => {
    const { Config: config, Layers: layers, RepoTags: names } = isJsonObject(image) ? image : {};
    if (typeof config !== "string") throw damagedError(files.path, "manifest.json has an image without a config");
    return { names: stringsIn(names), open: async () => await openImage(files, config, stringsIn(layers)) };
  });
}

async function openImage(files: ImageFiles, config: string, layerNames: readonly string[]): Promise<ImageReader> {
  const { rootfs } = await readJsonObject(files, config);
  const diffIds = stringsIn(isJsonObject(rootfs) ? rootfs["diff_ids"] : undefined);
  if (diffIds.length !== layerNames.length) {
    throw damagedError(files.path, `the config lists ${diffIds.length} layers, manifest.json ${layerNames.length}`);
  }
  const layers = await Array.fromAsync(layerNames, async (name) => await describeLayer(files, name));
  const mismatched = layers.find(({ mediaType, digest }, at) => mediaType === LAYER_TAR && digest !== diffIds[at]);
  if (mismatched !== undefined) {
    throw damagedError(files.path, `the layer ${mismatched.name} does not match its digest in the config`);
  }
  return readerOf(files, await readBytes(files, config), layers);
}

async function listLegacy(files: ImageFiles): Promise<readonly ImageChoice[]> {
  const namesByTop = new Map<string, string[]>();
  for (const [repo, tags] of Object.entries(await readJsonObject(files, "repositories"))) {
    for (const [tag, top] of Object.entries(isJsonObject(tags) ? tags : {})) {
      namesByTop.getOrInsert(String(top), []).push(`${repo}:${tag}`);
    }
  }
  return [...namesByTop].map(([top, names]) => ({ names, open: async () => await openLegacy(files, top) }));
}

async function openLegacy(files: ImageFiles, top: string): Promise<ImageReader> {
  const chain = new Map<string, JsonObject>();
  for (let id: unknown = top; typeof id === "string" && id !== ""; id = chain.get(id)?.["parent"]) {
    if (chain.has(id)) throw damagedError(files.path, `the layer ${id} is its own ancestor`);
    chain.set(id, await readJsonObject(files, `${id}/json`));
  }
  const layers = await Array.fromAsync(
    [...chain.keys()].toReversed(),
    async (id) => await describeLayer(files, `${id}/layer.tar`),
  );
  if (layers.some(({ mediaType }) => mediaType !== LAYER_TAR)) {
    throw damagedError(files.path, "a layer.tar is compressed");
  }
  const { created, author, architecture = "amd64", os = "linux", config } = chain.get(top) ?? {};
  const rootfs = { type: "layers", diff_ids: layers.map(({ digest }) => digest) };
  return readerOf(files, Buffer.from(JSON.stringify({ created, author, architecture, os, config, rootfs })), layers);
}

function readerOf(files: ImageFiles, configBytes: Uint8Array, stored: readonly Layer[]): ImageReader {
  const config = { mediaType: OCI_IMAGE_CONFIG, digest: digestOf(configBytes), size: configBytes.length };
  const layers = stored.map(({ mediaType, digest, size }) => ({ mediaType, digest, size }));
  const bytes = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_MANIFEST, config, layers }));
  const root = { digest: digestOf(bytes), mediaType: OCI_IMAGE_MANIFEST, bytes };
  return {
    root,
    manifest: async () => await Promise.resolve(root),
    async *blob(descriptor) {
      const layer = stored.find(({ digest }) => digest === descriptor.digest);
      yield* layer === undefined ? [configBytes] : (await files.open(layer.name)).read();
    },
    close: files.close,
  };
}

async function describeLayer(files: ImageFiles, name: string): Promise<Layer> {
  const { size, read } = await files.open(name);
  const hash = createHash("sha256");
  let start: Uint8Array | undefined;
  for await (const chunk of read()) {
    start ??= chunk;
    hash.update(chunk);
  }
  const compression = start === undefined ? undefined : compressionOf(start);
  const mediaType = compression === "gzip" || compression === "zstd" ? `${LAYER_TAR}+${compression}` : LAYER_TAR;
  return { name, mediaType, digest: digestFromHex("sha256", hash.digest("hex")), size };
}

/** Go writes an empty list as `null`. */
function stringsIn(list: unknown): readonly string[] {
  return isJsonArray(list) ? list.map(String) : [];
}
