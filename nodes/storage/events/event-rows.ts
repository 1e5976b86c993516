/**
 * The rows of a node's event log: a transactional outbox. An event is written in the batch of the change that it
 * reports, so neither is ever durable without the other. Events are numbered from 1, separately on each node.
 */
import type { EventData, EventType } from "../../../shared/api/events.ts";
import { ByteReader, ByteWriter, bufferOf } from "../../../shared/encoding/bytes.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Overlay } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber, encodeNumber } from "../schema/rows.ts";

export const EVENT_RETENTION_MS = 7 * 24 * 60 * 60 * 1000;

export type RegistryEvent = {
  readonly id: string;
  readonly type: EventType;
  readonly timeMs: number;
  /** Whether the event happened on this node, which then sends it to the webhooks. */
  readonly isLocal: boolean;
  readonly data: EventData;
};

export type EventRow = RegistryEvent & {
  readonly seq: number;
  readonly recordedMs: number;
  /** The webhooks that have rejected it, and how. */
  readonly rejectedBy?: readonly string[];
};

/** How many events a consumer has rejected recently, and the time of the last rejection. */
export type Rejections = { readonly count: number; readonly lastMs: number };

export function decodeRejections(bytes: Uint8Array): Rejections {
  const reader = new ByteReader(bytes);
  return { count: reader.readVarint(), lastMs: reader.readVarint() };
}

export function decodeEvent(bytes: Uint8Array): EventRow {
  const row: unknown = JSON.parse(bufferOf(bytes).toString("utf8"));
  invariant(isEventRow(row), "a row of the event log holds an event");
  return row;
}

/** The row's checksum was verified, so the other fields need no validation. */
function isEventRow(row: unknown): row is EventRow {
  return typeof row === "object" && row !== null && "seq" in row;
}

export function decodeHead(bytes: Uint8Array | undefined): number {
  return bytes === undefined ? 0 : decodeNumber(bytes);
}

/** Writes the event log within one transaction. */
export class EventWriter {
  readonly #rows: Overlay;
  readonly #wallMs: number;

  constructor(rows: Overlay, wallMs: number) {
    this.#rows = rows;
    this.#wallMs = wallMs;
  }

  /** Must run inside the synchronous `Overlay.decide`. Skips expired events, which dominate a new node's catch-up. */
  append(event: RegistryEvent): void {
    if (event.timeMs < this.#wallMs - EVENT_RETENTION_MS) return;
    const head = decodeHead(this.#rows.at(keys.EVENTS_HEAD));
    if (event.type === "tag.moved") this.#addTagToPushEvent(head, event.data);
    this.#put({ ...event, seq: head + 1, recordedMs: this.#wallMs });
    this.#rows.put(keys.EVENTS_HEAD, encodeNumber(head + 1));
  }

  remove(seq: number): void {
    this.#rows.delete(keys.EVENTS.row(seq));
  }

  /** Stores the number of the last event that a consumer has processed. */
  setPosition(consumer: string, position: number): void {
    this.#rows.put(keys.EVENT_CURSORS.row(consumer), encodeNumber(position));
  }

  /** Also forgets the rejections of an earlier consumer of this name. */
  beginConsumer(consumer: string, addedMs: number): void {
    this.#rows.put(keys.EVENT_CONSUMERS_ADDED.row(consumer), encodeNumber(addedMs));
    this.#rows.delete(keys.EVENT_REJECTIONS.row(consumer));
  }

  removeConsumer(consumer: string): void {
    for (const table of [keys.EVENT_CURSORS, keys.EVENT_CONSUMERS_ADDED, keys.EVENT_REJECTIONS]) {
      this.#rows.delete(table.row(consumer));
    }
  }

  /** The rejection is stored in the event's row, so it expires with the event, even under a release that ignores it. */
  async markRejected(seq: number, by: string): Promise<void> {
    const stored = await this.#rows.get(keys.EVENTS.row(seq));
    if (stored === undefined) return;
    const event = decodeEvent(stored);
    this.#put({ ...event, rejectedBy: [...(event.rejectedBy ?? []), by] });
  }

  setRejections(consumer: string, { count, lastMs }: Rejections): void {
    this.#rows.put(
      keys.EVENT_REJECTIONS.row(consumer),
      new ByteWriter().writeVarint(count).writeVarint(lastMs).finish(),
    );
  }

  setUnreachableRegions(regions: readonly string[]): void {
    this.#rows.put(keys.UNREACHABLE_REGIONS, Buffer.from(regions.join()));
  }

  /** A push writes its manifest and then its tag. This adds the tag to the preceding `image.pushed` event. */
  #addTagToPushEvent(seq: number, { repository, digest, tag }: EventData): void {
    const written = this.#rows.writtenTo(keys.EVENTS.row(seq));
    if (written === undefined || tag === undefined) return;
    const last = decodeEvent(written);
    if (last.type !== "image.pushed" || last.data.repository !== repository || last.data.digest !== digest) return;
    this.#put({ ...last, data: { ...last.data, tag } });
  }

  #put(row: EventRow): void {
    this.#rows.put(keys.EVENTS.row(row.seq), Buffer.from(JSON.stringify(row)));
  }
}
