/**
 * The last report of each edge of this hub, in memory and in local rows. As replicated ops, reports would fill the log,
 * and a node that cannot write could accept none. Members copy each other's records instead: see `edge-exchange.ts`.
 */

import type { EdgeCursor, EdgeRecord, EdgeRecordsPage } from "../../../shared/api/edge-records.ts";
import type { EdgeStatus } from "../../../shared/api/edges.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import type { Ports } from "../../ports/ports.ts";
import { deleteEdgeRecord, putEdgeRecord, readEdgeRecords } from "../../storage/metadata/edge-rows.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";

/** Records per page. This many of the maximum size fit in one message. */
const PAGE_RECORDS = 250;
const SAVE_PERIOD_MS = 60_000;
const RELAY_PERIOD_MS = 60_000;
/** How long a removal is remembered. A member that was absent for longer resurrects the edge. */
const TOMBSTONE_TTL_MS = 30 * 24 * 3_600_000;

type Deps = Pick<Ports, "clock" | "timers" | "kv"> & {
  readonly metadata: Metadata;
  readonly workers: Pick<Workers, "add">;
};

/** `contactMs` is monotonic. `position` is the local change number, which peers use as a cursor. */
type Entry = { readonly record: EdgeRecord; readonly contactMs: number; readonly position: number };

export type KnownEdge = EdgeRecord & { readonly status: EdgeStatus };

export class EdgeTable {
  readonly #deps: Deps;
  /** Entries by edge ID, ordered by `position`. */
  readonly #entries = new Map<string, Entry>();
  readonly #unsaved = new Set<string>();
  readonly #listeners = new Listeners();
  #position = 0;
  #size = 0;

  private constructor(deps: Deps) {
    this.#deps = deps;
    const resized = new Notifier();
    this.onResized(() => resized.notify());
    deps.workers.add({
      name: "save-edges",
      work: async () => {
        await this.save();
        return "idle";
      },
      waitForWork: async (signal) =>
        await (this.#entries.size === 0
          ? resized.next(signal)
          : resized.nextWithin(deps.timers, SAVE_PERIOD_MS, signal)),
      close: async () => await this.save(),
    });
  }

  static async open(deps: Deps): Promise<EdgeTable> {
    const table = new EdgeTable(deps);
    for (const record of await readEdgeRecords(deps.kv, deps.clock.wallMs())) table.merge(record);
    table.#unsaved.clear();
    return table;
  }

  /** The number of edges, excluding tombstones. */
  get size(): number {
    return this.#size;
  }

  readonly onResized = this.#listeners.add;

  get(id: string): KnownEdge | undefined {
    const entry = this.#entries.get(id);
    const record = entry && this.#recordOf(entry);
    return record !== undefined && isKnown(record) ? record : undefined;
  }

  wasRemoved(id: string): boolean {
    return this.#entries.has(id) && this.get(id) === undefined;
  }

  all(): readonly KnownEdge[] {
    return Array.from(this.#entries.values(), (entry) => this.#recordOf(entry)).filter(isKnown);
  }

  /** Returns up to two of the edges with this robot and `node`. */
  named(robot: string | undefined, node: string): readonly EdgeRecord[] {
    const records = this.#entries.values().map(({ record }) => record);
    return records
      .filter((one) => one.robot === robot && one.status?.node === node)
      .take(2)
      .toArray();
  }

  countOf(robot: string): number {
    return this.#entries.values().reduce((sum, { record }) => sum + Number(record.robot === robot), 0);
  }

  /** Records a report, or without `status` a removal. */
  write(change: Omit<EdgeRecord, "version" | "agoMs">): void {
    const last = this.#entries.get(change.id)?.record.version ?? 0;
    this.#put({ ...change, version: Math.max(last + 1, Math.floor(this.#deps.clock.wallMs())), agoMs: 0 }, undefined);
  }

  /** Merges a peer's record. All members poll the node that took a report, so heartbeats are relayed only rarely. */
  merge(record: EdgeRecord): void {
    const known = this.#entries.get(record.id);
    if (known === undefined) return this.#put(record, undefined);
    const { version, status } = known.record;
    if (record.version <= version) return;
    const isSamePeriod = Math.floor(record.version / RELAY_PERIOD_MS) === Math.floor(version / RELAY_PERIOD_MS);
    const isSameState = record.status?.state === status?.state && record.status?.isStopped === status?.isStopped;
    this.#put(record, isSamePeriod && isSameState ? known.position : undefined);
  }

  changesAfter(cursor: EdgeCursor): EdgeRecordsPage {
    const { nonce } = this.#deps.metadata.self;
    const after = cursor.nonce === nonce ? cursor.position : 0;
    const page = this.#entries
      .values()
      .filter(({ position }) => position > after)
      .take(PAGE_RECORDS)
      .toArray();
    return {
      records: page.map((entry) => this.#recordOf(entry)),
      next: { nonce, position: page.at(-1)?.position ?? after },
      hasMore: page.length === PAGE_RECORDS,
    };
  }

  #put(record: EdgeRecord, keptPosition: number | undefined): void {
    const { id, agoMs } = record;
    const sizeDelta = Number(isKnown(record)) - Number(this.#entries.get(id)?.record.status !== undefined);
    if (keptPosition === undefined) {
      this.#entries.delete(id);
      this.#position += 1;
    }
    const contactMs = this.#deps.clock.monotonicMs() - agoMs;
    this.#entries.set(id, { record, contactMs, position: keptPosition ?? this.#position });
    this.#unsaved.add(id);
    this.#size += sizeDelta;
    if (sizeDelta !== 0) this.#listeners.notify();
  }

  #recordOf({ record, contactMs }: Entry): EdgeRecord {
    return { ...record, agoMs: Math.round(this.#deps.clock.monotonicMs() - contactMs) };
  }

  /** Does nothing at a node that is fenced or has a full disk. */
  async save(): Promise<void> {
    const { metadata, clock } = this.#deps;
    if (metadata.fenceReason() !== undefined || metadata.writeGate.reason("disk") !== undefined) return;
    for (const [id, { record, contactMs }] of this.#entries) {
      if (isKnown(record) || clock.monotonicMs() - contactMs < TOMBSTONE_TTL_MS) continue;
      this.#entries.delete(id);
      this.#unsaved.add(id);
    }

    const unsaved = Array.from(this.#unsaved, (id) => ({ id, entry: this.#entries.get(id) }));
    for (let at = 0; at < unsaved.length; at += PAGE_RECORDS) {
      const batch = unsaved.slice(at, at + PAGE_RECORDS);
      await metadata.transact(metadata.self.node, async (transaction) => {
        for (const { id, entry } of batch) {
          if (entry === undefined) deleteEdgeRecord(transaction, id);
          else putEdgeRecord(transaction, this.#recordOf(entry), clock.wallMs());
        }
      });
      for (const { id, entry } of batch) if (this.#entries.get(id) === entry) this.#unsaved.delete(id);
    }
  }
}

function isKnown(record: EdgeRecord): record is KnownEdge {
  return record.status !== undefined;
}
