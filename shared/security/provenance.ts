/** Detects build provenance, which users mistake for a signature. It only affects a message, so annotations suffice. */
import type { Manifest } from "../oci/manifest.ts";

/** Where a Sigstore bundle's manifest, BuildKit's layers and those of `cosign attest` name the type of a statement. */
const PREDICATE_ANNOTATIONS = ["dev.sigstore.bundle.predicateType", "in-toto.io/predicate-type", "predicateType"];

export function isProvenanceType(predicateType: string | undefined): boolean {
  return predicateType?.startsWith("https://slsa.dev/provenance/") === true;
}

export function isLabelledProvenance(manifest: Manifest | undefined): boolean {
  if (manifest?.kind !== "image") return false;
  return [manifest, ...manifest.layers].some(({ annotations }) =>
    PREDICATE_ANNOTATIONS.some((name) => isProvenanceType(annotations?.[name])),
  );
}
