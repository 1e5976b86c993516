/**
 * What the schemas of the management API have in common. Each schema is the single source of a type, of its
 * validation and of the published OpenAPI document; the command line reads responses by the same types.
 *
 * Times are RFC 3339 strings; durations and sizes are numbers with the unit in their name. Unknown values are left out.
 * Lists come in pages: `next` is the `last` parameter of the request for the next page, and absent on the last one.
 */

import { type TInteger, Type } from "typebox";

/** Schema options for request bodies: unknown keys are errors. Responses allow them, so fields can be added. */
export const CLOSED = { additionalProperties: false } as const;

export function count(description: string): TInteger {
  return Type.Integer({ minimum: 0, description });
}

export const PageQuerySchema = Type.Object({
  n: Type.Optional(Type.String({ description: "Maximum number of entries on the page." })),
  last: Type.Optional(Type.String({ description: "The page begins after this entry." })),
});

export const NEXT_PAGE = Type.Optional(Type.String({ description: "`last` of the next page." }));

export const ImageQuerySchema = Type.Object({
  image: Type.Optional(Type.String({ description: "NAME:TAG or NAME@DIGEST." })),
});

export const AUTHOR_FIELDS = {
  at: Type.String({ description: "When it was written." }),
  node: Type.String({ description: "Through which node." }),
  region: Type.String({ description: "In which region." }),
  actor: Type.String({ description: "By whom." }),
};

export const ErrorsSchema = Type.Object({
  errors: Type.Array(
    Type.Object({
      code: Type.String({ description: "One of distribution-spec's codes, or UNAVAILABLE." }),
      message: Type.String({ description: "A sentence for a person." }),
      detail: Type.Optional(Type.Unknown()),
    }),
  ),
});
