/**
 * Deletes a follower's old records of its upstream's deletes (`shared/crdt/wanted-images.ts`). They are documents with a
 * value, so the floor can forget them only after that. A record stays while the tag or manifest is here, because pruning
 * needs it.
 */
import { documentOf } from "../../../shared/crdt/document.ts";
import { type Register, type RegisterKey, winnerOf } from "../../../shared/crdt/register.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { WANTED_IMAGES } from "../../../shared/crdt/wanted-images.ts";
import { FLOOR_ACTOR } from "../../../shared/floor/floor.ts";
import { isDigest } from "../../../shared/oci/digest.ts";
import { isRepositoryName, isTag } from "../../../shared/oci/reference.ts";
import type { Metadata } from "../metadata/metadata.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import type { TableScan } from "../rows/table-scan.ts";
import * as keys from "../schema/keys.ts";
import { registerIn } from "../schema/rows.ts";

/** Expires the records that `old` covers, and awaits `pause` after each. */
export async function expireUpstreamDeletes(
  metadata: Metadata,
  old: VersionVector,
  tableScan: TableScan,
  pause: () => Promise<void>,
): Promise<void> {
  const isExpired = async (reader: MetadataReader, name: string, register: Register): Promise<boolean> => {
    const { value, versions } = documentOf(WANTED_IMAGES, name, register);
    if (value === undefined || value.digest !== undefined) return false;
    return versions.every(({ dot }) => old.includes(dot)) && !(await isStored(reader, name));
  };
  for await (const page of tableScan.pages(keys.documentsOf(WANTED_IMAGES.name, {}))) {
    for (const row of page) {
      const key = keys.registerOfRow(row.key);
      if (key.kind !== "document") continue;
      if (!(await isExpired(metadata.reader, key.name, registerIn(key, row.value)))) continue;
      await metadata.transact(FLOOR_ACTOR, async (transaction) => {
        if (await isExpired(transaction, key.name, await transaction.register(key))) {
          await transaction.deleteDocument(WANTED_IMAGES, key.name);
        }
      });
      await pause();
    }
  }
}

async function isStored(reader: MetadataReader, documentName: string): Promise<boolean> {
  const [repo = "", name = ""] = documentName.split(" ");
  const isLive = async (key: RegisterKey): Promise<boolean> =>
    winnerOf(await reader.register(key))?.value.kind === key.kind;
  if (!isRepositoryName(repo)) return false;
  if (isDigest(name)) return await isLive({ kind: "manifest", repo, digest: name });
  return isTag(name) && (await isLive({ kind: "tag", repo, tag: name }));
}
