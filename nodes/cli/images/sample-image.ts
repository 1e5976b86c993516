/**
 * Generates an image, for trying a registry without Docker: an index of two platforms, each with a config and one small
 * layer. If a size is given, both share another layer with a file of that size. The name and the size determine every
 * byte: the same sample has the same digests everywhere and at any time.
 */
import { createCipheriv, hash } from "node:crypto";
import { invariant } from "../../../shared/invariant.ts";
import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import { type Digest, digestFromHex, digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_CONFIG, OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import type { ManifestContent } from "../../platform/registry-client/content.ts";
import type { ImageReader } from "./image.ts";
import { BLOCK_BYTES, checksumOf } from "./tar.ts";
import { hashStream } from "./verify-stream.ts";

export const SAMPLE_BYTES_MAX = 4 * 1024 * 1024 * 1024;
const LAYER_TYPE = "application/vnd.oci.image.layer.v1.tar";
const EPOCH = "1970-01-01T00:00:00Z";
const PLATFORMS = [
  { os: "linux", architecture: "amd64" },
  { os: "linux", architecture: "arm64" },
] as const;
const CHUNK_BYTES = 256 * 1024;

type Blob = { readonly size: number; readonly open: () => AsyncIterable<Uint8Array> };
type StoredPart = { readonly mediaType: string; readonly digest: Digest; readonly size: number };

/** `paddingBytes` is the size of the shared layer's file; 0 leaves the layer out. */
export async function sampleImage(name: string, paddingBytes = 0): Promise<ImageReader> {
  invariant(paddingBytes >= 0 && paddingBytes <= SAMPLE_BYTES_MAX, "a sample's size is bounded");
  const sample = new Sample();
  const shared =
    paddingBytes === 0
      ? []
      : [await sample.addLayer("padding.bin", paddingBytes, () => pseudorandomBytes(name, paddingBytes))];
  const entries = [];
  for (const platform of PLATFORMS) {
    const text = Buffer.from(`Hello from ${name} on ${platform.os}/${platform.architecture}.\n`);
    const layers = [await sample.addLayer("hello.txt", text.length, () => singleChunk(text)), ...shared];
    const config = sample.addConfig(name, platform, layers);
    const manifest = { schemaVersion: 2, mediaType: OCI_IMAGE_MANIFEST, config, layers };
    entries.push({ ...sample.addManifest(OCI_IMAGE_MANIFEST, manifest), platform });
  }
  const index = { schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests: entries };
  return sample.read(sample.addManifest(OCI_IMAGE_INDEX, index).digest);
}

class Sample {
  readonly #blobs = new Map<string, Blob>();
  readonly #manifests = new Map<string, ManifestContent>();

  async addLayer(path: string, size: number, open: () => AsyncIterable<Uint8Array>): Promise<StoredPart> {
    const header = tarHeader(path, size);
    // Zeros up to the next block, and the two empty blocks that end an archive.
    const tail = Buffer.alloc((Math.ceil(size / BLOCK_BYTES) + 2) * BLOCK_BYTES - size);
    const blob = { size: header.length + size + tail.length, open: () => concatChunks(header, open(), tail) };
    const digest = digestFromHex("sha256", await hashStream(blob.open()));
    this.#blobs.set(digest, blob);
    return { mediaType: LAYER_TYPE, digest, size: blob.size };
  }

  addConfig(
    name: string,
    platform: { readonly os: string; readonly architecture: string },
    layers: readonly StoredPart[],
  ): StoredPart {
    const bytes = encode({
      created: EPOCH,
      ...platform,
      config: { Cmd: ["/hello"], Labels: { "org.opencontainers.image.title": name } },
      // Nothing is compressed, so a layer's digest is that of its contents.
      rootfs: { type: "layers", diff_ids: layers.map(({ digest }) => digest) },
      history: layers.map(() => ({ created: EPOCH, created_by: `meridian sample ${name}` })),
    });
    const digest = digestOf(bytes);
    this.#blobs.set(digest, { size: bytes.length, open: () => singleChunk(bytes) });
    return { mediaType: OCI_IMAGE_CONFIG, digest, size: bytes.length };
  }

  addManifest(mediaType: string, document: unknown): StoredPart {
    const bytes = encode(document);
    const digest = digestOf(bytes);
    this.#manifests.set(digest, { digest, mediaType, bytes });
    return { mediaType, digest, size: bytes.length };
  }

  read(rootDigest: Digest): ImageReader {
    return {
      root: this.#manifestOf(rootDigest),
      manifest: async ({ digest }) => await Promise.resolve(this.#manifestOf(digest)),
      blob: (descriptor) => this.#blobOf(descriptor).open(),
      close: async () => await Promise.resolve(),
    };
  }

  #manifestOf(digest: Digest): ManifestContent {
    const manifest = this.#manifests.get(digest);
    invariant(manifest !== undefined, "a sample holds every manifest it names");
    return manifest;
  }

  #blobOf({ digest }: SupportedDescriptor): Blob {
    const blob = this.#blobs.get(digest);
    invariant(blob !== undefined, "a sample holds every blob it names");
    return blob;
  }
}

/** Only for short names and sizes under 8 GiB. tar-stream pads numbers differently, which would change the digests. */
export function tarHeader(path: string, size: number): Buffer {
  const block = Buffer.alloc(BLOCK_BYTES);
  const [rootId, octalSize] = ["0000000", size.toString(8).padStart(11, "0")];
  block.write(path);
  // Mode, owner, group, size and time.
  block.write(["0000644", rootId, rootId, octalSize, "00000000000"].join("\0"), 100);
  block.write("0", 156);
  block.write("ustar\x0000", 257);
  block.write("0000000\x000000000", 329);
  block.write(`${checksumOf(block).toString(8).padStart(6, "0")}\0 `, 148);
  return block;
}

function encode(document: unknown): Uint8Array {
  return Buffer.from(JSON.stringify(document));
}

async function* singleChunk(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield await Promise.resolve(bytes);
}

async function* concatChunks(
  head: Uint8Array,
  body: AsyncIterable<Uint8Array>,
  tail: Uint8Array,
): AsyncGenerator<Uint8Array> {
  yield head;
  yield* body;
  yield tail;
}

/** Yields encrypted zeros, which can't be compressed or deduplicated and are always the same for one name. */
async function* pseudorandomBytes(name: string, size: number): AsyncGenerator<Uint8Array> {
  const key = hash("sha256", name, "buffer").subarray(0, 16);
  const cipher = createCipheriv("aes-128-ctr", key, Buffer.alloc(16));
  const zeros = Buffer.alloc(CHUNK_BYTES);
  for (let left = size; left > 0; left -= CHUNK_BYTES) {
    yield await Promise.resolve(cipher.update(zeros.subarray(0, Math.min(left, CHUNK_BYTES))));
  }
}
