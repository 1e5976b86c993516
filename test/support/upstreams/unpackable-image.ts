import { gzipSync } from "node:zlib";
import { type Content, content, descriptorOf, digestOf, image, noise } from "../fixtures/oci-fixtures.ts";
import { tarOf } from "../fixtures/tar-archive.ts";

export const ARCHITECTURE = process.arch === "x64" ? "amd64" : process.arch;

type PlatformImage = {
  readonly manifest: Content;
  readonly entry: ReturnType<typeof descriptorOf>;
  readonly blobs: readonly Content[];
};

/** Returns an image that a runtime can unpack, and its entry for an index. Its content follows from `name`. */
export function imageFor(name: string, architecture: string, layerSizes = [100, 2_000_000]): PlatformImage {
  const tars = layerSizes.map((size) => tarOf([{ name: `${size}`, bytes: noise(size, name + architecture) }]));
  const layers = tars.map((tar) => content(gzipSync(tar), "application/vnd.oci.image.layer.v1.tar+gzip"));
  const platform = { os: "linux", architecture };
  const rootfs = { type: "layers", diff_ids: tars.map((tar) => digestOf(tar)) };
  const config = content(JSON.stringify({ ...platform, rootfs }), "application/vnd.oci.image.config.v1+json");
  const manifest = image({ config, layers });
  return { manifest, entry: { ...descriptorOf(manifest), platform }, blobs: [config, ...layers] };
}
