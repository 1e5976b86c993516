import { MANIFEST_BYTES_MAX } from "../limits.ts";
import { isSupported, type SupportedDescriptor } from "./descriptor.ts";
import type { Manifest } from "./manifest.ts";
import { isImageConfigMediaType } from "./media-types.ts";

/** Returns the config that names an image's platform and build date, if it is small enough to be read into memory. */
export function imageConfigOf(manifest: Manifest | undefined): SupportedDescriptor | undefined {
  if (manifest?.kind !== "image") return undefined;
  const { config } = manifest;
  const isReadable =
    isSupported(config) && isImageConfigMediaType(config.mediaType) && config.size <= MANIFEST_BYTES_MAX;
  return isReadable ? config : undefined;
}
