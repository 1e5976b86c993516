/**
 * Streams the event log to a client. A cursor is `NODE.POSITION.TIME`. Positions mean nothing at another node, where a
 * load balancer may send a client that reconnects, nor after a restore. There the stream resumes by the time, a little
 * early, and the client drops repeats by their ids.
 *
 * A time selects events by their arrival, so that those held up by a partition are not missed. But a new or restored node
 * receives the cluster's whole past at once, so events from before its start count by the time at which they happened.
 */

import type { EventJson } from "../../../shared/api/events.ts";
import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import { isFutureDated } from "../../../shared/future-dated.ts";
import type { Ports } from "../../ports/ports.ts";
import type { EventRow } from "../../storage/events/event-rows.ts";
import type { EventStore } from "../../storage/events/event-store.ts";
import { Notifier } from "../runtime/notifier.ts";
import { cloudEventOf, type EventFilter } from "./cloud-event.ts";

/** The interval between keep-alive messages, which is below the idle timeouts of common proxies. */
const KEEP_ALIVE_MS = 15_000;
const RESUME_OVERLAP_MS = 60_000;
export const CURSOR_PATTERN = /^([a-z0-9-]+)\.(\d{1,15})\.(\d{1,15})$/;

type Deps = Pick<Ports, "clock" | "timers"> & {
  readonly store: EventStore;
  readonly self: Pick<NodeIdentity, "node" | "cluster">;
};

type StreamRequest = {
  /** Matches `CURSOR_PATTERN`. */
  readonly cursor: string | undefined;
  readonly agoMs: number | undefined;
  readonly isFollowing: boolean;
  /** Only events that a webhook has rejected, each with `rejectedby`. */
  readonly isRejectedOnly?: boolean;
  /** Called for each event, because a client's permissions may change while it listens. */
  readonly isWanted: EventFilter;
};

/** A message without an event is sent at the start, and then regularly to keep the connection open. */
export type EventMessage = { readonly cursor: string; readonly event?: EventJson };

export async function* streamEvents(
  deps: Deps,
  request: StreamRequest,
  signal: AbortSignal,
): AsyncGenerator<EventMessage, void> {
  const { store, self, clock, timers } = deps;
  const notifier = new Notifier();
  using cleanup = new DisposableStack();
  cleanup.use(store.onAppended(() => notifier.notify()));
  const cursorAt = (seq: number, timeMs: number): string => `${self.node}.${seq}.${Math.floor(Math.max(0, timeMs))}`;
  const start = await resolveStart(deps, request);
  const beganMs = await store.beganMs();
  const isPast = (row: EventRow): boolean => row.recordedMs >= beganMs && row.timeMs < Math.min(beganMs, start.fromMs);
  let { position } = start;
  let cursor = cursorAt(position, start.timeMs);
  let keepAliveAtMs = clock.monotonicMs();

  while (!signal.aborted) {
    if (clock.monotonicMs() >= keepAliveAtMs) {
      keepAliveAtMs = clock.monotonicMs() + KEEP_ALIVE_MS;
      yield { cursor };
    }
    const page = await store.after(position);
    for (const row of page) {
      position = row.seq;
      const event = isPast(row) ? undefined : eventForClient(row, request, self.cluster);
      if (event === undefined) continue;
      cursor = cursorAt(row.seq, row.recordedMs);
      yield { cursor, event };
    }
    if (page.length > 0) continue;
    if (!request.isFollowing) return;
    await notifier.nextWithin(timers, keepAliveAtMs - clock.monotonicMs(), signal);
  }
}

/** `fromMs` is the time from which the client wants events; 0 if it wants all that follow the position. */
async function resolveStart(
  deps: Deps,
  { cursor = "", agoMs }: StreamRequest,
): Promise<{ position: number; timeMs: number; fromMs: number }> {
  const { store, self, clock } = deps;
  const parts = CURSOR_PATTERN.exec(cursor);
  if (parts === null) {
    const timeMs = clock.wallMs() - (agoMs ?? 0);
    return {
      position: agoMs === undefined ? await store.head() : await store.positionAt(timeMs),
      timeMs,
      fromMs: timeMs,
    };
  }
  const [position, timeMs] = [Number(parts[2]), Number(parts[3])];
  // After a restore, the position is beyond the end of the log, or belongs to a later event.
  const isExact = parts[1] === self.node && position <= (await store.positionAt(timeMs + 1));
  // A client at position 0 has received no event, so its cursor still has the time that it asked for.
  if (isExact) return { position, timeMs, fromMs: position === 0 ? timeMs : 0 };
  // A future-dated cursor does not tell what its client has missed, and a repeated event is better than a lost one.
  if (isFutureDated(timeMs, clock.wallMs())) return { position: 0, timeMs: 0, fromMs: 0 };
  const fromMs = timeMs - RESUME_OVERLAP_MS;
  return { position: await store.positionAt(fromMs), timeMs, fromMs };
}

function eventForClient(row: EventRow, request: StreamRequest, cluster: string): EventJson | undefined {
  if (!request.isWanted(row)) return undefined;
  if (request.isRejectedOnly !== true) return cloudEventOf(row, cluster);
  const rejectedby = row.rejectedBy?.join("; ");
  return rejectedby === undefined ? undefined : { ...cloudEventOf(row, cluster), rejectedby };
}
