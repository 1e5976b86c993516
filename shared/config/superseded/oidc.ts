/** A node's key `auth.oidc`, which counts until the cluster has an `oidc` section. */
import { type Static, Type } from "typebox";
import type { IssuerKey, OidcRule } from "../../auth/oidc-rule.ts";
import { OIDC_SECTION_RULE, type OidcSectionRule } from "../../auth/oidc-section.ts";
import { missingOwnerProblem } from "../../auth/public-issuers.ts";
import { closedObject } from "../../yaml/fields.ts";
import type { Problem } from "../../yaml/problem.ts";

const { issuer, audience, claims, name, session } = OIDC_SECTION_RULE.properties;

const NODE_RULE = closedObject({
  issuer,
  jwksFile: Type.Optional(
    Type.String({
      minLength: 1,
      description: "File with the issuer's public keys, in place of discovery; reloaded when it changes.",
    }),
  ),
  audience,
  claims,
  name,
  session,
});
export type NodeOidcRule = Static<typeof NODE_RULE>;

export const NODE_OIDC = Type.Array(NODE_RULE, {
  description: "Turns accounts on. Superseded by `oidc` in the access file, and ignored once that has been applied.",
});

/** `config check` refuses these rules. A node starts with them, so that an upgrade does not stop it, and they deny. */
export function ownerlessRuleProblems(rules: readonly NodeOidcRule[] = []): readonly Problem[] {
  return rules.flatMap((rule, index) => {
    const message = missingOwnerProblem(rule);
    return message === undefined ? [] : [{ path: ["auth", "oidc", index, "claims"], message }];
  });
}

/** `keysIn` returns the keys of a `jwksFile`. */
export function oidcSectionOf(
  rules: readonly NodeOidcRule[],
  keysIn: (file: string) => readonly IssuerKey[],
): OidcSectionRule[] {
  return rules.map(({ jwksFile, ...rule }) =>
    jwksFile === undefined ? rule : { ...rule, jwks: { keys: [...keysIn(jwksFile)] } },
  );
}

/** Converts a rule that a node has published. */
export function sectionRuleOf({ keys, ...rule }: OidcRule): OidcSectionRule {
  return keys === undefined ? rule : { ...rule, jwks: { keys: [...keys] } };
}
