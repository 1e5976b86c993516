import { generateKeyPairSync, sign } from "node:crypto";

export const JOB_ISSUER = { issuer: "https://ci.example.com", audience: "registry" };

/** A key with which `JOB_ISSUER` signs tokens. Nothing serves it, so a rule must have it. */
export function newJobKey(kid: string): { readonly jwk: object; readonly token: (claims: object) => string } {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  return {
    jwk: { ...publicKey.export({ format: "jwk" }), kid },
    token: (claims) => {
      const exp = Math.floor(Date.now() / 1000) + 600;
      const signed = [
        { alg: "EdDSA", kid },
        { iss: JOB_ISSUER.issuer, aud: JOB_ISSUER.audience, exp, ...claims },
      ]
        .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
        .join(".");
      return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
    },
  };
}
