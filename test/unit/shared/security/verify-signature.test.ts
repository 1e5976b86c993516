import { constants, generateKeyPairSync, sign } from "node:crypto";
import { expect, test } from "vitest";

import { isSignedBy } from "../../../../shared/security/verify-signature.ts";

const MESSAGE = Buffer.from("message");
const RSA = generateKeyPairSync("rsa", { modulusLength: 2048 });
const curve = (namedCurve: string) => generateKeyPairSync("ec", { namedCurve });

test.each([
  ["Ed25519", undefined, generateKeyPairSync("ed25519"), undefined],
  ["P-224", "sha256", curve("P-224"), undefined],
  ["P-256", "sha256", curve("P-256"), undefined],
  ["P-384", "sha256", curve("P-384"), undefined],
  ["P-384", "sha384", curve("P-384"), undefined],
  ["P-521", "sha512", curve("P-521"), undefined],
  ["secp256k1", "sha256", curve("secp256k1"), undefined],
  ["RSA", "sha256", RSA, undefined],
  ["RSA", "sha512", RSA, undefined],
  ["RSA-PSS", "sha256", RSA, constants.RSA_PKCS1_PSS_PADDING],
])("%s with the hash %s accepts the message's signature and nothing else", async (_, hash, keys, padding) => {
  const signature = sign(hash, MESSAGE, { key: keys.privateKey, padding });

  expect(await isSignedBy(keys.publicKey, MESSAGE, signature)).toBe(true);
  expect(await isSignedBy(keys.publicKey, Buffer.from("another"), signature)).toBe(false);
  for (const bad of [Buffer.alloc(0), signature.subarray(1), Buffer.alloc(64), Buffer.alloc(signature.length, 255)]) {
    expect(await isSignedBy(keys.publicKey, MESSAGE, bad)).toBe(false);
  }
});
