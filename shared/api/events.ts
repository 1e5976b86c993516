/** Events as clients and webhooks get them: CloudEvents 1.0 in the JSON format. */
import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";

import { count, oneOf, optionalList, optionalText, TOKEN_SUBJECT, text } from "./fields.ts";
import { ScanGapsSchema, SeverityCountsSchema } from "./scans.ts";

export const EVENT_TYPES = [
  "image.pushed",
  "image.deleted",
  "tag.moved",
  "tag.conflict",
  "image.resident",
  "image.blocked",
  "scan.finished",
  "region.unreachable",
  "region.reachable",
] as const;
export type EventType = (typeof EVENT_TYPES)[number];

const EventDataSchema = Type.Object({
  node: text("The node where it happened."),
  region: text("That node's region."),
  actor: optionalText("Who made the change."),
  tokenSubject: TOKEN_SUBJECT,
  repository: optionalText("Absent in events about regions."),
  tag: optionalText("The tag that moved, or the first one under which the image was pushed."),
  digest: optionalText("The manifest. Absent when a tag was deleted."),
  mediaType: optionalText("Media type of a pushed manifest."),
  previous: optionalText("The digest that the tag had before."),
  losers: optionalList(Type.String(), "Digests that lost a conflict."),
  status: optionalText("Of a scan: scanned or failed. Of a block: grace or blocked."),
  reason: optionalText("Why a scan failed or is incomplete, or why an image is blocked."),
  findings: optionalList(Type.String(), "The IDs of the first 100 vulnerabilities that block the image."),
  tags: optionalList(Type.String(), "The first 100 tags of a blocked image."),
  pusher: optionalText("Who has pushed a blocked image."),
  deadline: optionalText("When the image's grace period ends."),
  counts: Type.Optional(SeverityCountsSchema),
  gaps: Type.Optional(ScanGapsSchema),
  peerRegion: optionalText("The region that became unreachable or reachable."),
});
export type EventData = Static<typeof EventDataSchema>;

export const EventSchema = Type.Object({
  specversion: Type.Literal("1.0"),
  id: text("The same in every delivery, and at every node."),
  source: text("/meridian/CLUSTER"),
  type: text(`One of ${EVENT_TYPES.join(", ")}. Later versions may add more.`),
  subject: text("The image or the region."),
  time: text("When it happened."),
  data: EventDataSchema,
  rejectedby: optionalText("Only with rejected=true: the webhooks that have rejected it, and their answers."),
});
export type EventJson = Static<typeof EventSchema>;

export const EventsQuerySchema = Type.Object({
  after: optionalText("Resume after the message with this id, like the header Last-Event-ID, which takes precedence."),
  since: optionalText("Begin this long ago, such as 1h. By default the stream begins now."),
  types: optionalText("Only these types, separated by commas."),
  match: optionalText("Only events of repositories that match this glob."),
  rejected: Type.Optional(
    oneOf(["true", "false"], "true lists the events that a webhook of this node has rejected, and ends."),
  ),
  follow: Type.Optional(oneOf(["true", "false"], "false ends the stream at the latest event.")),
});

export const WebhookStatusSchema = Type.Object({
  endpoint: text("The webhook's name; for one of the node's configuration, its number and origin."),
  failures: count("Attempts that have failed since the last success."),
  waitingSince: optionalText("Time of the oldest event that could not be delivered."),
  error: optionalText("Why the last attempt failed."),
  rejected: Type.Optional(count("Events skipped because the endpoint rejected them. Absent after a day with none.")),
});
export type WebhookStatusJson = Static<typeof WebhookStatusSchema>;

export const LateEventsSchema = Type.Object({
  worker: text("resident-events, which records image.resident, or webhook-NAME."),
  delayMs: Type.Number({ minimum: 0, description: "How long the oldest event has been waiting." }),
});
export type LateEventsJson = Static<typeof LateEventsSchema>;

export const EVENTS_API = defineEndpoints("events", {
  stream: { method: "GET", path: "/events", query: EventsQuerySchema, response: EventSchema },
});
