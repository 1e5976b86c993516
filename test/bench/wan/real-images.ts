/** Images of noise with the compressed layer sizes of public ones, for linux/amd64. */
import { randomUUID } from "node:crypto";
import { OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { type Address, expectStatus, requestHead } from "../harness/exchange.ts";
import { type Blob, digestOf, type Pushable, pushAll, uniqueBlob, uniqueManifest } from "../pushes.ts";
import { type Image, pushLikeDocker } from "./images.ts";

const PLATFORM = { os: "linux", architecture: "amd64" };

export type ImageSizes = {
  readonly name: string;
  /** Whether the tag names an index, which costs the client one more request. */
  readonly hasIndex: boolean;
  /** An estimate, except for the chart. */
  readonly configBytes: number;
  readonly layerBytes: readonly number[];
  /** How many of the first layers an update keeps. Without it, the image has no update. */
  readonly keptLayers?: number;
};

export const REAL_IMAGES: readonly ImageSizes[] = [
  // Bitnami's Helm chart nginx 15.0.2. Source: its manifest in TestGetManifestFallbackProxy of github.com/ximager/ximager.
  { name: "chart", hasIndex: false, configBytes: 800, layerBytes: [37_869] },
  // alpine:3.24.4, built on 2026-11-05.
  // Source: github.com/docker-library/repo-info at 00bc7a46, repos/alpine/remote/3.24.4.md.
  { name: "alpine", hasIndex: true, configBytes: 600, layerBytes: [3_853_673] },
  // ghcr.io/github/github-mcp-server@sha256:0c720d3b, a Go program on distroless.
  // Source: github.com/dcermak/skiff, features/layers.feature.
  {
    name: "distroless",
    hasIndex: true,
    configBytes: 3_000,
    layerBytes: [
      104_226, 13_356, 547_593, 31_240, 67, 188, 123, 168, 93, 385, 321, 131_927, 5_830_214, 2_827_225, 96, 4_827_257,
    ],
    keptLayers: 15,
  },
  // python:slim (3.15.0), built on 2026-10-16. Source: repo-info at 019eed5d, repos/python/remote/slim.md.
  {
    name: "python",
    hasIndex: true,
    configBytes: 5_000,
    layerBytes: [29_843_350, 1_294_100, 13_211_978, 249],
    keptLayers: 1,
  },
  // nginx:latest (1.31.3), built on 2026-07-15. Source: repo-info at 07d85259, repos/nginx/remote/latest.md.
  {
    name: "nginx",
    hasIndex: true,
    configBytes: 9_000,
    layerBytes: [29_780_905, 33_325_076, 626, 955, 403, 1_210, 1_397],
  },
  // postgres:latest (18.6), built on 2026-09-19. Source: repo-info at 0b63eeca, repos/postgres/remote/latest.md.
  {
    name: "postgres",
    hasIndex: true,
    configBytes: 10_000,
    layerBytes: [
      29_830_418, 1_167, 6_443_022, 1_256_766, 8_203_833, 1_311_722, 116, 3_138, 115_397_538, 19_418, 128, 6_108, 186,
    ],
  },
];

export type Release = {
  /** The image's name in the results. */
  readonly name: string;
  readonly tag: string;
  /** Its manifest lists every layer, but `layers` has only those that the release before lacks. */
  readonly image: Image;
  readonly index: Pushable | undefined;
};

/** Returns a new image, followed by its update if it has one. */
export function releasesOf(sizes: ImageSizes, repository: string): readonly Release[] {
  const { name, hasIndex, configBytes, layerBytes, keptLayers } = sizes;
  const release = (label: string, kept: readonly Blob[]): Release => {
    const layers = layerBytes.slice(kept.length).map((size) => uniqueBlob(size));
    const config = configOf(configBytes);
    const { tag, bytes } = uniqueManifest(config, ...kept, ...layers);
    const image = { repository, config, layers, bytes, tag: hasIndex ? digestOf(bytes) : tag };
    return { name: label, tag, image, index: hasIndex ? { tag, bytes: indexOf(bytes) } : undefined };
  };
  const first = release(name, []);
  if (keptLayers === undefined) return [first];
  return [first, release(`${name} update`, first.image.layers.slice(0, keptLayers))];
}

export async function pushRelease(address: Address, { image, index }: Release): Promise<void> {
  await pushLikeDocker(address, image);
  if (index === undefined) return;
  const headers = { "Content-Type": OCI_IMAGE_INDEX, "Content-Length": String(index.bytes.length) };
  const head = requestHead("PUT", `/v2/${image.repository}/manifests/${index.tag}`, headers);
  await pushAll(address, 1, [async (exchange) => expectStatus(await exchange.ask([head, index.bytes]), 201)]);
}

function configOf(size: number): Blob {
  const bytes = Buffer.from(JSON.stringify({ ...PLATFORM, author: randomUUID() }).padEnd(size));
  return { digest: digestOf(bytes), parts: [bytes], size: bytes.length };
}

function indexOf(manifest: Uint8Array): Uint8Array {
  const entry = {
    mediaType: OCI_IMAGE_MANIFEST,
    digest: digestOf(manifest),
    size: manifest.length,
    platform: PLATFORM,
  };
  return Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests: [entry] }));
}
