/** Reads a JSON Web Key Set. Source: RFC 7517, section 5. */

import { createPublicKey } from "node:crypto";
import { isJsonArray, isJsonObject, parseJson } from "../encoding/json.ts";
import { decodeText } from "../encoding/text.ts";
import { unlessInvalid } from "../unless.ts";
import type { IssuerKey } from "./oidc-rule.ts";

const DEPTH_MAX = 8;
const KEYS_MAX = 32;
/** Source: RFC 7518, section 3.3. */
const RSA_BITS_MIN = 2048;
/** Only these fields are replicated, in this order, so a key's hash does not depend on the file's layout. */
const PUBLIC_FIELDS = ["kty", "kid", "alg", "crv", "n", "e", "x", "y"];

type KeySet = { readonly keys: readonly IssuerKey[]; readonly problems: readonly string[] };

/**
 * Returns the signing keys. An unusable key is skipped, because rejecting the file would keep removed keys valid.
 * @throws {Error} if it is not a key set. Messages never quote the file: a wrong file may hold a secret.
 */
export function parseJwks(bytes: Uint8Array): KeySet {
  return signingKeysIn(parseKeyList(bytes));
}

export function signingKeysIn(list: readonly unknown[]): KeySet {
  const results = list.map((key, index) => publicKeyOf(key, index + 1));
  const keys = results.filter((key) => typeof key === "object");
  const problems = results.filter((key) => typeof key === "string").slice(0, KEYS_MAX);
  if (keys.length === 0) problems.push("it holds no key for signatures");
  if (keys.length > KEYS_MAX) problems.push(`only the first ${KEYS_MAX} keys count`);
  return { keys: keys.slice(0, KEYS_MAX), problems };
}

function parseKeyList(bytes: Uint8Array): readonly unknown[] {
  const json = unlessInvalid(() => parseJson(Buffer.from(decodeText(bytes)), DEPTH_MAX));
  if (json === undefined) throw new Error("it is not JSON");
  const keys = isJsonObject(json) ? json["keys"] : undefined;
  if (isJsonArray(keys)) return keys;
  throw new Error('it is not a key set, which has the form {"keys": [{…}]}');
}

/** Returns the key, why it is unusable, or `undefined` if it is for encryption. */
function publicKeyOf(entry: unknown, position: number): IssuerKey | string | undefined {
  const jwk = isJsonObject(entry) ? entry : {};
  if (jwk["use"] === "enc") return undefined;
  if ("d" in jwk || "k" in jwk) return `key ${position} is secret; list public keys only`;
  const key: IssuerKey = {};
  for (const field of PUBLIC_FIELDS) {
    const value = jwk[field];
    if (typeof value === "string") key[field] = value;
  }
  const parsed = unlessInvalid(() => createPublicKey({ key, format: "jwk" }));
  if (parsed === undefined) return `key ${position} is not a valid RSA, EC or OKP key`;
  if ((parsed.asymmetricKeyDetails?.modulusLength ?? RSA_BITS_MIN) >= RSA_BITS_MIN) return key;
  return `key ${position} has fewer than ${RSA_BITS_MIN} bits`;
}
