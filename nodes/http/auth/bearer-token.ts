/** The registry's own tokens: JWTs signed with the cluster's replicated key, so that every node accepts them. */

import { Type } from "typebox";
import { Check } from "typebox/schema";
import { signJwt, type TokenContext, verifyJwt } from "../../../shared/auth/cluster-jwt.ts";
import type { Login } from "./principal.ts";
import { ScopeSchema } from "./scope.ts";

const CLAIMS = Type.Object({
  sub: Type.String(),
  cred: Type.String(),
  access: Type.Optional(Type.Array(ScopeSchema)),
  write: Type.Optional(Type.Object({ version: Type.String(), atMs: Type.Number() })),
});

export type { TokenContext };

export async function signToken(login: Login, context: TokenContext): Promise<string> {
  const claims = { sub: login.name, cred: login.credentialId, access: login.scopes, write: login.write };
  return signJwt(claims, login.expiresMs, context);
}

/** Returns `undefined` for any token that is not valid. */
export async function verifyToken(token: string, context: TokenContext): Promise<Login | undefined> {
  const verified = verifyJwt(token, context);
  if (verified === undefined) return undefined;
  const { claims, keyId, expiresMs } = verified;
  if (!Check(CLAIMS, claims)) return undefined;
  return { name: claims.sub, credentialId: claims.cred, expiresMs, keyId, scopes: claims.access, write: claims.write };
}
