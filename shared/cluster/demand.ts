/** What a region has pulled from one repository, as its nodes store and exchange it. See `nodes/protocol/demand.ts`. */
import { type Static, Type } from "typebox";
import { Check } from "typebox/schema";

export const DEMAND_DAYS = 14;
export const DEMAND_MS = DEMAND_DAYS * 24 * 60 * 60 * 1000;
/** Each list keeps this many of its latest entries. */
export const DEMAND_ENTRIES_MAX = 12;

const UNIX_MS = Type.Integer({ minimum: 0 });
const BOUNDED = { maxItems: DEMAND_ENTRIES_MAX };
const ENTRY = { name: Type.String(), atMs: UNIX_MS };

/** An image that the region decided to copy: its digest, when it was tagged, and when the region decided. */
const COPY = Type.Object({ ...ENTRY, decidedMs: UNIX_MS });
/** A tag pattern, and when the newest image that was pulled under it had been tagged. */
const PATTERN = Type.Object({
  ...ENTRY,
  copies: Type.Array(COPY, BOUNDED),
  /** The images of which a layer was read: their digests, and when they were tagged. Absent in records of 0.4.0. */
  pulled: Type.Optional(Type.Array(Type.Object(ENTRY), BOUNDED)),
});

const DEMAND = Type.Object({
  /** The last pull; 0 for none. */
  pulledMs: UNIX_MS,
  /** The last pull of each platform of an index. */
  platforms: Type.Array(Type.Object(ENTRY), BOUNDED),
  patterns: Type.Array(PATTERN, BOUNDED),
  /** All patterns that were never pulled, as one. Nodes of 0.8.0 require the field, so every merge writes it. */
  others: Type.Optional(PATTERN),
});

export type Demand = Static<typeof DEMAND>;
export type TagPattern = Static<typeof PATTERN>;

const NO_OTHERS: TagPattern = { name: "", atMs: 0, copies: [] };

export const NO_DEMAND: Demand = { pulledMs: 0, platforms: [], patterns: [], others: NO_OTHERS };

export function othersOf({ others = NO_OTHERS }: Demand): TagPattern {
  return others;
}

export function isDemand(value: unknown): value is Demand {
  return Check(DEMAND, value);
}
