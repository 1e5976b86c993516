/**
 * The registry's own tokens: JWTs signed with the cluster's replicated key, so that every node accepts them. The claim
 * `crane` marks a go-containerregistry client, `push` a request for that permission, and `write` identifies the replicated
 * write that stored an SSO login.
 */

import { Type } from "typebox";
import { Check } from "typebox/schema";
import { signJwt, type TokenContext, verifyJwt } from "../../../shared/auth/cluster-jwt.ts";
import type { Login } from "./principal.ts";
import { ScopeSchema } from "./scope.ts";

const CLAIMS = Type.Object({
  sub: Type.String(),
  cred: Type.String(),
  access: Type.Optional(Type.Array(ScopeSchema)),
  crane: Type.Optional(Type.Boolean()),
  push: Type.Optional(Type.Boolean()),
  write: Type.Optional(Type.Object({ version: Type.String(), atMs: Type.Number() })),
});

export type { TokenContext };

export async function signToken(login: Login, context: TokenContext): Promise<string> {
  const { name: sub, credentialId: cred, scopes: access, isFromCrane: crane, isForPush: push, write } = login;
  return signJwt({ sub, cred, access, crane, push, write }, login.expiresMs, context);
}

export async function verifyToken(token: string, context: TokenContext): Promise<Login | undefined> {
  const verified = verifyJwt(token, context);
  if (verified === undefined) return undefined;
  const { claims, keyId, expiresMs } = verified;
  if (!Check(CLAIMS, claims)) return undefined;
  const { sub: name, cred: credentialId, access: scopes, crane: isFromCrane, push: isForPush, write } = claims;
  return { name, credentialId, expiresMs, keyId, scopes, isFromCrane, isForPush, write };
}
