/**
 * What the schemas of the management API have in common. Each schema is the single source of a type, of its
 * validation and of the published OpenAPI document; the command line reads responses by the same types.
 *
 * Times are RFC 3339 strings; durations and sizes are numbers with the unit in their name. Unknown values are left out.
 * Lists come in pages: `next` is the `last` parameter of the request for the next page, and absent on the last one.
 */

import {
  type TArray,
  type TBoolean,
  type TEnum,
  type TEnumValue,
  type TInteger,
  type TObject,
  type TOptional,
  type TProperties,
  type TSchema,
  type TString,
  Type,
} from "typebox";

/** Schema options for request bodies: unknown keys are errors. Responses allow them, so fields can be added. */
export const NO_EXTRA_KEYS = { additionalProperties: false } as const;

export function strictObject<Properties extends TProperties>(properties: Properties): TObject<Properties> {
  return Type.Object(properties, NO_EXTRA_KEYS);
}

export function text(description: string): TString {
  return Type.String({ description });
}

export function optionalText(description: string): TOptional<TString> {
  return Type.Optional(text(description));
}

export function flag(description: string): TBoolean {
  return Type.Boolean({ description });
}

export function oneOf<Values extends TEnumValue[]>(values: readonly [...Values], description: string): TEnum<Values> {
  return Type.Enum<Values>(values, { description });
}

export function listOf<Item extends TSchema>(item: Item, description: string): TArray<Item> {
  return Type.Array(item, { description });
}

export function optionalList<Item extends TSchema>(item: Item, description: string): TOptional<TArray<Item>> {
  return Type.Optional(listOf(item, description));
}

export function count(description: string): TInteger {
  return Type.Integer({ minimum: 0, description });
}

export const PageQuerySchema = Type.Object({
  n: optionalText("Maximum number of entries on the page."),
  last: optionalText("The page begins after this entry."),
});

export const NEXT_PAGE = optionalText("`last` of the next page.");

export const ImageQuerySchema = Type.Object({
  image: optionalText("NAME:TAG or NAME@DIGEST."),
});

export const TOKEN_SUBJECT = optionalText(
  "The `sub` of the OIDC token with which the account logged in. It may be cut.",
);

export const AUTHOR_FIELDS = {
  at: text("When it was written."),
  node: text("The node that accepted the write."),
  region: text("That node's region."),
  actor: text("The account that made the write."),
  tokenSubject: TOKEN_SUBJECT,
};

export const DELETE_REFUSAL = optionalText("Why this node would refuse the caller's delete of it.");

export const ErrorsSchema = Type.Object({
  errors: Type.Array(
    Type.Object({
      code: text("One of distribution-spec's codes, or UNAVAILABLE."),
      message: text("A human-readable message."),
      detail: Type.Optional(Type.Unknown()),
    }),
  ),
});

/** The field `unconfirmed` of a write's response. `writeApiRoute` fills it. */
export const UNCONFIRMED = optionalList(
  Type.String(),
  "Members that have not confirmed the change. It reaches them later.",
);
