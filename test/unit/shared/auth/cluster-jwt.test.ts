/** Compares the cluster's tokens with those of jose, with which nodes of 0.3.0 sign and verify theirs. */
import { createHmac } from "node:crypto";
import { jwtVerify, SignJWT } from "jose";
import { expect, test } from "vitest";
import { signJwt, verifyJwt } from "../../../../shared/auth/cluster-jwt.ts";

const SECRET = Buffer.alloc(32, 1);
const NOW = 1_800_000_000;
const CONTEXT = { keys: [{ id: "k", secret: SECRET.toString("base64url") }], cluster: "prod", nowMs: NOW * 1000 };
const EXPECTED = { algorithms: ["HS256"], issuer: "meridian", audience: "prod", currentDate: new Date(NOW * 1000) };
const HEADER = { alg: "HS256", typ: "JWT", kid: "k" };
const CLAIMS = { sub: "ann", iss: "meridian", aud: "prod", iat: NOW, exp: NOW + 1 };

function tokenOf(header: object, claims: object, secret = SECRET): string {
  const parts = [
    { ...HEADER, ...header },
    { ...CLAIMS, ...claims },
  ];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`;
}

test("each accepts the other's tokens", async () => {
  const ours = signJwt({ sub: "ann" }, CLAIMS.exp * 1000, CONTEXT);
  const theirs = await new SignJWT(CLAIMS).setProtectedHeader(HEADER).sign(SECRET);

  expect((await jwtVerify(ours, SECRET, EXPECTED)).payload).toEqual(CLAIMS);
  for (const token of [theirs, tokenOf({}, {})]) expect(verifyJwt(token, CONTEXT)?.claims).toEqual(CLAIMS);
});

test.each([
  ["no algorithm", tokenOf({ alg: "none" }, {})],
  ["another algorithm", tokenOf({ alg: "HS512" }, {})],
  ["an extension that must be understood", tokenOf({ crit: ["bound"], bound: 1 }, {})],
  ["another key", tokenOf({}, {}, Buffer.alloc(32, 2))],
  ["another issuer", tokenOf({}, { iss: "other" })],
  ["no issuer", tokenOf({}, { iss: undefined })],
  ["another audience", tokenOf({}, { aud: "test" })],
  ["no audience", tokenOf({}, { aud: undefined })],
  ["an expiry at this moment", tokenOf({}, { exp: NOW })],
  ["an expiry that is text", tokenOf({}, { exp: `${NOW + 1}` })],
  ["a start in the future", tokenOf({}, { nbf: NOW + 1 })],
  ["a start that is text", tokenOf({}, { nbf: "now" })],
  ["a time of issue that is text", tokenOf({}, { iat: "now" })],
  ["no signature", tokenOf({}, {}).replace(/[^.]*$/, "")],
  ["a fourth part", `${tokenOf({}, {})}.`],
  ["no JSON", "a.b.c"],
  ["nothing", ""],
])("both refuse a token with %s", async (_, token) => {
  await expect(jwtVerify(token, SECRET, EXPECTED)).rejects.toMatchObject({ code: expect.stringMatching(/^ERR_J/) });
  expect(verifyJwt(token, CONTEXT)).toBeUndefined();
});
