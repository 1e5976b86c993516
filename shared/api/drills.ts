/**
 * A failover drill holds a lease on one region. The command begins and renews it at any node outside that region, which
 * it names in `Meridian-Node` if it goes through a load balancer. Any node reads or ends it.
 */
import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";
import { count, flag, listOf, oneOf, optionalText, strictObject, text } from "./fields.ts";

/** What the command can report. */
export const DRILL_OUTCOMES = ["passed", "failed", "cancelled"] as const;
/**
 * Why the nodes end a drill without the command, as the audit log's `drill.end` records it: the command was killed or
 * cut off, somebody undrained a node, a drained node reached no healthy one elsewhere, or another drill began too.
 */
export const DRILL_INTERRUPTIONS = ["expired", "undrained", "unhealthy", "conflict"] as const;
export type DrillEndReason = (typeof DRILL_OUTCOMES)[number] | (typeof DRILL_INTERRUPTIONS)[number];

const DrillEndSchema = Type.Object({
  reason: text(`One of ${[...DRILL_OUTCOMES, ...DRILL_INTERRUPTIONS].join(", ")}; later releases may add others.`),
  detail: optionalText("What happened, in words."),
  at: text("When it ended."),
  actor: text("The account that ended it, or the node that did."),
});

export const DrillSummarySchema = Type.Object({
  id: text("Identifies the drill."),
  region: text("The region whose loss it rehearses."),
  drain: flag("Whether it drains the region's nodes. If not, it only observes."),
  actor: text("The account that began it."),
  since: text("When it began."),
});
export type DrillSummaryJson = Static<typeof DrillSummarySchema>;

export const RunningDrillSchema = Type.Object(
  { ...DrillSummarySchema.properties, actor: optionalText("The account that began it; for those who view `**`.") },
  { description: "The failover drill that is running, if any." },
);

const DrillNodeSchema = Type.Object({
  node: text("Its name."),
  version: optionalText("Version of Meridian that runs there."),
  answered: flag("Whether it has answered this query."),
  drained: flag("Whether it reports that this drill drains it."),
  drainedByOperator: flag("Whether `members drain` drains it too. That outlasts the drill."),
});

const DrillSchema = Type.Object({
  ...DrillSummarySchema.properties,
  leaseMs: count("The drill ends this long after its last renewal."),
  renewEveryMs: count("How often to renew it."),
  nodes: listOf(DrillNodeSchema, "The region's members. They learn of a start or an end within a few seconds."),
  survivors: listOf(Type.String(), "The healthy nodes of other regions. Any of them takes a renewal."),
  ended: Type.Optional(DrillEndSchema),
});
export type DrillJson = Static<typeof DrillSchema>;

const BeginDrillSchema = strictObject({
  region: text("The region whose loss to rehearse."),
  drain: flag("False leaves its nodes alone, for an operator to stop them."),
});

const EndDrillSchema = strictObject({
  outcome: oneOf(
    DRILL_OUTCOMES,
    "For the audit log. A drill that has ended already keeps its reason, but a failure after `passed` is logged too.",
  ),
  detail: Type.Optional(Type.String({ maxLength: 500, description: "One line for the audit log." })),
});

export const DRILLS_API = defineEndpoints("drills", {
  begin: { method: "POST", path: "/drills", body: BeginDrillSchema, response: DrillSchema },
  describe: { method: "GET", path: "/drills/<id>", response: DrillSchema },
  /** The renewal of a drill that has ended changes nothing, and its response has `ended`. */
  renew: { method: "POST", path: "/drills/<id>/renew", response: DrillSchema },
  end: { method: "POST", path: "/drills/<id>/end", body: EndDrillSchema, response: DrillSchema },
});
