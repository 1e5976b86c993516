/**
 * Verifies keyless signatures from their embedded material and a trusted root: the certificate's chain, the entry in
 * the transparency log, and that the certificate was valid when the log or a timestamp authority saw the signature. It
 * uses no network and no clock, so every node comes to the same result, also years later.
 */
import { X509Certificate } from "node:crypto";
import { BUNDLE_V01_MEDIA_TYPE, type Bundle, bundleFromJSON } from "@sigstore/bundle";
import {
  type SignedEntity,
  type Signer,
  type TrustMaterial,
  toSignedEntity,
  VerificationError,
  Verifier,
} from "@sigstore/verify";
import { Type } from "typebox";
import { sha256 } from "../encoding/sha256.ts";
import { messageOf } from "../oci/errors.ts";
import { readSmallJson } from "./read-json.ts";
import type { SignerIdentity, Signers } from "./signers.ts";
import { type Trust, trustOf } from "./trust-material.ts";
import type { TrustedRoot } from "./trusted-root.ts";

const QUOTED_LENGTH_MAX = 300;
/**
 * The library verifies the chain again for each log entry and timestamp, and takes up to 5 ms for each KiB of crafted
 * ASN.1. cosign writes one of each, of a few KiB.
 */
const LOG_ENTRIES_MAX = 3;
const TIMESTAMPS = { countMax: 3, bytesMax: 10 * 1024 };
const CERTIFICATE_BYTES_MAX = 16 * 1024;
/** The repository whose pipeline ran, also if it called another's workflow. Source: sigstore/fulcio, oid-info.md. */
const REPOSITORY_OID = "1.3.6.1.4.1.57264.1.12";

/** Source: sigstore/cosign, pkg/cosign/bundle/rekor.go. */
const LogEntrySchema = Type.Object({
  SignedEntryTimestamp: Type.String(),
  Payload: Type.Object({
    body: Type.String(),
    integratedTime: Type.Integer(),
    logIndex: Type.Integer(),
    logID: Type.String(),
  }),
});

/** `bundle` is the JSON of a Sigstore bundle. In the older format, all but the payload are annotations. */
export type KeylessSignature =
  | { readonly format: "bundle"; readonly bundle: object }
  | {
      readonly format: "simple";
      readonly payload: Uint8Array;
      readonly signature: string;
      readonly certificate: string;
      readonly logEntry: string | undefined;
    };

/** Returns why the signature is rejected, to complete "the signature …"; `undefined` if it is valid. */
export function keylessFault(signature: KeylessSignature, { identities, trustedRoot }: Signers): string | undefined {
  if (trustedRoot === undefined) return "cannot be verified, because the policy has no trustedRoot";
  const signer = verifiedSigner(signature, trustedRoot);
  if (typeof signer === "string") return signer;
  const sameIdentity = identities.filter(({ identity }) => identity.matches(signer.identity));
  const sameIssuer = sameIdentity.filter(({ issuer }) => issuer === signer.issuer);
  if (sameIssuer.length === 0) {
    const who = `${sanitize(signer.identity)} at ${sanitize(signer.issuer)}`;
    return `is by another ${sameIdentity.length === 0 ? "identity" : "issuer"} (${who})`;
  }
  const source = signer.repository;
  const isFromTrusted = sameIssuer.some(
    ({ repository }) => repository === undefined || (source !== undefined && repository.matches(source)),
  );
  return isFromTrusted ? undefined : `is from another repository (${sanitize(source ?? "its certificate names none")})`;
}

/** Returns the verified signer, or the reason why verification failed. */
function verifiedSigner(signature: KeylessSignature, root: TrustedRoot): SignerIdentity | string {
  try {
    const trust = trustOf(root);
    const bundle = bundleFromJSON(signature.format === "bundle" ? signature.bundle : bundleOf(signature));
    const fault = materialFault(bundle, trust);
    if (fault !== undefined) return fault;
    const payload = signature.format === "simple" ? Buffer.from(signature.payload) : undefined;
    const entity = toSignedEntity(limitTimestamps(bundle), payload);
    const verifier = verifierFor(trust.material, bundle);
    const { subjectAlternativeName: identity, extensions } = verify(verifier, entity).identity ?? {};
    const issuer = extensions?.issuer;
    if (identity === undefined || issuer === undefined) return "names no identity and issuer";
    const source = entity.key.$case === "certificate" ? entity.key.certificate.extension(REPOSITORY_OID) : undefined;
    const repository = source?.valueObj.subs[0]?.value.toString();
    return repository === undefined ? { identity, issuer } : { identity, issuer, repository };
  } catch (cause) {
    // The library's parsers throw errors of any class.
    return cause instanceof VerificationError ? faultOf(cause) : `is malformed (${sanitize(messageOf(cause))})`;
  }
}

