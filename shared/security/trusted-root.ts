/**
 * Sigstore's `trusted_root.json`: the CAs and logs that vouch for keyless signatures. Stored policies must fit the
 * schema, so further checks belong in `trust-material.ts`. Source: sigstore/protobuf-specs, sigstore_trustroot.proto.
 */
import { createPublicKey, type KeyObject, X509Certificate } from "node:crypto";
import { type Static, Type } from "typebox";
import { unlessInvalid } from "../unless.ts";
import { checkedString } from "../yaml/fields.ts";

const TIME = checkedString((text) => !Number.isNaN(Date.parse(text)), "a time such as 2027-06-01T00:00:00Z");
const VALID_FOR = Type.Optional(Type.Object({ start: Type.Optional(TIME), end: Type.Optional(TIME) }));

const CERTIFICATE = Type.Object({ rawBytes: checkedString(isCertificate, "a certificate in base64") });

const CA = Type.Object({
  certChain: Type.Object({ certificates: Type.Array(CERTIFICATE, { minItems: 1 }) }),
  validFor: VALID_FOR,
});

const LOG = Type.Object({
  publicKey: Type.Object({
    rawBytes: checkedString((key) => parseLogKey(key) !== undefined, "a public key in base64"),
    keyDetails: Type.Optional(Type.Unknown()),
    validFor: VALID_FOR,
  }),
  logId: Type.Object({ keyId: Type.String({ minLength: 1 }) }),
});

export const TRUSTED_ROOT = Type.Object(
  {
    certificateAuthorities: Type.Array(CA, { minItems: 1 }),
    tlogs: Type.Array(LOG, { minItems: 1 }),
    ctlogs: Type.Optional(Type.Array(LOG)),
    timestampAuthorities: Type.Optional(Type.Array(CA)),
  },
  { description: "The content of Sigstore's trusted_root.json, for keyless signatures." },
);

export type TrustedRoot = Static<typeof TRUSTED_ROOT>;

function isCertificate(base64: string): boolean {
  return unlessInvalid(() => new X509Certificate(Buffer.from(base64, "base64"))) !== undefined;
}

export function parseLogKey(base64: string): KeyObject | undefined {
  const key = Buffer.from(base64, "base64");
  const parse = (type: "spki" | "pkcs1"): KeyObject | undefined =>
    unlessInvalid(() => createPublicKey({ key, format: "der", type }));
  return parse("spki") ?? parse("pkcs1");
}
