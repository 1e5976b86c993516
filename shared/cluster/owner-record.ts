/** The object in a bucket that says who owns a node's prefix. `nodes/protocol/prefix-standing.ts` explains its use. */
import { type Static, Type } from "typebox";
import { Check } from "typebox/schema";
import { tryParseJson } from "../encoding/try-parse-json.ts";

const OwnerRecordSchema = Type.Object({
  /** Random. The cluster that has it in its metadata owns the prefix. */
  id: Type.String(),
  /** The IDs that an administrator's claims have replaced, by which older backups recognize the prefix. */
  formerIds: Type.Array(Type.String()),
  /** Random, and new for each process that owns the prefix. */
  holder: Type.String(),
  /** Rises with each write of an owner. */
  renewal: Type.Integer(),
  /** Another process is about to take the prefix, unless the owner renews the record. */
  isChallenged: Type.Boolean(),
  /**
   * What happens to objects that this cluster does not know. `keep`: a node that ignores the record may use the prefix,
   * so only an administrator changes this. `check`: they are kept, unless a first listing shows that there are none.
   */
  unknown: Type.Enum(["collect", "check", "keep"]),
});

export type OwnerRecord = Static<typeof OwnerRecordSchema>;

/** A record that cannot be read belongs to no cluster, so only an administrator can replace it. */
export function parseOwnerRecord(bytes: Uint8Array): OwnerRecord {
  const json = tryParseJson(bytes);
  if (Check(OwnerRecordSchema, json)) return json;
  return { id: "unreadable", formerIds: [], holder: "", renewal: 0, isChallenged: false, unknown: "keep" };
}
