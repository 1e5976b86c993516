/** A rule that accepts OIDC tokens: as a node's configuration has it, and as the cluster stores it. */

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

const RULE = Type.Object({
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
export type ConfiguredRule = Static<typeof RULE> & { readonly jwksFile?: string };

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
type StoredOidc = Static<typeof STORED_OIDC>;

export function hashOfKey(key: IssuerKey): string {
  return hashSecret(JSON.stringify(key));
}

export function storedOidc(
  rules: readonly ConfiguredRule[],
  keysByFile: ReadonlyMap<string, readonly IssuerKey[]>,
): StoredOidc {
  const files = [...new Set(rules.flatMap(({ jwksFile }) => jwksFile ?? []))];
  const wrappedIssuers = new Set<string>();
  const oidc = rules.map((rule) => {
    const { name, jwksFile, ...rest } = rule;
    const isPlain = jwksFile === undefined && Object.values(rule.claims).every((claim) => typeof claim === "string");
    if (isPlain && !wrappedIssuers.has(rule.issuer)) return rule;
    wrappedIssuers.add(rule.issuer);
    const extended = jwksFile === undefined ? rest : { ...rest, keySet: files.indexOf(jwksFile) };
    return { issuer: "", audience: "", claims: {}, name, extended };
  });
  if (files.length === 0) return { oidc };

  const sets = files.map((file) => keysByFile.get(file) ?? []);
  const issuerKeys = Object.fromEntries(sets.flat().map((key) => [hashOfKey(key), key]));
  return { oidc, keySets: sets.map((keys) => keys.map(hashOfKey)), issuerKeys };
}

/**
 * Yields a rule once per key, so that removing a key revokes only the logins made with it. Without a JWKS file,
 * `identity` is the text that nodes of 0.8.0 hash, so they accept the rule's bearer tokens.
 */
export function* rulesIn({ oidc, keySets, issuerKeys }: StoredOidc): Generator<{ rule: OidcRule; identity: string }> {
  for (const stored of oidc) {
    const { keySet, ...rule } = { ...(stored.extended ?? { ...stored, keySet: undefined }), name: stored.name };
    if (keySet === undefined) {
      yield { rule, identity: JSON.stringify(stored) };
      continue;
    }
    const keys = (keySets?.[keySet] ?? []).map((hash) => issuerKeys?.[hash]).filter((key) => key !== undefined);
    for (const ruleKeys of keys.length === 0 ? [[]] : keys.map((key) => [key])) {
      yield { rule: { ...rule, keys: ruleKeys }, identity: JSON.stringify([rule, ruleKeys]) };
    }
  }
}

export function sessionMsOf({ session = SESSION_DEFAULT }: OidcRule): number {
  return parseDuration(session) ?? 0;
}
