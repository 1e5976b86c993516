/**
 * Reconstructs a source's referrers index from the target's referrers, to save a rate-limited GET. The index itself is
 * never copied, but clients serialize it in few ways, and a matching digest proves that the source has nothing new.
 */
import type { JsonObject } from "../../../shared/encoding/json.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_INDEX } from "../../../shared/oci/media-types.ts";
import type { ManifestContent } from "../../platform/registry-client/content.ts";

/** Field orders of Meridian, image-spec's Go types, and go-containerregistry with and without annotations. */
const FIELD_ORDERS = [
  ["mediaType", "digest", "size", "artifactType", "annotations"],
  ["mediaType", "digest", "size", "annotations", "artifactType"],
  ["mediaType", "size", "digest", "annotations", "artifactType"],
  ["mediaType", "size", "digest", "artifactType"],
];
const PERMUTED_ENTRIES_MAX = 5;

/** Returns the index of `entries` that has `digest`, if it finds one. */
export function rebuildReferrersList(entries: readonly JsonObject[], digest: Digest): ManifestContent | undefined {
  for (const ordered of entries.length > PERMUTED_ENTRIES_MAX ? [entries] : permutationsOf(entries)) {
    for (const fields of FIELD_ORDERS) {
      const manifests = ordered.map((entry) => Object.fromEntries(fields.map((field) => [field, entry[field]])));
      const bytes = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests }));
      if (digestOf(bytes) === digest) return { digest, mediaType: OCI_IMAGE_INDEX, bytes };
    }
  }
  return undefined;
}

function* permutationsOf<Item>(items: readonly Item[]): Generator<readonly Item[]> {
  if (items.length === 0) yield [];
  for (const [at, item] of items.entries()) {
    for (const rest of permutationsOf(items.toSpliced(at, 1))) yield [item, ...rest];
  }
}
