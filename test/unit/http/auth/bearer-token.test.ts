import { expect, test } from "vitest";
import { signToken, verifyToken } from "../../../../nodes/http/auth/bearer-token.ts";
import { signJwt } from "../../../../shared/auth/cluster-jwt.ts";

const context = { keys: [{ id: "key", secret: "c2VjcmV0" }], cluster: "test", nowMs: 0 };
const idOf = async (token: string) => (await verifyToken(token, context))?.tokenId;

test("two tokens of one login and one second have different IDs", async () => {
  const login = { name: "ann", credentialId: "password", expiresMs: 60_000 };

  const ids = [await idOf(await signToken(login, context)), await idOf(await signToken(login, context))];

  expect(new Set(ids).size).toBe(2);
});

test.each([
  ["is refused without its ID", {}, false],
  ["is accepted with its ID", { jti: "id" }, true],
  ["needs no ID with scopes", { access: [] }, true],
  ["needs no ID for a login by single sign-on", { write: { version: "", atMs: 0 } }, true],
  ["needs no ID for anonymous", { sub: "anonymous" }, true],
])("a token %s", async (_, claims, isAccepted) => {
  const token = signJwt({ sub: "ann", cred: "password", ...claims }, 60_000, context);

  expect((await verifyToken(token, context)) !== undefined).toBe(isAccepted);
});
