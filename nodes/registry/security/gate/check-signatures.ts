/**
 * Searches an unbounded set of attached signatures for a valid one. A limit on their number would let junk block a
 * signed image, so the limit is on time: the likely signatures are tried first, and the others until the deadline. The
 * answer is then "unverified", never "unsigned", and the next check gets further because the verifier caches results.
 */
import { InvariantError } from "../../../../shared/invariant.ts";
import { isSupported, type SupportedDescriptor } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import type { Manifest } from "../../../../shared/oci/manifest.ts";
import { isSignatureType, type SignatureCheck } from "../../../../shared/security/cosign.ts";
import { isLabelledProvenance } from "../../../../shared/security/provenance.ts";
import type { Signers } from "../../../../shared/security/signers.ts";
import type { ScanReader } from "../../../cluster/scanning/scan-reader.ts";
import type { Timers } from "../../../ports/timers.ts";
import { type Requirement, SIGNATURE_BYTES_MAX, type SignatureVerifier } from "./signature-verifier.ts";
import { type Violation, violation } from "./violation.ts";

/** The "likely" signatures, which are tried first, are the first N layers of the oldest N signature manifests. */
const LIKELY_MAX = 8;
/** This many signatures are checked even after the deadline, which one unreachable signature can use up. */
export const SIGNATURES_ALWAYS_CHECKED = 100;
const LAYERS_PER_YIELD = 250;
const REPORTED_FAULTS_MAX = 3;

export type SignatureSource = {
  readonly images: ScanReader;
  readonly verifier: SignatureVerifier;
  readonly timers: Timers;
  readonly signal: AbortSignal;
};

type Signature = { readonly layer: SupportedDescriptor; readonly isLikely: boolean };

/** Passes if one of the signers has signed the manifest, an index above it, or what it is attached to. */
export async function checkSignatures(
  source: SignatureSource,
  digest: Digest,
  signers: Signers,
): Promise<Violation | undefined> {
  const { images, signal } = source;
  const search = new SignatureSearch(source);
  const withMoreSignatures: Requirement[] = [];
  const subjects = new Set([digest]);
  for (const subject of subjects) {
    const required = { repo: images.repo, subject, signers };
    const found = await tryLikely(source, search, required);
    if (found === "valid") return undefined;
    if (found === "more") withMoreSignatures.push(required);
    for await (const index of images.indexesOf(subject)) subjects.add(index);
    const attachedTo = await images.attachedTo(subject);
    if (attachedTo !== undefined) subjects.add(attachedTo);
  }

  for (const required of withMoreSignatures) {
    for await (const { layer, isLikely } of signaturesOf(source, required.subject)) {
      if (signal.aborted && search.checked >= SIGNATURES_ALWAYS_CHECKED) return tooManySignatures(search.checked);
      if (!isLikely && (await search.isValid(required, layer))) return undefined;
    }
  }
  return search.unverified ?? violation("unsigned", await whyUnsigned(images, digest, search, signers));
}

export function signatureLayersIn(manifest: Manifest | undefined): readonly SupportedDescriptor[] {
  // Not `blobs`: signatures by several keys are layers with one digest, and differ in their annotations.
  const layers = manifest?.kind === "image" ? manifest.layers.filter(isSupported) : [];
  return layers.filter(({ mediaType, size }) => isSignatureType(mediaType) && size <= SIGNATURE_BYTES_MAX);
}

/** Iterates a long list in batches, yielding to the event loop before each batch. */
export async function* iterateYielding(
  layers: readonly SupportedDescriptor[],
  timers: Timers,
): AsyncIterable<SupportedDescriptor> {
  for (let at = 0; at < layers.length; at += LAYERS_PER_YIELD) {
    if (layers.length > LAYERS_PER_YIELD) await timers.sleep(0);
    yield* layers.slice(at, at + LAYERS_PER_YIELD);
  }
}

/** Verifies signatures one by one, and collects the failures for the error message. */
class SignatureSearch {
  checked = 0;
  provenances = 0;
  unverified: Violation | undefined;
  readonly faults = new Set<string>();
  readonly #source: SignatureSource;

  constructor(source: SignatureSource) {
    this.#source = source;
  }

  async isValid(required: Requirement, layer: SupportedDescriptor): Promise<boolean> {
    const { images, verifier, signal } = this.#source;
    this.checked += 1;
    await images.dependOnBlob(layer.digest);
    const { isValid, fault, isProvenance } = await verifier
      .check(required, layer, signal)
      .catch((cause: unknown) => this.#recordUnreadable(cause));
    if (isProvenance === true) this.provenances += 1;
    if (fault !== undefined && this.faults.size < REPORTED_FAULTS_MAX) this.faults.add(fault);
    return isValid;
  }

  #recordUnreadable(cause: unknown): SignatureCheck {
    if (cause instanceof InvariantError) throw cause;
    this.unverified = violation("unverified", `the image's signature cannot be read: ${messageOf(cause)}`);
    return { isValid: false };
  }
}

/** Tries the likely signatures, and the one that passed last: a pusher can change their order. */
async function tryLikely(
  source: SignatureSource,
  search: SignatureSearch,
  required: Requirement,
): Promise<"valid" | "more" | "none"> {
  const wasAccepted = source.verifier.lastAccepted(required);
  let hasMore = false;
  for await (const { layer, isLikely } of signaturesOf(source, required.subject, wasAccepted === undefined)) {
    hasMore ||= !isLikely;
    if ((isLikely || wasAccepted?.(layer) === true) && (await search.isValid(required, layer))) return "valid";
  }
  return hasMore ? "more" : "none";
}

/** Yields the subject's signatures. `stopsEarly` skips the rest once a layer or manifest is past `LIKELY_MAX`. */
async function* signaturesOf(
  { images, timers }: SignatureSource,
  subject: Digest,
  stopsEarly = false,
): AsyncIterable<Signature> {
  let manifests = 0;
  for (const candidate of await images.signatureCandidatesOf(subject, "oldest-first")) {
    const layers = signatureLayersIn(await images.manifest(candidate));
    if (layers.length > 0) manifests += 1;
    let at = 0;
    for await (const layer of iterateYielding(layers, timers)) {
      const isLikely = manifests <= LIKELY_MAX && at < LIKELY_MAX;
      yield { layer, isLikely };
      if (stopsEarly && !isLikely) break;
      at += 1;
    }
    if (stopsEarly && manifests > LIKELY_MAX) return;
  }
}

function tooManySignatures(checked: number): Violation {
  return violation(
    "unverified",
    `the image has too many signatures to check at once, and none of the first ${checked} is trusted; try again to continue, or delete those that are not needed`,
  );
}

async function whyUnsigned(
  images: ScanReader,
  digest: Digest,
  { checked, provenances, faults }: SignatureSearch,
  { identities }: Signers,
): Promise<string> {
  if (checked === provenances) {
    const hasProvenance = provenances > 0 || (await hasLabelledProvenance(images, digest));
    return `the image has no cosign signature${hasProvenance ? ", only build provenance, which does not count; use cosign sign" : ""}`;
  }
  if (identities.length === 0) return "the image has no valid cosign signature by a trusted key";
  const named = Array.from(faults, (fault) => `one ${fault}`);
  return `the image has no valid cosign signature by a trusted signer${named.length === 0 ? "" : ": "}${named.join("; ")}`;
}

async function hasLabelledProvenance(images: ScanReader, digest: Digest): Promise<boolean> {
  for (const candidate of await images.attestationCandidatesOf(digest)) {
    if (isLabelledProvenance(await images.manifest(candidate))) return true;
  }
  return false;
}
