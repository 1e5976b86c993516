/** Backs up and restores the metadata of a simulated member. */
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { findRevocations, type LaterChanges } from "../../../nodes/storage/backup/find-revocations.ts";
import { dumpMetadata, loadDump, rowsOfDump } from "../../../nodes/storage/backup/metadata-dump.ts";
import { MetadataReader } from "../../../nodes/storage/reader/metadata-reader.ts";
import { DATA_FORMAT } from "../../../nodes/storage/repair/upgrades.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import type { Member } from "./sim-cluster.ts";

export const snapshotOf = ({ kv }: Member): SimKv => SimKv.from(kv.image());

/** Leaves the member stopped. Without `later`, it restores as 0.7.0 does, which stores no revocations. */
export async function restore(
  member: Member,
  snapshot: SimKv,
  later?: readonly SimKv[],
): Promise<LaterChanges | undefined> {
  const readerOf = (kv: SimKv) => new MetadataReader(new StoredView(kv));
  const changes = later && (await findRevocations(readerOf(snapshot), later.map(readerOf)));
  await member.stop();
  member.kv.restore([]);
  member.keyFiles.restore();
  await loadDump(member.kv, rowsOfDump(dumpMetadata(snapshot)), DATA_FORMAT, { blobs: new Map(), ...changes });
  return changes;
}
