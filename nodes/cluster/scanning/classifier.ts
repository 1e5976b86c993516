/**
 * Decides which manifests are exempt from gates and scans. Media types, tags, subjects and annotations are the pusher's
 * choice, so they can make a manifest an image but never exempt it: that takes the bytes of its config or layers. The
 * config alone is not enough, because cosign and BuildKit give signatures and SBOMs an image config.
 */
import { LRUCache } from "lru-cache";
import { InvariantError } from "../../../shared/invariant.ts";
import { type Descriptor, isExternal, isSupported } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { ImageManifest } from "../../../shared/oci/manifest.ts";
import { type BlobFormat, formatOf } from "../../../shared/security/blob-format.ts";
import { buildCacheOf } from "../../../shared/security/build-cache.ts";
import {
  claimsImageConfig,
  claimsModel,
  EMPTY_JSON,
  hasRootFilesystem,
  hasUntypedConfig,
  isFilesystemLayer,
  listsExactly,
  listsOtherLayers,
  mayBeImage,
} from "../../../shared/security/content-kind.ts";
import type { BlobContent } from "./blob-content.ts";
import type { ManifestWithKind, ScanReader } from "./scan-reader.ts";

const CONFIG_BYTES_MAX = 4 * 1024 * 1024;
const LRU_OPTIONS = { maxSize: 50_000, sizeCalculation: () => 1 };

type Source = { readonly images: ScanReader; readonly signal: AbortSignal };

/** A blob that is needed to classify the manifest cannot be read now. */
export class UnclassifiedError extends Error {}

export class Classifier {
  readonly #content: BlobContent;
  readonly #formats = new LRUCache<string, BlobFormat>(LRU_OPTIONS);
  readonly #buildCacheConfigs = new LRUCache<string, true>(LRU_OPTIONS);

  constructor(content: BlobContent) {
    this.#content = content;
  }

  /** Reports whether a runtime may be able to run the manifest. @throws {UnclassifiedError} */
  async isImage(source: Source, { digest, kind, manifest }: ManifestWithKind): Promise<boolean> {
    if (kind === "image") return true;
    if (manifest?.kind !== "image" || !mayBeImage(manifest)) return false;
    const { result, isNoImage } = (await source.images.ownVerdict(digest)) ?? {};
    // Check for an ML model before trusting a scan result, because earlier releases scan models as images.
    if (isNoImage !== true && (await this.#isModel(source, manifest))) return false;
    if (result !== undefined || isNoImage === true) return result !== undefined;

    const claimsImage = claimsImageConfig(manifest);
    if (!claimsImage && !(await this.#configMayMatch(source, manifest.config, hasRootFilesystem))) return false;
    if (await this.#hasUnpackableLayer(source, manifest.layers, claimsImage)) return true;
    if (!claimsImage && kind !== "attachment" && !hasUntypedConfig(manifest)) return false;
    return await this.#configMayMatch(source, manifest.config, (bytes) => listsOtherLayers(bytes, manifest.layers));
  }

  /** Whether it claims to be an attachment, and all its blobs are text or COSE. @throws {UnclassifiedError} */
  async isAttachment(source: Source, leaf: ManifestWithKind): Promise<boolean> {
    const { kind, manifest } = leaf;
    if (kind !== "attachment" || manifest?.kind !== "image" || (await this.isImage(source, leaf))) return false;
    for (const part of [manifest.config, ...manifest.layers]) {
      if (!["text", "cose"].includes(await this.#formatOf(source, part))) return false;
    }
    return true;
  }

  /** Whether it claims to be a BuildKit cache, and has no runnable config. @throws {UnclassifiedError} */
  async isBuildCache(source: Source, { manifest }: ManifestWithKind): Promise<boolean> {
    const cache = buildCacheOf(manifest);
    if (cache === undefined) return false;
    // Cached, because the pull of each layer checks all earlier build caches that share it.
    const key = `${source.images.repo}@${cache.config.digest}`;
    if (this.#buildCacheConfigs.has(key) && !isExternal(cache.config)) return true;
    if (await this.#configMayMatch(source, cache.config, hasRootFilesystem)) return false;
    this.#buildCacheConfigs.set(key, true);
    return true;
  }

  /** An ML model cannot run: a runtime must unpack every layer that the config lists, and fails at the weights. */
  async #isModel(source: Source, manifest: ImageManifest): Promise<boolean> {
    const { config, layers } = manifest;
    if (!claimsModel(manifest) || config.digest === EMPTY_JSON || layers.some(isExternal)) return false;
    if (await this.#configMayMatch(source, config, (bytes) => !listsExactly(bytes, layers))) return false;
    for (const layer of layers) if ((await this.#formatOf(source, layer)) === "weights") return true;
    return false;
  }

  async #hasUnpackableLayer(source: Source, layers: readonly Descriptor[], claimsImage: boolean): Promise<boolean> {
    for (const layer of layers) {
      const format = isFilesystemLayer(layer) ? "archive" : await this.#formatOf(source, layer);
      // Some artifacts, such as models, have a `rootfs` of plain binary files.
      if (claimsImage ? format !== "text" : format === "archive") return true;
    }
    return false;
  }

  async #configMayMatch(
    { images, signal }: Source,
    config: Descriptor,
    matches: (bytes: Uint8Array) => boolean,
  ): Promise<boolean> {
    if (config.digest === EMPTY_JSON) return false;
    if (isExternal(config) || !isSupported(config)) return true;
    try {
      return matches(await this.#content.bytes(images.repo, config.digest, CONFIG_BYTES_MAX, signal));
    } catch (cause) {
      if (cause instanceof RegistryError && cause.code === "SIZE_INVALID") return true;
      throw toUnclassifiedError(config.digest, cause);
    }
  }

  async #formatOf({ images: { repo }, signal }: Source, part: Descriptor): Promise<BlobFormat> {
    if (part.digest === EMPTY_JSON) return "text";
    if (isExternal(part) || !isSupported(part)) return "archive";
    const key = `${repo}@${part.digest}`;
    try {
      const format =
        this.#formats.get(key) ??
        (await formatOf(this.#content.chunks(repo, part.digest, Number.POSITIVE_INFINITY, signal)));
      this.#formats.set(key, format);
      return format;
    } catch (cause) {
      throw toUnclassifiedError(part.digest, cause);
    }
  }
}

function toUnclassifiedError(blob: Digest, cause: unknown): Error {
  if (cause instanceof InvariantError) return cause;
  return new UnclassifiedError(`it may be an image, and ${blob} cannot be read: ${messageOf(cause)}`, { cause });
}
