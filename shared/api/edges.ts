/** Edge reports, and the hub's API about its edges. Reports use ages, because an edge's clock may be wrong. */
import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";
import { count, flag, listOf, oneOf, optionalList, optionalText, text } from "./fields.ts";

export const EDGE_REPORT_BYTES_MAX = 256 * 1024;
export const EDGE_PULLS_MAX = 500;
export const EDGE_QUESTIONS_MAX = 100;
export const EDGE_PROBLEM_LENGTH_MAX = 300;
export const EDGE_PERIOD_MS_MIN = 5_000;
export const EDGE_PERIOD_MS_MAX = 60_000;
/** Minimum interval between two reports from one edge. The hub rejects a report that comes sooner. */
export const EDGE_REPORT_GAP_MS = 250;
export const EDGE_SILENT_MS = 3 * EDGE_PERIOD_MS_MAX;
/** Each edge adds this much to the report interval (up to its maximum), to keep all reports below 40 a second. */
const PERIOD_MS_PER_EDGE = 30;

/** Returns the interval between an edge's reports, at a hub with this many edges. */
export function edgePeriodMs(edges: number): number {
  return Math.min(EDGE_PERIOD_MS_MAX, Math.max(EDGE_PERIOD_MS_MIN, edges * PERIOD_MS_PER_EDGE));
}

const REPORTED_STATES = ["current", "behind", "failing", "unknown"] as const;
export const EDGE_STATES = [...REPORTED_STATES, "silent"] as const;

const ID = Type.String({ pattern: "^[0-9a-f]{16}$" });
const NAME = Type.String({ maxLength: 255 });

/** Why a layer for which an edge had a base was not rebuilt from a delta. */
export type DeltaMiss = "unsuitable" | "unavailable" | "timeout" | "overtaken" | "no-space" | "failed";

const EdgeDeltasSchema = Type.Object(
  {
    rebuilt: count("Layers that were rebuilt from a delta."),
    missed: count("Layers for which a delta was tried in vain."),
    // Not an enum, because an edge may be newer than its hub.
    mainCause: Type.Optional(
      Type.String({
        pattern: "^[a-z-]{1,32}$",
        description:
          "The most frequent cause of a miss: unsuitable, unavailable, timeout, overtaken, no-space or failed.",
      }),
    ),
  },
  { description: "Its deltas since its start. Absent if they are off." },
);
export type EdgeDeltas = Static<typeof EdgeDeltasSchema>;

// Not a state, because programs check that list.
const IS_STOPPED = Type.Optional(
  flag("Present if its last report was that of a clean stop. Its state is then unknown, and later silent."),
);

const STATUS_FIELDS = {
  node: Type.String({ pattern: "^[a-z0-9][a-z0-9-]{0,62}$", description: "The edge's `node`." }),
  version: Type.String({ pattern: "^[\\w.+-]{1,64}$", description: "Its release of Meridian." }),
  match: Type.String({ maxLength: 255, description: "Its glob on repositories." }),
  tags: Type.Optional(Type.String({ maxLength: 255, description: "Its glob on tags. Absent: all." })),
  images: count("Images that the edge stores completely."),
  behind: count("Images that are still to be copied."),
  blocked: Type.Optional(
    count("Manifests that it refuses, as the hub does. Absent if it is too old to enforce a block."),
  ),
  problem: Type.Optional(Type.String({ maxLength: EDGE_PROBLEM_LENGTH_MAX, description: "Its oldest problem." })),
  freeBytes: Type.Optional(count("Free space on its disk.")),
  totalBytes: Type.Optional(count("Size of its disk.")),
  savedBytes: Type.Optional(count("Bytes that deltas have saved since its start. Absent if they are off.")),
  deltas: Type.Optional(EdgeDeltasSchema),
  isStopped: IS_STOPPED,
};

export const EdgeStatusSchema = Type.Object({ ...STATUS_FIELDS, state: Type.Enum(REPORTED_STATES) });
export type EdgeStatus = Static<typeof EdgeStatusSchema>;

