/** The `oidc` section of an access file: the rules by which the cluster accepts OIDC tokens as passwords. */
import { type Static, Type } from "typebox";
import { isJsonObject } from "../encoding/json.ts";
import { parseDuration } from "../units.ts";
import { checkedString, closedObject } from "../yaml/fields.ts";
import type { Problem } from "../yaml/problem.ts";
import { ACCOUNT_NAME_RULE, isAccountName } from "./account.ts";
import { templateProblem } from "./claim-grants.ts";
import { signingKeysIn } from "./jwks.ts";
import { hashOfKey, RULE_PERMISSIONS, SESSION_DEFAULT, SESSION_MS_MAX } from "./oidc-rule.ts";
import { missingOwnerProblem } from "./public-issuers.ts";
import { isSecureUrl } from "./secure-url.ts";

function isClaimPattern(value: unknown): boolean {
  if (!isJsonObject(value)) return typeof value === "string";
  const inner = Object.values(value);
  return inner.length > 0 && inner.every(isClaimPattern);
}

const CLAIM_PATTERN = Type.Refine(
  Type.Unsafe<unknown>({ type: ["string", "object"] }),
  isClaimPattern,
  () => "must hold at least one claim at each level, and only text as values; put numbers in quotes",
);

const RULE_GRANT = closedObject({
  allow: Type.Array(Type.Enum(RULE_PERMISSIONS), { minItems: 1, description: "The permissions." }),
  match: Type.String({ minLength: 1, description: "Glob on the repository name. `{CLAIM}` is that claim's value." }),
});

export const OIDC_SECTION_RULE = closedObject({
  issuer: checkedString(isSecureUrl, "an https URL", {
    description: "The `iss` claim. Its keys are found by OpenID Connect discovery, unless the rule has them.",
  }),
  jwks: Type.Optional(
    Type.Object(
      { keys: Type.Array(Type.Unknown()) },
      { description: "The issuer's public keys as a JSON Web Key Set, in place of discovery." },
    ),
  ),
  audience: Type.String({ minLength: 1, description: "The `aud` claim." }),
  claims: Type.Record(Type.String(), CLAIM_PATTERN, {
    minProperties: 1,
    description:
      "Claims that must all match; `*` stands for any text, and a mapping for nested claims. For GitHub and gitlab.com, one must name an owner or a repository.",
  }),
  name: checkedString(isAccountName, ACCOUNT_NAME_RULE, { description: "The account that such a token logs in as." }),
  session: Type.Optional(
    checkedString(
      (text) => (parseDuration(text) ?? Number.POSITIVE_INFINITY) <= SESSION_MS_MAX,
      "a duration from 0s to 24h",
      {
        default: SESSION_DEFAULT,
        description: "How long `meridian login` lasts if the token expires sooner. With `0s` it ends with the token.",
      },
    ),
  ),
  grants: Type.Optional(
    Type.Array(RULE_GRANT, { description: "What such a token may do, besides what its account may." }),
  ),
});
export type OidcSectionRule = Static<typeof OIDC_SECTION_RULE>;

export const OIDC_SECTION = Type.Array(OIDC_SECTION_RULE, {
  description: "OIDC tokens that are accepted as passwords; the first rule that matches wins.",
});

/** Finds what the schema cannot. The paths begin at the file's root. */
export function* oidcProblems(rules: readonly OidcSectionRule[]): Generator<Problem> {
  for (const [at, rule] of rules.entries()) {
    const ownerless = missingOwnerProblem(rule);
    if (ownerless !== undefined) yield { path: ["oidc", at, "claims"], message: ownerless };
    for (const [index, { match }] of (rule.grants ?? []).entries()) {
      const message = templateProblem(match, rule.claims);
      if (message !== undefined) yield { path: ["oidc", at, "grants", index, "match"], message };
    }
    for (const problem of rule.jwks === undefined ? [] : signingKeysIn(rule.jwks.keys).problems) {
      yield { path: ["oidc", at, "jwks"], message: `cannot be used: ${problem}` };
    }
  }
}

/** Returns the rules as they are stored, with only those fields of their keys that verify a signature. */
export function withPublicKeys(rules: readonly OidcSectionRule[]): OidcSectionRule[] {
  return rules.map((rule) =>
    rule.jwks === undefined ? rule : { ...rule, jwks: { keys: [...signingKeysIn(rule.jwks.keys).keys] } },
  );
}

/** One line for a plan. It has all that decides whom the rule admits, and to what. */
export function describeRule({ name, issuer, audience, claims, jwks, session, grants = [] }: OidcSectionRule): string {
  const keys = signingKeysIn(jwks?.keys ?? []).keys.map(
    (key) => `${key["kid"] ?? "key"}#${hashOfKey(key).slice(0, 6)}`,
  );
  return [
    `${name} for ${issuer}`,
    `audience ${audience}`,
    `claims ${JSON.stringify(claims)}`,
    ...(jwks === undefined ? [] : [`keys [${keys.join(" ")}]`]),
    ...(session === undefined ? [] : [`session ${session}`]),
    ...grants.map(({ allow, match }) => `grants ${allow.join(",")} ${match}`),
  ].join(", ");
}
