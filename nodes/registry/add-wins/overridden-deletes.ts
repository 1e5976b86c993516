/**
 * Writes and reads the replicated list of overridden deletes, which `meridian conflicts` shows. An entry names one write of
 * a tag or a manifest, and counts only while that write is current, so the next one clears the entry.
 */

import { type DeletedJson, OVERRIDDEN_DELETES } from "../../../shared/api/overridden-delete.ts";
import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import type { Version } from "../../../shared/crdt/register.ts";
import { nameInScope } from "../../../shared/crdt/register-kinds.ts";
import { parseSubjectMark } from "../../../shared/crdt/token-subjects.ts";
import { isDigest } from "../../../shared/oci/digest.ts";
import { isRepositoryName, isTag } from "../../../shared/oci/reference.ts";
import type { Dependency } from "../../storage/images/writes-needing.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { PartKey } from "../../storage/registers/pending-deletes.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

type WriteName = Pick<Dependency, "repo" | "reference">;

export type OverriddenDelete = WriteName & {
  /** The entry's name, `repo:reference@part`. Nodes of 0.8.0 skip one whose reference is a digest. */
  readonly cursor: string;
  readonly tagged: Version;
  readonly deleted: DeletedJson;
  readonly recorded: Hlc;
};

/** Whether the override is listed, for any current write of the tag: concurrent taggers must share one entry. */
export async function isRecorded(reader: MetadataReader, name: WriteName, key: PartKey): Promise<boolean> {
  return (
    (await Array.fromAsync(readOverriddenDeletes(reader, { prefix: prefixOf(name) + nameInScope(key) }))).length > 0
  );
}

export async function recordOverride(
  transaction: Transaction,
  need: Dependency,
  key: PartKey,
  { hlc, author }: Version,
): Promise<void> {
  const reference = nameInScope(key);
  const deleted = {
    kind: key.kind,
    reference,
    at: new Date(wallMsOf(hlc)).toISOString(),
    ...author,
    ...parseSubjectMark(author.actor),
  };
  await transaction.putDocument(OVERRIDDEN_DELETES, prefixOf(need) + reference, {
    tagged: String(need.version.hlc),
    deleted,
  });
}

export async function deletesOverriddenBy(
  reader: MetadataReader,
  name: WriteName,
): Promise<readonly OverriddenDelete[]> {
  return await Array.fromAsync(readOverriddenDeletes(reader, { prefix: prefixOf(name) }));
}

/** Yields the entries whose tag or manifest has not been written again since. */
export async function* readOverriddenDeletes(
  reader: MetadataReader,
  range: { readonly prefix?: string; readonly after?: string | undefined },
): AsyncGenerator<OverriddenDelete, void> {
  for await (const {
    name: cursor,
    versions: [entry],
  } of reader.documents(OVERRIDDEN_DELETES, range)) {
    const [, repo = "", reference = ""] = /^([^:]+):([^@]+)@/.exec(cursor) ?? [];
    if (entry?.value === undefined || !isRepositoryName(repo) || !(isTag(reference) || isDigest(reference))) continue;
    const { versions } = await reader.register(
      isTag(reference) ? { kind: "tag", repo, tag: reference } : { kind: "manifest", repo, digest: reference },
    );
    const tagged = versions.find(({ hlc }) => String(hlc) === entry.value?.tagged);
    if (tagged === undefined) continue;
    yield { repo, reference, cursor, tagged, deleted: entry.value.deleted, recorded: entry.hlc };
  }
}

function prefixOf({ repo, reference }: WriteName): string {
  return `${repo}:${reference}@`;
}
