/** Decides whether a backup may be restored into a prefix of a bucket, before anything is written there. */
import { PREFIX_IDS } from "../../../shared/crdt/prefix-ids.ts";
import { OWN_PREFIX_ADVICE } from "../../../shared/status/prefix-text.ts";
import type { OwnPrefix } from "../../ports/own-prefix.ts";
import { readClaim } from "../../storage/bucket/claim-row.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";

/**
 * Returns whether no node has used the prefix. A snapshot that knows no prefix may be older than the owner's
 * record, so it is not refused. @throws {CliError} if the prefix is another cluster's.
 */
export async function isUnusedPrefix(ownPrefix: OwnPrefix, snapshot: MetadataReader): Promise<boolean> {
  const stored = await ownPrefix.readOwner();
  if (stored === undefined) {
    for await (const _ of ownPrefix.blobs()) return false;
    return true;
  }

  const ownId = (await readClaim(snapshot.view))?.id;
  const known = new Set([ownId, ...(await Array.fromAsync(snapshot.documents(PREFIX_IDS), ({ name }) => name))]);
  if (ownId === undefined || [stored.record.id, ...stored.record.formerIds].some((id) => known.has(id))) return false;
  throw new CliError({
    exitCode: EXIT.conflict,
    what: "the prefix in the bucket belongs to another cluster than the backup",
    where: ownPrefix.location,
    hint: `${OWN_PREFIX_ADVICE}; or, if that cluster is gone for good, delete its objects`,
  });
}
