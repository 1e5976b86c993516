/**
 * Neither a key nor cosign's formats name the signature scheme, so each one that Sigstore has for the type of key is
 * tried. Source: sigstore/architecture-docs, algorithm-registry.md.
 */
import { constants, type KeyObject, verify } from "node:crypto";

const HASH_OF_CURVE: Readonly<Record<string, string>> = { secp384r1: "sha384", secp521r1: "sha512" };
/** A key in a key management service may be bound to a longer hash than cosign's own SHA-256. */
const RSA_HASHES = ["sha256", "sha384", "sha512"];
const RSA_PADDINGS = [constants.RSA_PKCS1_PADDING, constants.RSA_PKCS1_PSS_PADDING];
const ED25519_SIGNATURE_BYTES = 64;

export async function isSignedBy(key: KeyObject, message: Uint8Array, signature: Uint8Array): Promise<boolean> {
  if (key.asymmetricKeyType === "ed25519") {
    return verify(undefined, message, key, signature) || (await isEd25519ph(key, message, signature));
  }
  if (key.asymmetricKeyType === "rsa") {
    return RSA_HASHES.some((hash) =>
      RSA_PADDINGS.some((padding) => verify(hash, message, { key, padding }, signature)),
    );
  }
  if (verify("sha256", message, key, signature)) return true;
  const hash = HASH_OF_CURVE[key.asymmetricKeyDetails?.namedCurve ?? ""];
  return hash !== undefined && verify(hash, message, key, signature);
}

/** cosign 3 signs with this pre-hashed variant (RFC 8032, section 5.1), which Node lacks. */
async function isEd25519ph(key: KeyObject, message: Uint8Array, signature: Uint8Array): Promise<boolean> {
  if (signature.length !== ED25519_SIGNATURE_BYTES) return false;
  // Loaded lazily: few policies have such a key.
  const { ed25519ph } = await import("@noble/curves/ed25519.js");
  const point = Buffer.from(key.export({ format: "jwk" }).x ?? "", "base64url");
  return ed25519ph.verify(signature, message, point, { zip215: false });
}
