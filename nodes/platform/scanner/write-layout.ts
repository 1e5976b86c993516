import { existsSync } from "node:fs";
import { mkdir, rename, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";

import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_CONFIG, OCI_IMAGE_MANIFEST, OCI_LAYER_TAR_GZIP } from "../../../shared/oci/media-types.ts";
import type { ScannedImage } from "../../ports/scanner.ts";

/** Writes a throwaway OCI layout with one image. Nothing is synced. */
export async function writeLayout(directory: string, { manifest, blobs, read }: ScannedImage): Promise<void> {
  for (const blob of blobs) await writeBlob(directory, blob, read(blob));
  await writeManifest(directory, manifest.mediaType, manifest.bytes);
  await writeFile(join(directory, "oci-layout"), JSON.stringify({ imageLayoutVersion: "1.0.0" }));
}

/** Rewrites the layout's image to have only these layers. Trivy detects compression, and verifies no `diff_ids`. */
export async function rewriteWithLayers(directory: string, layers: ScannedImage["layers"]): Promise<void> {
  const rootfs = { type: "layers", diff_ids: layers.map(({ digest }) => trivyLayerId(digest)) };
  const config = Buffer.from(JSON.stringify({ rootfs }));
  await writeBlob(directory, digestOf(config), config);
  for (const { digest } of layers) {
    const target = pathOf(directory, trivyLayerId(digest));
    if (!existsSync(target)) await rename(pathOf(directory, digest), target);
  }
  const manifest = {
    schemaVersion: 2,
    config: { mediaType: OCI_IMAGE_CONFIG, digest: digestOf(config), size: config.length },
    layers: layers.map(({ digest, size }) => ({ mediaType: OCI_LAYER_TAR_GZIP, digest: trivyLayerId(digest), size })),
  };
  await writeManifest(directory, OCI_IMAGE_MANIFEST, Buffer.from(JSON.stringify(manifest)));
}

/** Returns a layer's ID for Trivy, which knows only SHA-256. A SHA-512 digest is truncated, and cannot collide. */
export function trivyLayerId(digest: string): string {
  return digest.replace(/^sha512:(.{64}).*/, "sha256:$1");
}

function pathOf(directory: string, digest: string): string {
  return join(directory, "blobs", ...digest.split(":"));
}

async function writeManifest(directory: string, mediaType: string, bytes: Uint8Array): Promise<void> {
  const digest = digestOf(bytes);
  await writeBlob(directory, digest, bytes);
  const index = { schemaVersion: 2, manifests: [{ mediaType, digest, size: bytes.length }] };
  await writeFile(join(directory, "index.json"), JSON.stringify(index));
}

async function writeBlob(
  directory: string,
  name: Digest,
  content: Uint8Array | AsyncIterable<Uint8Array>,
): Promise<void> {
  const path = pathOf(directory, name);
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, content);
}
