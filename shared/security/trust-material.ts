/**
 * Converts a trusted root to Sigstore's `TrustMaterial`. That library is stricter than cosign, so a root that would
 * make verification fail later is reported as a policy error.
 */
import { X509Certificate } from "node:crypto";
import { TrustedRoot as RootMessage } from "@sigstore/protobuf-specs";
import { type TrustMaterial, toTrustMaterial } from "@sigstore/verify";
import { messageOf } from "../oci/errors.ts";
import { unlessInvalid } from "../unless.ts";
import { validated } from "../yaml/fields.ts";
import type { Problem } from "../yaml/problem.ts";
import { parseLogKey, type TrustedRoot } from "./trusted-root.ts";

/** The library verifies what a log has signed with SHA-256 and PKCS #1 v1.5 padding, or with plain Ed25519. */
const UNSUPPORTED_LOG_SCHEME = /SHA_?(?:384|512)|PSS|ED25519_PH/;
/** The library refuses other critical extensions than these: key identifier, key usages, name and basic constraints. */
const KNOWN_CRITICAL = new Set(["2.5.29.14", "2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.37"]);

export type Trust = {
  readonly material: TrustMaterial;
  /** Every certificate of the certificate authorities. */
  readonly issuers: readonly X509Certificate[];
};

type Log = TrustedRoot["tlogs"][number];
type Chain = TrustMaterial["certificateAuthorities"][number]["certChain"];

const trustCache = new WeakMap<TrustedRoot, Trust>();

/** The result is cached per parsed policy. @throws if the library cannot read the root. */
export function trustOf(root: TrustedRoot): Trust {
  return trustCache.getOrInsertComputed(root, () => {
    const logs = { tlogs: root.tlogs.map(withSpkiKey), ctlogs: root.ctlogs?.map(withSpkiKey) };
    const certificates = root.certificateAuthorities.flatMap(({ certChain }) => certChain.certificates);
    return {
      material: toTrustMaterial(RootMessage.fromJSON({ ...root, ...logs })),
      issuers: certificates.map(({ rawBytes }) => new X509Certificate(Buffer.from(rawBytes, "base64"))),
    };
  });
}

export function trustedRootProblems(root: TrustedRoot): readonly Problem[] {
  try {
    const { material } = trustOf(root);
    const messages = {
      tlogs: root.tlogs.map(schemeProblem),
      // RFC 6962, section 2.1.4, allows no other key types.
      ctlogs: material.ctlogs.map(({ publicKey }) =>
        ["ec", "rsa"].includes(publicKey.asymmetricKeyType ?? "") ? undefined : "must have an ECDSA or RSA key",
      ),
      certificateAuthorities: material.certificateAuthorities.map(({ certChain }) => chainProblem(certChain)),
      timestampAuthorities: material.timestampAuthorities.map(({ certChain }) => chainProblem(certChain)),
    };
    return Object.entries(messages).flatMap(([list, found]) =>
      found.flatMap((message, at) => (message === undefined ? [] : { path: ["trustedRoot", list, at], message })),
    );
  } catch (cause) {
    return [{ path: ["trustedRoot"], message: `cannot be read: ${messageOf(cause)}` }];
  }
}

/** The library takes the encoding of a key from `keyDetails`, and gets it wrong for the RSA keys that cosign writes. */
function withSpkiKey(log: Log): Log {
  const { publicKey } = log;
  const rawBytes = validated(parseLogKey(publicKey.rawBytes))
    .export({ type: "spki", format: "der" })
    .toString("base64");
  return { ...log, publicKey: { rawBytes, ...(publicKey.validFor && { validFor: publicKey.validFor }) } };
}

/** Refuses a log whose signatures the library cannot verify, such as a Rekor that signs with SHA-384. */
function schemeProblem({ publicKey: { keyDetails } }: Log): string | undefined {
  return typeof keyDetails === "string" && UNSUPPORTED_LOG_SCHEME.test(keyDetails)
    ? `signs with ${keyDetails}, which cannot be verified; use a P-256, RSA or Ed25519 key, or remove keyDetails if the log signs with SHA-256`
    : undefined;
}

/** Walks the chain from its first certificate to the root, as the library does for a leaf. */
function chainProblem(chain: Chain): string | undefined {
  const path = new Set(chain.slice(0, 1));
  for (const certificate of path) {
    const unknown = certificate.extensions
      .flatMap(({ subs: [oid, critical, value] }) =>
        value && critical?.toBoolean() === true ? (oid?.toOID() ?? []) : [],
      )
      .find((oid) => !KNOWN_CRITICAL.has(oid));
    if (unknown !== undefined) return `has a certificate with the unsupported critical extension ${unknown}`;
    const issuer = chain.find(
      (one) => one.subject.equals(certificate.issuer) && unlessInvalid(() => certificate.verify(one)) === true,
    );
    if (issuer?.equals(certificate) === true) return undefined;
    if (issuer !== undefined) path.add(issuer);
  }
  return "must lead to a self-signed certificate, by signatures with ECDSA, Ed25519 or RSA (not PSS, not SHA-1)";
}
