/** A rule that accepts OIDC tokens, whether it comes from the `oidc` section or from a node. */

import { type Static, Type } from "typebox";
import { parseDuration } from "../units.ts";
import { hashSecret } from "./secret-hash.ts";

export const SESSION_DEFAULT = "1h";
export const SESSION_MS_MAX = 24 * 3_600_000;

/** With `admin`, a job could create robots and grants that outlast it. `view` is checked by the account's name. */
export const RULE_PERMISSIONS = ["pull", "push", "delete"] as const;

/** A public JSON Web Key. */
const ISSUER_KEY = Type.Record(Type.String(), Type.String());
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

/**
 * A rule with a nested claim or a JWKS file is stored under `extended`, inside a placeholder that matches nothing, and so
 * are the later rules of its issuer. Stored accounts have this form, and nodes of 0.8.0 read it.
 */
const STORED_RULE = Type.Object({
  ...RULE.properties,
  extended: Type.Optional(
    Type.Object({ ...Type.Omit(RULE, ["name"]).properties, keySet: Type.Optional(Type.Integer()) }),
  ),
});

export const STORED_OIDC = Type.Object({
  oidc: Type.Array(STORED_RULE),
  /** For each JWKS file, the hashes of its keys. A rule's `keySet` is a position in this list. */
  keySets: Type.Optional(Type.Array(Type.Array(Type.String()))),
  /** The keys of all JWKS files, by `hashOfKey`. */
  issuerKeys: Type.Optional(Type.Record(Type.String(), ISSUER_KEY)),
});
export type StoredOidc = Static<typeof STORED_OIDC>;

export function hashOfKey(key: IssuerKey): string {
  return hashSecret(JSON.stringify(key));
}

export function sessionMsOf({ session = SESSION_DEFAULT }: OidcRule): number {
  return parseDuration(session) ?? 0;
}
