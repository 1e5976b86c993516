import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";

import { algorithmOf, type Digest, digestOf, hexOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_CONFIG, OCI_IMAGE_MANIFEST, OCI_LAYER_TAR_GZIP } from "../../../shared/oci/media-types.ts";
import type { ScannedImage } from "../../ports/scanner.ts";

/** Writes a throwaway OCI layout with one image. Nothing is synced. */
export async function writeLayout(folder: string, { manifest, blobs, read }: ScannedImage): Promise<void> {
  for (const blob of blobs) await writeBlob(folder, blob, read(blob));
  await writeManifest(folder, manifest.mediaType, manifest.bytes);
  await writeFile(join(folder, "oci-layout"), JSON.stringify({ imageLayoutVersion: "1.0.0" }));
}

/** Replaces the layout's image by one of these layers. Trivy detects compression itself, and verifies no `diff_ids`. */
export async function listOnly(folder: string, layers: ScannedImage["layers"]): Promise<void> {
  const rootfs = { type: "layers", diff_ids: layers.map(({ digest }) => digest) };
  const config = Buffer.from(JSON.stringify({ rootfs }));
  await writeBlob(folder, digestOf(config), config);
  const manifest = {
    schemaVersion: 2,
    config: { mediaType: OCI_IMAGE_CONFIG, digest: digestOf(config), size: config.length },
    layers: layers.map(({ digest, size }) => ({ mediaType: OCI_LAYER_TAR_GZIP, digest, size })),
  };
  await writeManifest(folder, OCI_IMAGE_MANIFEST, Buffer.from(JSON.stringify(manifest)));
}

async function writeManifest(folder: string, mediaType: string, bytes: Uint8Array): Promise<void> {
  const digest = digestOf(bytes);
  await writeBlob(folder, digest, bytes);
  const index = { schemaVersion: 2, manifests: [{ mediaType, digest, size: bytes.length }] };
  await writeFile(join(folder, "index.json"), JSON.stringify(index));
}

async function writeBlob(folder: string, name: Digest, content: Uint8Array | AsyncIterable<Uint8Array>): Promise<void> {
  const parent = join(folder, "blobs", algorithmOf(name));
  await mkdir(parent, { recursive: true });
  await writeFile(join(parent, hexOf(name)), content);
}
