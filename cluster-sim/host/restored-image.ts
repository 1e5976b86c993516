import { DATA_FORMAT, dumpMetadata, loadDump, rowsOfDump } from "../../nodes/node.ts";
import { SimKv } from "../ports/sim-kv.ts";
import type { HostImage } from "./node-host.ts";

/**
 * Returns a machine without a journal as `meridian restore` leaves it. Unlike a volume snapshot, it knows that it was
 * restored. `location` is the node's prefix, if it has a bucket.
 */
export async function restoredFrom(image: HostImage, location?: string): Promise<HostImage> {
  const [saved, restored] = [SimKv.from(image.store.rows), new SimKv()];
  const target = location === undefined ? undefined : { location, wasEmpty: false };
  await loadDump(restored, rowsOfDump(dumpMetadata(saved)), DATA_FORMAT, { blobs: new Map(), target });
  return { ...image, keys: new Map(), store: { ...image.store, rows: restored.image() } };
}
