/**
 * A session is a password that expires. It is used instead of a refresh token, because every client can store and send
 * a password. It is signed like a bearer token but for another audience, so neither is accepted as the other.
 */

import { signToken, type TokenContext, verifyToken } from "./bearer-token.ts";
import type { Login } from "./principal.ts";

/** Lets secret scanners recognise a leaked session. */
const PREFIX = "mst_";

export async function signSession(login: Login, context: TokenContext): Promise<string> {
  return PREFIX + (await signToken(login, forSessions(context)));
}

export async function verifySession(password: string, context: TokenContext): Promise<Login | undefined> {
  return password.startsWith(PREFIX)
    ? await verifyToken(password.slice(PREFIX.length), forSessions(context))
    : undefined;
}

function forSessions(context: TokenContext): TokenContext {
  return { ...context, cluster: `${context.cluster}/session` };
}
