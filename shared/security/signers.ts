/** Whose signature a security rule accepts: the entries of its `signedBy`. */
import { createPublicKey, KeyObject } from "node:crypto";
import { Type } from "typebox";
import type { Glob } from "../glob/glob.ts";
import { compileIdentityGlob, identityGlobField } from "../glob/identity-glob.ts";
import { unlessInvalid } from "../unless.ts";
import { checkedString, closedObject, validated } from "../yaml/fields.ts";
import type { TrustedRoot } from "./trusted-root.ts";
import { defaultRepository } from "./workflow-owners.ts";

// `createPublicKey` also takes private keys, which must never be stored in the policy.
const PUBLIC_KEY_PEM = /^\s*-----BEGIN PUBLIC KEY-----([A-Za-z0-9+/=\s]+)-----END PUBLIC KEY-----\s*$/;

/** Who made a keyless signature, as its certificate says. */
export type SignerIdentity = { readonly issuer: string; readonly identity: string; readonly repository?: string };

export type TrustedIdentity = {
  readonly issuer: string;
  readonly identity: Glob;
  /** `undefined` accepts every repository, and a certificate that names none. */
  readonly repository: Glob | undefined;
};

export type Signers = {
  readonly keys: readonly KeyObject[];
  readonly identities: readonly TrustedIdentity[];
  /** Set only if there are `identities`, so that a new root does not invalidate the decisions of other rules. */
  readonly trustedRoot: TrustedRoot | undefined;
};

export type ParsedSigners = Map<string, KeyObject | TrustedIdentity>;

const IDENTITY = closedObject({
  issuer: checkedString(
    (url) => /^https?:\/\/[^\s*]+$/.test(url),
    "the exact URL of an OIDC issuer, such as https://token.actions.githubusercontent.com",
  ),
  identity: identityGlobField("The workflow or e-mail address in the certificate."),
  repository: Type.Optional(
    identityGlobField(
      "The URL of the source repository whose pipeline ran the workflow. For GitHub, by default any of the owner in `identity`.",
    ),
  ),
});

/** A PEM key or an identity. It is not a union schema, for which validation could not name the wrong key. */
export const SIGNER = Type.Refine(
  Type.Unsafe<string | SignerIdentity>({ ...IDENTITY, type: ["string", "object"] }),
  (signer) => typeof signer !== "string" || parsePublicKey(signer) !== undefined,
  () => "must be one ECDSA, RSA or Ed25519 public key in PEM, such as the content of cosign.pub",
);

/** `parsed` is shared by the rules of a policy: an entry is costly to parse, and YAML aliases can repeat it often. */
export function parseSigners(
  written: readonly (string | SignerIdentity)[],
  trustedRoot: TrustedRoot | undefined,
  parsed: ParsedSigners = new Map(),
): Signers {
  const signers = [
    ...new Set(written.map((signer) => parsed.getOrInsertComputed(JSON.stringify(signer), () => parseSigner(signer)))),
  ];
  const identities = signers.filter((signer) => "issuer" in signer);
  return {
    keys: signers.filter((signer) => signer instanceof KeyObject),
    identities,
    trustedRoot: identities.length === 0 ? undefined : trustedRoot,
  };
}

function parseSigner(signer: string | SignerIdentity): KeyObject | TrustedIdentity {
  if (typeof signer === "string") return validated(parsePublicKey(signer));
  const { issuer, identity, repository } = signer;
  return {
    issuer,
    identity: compileIdentityGlob(identity),
    repository: repository === undefined ? defaultRepository(issuer, identity) : compileIdentityGlob(repository),
  };
}

function parsePublicKey(pem: string): KeyObject | undefined {
  const der = Buffer.from(PUBLIC_KEY_PEM.exec(pem)?.[1] ?? "", "base64");
  const key = unlessInvalid(() => createPublicKey({ key: der, format: "der", type: "spki" }));
  return ["ec", "rsa", "ed25519"].includes(key?.asymmetricKeyType ?? "") ? key : undefined;
}
