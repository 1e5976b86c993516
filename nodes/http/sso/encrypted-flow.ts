/**
 * The client keeps the state of a login in progress, encrypted with a key of the cluster. So any node can finish it,
 * only the client that started it can, and anonymous clients cost no server-side state. `begunMs` is its start time.
 */

import { hkdfSync } from "node:crypto";
import { EncryptJWT, errors, jwtDecrypt } from "jose";
import type { Static, TSchema } from "typebox";
import { Check } from "typebox/schema";
import { FLOW_REFUSAL } from "../../../shared/api/sso.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { TokenContext } from "../auth/bearer-token.ts";
import { ssoDeniedError } from "./denied-error.ts";
import type { SsoSettings } from "./settings.ts";

const HEADER = { alg: "dir", enc: "A128CBC-HS256" } as const;

/** The state is bound to issuer and client, so that a node never sends the code to a different provider. */
export type FlowContext = TokenContext & Pick<SsoSettings, "issuer" | "clientId">;

export async function encryptFlow(flow: object, lifetimeMs: number, context: FlowContext): Promise<string> {
  const [key] = context.keys;
  invariant(key !== undefined, "a ready node has a signing key");
  return await new EncryptJWT({ flow, begunMs: context.nowMs })
    .setProtectedHeader({ ...HEADER, kid: key.id })
    .setIssuer(context.issuer)
    .setAudience(context.clientId)
    .setExpirationTime(new Date(context.nowMs + lifetimeMs))
    .encrypt(deriveKey(key.secret));
}

/** @throws {RegistryError} `DENIED` */
export async function decryptFlow<Schema extends TSchema>(
  encrypted: string,
  schema: Schema,
  { keys, issuer, clientId, nowMs }: FlowContext,
): Promise<{ readonly flow: Static<Schema>; readonly begunMs: number }> {
  const keyOf = ({ kid }: { readonly kid?: string }): Uint8Array => {
    const key = keys.find(({ id }) => id === kid);
    if (key === undefined) throw new errors.JWKSNoMatchingKey();
    return deriveKey(key.secret);
  };
  try {
    const { payload } = await jwtDecrypt(encrypted, keyOf, {
      issuer,
      audience: clientId,
      currentDate: new Date(nowMs),
      keyManagementAlgorithms: [HEADER.alg],
      contentEncryptionAlgorithms: [HEADER.enc],
    });
    const { flow, begunMs } = payload;
    if (Check(schema, flow) && typeof begunMs === "number") return { flow, begunMs };
  } catch (cause) {
    if (!(cause instanceof errors.JOSEError)) throw cause;
  }
  throw ssoDeniedError("this login took too long, or was not started here", { kind: FLOW_REFUSAL });
}

function deriveKey(secret: string): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", secret, "", "meridian sso flow", 32));
}