export const EdgeQuestionsSchema = Type.Array(Type.Object({ id: ID, repository: NAME, reference: NAME }), {
  maxItems: EDGE_QUESTIONS_MAX,
  description: "Tags and digests that clients are waiting for. The edge reports whether it serves them.",
});
export type EdgeQuestion = Static<typeof EdgeQuestionsSchema>[number];

export const EdgeAnswersSchema = Type.Array(
  Type.Object({ id: ID, digest: Type.Optional(Type.String({ pattern: "^sha(256|512):[0-9a-f]{64,128}$" })) }),
  { maxItems: EDGE_QUESTIONS_MAX, description: "For each question, the complete image that the edge has, if any." },
);
export type EdgeAnswer = Static<typeof EdgeAnswersSchema>[number];

export const EdgeStartSchema = Type.Object(
  { origin: ID, boot: count("Starts on this data directory."), nonce: ID },
  { description: "Identifies the process, to tell a restart from a cloned disk." },
);
export type EdgeStart = Static<typeof EdgeStartSchema>;

/** Unknown keys are ignored, because an edge may be newer than its hub. */
const EdgeReportSchema = Type.Object({
  instance: ID,
  start: Type.Optional(EdgeStartSchema),
  isCopy: Type.Optional(flag("It has changed its `instance` after `isClone`, so it is no reinstalled site.")),
  status: EdgeStatusSchema,
  answers: EdgeAnswersSchema,
  pulls: Type.Array(Type.Object({ repository: NAME, reference: NAME, agoMs: count("Age of the last pull.") }), {
    maxItems: EDGE_PULLS_MAX,
  }),
});
export type EdgeReport = Static<typeof EdgeReportSchema>;

export const EdgeReceiptSchema = Type.Object({
  periodMs: count("When the next report is due, unless something changes."),
  questions: EdgeQuestionsSchema,
  pullsRecorded: flag("If false, the edge sends these pulls again."),
  isClone: Type.Optional(flag("Another edge uses this `instance`. The report was dropped; repeat it under a new one.")),
  grantsHash: optionalText("Changes with what the edge's robot may pull. The edge then compares all its repositories."),
  forgetDeletesAfterMs: Type.Optional(count("The hub's `forgetDeletesAfter`, which the edge follows too.")),
});
export type EdgeReceipt = Static<typeof EdgeReceiptSchema>;

const CONTACT_FIELDS = {
  name: text("Its `node`, or its robot's name if that is the default. Edges that share a name get `.ID` after it."),
  state: oneOf(EDGE_STATES, "As in its sync status; silent: no report for three minutes."),
  lastContact: text("When its last report arrived."),
};

const EdgeSchema = Type.Object({
  ...CONTACT_FIELDS,
  id: text("Derived from its robot account, its `node` and its data directory."),
  robot: optionalText("Absent if the hub had no accounts."),
  ...STATUS_FIELDS,
});
export type EdgeJson = Static<typeof EdgeSchema>;

const EdgesSchema = Type.Object({
  edges: listOf(EdgeSchema, "Sorted by name."),
  unanswered: listOf(Type.String(), "Members that did not respond, and may have newer reports."),
  tooOldToBlock: optionalList(Type.String(), "Edges that cannot enforce a block. Absent if the hub knows of none."),
});
export type EdgesJson = Static<typeof EdgesSchema>;

/** Replaces each name for a caller without an account. No edge can have it. */
export const HIDDEN_EDGE_NAME = "(hidden)";

export const AwaitedEdgeSchema = Type.Object({
  ...CONTACT_FIELDS,
  isStopped: IS_STOPPED,
  reached: flag("Whether it has confirmed during this request that it serves the image."),
  why: optionalText("Why `reached` is false."),
  mayBeReplaced: Type.Optional(flag("It has not answered, but an edge of the same name has, as after a reinstall.")),
});
export type AwaitedEdgeJson = Static<typeof AwaitedEdgeSchema>;

export const EDGES_API = defineEndpoints("edges", {
  list: { method: "GET", path: "/edges", response: EdgesSchema },
  /** `<edge>` is the edge's name or ID. */
  remove: { method: "DELETE", path: "/edges/<edge>", response: Type.Object({ removed: EdgeSchema }) },
  report: { method: "POST", path: "/edge-reports", body: EdgeReportSchema, response: EdgeReceiptSchema },
});
