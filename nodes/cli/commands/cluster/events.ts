import { setTimeout as sleep } from "node:timers/promises";
import { Option } from "commander";
import { createParser, type EventSourceMessage } from "eventsource-parser";
import { LRUCache } from "lru-cache";
import { Check } from "typebox/schema";

import { EVENT_TYPES, EVENTS_API, type EventJson, EventSchema } from "../../../../shared/api/events.ts";
import { type CliCommand, httpCommand, type ServerOptions, withNodeOptions } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { EXIT, hasExitCode } from "../../terminal/cli-error.ts";
import { note, printRecord } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";

const RECONNECT_MS = 1_000;
const REMEMBERED_EVENTS_MAX = 100_000;
const TYPE_WIDTH = Math.max(...EVENT_TYPES.map(({ length }) => length));

type EventsOptions = ServerOptions & {
  readonly follow?: true;
  readonly rejected?: true;
  readonly since?: string;
  readonly type?: readonly string[];
  readonly match?: string;
};

export function define(program: CliCommand, session: Session): void {
  withNodeOptions(httpCommand(program, "events"))
    .description("Print pushes, deletes, tag moves, conflicts, scans and outages, one per line.")
    .option("-f, --follow", "keep printing new events, and reconnect after a disconnect")
    .option("--since <duration>", "begin this long ago (default: 1h, or now with --follow)")
    .addOption(new Option("--type <types...>", "only these").choices(EVENT_TYPES))
    .option("--match <glob>", "only these repositories")
    .addOption(
      new Option("--rejected", "only those that a webhook of the answering node has rejected, of any age").conflicts(
        "follow",
      ),
    )
    .examples([
      ["meridian events --follow", "as they happen"],
      ["meridian events --since 24h --match 'prod/**' --format json", "a CloudEvent on each line"],
    ])
    .action(async (options: EventsOptions) => await printEvents(options, session));
}

async function printEvents(options: EventsOptions, session: Session): Promise<void> {
  const {
    follow = false,
    rejected = false,
    since = follow || rejected ? undefined : "1h",
    type,
    match,
    format,
    quiet,
  } = options;
  const { signal } = session;
  const client = await findServer(options, session);
  const query = {
    since,
    match,
    types: type?.join(),
    follow: `${follow}`,
    rejected: rejected ? "true" : undefined,
  } as const;
  // Removes duplicates: after a reconnect to another node, the stream resumes a minute early.
  const printed = new LRUCache<string, true>({ max: REMEMBERED_EVENTS_MAX });
  let after: string | undefined;
  for (;;) {
    let wasConnected = false;
    try {
      const { body } = await client.stream(EVENTS_API.stream, { query: { ...query, after } }, signal);
      wasConnected = true;
      for await (const { id, data } of messagesOf(body)) {
        after = id;
        const event: unknown = JSON.parse(data);
        if (!Check(EventSchema, event)) continue;
        if (follow && printed.has(event.id)) continue;
        printed.set(event.id, true);
        await printRecord(session, format, { value: event, text: eventLine(event) });
      }
    } catch (cause) {
      const isDenied = hasExitCode(cause, EXIT.denied);
      if (!follow || after === undefined || isDenied) throw cause;
    }
    if (!follow || signal.aborted) return;
    if (wasConnected) note(session, quiet, `lost the connection to ${client.host}; reconnecting`);
    await sleep(RECONNECT_MS, undefined, { signal });
  }
}

async function* messagesOf(body: AsyncIterable<Uint8Array>): AsyncIterable<EventSourceMessage> {
  const messages: EventSourceMessage[] = [];
  const parser = createParser({ onEvent: (message) => void messages.push(message) });
  const decoder = new TextDecoder();
  for await (const chunk of body) {
    parser.feed(decoder.decode(chunk, { stream: true }));
    yield* messages.splice(0);
  }
}

function eventLine({
  time,
  type,
  subject,
  rejectedby,
  data: { node, actor, tokenSubject, tag, reason, digest = "(deleted)" },
}: EventJson): string {
  const target = tag === undefined ? "" : ` → ${digest}`;
  const job = tokenSubject === undefined ? "" : ` (${tokenSubject})`;
  const who = actor === undefined ? `at ${node}` : `by ${actor}${job} at ${node}`;
  const why = reason === undefined ? "" : `  ${reason}`;
  const rejection = rejectedby === undefined ? "" : `  rejected by ${rejectedby}`;
  return `${safeText(`${time}  ${type.padEnd(TYPE_WIDTH)}  ${subject}${target}  ${who}${why}${rejection}`)}\n`;
}
