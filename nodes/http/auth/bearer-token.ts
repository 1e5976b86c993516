/**
 * The registry's own tokens: JWTs signed with the cluster's replicated key, so that every node accepts them. The claim
 * `crane` marks a go-containerregistry client, `push` a request for that permission, and `write` identifies the replicated
 * write that stored an SSO login. A logout records `jti`, which ends that token and those that have it as their `sid`.
 */

import { randomBytes } from "node:crypto";
import { Type } from "typebox";
import { Check } from "typebox/schema";
import { ANONYMOUS } from "../../../shared/auth/caller.ts";
import { signJwt, type TokenContext, verifyJwt } from "../../../shared/auth/cluster-jwt.ts";
import type { Login } from "./principal.ts";
import { ScopeSchema } from "./scope.ts";

const ID_BYTES = 12;

const CLAIMS = Type.Object({
  sub: Type.String(),
  cred: Type.String(),
  jti: Type.Optional(Type.String()),
  sid: Type.Optional(Type.String()),
  access: Type.Optional(Type.Array(ScopeSchema)),
  crane: Type.Optional(Type.Boolean()),
  push: Type.Optional(Type.Boolean()),
  write: Type.Optional(Type.Object({ version: Type.String(), atMs: Type.Number() })),
});

export type { TokenContext };

/** If `login` is that of a session, the token ends with it. */
export async function signToken(login: Login, context: TokenContext): Promise<string> {
  const { name: sub, credentialId: cred, scopes: access, isFromCrane: crane, isForPush: push, write } = login;
  const jti = isEndedById(login) ? randomBytes(ID_BYTES).toString("base64url") : undefined;
  return signJwt({ sub, cred, jti, sid: login.tokenId, access, crane, push, write }, login.expiresMs, context);
}

export async function verifyToken(token: string, context: TokenContext): Promise<Login | undefined> {
  const verified = verifyJwt(token, context);
  if (verified === undefined) return undefined;
  const { claims, keyId, expiresMs } = verified;
  if (!Check(CLAIMS, claims)) return undefined;
  const { sub: name, cred: credentialId, access: scopes, crane: isFromCrane, push: isForPush, write } = claims;
  const login = { name, credentialId, expiresMs, keyId, scopes, isFromCrane, isForPush, write, sessionId: claims.sid };
  if (!isEndedById(login)) return login;
  // No logout could end it without an ID.
  return claims.jti === undefined ? undefined : { ...login, tokenId: claims.jti };
}

/** Clients drop a token with scopes without logging out, and a login by single sign-on is ended as a whole. */
function isEndedById({ name, scopes, write }: Login): boolean {
  return name !== ANONYMOUS && scopes === undefined && write === undefined;
}
