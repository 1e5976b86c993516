/** The form in which a node publishes its `auth.oidc` for its peers. */
import type { Static } from "typebox";
import { hashOfKey, type IssuerKey, type OidcRule, type RULE, type StoredOidc } from "../../auth/oidc-rule.ts";

type ConfiguredRule = Static<typeof RULE> & { readonly jwksFile?: string };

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
