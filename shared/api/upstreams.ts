import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";
import { count, flag, listOf, oneOf, optionalList, optionalText, text } from "./fields.ts";

export const UPSTREAM_FIELDS = {
  prefix: text("Empty for the hub of an edge."),
  url: Type.String(),
  default: flag("Whether the mirror address serves it."),
  tagTtlMs: count("How long a cached tag is served without revalidation."),
  unusedForMs: Type.Optional(count("How long an image stays after its last pull.")),
};
export const UpstreamSchema = Type.Object(UPSTREAM_FIELDS);
export type UpstreamJson = Static<typeof UpstreamSchema>;

const COUNTS = {
  hits: count("Requests for manifests that the cache answered."),
  misses: count("Manifest requests served after a fetch from the upstream."),
  stale: count("Manifest requests served from a tag that could not be revalidated."),
  requests: count("Calls to the upstream."),
  errors: count("Failed calls to the upstream."),
  fetchedBytes: count("Blob bytes downloaded from the upstream."),
  servedBytes: count("Blob bytes served to clients."),
};
export type UpstreamCounter = keyof typeof COUNTS;

const OBSERVER_FIELDS = { node: Type.String(), at: text("When that node saw it.") };
const PULLERS_ONLY_TEXT = optionalText("Only for a caller who may pull the repository.");

const ACTIVITY = {
  ...COUNTS,
  lastSuccess: Type.Optional(Type.Object(OBSERVER_FIELDS, { description: "The last call that it answered." })),
  lastError: Type.Optional(
    Type.Object({
      ...OBSERVER_FIELDS,
      kind: text("unreachable, limited, denied, missing, invalid or quota."),
      repository: PULLERS_ONLY_TEXT,
      message: PULLERS_ONLY_TEXT,
    }),
  ),
  logins: optionalList(
    Type.Object({
      ...OBSERVER_FIELDS,
      entry: optionalText("The key or helper in upstreamAuthFile. Absent for anonymous access."),
      repository: Type.String(),
    }),
    "The last use of each credential, among the repositories that the caller may pull. Latest first.",
  ),
  rateLimit: Type.Optional(
    Type.Object(
      { ...OBSERVER_FIELDS, remaining: Type.Number(), limit: Type.Optional(Type.Number()) },
      { description: "The lowest remaining quota that the upstream reported in the last hour, else the latest." },
    ),
  ),
};

/** One node's upstream statistics, as reported to its peers. */
export const UpstreamReportsSchema = Type.Array(
  Type.Object({ prefix: Type.String(), url: Type.String(), ...ACTIVITY }),
);
export type UpstreamReport = Static<typeof UpstreamReportsSchema>[number];

const UPSTREAM_STATUS = Type.Object({
  ...UPSTREAM_FIELDS,
  ...ACTIVITY,
  state: oneOf(
    ["working", "failing", "unused"],
    "The outcome of the latest call by any node. unused: none has called it.",
  ),
  savedBytes: count("`servedBytes` minus `fetchedBytes`."),
});
export type UpstreamStatusJson = Static<typeof UPSTREAM_STATUS>;

const UpstreamsSchema = Type.Object({
  upstreams: listOf(UPSTREAM_STATUS, "Counters are summed over the nodes that responded."),
  nodes: listOf(
    Type.Object({ node: Type.String(), since: text("When the node started.") }),
    "Nodes that responded, longest uptime first.",
  ),
  unanswered: listOf(Type.String(), "Members whose counts are missing."),
  hubUpstreams: optionalList(
    Type.Object({ prefix: Type.String(), url: Type.String() }),
    "At an edge: the upstreams of its hub, if it can list them.",
  ),
});
export type UpstreamsJson = Static<typeof UpstreamsSchema>;

export const UPSTREAMS_API = defineEndpoints("upstreams", {
  status: { method: "GET", path: "/upstreams", response: UpstreamsSchema },
});
