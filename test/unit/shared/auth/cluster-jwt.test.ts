/** Compares the cluster's tokens with those of jose, with which nodes of 0.3.0 sign and verify theirs. */
import { CompactSign, jwtVerify, SignJWT, UnsecuredJWT } from "jose";
import { expect, test } from "vitest";
import { signJwt, verifyJwt } from "../../../../shared/auth/cluster-jwt.ts";

const SECRET = Buffer.alloc(32, 1);
const NOW = 1_800_000_000;
const CONTEXT = { keys: [{ id: "k", secret: SECRET.toString("base64url") }], cluster: "prod", nowMs: NOW * 1000 };
const EXPECTED = { algorithms: ["HS256"], issuer: "meridian", audience: "prod", currentDate: new Date(NOW * 1000) };
const HEADER = { alg: "HS256", typ: "JWT", kid: "k" };
const CLAIMS = { sub: "ann", iss: "meridian", aud: "prod", iat: NOW, exp: NOW + 1 };

async function tokenOf(header: object, claims: object, secret = SECRET): Promise<string> {
  const payload = new CompactSign(Buffer.from(JSON.stringify({ ...CLAIMS, ...claims })));
  return await payload.setProtectedHeader({ ...HEADER, ...header }).sign(secret, { crit: { bound: true } });
}

const VALID = await tokenOf({}, {});

test("each accepts the other's tokens", async () => {
  const ours = signJwt({ sub: "ann" }, CLAIMS.exp * 1000, CONTEXT);
  const theirs = await new SignJWT(CLAIMS).setProtectedHeader(HEADER).sign(SECRET);

  expect((await jwtVerify(ours, SECRET, EXPECTED)).payload).toEqual(CLAIMS);
  for (const token of [theirs, VALID]) expect(verifyJwt(token, CONTEXT)?.claims).toEqual(CLAIMS);
});

test.for([
  [60, true],
  [61, false],
] as const)("a token from a clock that is %i s ahead is valid: %s", async ([aheadSeconds, isValid]) => {
  const token = await tokenOf({}, { iat: NOW + aheadSeconds, exp: NOW + aheadSeconds + 1 });

  expect(verifyJwt(token, CONTEXT) !== undefined).toBe(isValid);
});

test.each([
  ["no algorithm", new UnsecuredJWT(CLAIMS).encode()],
  ["another algorithm", await tokenOf({ alg: "HS512" }, {})],
  ["an extension that must be understood", await tokenOf({ crit: ["bound"], bound: 1 }, {})],
  ["another key", await tokenOf({}, {}, Buffer.alloc(32, 2))],
  ["another issuer", await tokenOf({}, { iss: "other" })],
  ["no issuer", await tokenOf({}, { iss: undefined })],
  ["another audience", await tokenOf({}, { aud: "test" })],
  ["no audience", await tokenOf({}, { aud: undefined })],
  ["an expiry at this moment", await tokenOf({}, { exp: NOW })],
  ["an expiry that is text", await tokenOf({}, { exp: `${NOW + 1}` })],
  ["a start in the future", await tokenOf({}, { nbf: NOW + 1 })],
  ["a start that is text", await tokenOf({}, { nbf: "now" })],
  ["a time of issue that is text", await tokenOf({}, { iat: "now" })],
  ["no signature", VALID.replace(/[^.]*$/, "")],
  ["a fourth part", `${VALID}.`],
  ["no JSON", "a.b.c"],
  ["nothing", ""],
])("both refuse a token with %s", async (_, token) => {
  await expect(jwtVerify(token, SECRET, EXPECTED)).rejects.toMatchObject({ code: expect.stringMatching(/^ERR_J/) });
  expect(verifyJwt(token, CONTEXT)).toBeUndefined();
});
