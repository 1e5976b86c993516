import { type Static, Type } from "typebox";
import { VERIFY_TIMEOUT_MS_DEFAULT, VERIFY_TIMEOUT_MS_MAX } from "../limits.ts";
import { CopiesSchema } from "./copies.ts";
import { PATHS } from "./endpoint.ts";
import { AUTHOR_FIELDS, CLOSED, count } from "./fields.ts";

export const VERDICTS = ["equal", "different", "pending", "unprepared", "unreachable"] as const;
export const REGISTER_KINDS = ["tag", "manifest", "blob", "document"] as const;

const STORED_VALUE = Type.Object({
  value: Type.String({ description: "A digest, `linked` or `removed`." }),
  ...AUTHOR_FIELDS,
});

const FAULTS = count("Blobs that were missing or damaged. The node fetches them again, if another has them.");

const STORE_CHECK = Type.Object({
  node: Type.String(),
  state: Type.Enum(["checked", "too-old", "failed"]),
  faults: FAULTS,
  reason: Type.Optional(Type.String({ description: "Why it was not checked." })),
});
export type StoreCheckJson = Static<typeof STORE_CHECK>;

export const HashRequestSchema = Type.Object(
  {
    node: Type.String({ description: "The member whose blobs to hash." }),
    after: Type.Optional(Type.String({ description: "`next` of the previous answer." })),
  },
  CLOSED,
);

export const HashedPageSchema = Type.Object({
  next: Type.Optional(Type.String({ description: "The last digest that was hashed; absent at the end." })),
  blobs: count("Blobs that this request has hashed."),
  bytes: count("Their size."),
  faults: FAULTS,
});

export const VerifyRequestSchema = Type.Object(
  {
    timeoutMs: Type.Optional(
      Type.Integer({
        minimum: 0,
        maximum: VERIFY_TIMEOUT_MS_MAX,
        description: `How long to wait for changes that are still on their way; ${VERIFY_TIMEOUT_MS_DEFAULT} by default.`,
      }),
    ),
  },
  CLOSED,
);

export const VerifyOutcomeSchema = Type.Object({
  node: Type.String({ description: "The node that was asked: the others are compared with it." }),
  nodes: Type.Array(
    Type.Object({
      node: Type.String({ description: "Name." }),
      region: Type.String({ description: "Its region." }),
      verdict: Type.Enum(VERDICTS, {
        description:
          "different: no change on its way explains the difference; pending: the time was too short to tell; unprepared: the node is still reading its own state.",
      }),
      differences: Type.Array(
        Type.Object({
          kind: Type.Enum(REGISTER_KINDS),
          name: Type.String({ description: "Repository." }),
          reference: Type.String({ description: "The tag, or the digest." }),
          here: Type.Array(STORED_VALUE, {
            description: "What the queried node holds; more than one value in a conflict.",
          }),
          there: Type.Array(STORED_VALUE, { description: "What this node holds." }),
        }),
      ),
      more: Type.Boolean({ description: "Whether there may be more differences than are listed." }),
    }),
  ),
  copies: Type.Optional(CopiesSchema),
  stores: Type.Optional(Type.Array(STORE_CHECK, { description: "Whether each member has looked for its files." })),
  unheard: Type.Array(Type.String(), { description: "Addresses at which no node has ever answered." }),
});
export type VerifyOutcomeJson = Static<typeof VerifyOutcomeSchema>;

export const VERIFY_API = {
  state: { method: "POST", path: PATHS.verify, body: VerifyRequestSchema, response: VerifyOutcomeSchema },
  blobs: { method: "POST", path: "/verify/blobs", body: HashRequestSchema, response: HashedPageSchema },
} as const;