/** Runs the cheap checks first, so that the library parses only certificates that a trusted CA has signed. */
function materialFault({ verificationMaterial }: Bundle, { issuers }: Trust): string | undefined {
  const { content, tlogEntries } = verificationMaterial;
  if (tlogEntries.length === 0) return "has no entry in a transparency log";
  if (tlogEntries.length > LOG_ENTRIES_MAX) return `has more than ${LOG_ENTRIES_MAX} log entries`;
  if (content.$case === "publicKey") return "has no certificate";
  const [first] = content.$case === "certificate" ? [content.certificate] : content.x509CertificateChain.certificates;
  const der = first?.rawBytes ?? Buffer.alloc(0);
  const leaf = parseCertificate(der);
  // Compare the raw bytes, because OpenSSL ignores data around a certificate.
  const isIssued =
    leaf.raw.equals(der) && issuers.some(({ subject, publicKey }) => subject === leaf.issuer && leaf.verify(publicKey));
  return isIssued ? undefined : "has a certificate that trustedRoot does not vouch for (none of its CAs issued it)";
}

function parseCertificate(encoded: string | Buffer): X509Certificate {
  if (encoded.length > CERTIFICATE_BYTES_MAX) throw new Error("its certificate is too large");
  return new X509Certificate(encoded);
}

function limitTimestamps(bundle: Bundle): Bundle {
  const { verificationMaterial } = bundle;
  const all = verificationMaterial.timestampVerificationData?.rfc3161Timestamps ?? [];
  let bytes = 0;
  const rfc3161Timestamps = all.slice(0, TIMESTAMPS.countMax).filter(({ signedTimestamp }) => {
    bytes += signedTimestamp.length;
    return bytes <= TIMESTAMPS.bytesMax;
  });
  const timestampVerificationData = { rfc3161Timestamps };
  return { ...bundle, verificationMaterial: { ...verificationMaterial, timestampVerificationData } };
}

/**
 * The library refuses any timestamp that it cannot verify, although the log's signed time is enough. It also throws a
 * plain error for one with a fraction of other than three digits, which RFC 3161, section 2.4.2, allows.
 */
function verify(verifier: Verifier, entity: SignedEntity): Signer {
  try {
    return verifier.verify(entity);
  } catch (cause) {
    if (cause instanceof VerificationError && cause.code !== "TIMESTAMP_ERROR") throw cause;
    const timestamps = entity.timestamps.filter(({ $case }) => $case === "transparency-log");
    return verifier.verify({ ...entity, timestamps });
  }
}

function verifierFor(material: TrustMaterial, { verificationMaterial }: Bundle): Verifier {
  // The library looks for the name in a checkpoint within the log's URL, but a private Rekor uses its hostname there.
  // As in cosign, only the log's key is checked.
  const baseURL = verificationMaterial.tlogEntries.map((entry) => entry.inclusionProof?.checkpoint?.envelope).join();
  const tlogs = material.tlogs.map((log) => ({ ...log, baseURL }));
  // A certificate needs a signed timestamp from one of the root's `ctlogs`, but a private Sigstore may have no such log.
  return new Verifier({ ...material, tlogs }, { ctlogThreshold: Math.min(1, material.ctlogs.length) });
}

/** Converts cosign's older format to a v0.1 bundle, which needs only a signed entry timestamp, no inclusion proof. */
function bundleOf({ payload, signature, certificate, logEntry }: KeylessSignature & { format: "simple" }): object {
  const entry = readSmallJson(LogEntrySchema, Buffer.from(logEntry ?? ""));
  const tlogEntries = (entry === undefined ? [] : [entry]).map(({ SignedEntryTimestamp, Payload }) => ({
    logIndex: Payload.logIndex,
    logId: { keyId: Buffer.from(Payload.logID, "hex").toString("base64") },
    kindVersion: { kind: "hashedrekord", version: "0.0.1" },
    integratedTime: Payload.integratedTime,
    inclusionPromise: { signedEntryTimestamp: SignedEntryTimestamp },
    canonicalizedBody: Payload.body,
  }));
  const certificates = [{ rawBytes: parseCertificate(certificate).raw.toString("base64") }];
  const messageDigest = { algorithm: "SHA2_256", digest: sha256(payload).toString("base64") };
  return {
    mediaType: BUNDLE_V01_MEDIA_TYPE,
    verificationMaterial: { x509CertificateChain: { certificates }, tlogEntries },
    messageSignature: { messageDigest, signature },
  };
}

function faultOf(error: VerificationError): string {
  const detail = sanitize(messageOf(error.cause instanceof VerificationError ? error.cause : error));
  if (error.code === "CERTIFICATE_ERROR") return `has a certificate that trustedRoot does not vouch for (${detail})`;
  if (error.code === "TIMESTAMP_ERROR") return `has no trusted time (${detail})`;
  if (error.code.startsWith("TLOG")) return `has a log entry that does not verify (${detail})`;
  return `does not verify (${detail})`;
}

/** The text comes from a pusher, and goes to terminals and into a header. */
function sanitize(text: string): string {
  return text.slice(0, QUOTED_LENGTH_MAX).replaceAll(/[^ -~]|["\\]/g, "?");
}
