/**
 * Words an event for the incoming webhooks of Slack and Mattermost. Mattermost always reads Markdown and mentions, but
 * not within a code span, so every value stands in one. Both read `<…>` even there, so that is escaped as Slack's
 * "Formatting text" says.
 */
import type { EventData, EventJson, EventType } from "../../../shared/api/events.ts";
import { SAMPLE_EVENT_TYPE } from "../../../shared/api/webhooks.ts";

const VALUE_LENGTH_MAX = 500;
const TAGS_SHOWN_MAX = 3;
const ZERO_WIDTH_SPACE = "\u200B";

type SlackMessage = { readonly text: string; readonly [option: string]: unknown };

type Sentence = (subject: string, data: EventData) => string;

const SENTENCES: ReadonlyMap<string, Sentence> = new Map(
  Object.entries({
    "image.pushed": (image, data) => `${image} was pushed${by(data)}`,
    "image.deleted": (image, data) => `${image} was deleted${by(data)}`,
    "tag.moved": (tag, data) =>
      `The tag ${tag} was ${data.digest === undefined ? "deleted" : `set to ${code(data.digest)}`}${by(data)}`,
    "tag.conflict": (tag, { digest }) =>
      `Concurrent writes of ${tag} conflict, and ${digest === undefined ? "its deletion" : code(digest)} has won`,
    "image.resident": (image, { region }) => `${image} is resident in ${code(region)}`,
    "image.blocked": blockSentence,
    "scan.finished": scanSentence,
    "region.unreachable": (region, { node }) => `${code(node)} cannot reach the region ${region}`,
    "region.reachable": (region, { node }) => `${code(node)} reaches the region ${region} again`,
    [SAMPLE_EVENT_TYPE]: (name, { node }) => `This is a test of the webhook ${name} from ${code(node)}`,
  } satisfies Record<EventType | typeof SAMPLE_EVENT_TYPE, Sentence>),
);

/** Mattermost ignores the keys besides `text`. They keep Slack from making and previewing links. */
export function slackMessageOf({ type, subject, data }: EventJson): SlackMessage {
  const text = SENTENCES.get(type)?.(code(subject), data) ?? `${code(type)} of ${code(subject)}`;
  return { text: `${text}.`, parse: "none", unfurl_links: false, unfurl_media: false };
}

function by({ actor, region }: EventData): string {
  return `${actor === undefined ? "" : ` by ${code(actor)}`} in ${code(region)}`;
}

function blockSentence(image: string, { status, deadline, tags = [], pusher, reason }: EventData): string {
  const more = tags.length > TAGS_SHOWN_MAX ? ` and ${tags.length - TAGS_SHOWN_MAX} more` : "";
  return [
    image,
    tags.length === 0 ? "" : ` (${tags.slice(0, TAGS_SHOWN_MAX).map(code).join(", ")}${more})`,
    status === "grace" ? " will be blocked" : " is blocked",
    status === "grace" && deadline !== undefined ? ` at ${code(deadline)}` : "",
    reason === undefined ? "" : `: ${code(reason)}`,
    pusher === undefined ? "" : `. It was pushed by ${code(pusher)}`,
  ].join("");
}

function scanSentence(image: string, { status, counts, reason }: EventData): string {
  const why = reason === undefined ? "" : `: ${code(reason)}`;
  if (status === "failed") return `The scan of ${image} failed${why}`;
  const found = Object.entries<number>(counts ?? {}).flatMap(([severity, count]) =>
    count > 0 ? `${count} ${severity}` : [],
  );
  const gaps = why === "" ? "" : `, but is incomplete${why}`;
  return `The scan of ${image} found ${found.length === 0 ? "no vulnerability" : found.join(", ")}${gaps}`;
}

/** Only a backtick or a line end could end the span. Mentions and URLs are broken too, for notifications without spans. */
function code(value: string): string {
  const line = value.replaceAll(/[\s\p{Cc}\p{Bidi_Control}]+/gu, " ").trim();
  const short = line.length > VALUE_LENGTH_MAX ? `${line.slice(0, VALUE_LENGTH_MAX)}…` : line;
  const inert = short
    .toWellFormed()
    .replaceAll("`", "'")
    .replaceAll(/(?<![\p{L}\p{N}])@|:(?=\/\/)/gu, `$&${ZERO_WIDTH_SPACE}`)
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;");
  return `\`${inert === "" ? "-" : inert}\``;
}
