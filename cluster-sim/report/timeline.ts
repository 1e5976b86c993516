/** Turns a chronicle into what the diagram draws: lives of processes, requests, and bundles of messages. */
import { crc32 } from "node:zlib";
import type { EventLog, Message } from "../network/event-log.ts";

/** Time in which one process of a node was alive. `end` is how it ended; `undefined` when it was alive to the last. */
export type Life = {
  readonly node: string;
  readonly fromMs: number;
  readonly toMs: number;
  readonly end: "power" | "exit" | "stop" | undefined;
};

export type Request = { readonly node: string; readonly atMs: number; readonly kind: string; readonly outcome: string };

/** Messages between the same two nodes, of one kind and sent at about the same time. One of them stands for all. */
export type Bundle = Message & { readonly count: number };

const ENDS: Readonly<Record<string, Life["end"]>> = { "lost its power": "power", exited: "exit", stopped: "stop" };
const REQUEST = /^(\S+) \S+ \d+ at (\S+): (\S+)$/;
/** Time that a bundle spans at first. It is doubled until there are few enough bundles. */
const SPAN_MS_MIN = 5;

export function livesOf({ noted }: EventLog, endMs: number): readonly Life[] {
  const lives: Life[] = [];
  const begun = new Map<string, number>();
  for (const { atMs, subject, event } of noted) {
    if (event.startsWith("started")) begun.set(subject, atMs);
    const fromMs = begun.get(subject);
    const how = Object.keys(ENDS).find((words) => event.startsWith(words));
    if (how === undefined || fromMs === undefined) continue;
    lives.push({ node: subject, fromMs, toMs: atMs, end: ENDS[how] });
    begun.delete(subject);
  }
  for (const [node, fromMs] of begun) lives.push({ node, fromMs, toMs: endMs, end: undefined });
  return lives;
}

export function requestsOf({ noted }: EventLog): readonly Request[] {
  return noted.flatMap(({ atMs, event }) => {
    const [, kind, node, outcome] = REQUEST.exec(event) ?? [];
    return kind === undefined || node === undefined || outcome === undefined ? [] : [{ node, atMs, kind, outcome }];
  });
}

/** When everything was healed; `undefined` when the run ended before. */
export function healedAt({ noted }: EventLog): number | undefined {
  return noted.find(({ event }) => event === "everything is healed")?.atMs;
}

/** Groups all messages into at most `max` bundles. */
export function bundlesOf(messages: readonly Message[], max: number): readonly Bundle[] {
  for (let spanMs = SPAN_MS_MIN; ; spanMs *= 2) {
    const bundles = bundled(messages, spanMs);
    if (bundles.length <= max || spanMs > Number.MAX_SAFE_INTEGER / 2) return bundles;
  }
}

function bundled(messages: readonly Message[], spanMs: number): readonly Bundle[] {
  const groups = Map.groupBy(messages, ({ source, target, plane, sentMs }) =>
    [source, target, plane, Math.floor(sentMs / spanMs)].join(" "),
  );
  return [...groups].flatMap(([name, group]) => {
    // One message stands for all, so that each line in the picture is a message that was sent. It is chosen by a hash,
    // because always taking the first would draw a pattern.
    const chosen = group[crc32(name) % group.length];
    return chosen === undefined ? [] : [{ ...chosen, count: group.length }];
  });
}
