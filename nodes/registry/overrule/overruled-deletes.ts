/** The replicated record of overruled deletes. An entry names one write of a tag, so the next write clears it. */
import { type DeletedJson, OVERRULED } from "../../../shared/api/overruled-delete.ts";
import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import type { Version } from "../../../shared/crdt/register.ts";
import { nameInScope } from "../../../shared/crdt/register-kinds.ts";
import { isRepositoryName, isTag, type TagName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { PartKey } from "../../storage/registers/pending-deletes.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { Need } from "./tags-needing.ts";

export type OverruledDelete = TagName & {
  /** `repo:tag@reference` */
  readonly cursor: string;
  readonly tagged: Version;
  readonly deleted: DeletedJson;
  readonly recorded: Hlc;
};

/** Any current write of the tag will do, or the nodes of two such writes would replace each other's entries. */
export async function isRecorded(reader: MetadataReader, name: TagName, key: PartKey): Promise<boolean> {
  return (await Array.fromAsync(overruledDeletes(reader, { prefix: prefixOf(name) + nameInScope(key) }))).length > 0;
}

export async function record(
  transaction: Transaction,
  need: Need,
  key: PartKey,
  { hlc, author }: Version,
): Promise<void> {
  const reference = nameInScope(key);
  const deleted = { kind: key.kind, reference, at: new Date(wallMsOf(hlc)).toISOString(), ...author };
  await transaction.putDocument(OVERRULED, prefixOf(need) + reference, { tagged: String(need.version.hlc), deleted });
}

export async function overruledBy(reader: MetadataReader, name: TagName): Promise<readonly OverruledDelete[]> {
  return await Array.fromAsync(overruledDeletes(reader, { prefix: prefixOf(name) }));
}

/** Yields the entries that are not cleared. */
export async function* overruledDeletes(
  reader: MetadataReader,
  range: { readonly prefix?: string; readonly after?: string | undefined },
): AsyncGenerator<OverruledDelete, void> {
  for await (const {
    name: cursor,
    versions: [entry],
  } of reader.documents(OVERRULED, range)) {
    const [repo = "", tag = ""] = cursor.split(/[:@]/);
    if (entry?.value === undefined || !isRepositoryName(repo) || !isTag(tag)) continue;
    const { versions } = await reader.register({ kind: "tag", repo, tag });
    const tagged = versions.find(({ hlc }) => String(hlc) === entry.value?.tagged);
    if (tagged !== undefined) yield { repo, tag, cursor, tagged, deleted: entry.value.deleted, recorded: entry.hlc };
  }
}

function prefixOf({ repo, tag }: TagName): string {
  return `${repo}:${tag}@`;
}
