import type { Version } from "../../../shared/crdt/register.ts";
import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";

export type ManifestDetail = { readonly tag?: string; readonly digest?: Digest };

/**
 * Returns the 503 for a manifest whose metadata has replicated here while no node with its bytes is reachable.
 * `version` is the write of its tag or link, whose author is reported as the holder.
 */
export function manifestUnavailable(manifest: ManifestDetail, version: Version): RegistryError {
  const { node, region } = version.author;
  const detail = { ...manifest, holders: [{ node, region }] };
  return new RegistryError("UNAVAILABLE", detail, { retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS });
}
