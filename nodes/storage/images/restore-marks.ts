/**
 * Tells retention which writes were made by an undelete. They look like pushes, so an old tag would count as the newest
 * and displace a real release. A mark names the timestamp of its write, so a later push makes it void.
 */
import { Type } from "typebox";
import { defineCollection } from "../../../shared/crdt/document.ts";
import { type Hlc, hlcOf } from "../../../shared/crdt/hlc.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import type { TagName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../metadata/metadata-reader.ts";
import type { Transaction } from "../metadata/transaction.ts";
import type { ManifestName } from "./repository-graph.ts";

export const HlcTextSchema = Type.String({ pattern: "^[0-9]{1,19}$" });

const RESTORES = defineCollection("restores", Type.Object({ written: HlcTextSchema, pushed: HlcTextSchema }));

/** Follows the write in its transaction. */
export async function markRestored(transaction: Transaction, name: TagName | ManifestName, pushed: Hlc): Promise<void> {
  const register = await transaction.register("tag" in name ? { kind: "tag", ...name } : { kind: "manifest", ...name });
  const written = String(winnerOf(register)?.hlc);
  await transaction.putDocument(RESTORES, nameOf(name), { written, pushed: String(pushed) });
}

/** Returns when a client pushed what was `written` then; `undefined` unless an undelete wrote it. */
export async function originalPush(
  reader: MetadataReader,
  name: TagName | ManifestName,
  written: Hlc,
): Promise<Hlc | undefined> {
  const { versions } = await reader.document(RESTORES, nameOf(name));
  const mark = versions.find(({ value }) => value?.written === String(written))?.value;
  return mark && hlcOf(BigInt(mark.pushed));
}

function nameOf(name: TagName | ManifestName): string {
  return "tag" in name ? `${name.repo}:${name.tag}` : `${name.repo}@${name.digest}`;
}
