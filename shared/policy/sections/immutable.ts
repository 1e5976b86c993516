/** The `immutable` section: tags that can be created, but that no client can move or delete. */
import { type Static, Type } from "typebox";
import { repositoryGlobField, tagGlobField } from "../../glob/glob.ts";
import { closedObject } from "../../yaml/fields.ts";
import { parseRule, type Rule } from "../rule.ts";

export const IMMUTABLE_RULE = closedObject({
  match: repositoryGlobField(),
  tags: Type.Optional(tagGlobField("Glob on the tag. Default: every tag.")),
  expirable: Type.Optional(
    Type.Boolean({
      description: "Retention may delete the tag, if every matching rule says so. Its name never gets another image.",
    }),
  ),
});

/** `isExpirable` is absent rather than false, so that a rule without the key keeps its fingerprint. */
export type ImmutableRule = Rule & { readonly isExpirable?: true };

export function parseImmutableRule(rule: Static<typeof IMMUTABLE_RULE>, index: number): ImmutableRule {
  return { ...parseRule(rule, index), ...(rule.expirable === true && { isExpirable: true }) };
}
