import { InvariantError } from "../../../../shared/invariant.ts";
import { isSupported, type SupportedDescriptor } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import type { Manifest } from "../../../../shared/oci/manifest.ts";
import { checkSignature, isSignatureType } from "../../../../shared/security/cosign.ts";
import type { Signers } from "../../../../shared/security/signers.ts";
import type { BlobContent } from "../../../cluster/scanning/blob-content.ts";
import type { ImageReader } from "../../../cluster/scanning/image-reader.ts";
import type { Timers } from "../../../ports/timers.ts";
import { type Violation, violation } from "./violation.ts";

/** Larger bundles are attestations. */
export const SIGNATURE_BYTES_MAX = 256 * 1024;
const NAMED_FAULTS_MAX = 3;

export type SignatureSource = {
  readonly images: ImageReader;
  readonly content: BlobContent;
  readonly timers: Timers;
  readonly signal: AbortSignal;
};

/** Passes if one of the signers has signed the manifest, an index above it, or what it is attached to. */
export async function checkSignatures(
  { images, content, timers, signal }: SignatureSource,
  digest: Digest,
  signers: Signers,
): Promise<Violation | undefined> {
  const faults: (string | undefined)[] = [];
  let unverified: Violation | undefined;
  const subjects = new Set([digest]);
  for (const subject of subjects) {
    for await (const layer of signatureLayersOf(images, subject)) {
      await images.dependOnBlob(layer.digest);
      try {
        const bytes = await content.bytes(images.repo, layer.digest, SIGNATURE_BYTES_MAX, signal);
        const { isValid, fault } = await checkSignature(layer, bytes, subject, signers);
        if (isValid) return undefined;
        faults.push(fault);
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        unverified = violation("unverified", `the image's signature cannot be read: ${messageOf(cause)}`);
      }
      // A pusher decides how many signatures there are, and cached ones are checked without any I/O in between.
      await timers.sleep(0);
    }
    for await (const index of images.indexesOf(subject)) subjects.add(index);
    const attachedTo = await images.attachedTo(subject);
    if (attachedTo !== undefined) subjects.add(attachedTo);
  }
  return unverified ?? violation("unsigned", whyUnsigned(faults, signers));
}

/** `faults` has an entry for each layer that was checked. */
function whyUnsigned(faults: readonly (string | undefined)[], { identities }: Signers): string {
  if (faults.length === 0) return "the image has no cosign signature";
  if (identities.length === 0) return "the image has no valid cosign signature by a trusted key";
  const distinct = [...new Set(faults)].filter((fault) => fault !== undefined);
  const named = distinct.slice(0, NAMED_FAULTS_MAX).map((fault) => `one ${fault}`);
  return `the image has no valid cosign signature by a trusted signer${named.length === 0 ? "" : ": "}${named.join("; ")}`;
}

async function* signatureLayersOf(images: ImageReader, subject: Digest): AsyncIterable<SupportedDescriptor> {
  for (const candidate of await images.signatureCandidatesOf(subject)) {
    yield* signatureLayersIn(await images.manifest(candidate));
  }
}

export function signatureLayersIn(manifest: Manifest | undefined): readonly SupportedDescriptor[] {
  // Not `blobs`: signatures by several keys are layers with one digest, and differ in their annotations.
  const layers = manifest?.kind === "image" ? manifest.layers.filter(isSupported) : [];
  return layers.filter(({ mediaType, size }) => isSignatureType(mediaType) && size <= SIGNATURE_BYTES_MAX);
}
