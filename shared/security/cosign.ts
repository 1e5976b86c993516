/** Verifies cosign's two formats. For a public key, certificates and the transparency log play no part. */
import type { KeyObject } from "node:crypto";
import { Type } from "typebox";
import { isJsonObject } from "../encoding/json.ts";
import type { Descriptor } from "../oci/descriptor.ts";
import { algorithmOf, type Digest, hexOf } from "../oci/digest.ts";
import { OCI_EMPTY } from "../oci/media-types.ts";
import type { KeylessSignature } from "./keyless.ts";
import { isProvenanceType } from "./provenance.ts";
import { readSmallJson } from "./read-json.ts";
import type { Signers } from "./signers.ts";
import { isSignedBy } from "./verify-signature.ts";

const SIMPLE_SIGNING = "application/vnd.dev.cosign.simplesigning.v1+json";
const SIGNATURE_ANNOTATION = "dev.cosignproject.cosign/signature";
const CERTIFICATE_ANNOTATION = "dev.sigstore.cosign/certificate";
const LOG_ENTRY_ANNOTATION = "dev.sigstore.cosign/bundle";
const SIMPLE_SIGNING_ARTIFACT = "application/vnd.dev.cosign.artifact.sig.v1+json";
const BUNDLE = "application/vnd.dev.sigstore.bundle.v0.3+json";
/** An attestation by the same key differs only in its predicate type, and must not count as a signature. */
const SIGNATURE_PREDICATE = "https://sigstore.dev/cosign/sign/v1";
/** Together with the payload's size limit, this bounds what one verification has to decode. */
const ANNOTATION_LENGTH_MAX = 64 * 1024;

const SimpleSigningSchema = Type.Object({
  critical: Type.Object({ image: Type.Object({ "docker-manifest-digest": Type.String() }) }),
});

const BundleSchema = Type.Object({
  mediaType: Type.Optional(Type.Unknown()),
  verificationMaterial: Type.Optional(Type.Unknown()),
  dsseEnvelope: Type.Object({
    payloadType: Type.Literal("application/vnd.in-toto+json"),
    payload: Type.String(),
    signatures: Type.Array(Type.Object({ sig: Type.String() })),
  }),
});

const StatementSchema = Type.Object({
  predicateType: Type.String(),
  subject: Type.Array(Type.Object({ digest: Type.Record(Type.String(), Type.String()) })),
});

/** The parsed, still unverified content of a signature layer. */
type Signature = {
  readonly isForImage: boolean;
  readonly message: Uint8Array;
  /** In base64. */
  readonly signature: string;
  /** Set if the signature has a certificate. */
  readonly keyless: KeylessSignature | undefined;
};

/** `fault` completes "the signature …". It is absent if the layer is not a signature, such as an attestation. */
export type SignatureCheck = { readonly isValid: boolean; readonly fault?: string; readonly isProvenance?: true };

const NO_SIGNATURE: SignatureCheck = { isValid: false };

export function isSignatureType(mediaType: string): boolean {
  return mediaType === SIMPLE_SIGNING || mediaType === BUNDLE;
}

export function isSignatureArtifact(artifactType: string): boolean {
  return artifactType === SIMPLE_SIGNING_ARTIFACT || isSignatureType(artifactType);
}

/** Some registries list a referrer without an artifact type, or with its config's media type. */
export function mayBeSignature(artifactType: string): boolean {
  return isSignatureArtifact(artifactType) || artifactType === "" || artifactType === OCI_EMPTY;
}

/** Checks whether a layer of a signature manifest, with these bytes, signs `image` by one of the signers. */
export async function checkSignature(
  layer: Descriptor,
  bytes: Uint8Array,
  image: Digest,
  signers: Signers,
): Promise<SignatureCheck> {
  const claim = layer.mediaType === SIMPLE_SIGNING ? parseSimple(layer, bytes, image) : parseBundle(bytes, image);
  if ("isValid" in claim) return claim;
  if (!claim.isForImage) return { isValid: false, fault: "is for another digest" };
  if (await isValid(claim.message, claim.signature, signers.keys)) return { isValid: true };
  if (claim.keyless === undefined || signers.identities.length === 0) {
    return { isValid: false, fault: "is by a key that is not trusted" };
  }
  // Loaded lazily, so that a node without a keyless rule starts without the library.
  const { keylessFault } = await import("./keyless.ts");
  const fault = keylessFault(claim.keyless, signers);
  return fault === undefined ? { isValid: true } : { isValid: false, fault };
}

function parseSimple({ annotations }: Descriptor, payload: Uint8Array, image: Digest): Signature | SignatureCheck {
  const signed = readSmallJson(SimpleSigningSchema, payload)?.critical.image["docker-manifest-digest"];
  if (signed === undefined) return NO_SIGNATURE;
  const signature = annotations?.[SIGNATURE_ANNOTATION] ?? "";
  const certificate = annotations?.[CERTIFICATE_ANNOTATION] ?? "";
  const logEntry = annotations?.[LOG_ENTRY_ANNOTATION];
  if ([signature, certificate, logEntry ?? ""].some(({ length }) => length > ANNOTATION_LENGTH_MAX)) {
    return { isValid: false, fault: "is malformed (an annotation is too long)" };
  }
  return {
    isForImage: signed === image,
    message: payload,
    signature,
    keyless: certificate === "" ? undefined : { format: "simple", payload, signature, certificate, logEntry },
  };
}

function parseBundle(bytes: Uint8Array, image: Digest): Signature | SignatureCheck {
  const read = readSmallJson(BundleSchema, bytes);
  if (read === undefined) return NO_SIGNATURE;
  const { mediaType, verificationMaterial, dsseEnvelope } = read;
  const { payloadType: type, signatures } = dsseEnvelope;
  const payload = Buffer.from(dsseEnvelope.payload, "base64");
  const { predicateType, subject: subjects = [] } = readSmallJson(StatementSchema, payload) ?? {};
  if (isProvenanceType(predicateType)) return { isValid: false, isProvenance: true };
  if (predicateType !== SIGNATURE_PREDICATE) return NO_SIGNATURE;
  // Source: sigstore/protobuf-specs, sigstore_bundle.proto.
  const [signature, second] = signatures;
  if (signature === undefined || second !== undefined) {
    return { isValid: false, fault: "is malformed (a bundle must have exactly one signature)" };
  }
  const hasCertificate = isJsonObject(verificationMaterial) && !("publicKey" in verificationMaterial);
  // Unknown fields are dropped, so that the library verifies the same envelope that was parsed here.
  const bundle = { mediaType, verificationMaterial, dsseEnvelope };
  return {
    isForImage: subjects.some(({ digest }) => digest[algorithmOf(image)] === hexOf(image)),
    // DSSE's pre-authentication encoding.
    message: Buffer.concat([Buffer.from(`DSSEv1 ${type.length} ${type} ${payload.length} `), payload]),
    signature: signature.sig,
    keyless: hasCertificate ? { format: "bundle", bundle } : undefined,
  };
}

async function isValid(message: Uint8Array, base64: string, keys: readonly KeyObject[]): Promise<boolean> {
  const signature = Buffer.from(base64, "base64");
  for (const key of keys) if (await isSignedBy(key, message, signature)) return true;
  return false;
}
