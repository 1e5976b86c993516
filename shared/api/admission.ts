import { type Static, Type } from "typebox";
import { count } from "./fields.ts";

export const UnadmittedSchema = Type.Object({
  node: Type.String({ description: "Name of the node." }),
  address: Type.String({ description: "host:port of its peer listener." }),
  reason: Type.String({ description: "Why the node is untrusted, and how to resolve that." }),
});
export type UnadmittedJson = Static<typeof UnadmittedSchema>;

const AcceptedChangeSchema = Type.Object({
  action: Type.String({ description: "Such as tag.push, manifest.delete or user.passwd." }),
  subject: Type.String({ description: "What was changed." }),
  detail: Type.Optional(Type.String({ description: "For a tag, the digest; for a grant, the permissions." })),
  actor: Type.Optional(Type.String({ description: "The caller's name at that node." })),
  time: Type.Optional(Type.String({ description: "When, by that node's clock." })),
});
export type AcceptedChange = Static<typeof AcceptedChangeSchema>;

export const AdmissionReviewSchema = Type.Object({
  node: Type.String({ description: "Name of the node." }),
  count: count("Changes that admitting it would merge."),
  changes: Type.Array(AcceptedChangeSchema, { description: "Up to 1000 of each action." }),
});
export type AdmissionReviewJson = Static<typeof AdmissionReviewSchema>;
