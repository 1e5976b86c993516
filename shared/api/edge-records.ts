/** The records about edges that a hub's members exchange, and parsers for them and for the response to a report. */
import { type Static, Type } from "typebox";
import { Compile } from "typebox/schema";
import { unlessInvalid } from "../unless.ts";
import {
  EdgeAnswersSchema,
  EdgeQuestionsSchema,
  type EdgeReceipt,
  EdgeReceiptSchema,
  EdgeStartSchema,
  EdgeStatusSchema,
} from "./edges.ts";

const RECORD = Type.Object({
  id: Type.String(),
  /** Of two records of an edge, the one with the higher version wins. */
  version: Type.Number(),
  agoMs: Type.Number(),
  robot: Type.Optional(Type.String()),
  start: Type.Optional(EdgeStartSchema),
  /** The globs that its robot may pull, or could at an earlier report. */
  grants: Type.Optional(Type.Array(Type.String())),
  /** The entry of what seems to be this site before a reinstall, and the Unix time of this entry's first report. */
  replaces: Type.Optional(Type.Object({ id: Type.String(), sinceMs: Type.Number() })),
  /** Absent in the tombstone of a removed edge. */
  status: Type.Optional(EdgeStatusSchema),
  answers: EdgeAnswersSchema,
  /** Present if the edge may have pulls that the hub has yet to record. */
  hasMorePulls: Type.Optional(Type.Boolean()),
});
export type EdgeRecord = Static<typeof RECORD>;

/** A position in one process's sequence of record changes. `nonce` identifies the process. */
const CURSOR = Type.Object({ nonce: Type.String(), position: Type.Number() });
export type EdgeCursor = Static<typeof CURSOR>;

/** `edges` is how many edges the caller knows. `questions` lists the images that its clients wait for at edges. */
const REQUEST = Type.Object({ after: CURSOR, edges: Type.Number(), questions: EdgeQuestionsSchema });
export type EdgeRecordsRequest = Static<typeof REQUEST>;

const PAGE = Type.Object({ records: Type.Array(RECORD), next: CURSOR, hasMore: Type.Boolean() });
export type EdgeRecordsPage = Static<typeof PAGE>;

const STORED = Type.Object({ savedMs: Type.Number(), record: RECORD });

export const parseEdgeReceipt = parserOf<EdgeReceipt>(() => Compile(EdgeReceiptSchema));
export const parseEdgeRecordsRequest = parserOf<EdgeRecordsRequest>(() => Compile(REQUEST));
export const parseEdgeRecordsPage = parserOf<EdgeRecordsPage>(() => Compile(PAGE));
export const parseStoredEdgeRecord = parserOf<Static<typeof STORED>>(() => Compile(STORED));

type Validator<Value> = { readonly Check: (value: unknown) => value is Value };

/** Compiles at the first call, because most clusters have no edge. */
function parserOf<Value>(compile: () => Validator<Value>): (json: string) => Value | undefined {
  let validator: Validator<Value> | undefined;
  return (json) => {
    validator ??= compile();
    const value = unlessInvalid((): unknown => JSON.parse(json));
    return validator.Check(value) ? value : undefined;
  };
}
