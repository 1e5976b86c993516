/** A rule that accepts OIDC tokens, whether it comes from the `oidc` section or from a node. */

import { type Static, Type } from "typebox";
import { parseDuration } from "../units.ts";
import { hashSecret } from "./secret-hash.ts";

export const SESSION_DEFAULT = "1h";
export const SESSION_MS_MAX = 24 * 3_600_000;

/** With `admin`, a job could create robots and grants that outlast it. `view` is checked by the account's name. */
export const RULE_PERMISSIONS = ["pull", "push", "delete"] as const;

/** A public JSON Web Key. */
export const ISSUER_KEY = Type.Record(Type.String(), Type.String());
export type IssuerKey = Static<typeof ISSUER_KEY>;

export const RULE = Type.Object({
  issuer: Type.String(),
  audience: Type.String(),
  /** Each value is a pattern, or a nested mapping of patterns. */
  claims: Type.Record(Type.String(), Type.Unknown()),
  name: Type.String(),
  session: Type.Optional(Type.String()),
});
export type OidcRule = Static<typeof RULE> & {
  /** Keys from a key set. They replace OIDC discovery, even if the list is empty. */
  readonly keys?: readonly IssuerKey[];
  /** Only a rule of the `oidc` section has these. */
  readonly grants?: RuleGrant[];
};
export type RuleGrant = { allow: (typeof RULE_PERMISSIONS)[number][]; match: string };

export function hashOfKey(key: IssuerKey): string {
  return hashSecret(JSON.stringify(key));
}

export function sessionMsOf({ session = SESSION_DEFAULT }: OidcRule): number {
  return parseDuration(session) ?? 0;
}
