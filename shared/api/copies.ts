import { type Static, Type } from "typebox";
import { count } from "./fields.ts";

const UNREACHABLE = Type.Array(Type.String(), {
  description: "Members that did not answer. Their copies are not counted.",
});

export const ImageCopiesSchema = Type.Object({
  state: Type.Enum(["replicated", "under-replicated", "unavailable"], {
    description:
      "under-replicated: fewer copies than the policy asks for; unavailable: a part was deleted, or is on no reachable node.",
  }),
  regions: Type.Array(Type.String(), { description: "Allowed regions that hold every blob." }),
  minRegions: count("Regions that the policy asks for."),
  defect: Type.Optional(
    Type.String({ description: "Names a part that was deleted, or a manifest that has not arrived." }),
  ),
});
export type ImageCopiesJson = Static<typeof ImageCopiesSchema>;

export const CopiesSchema = Type.Object({
  awaitingFirstPolicy: Type.Boolean({
    description: "The cluster was upgraded, and copies nothing until a policy is applied.",
  }),
  stale: Type.Boolean({
    description: "Counting did not finish in time. The numbers, if any, are of an earlier count.",
  }),
  countedAt: Type.Optional(Type.String({ description: "When the count began." })),
  underReplicated: Type.Optional(count("Images with fewer copies than the policy asks for, but at least one.")),
  awaitingUpstream: Type.Optional(count("Of those, newly cached ones whose only whole copy is the upstream's.")),
  unavailable: Type.Optional(count("Images with a part that was deleted, or is on no reachable node.")),
  pendingBytes: Type.Optional(count("Bytes that reachable nodes have yet to copy.")),
  awaitingRemoval: Type.Optional(
    Type.Object({ blobs: count("Copies in regions where the policy says never."), bytes: count("Their size.") }),
  ),
  images: Type.Array(Type.Object({ image: Type.String(), ...ImageCopiesSchema.properties }), {
    description: "The first few unavailable and under-replicated images that the caller may pull.",
  }),
  paused: Type.Array(Type.Object({ node: Type.String(), reason: Type.String() }), {
    description: "Nodes that hold back copies.",
  }),
  unreachable: UNREACHABLE,
});
export type CopiesJson = Static<typeof CopiesSchema>;

export const LastCopiesQuerySchema = Type.Object({
  nodes: Type.String({ description: "Names of nodes, separated by commas." }),
  skipCached: Type.Optional(Type.Literal("true", { description: "Leave out the images that came from an upstream." })),
});

export const RefusedPullsSchema = Type.Object({
  match: Type.String({ description: "Of the rule that says never." }),
  regions: Type.Array(Type.String(), { description: "Those that answer 403." }),
  count: count("Repositories."),
  repositories: Type.Array(Type.String(), { description: "The first few of them." }),
});
export type RefusedPullsJson = Static<typeof RefusedPullsSchema>;

export const LastCopiesSchema = Type.Object({
  count: count("Images with a blob that only these nodes hold."),
  images: Type.Array(Type.String(), { description: "The first few of them." }),
  unreachable: UNREACHABLE,
  refusedPulls: Type.Optional(
    Type.Array(RefusedPullsSchema, { description: "What other regions refuse, if these nodes take no traffic." }),
  ),
});
export type LastCopiesJson = Static<typeof LastCopiesSchema>;

export const COPIES_API = {
  count: { method: "GET", path: "/copies", response: CopiesSchema },
  last: { method: "GET", path: "/copies/last", query: LastCopiesQuerySchema, response: LastCopiesSchema },
} as const;
