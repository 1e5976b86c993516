import type { Metadata } from "../metadata/metadata.ts";
import * as keys from "../schema/keys.ts";

const BATCH_LINKS = 1_000;

/**
 * Unlinks all uploaded blobs from their repositories, and leaves the bytes to garbage collection. Does nothing if this
 * node stores any manifest, because sparse manifests depend on these links.
 */
export async function unlinkUploads(metadata: Metadata): Promise<void> {
  for await (const _ of metadata.reader.view.rows(keys.CONTENTS.all, { limit: 1 })) return;
  for (;;) {
    const { result: count } = await metadata.transact(metadata.self.node, async (transaction) => {
      const links = await Array.fromAsync(transaction.view.rows(keys.BLOB_LINKS.all, { limit: BATCH_LINKS }));
      for (const { key } of links) transaction.deleteLocal(keys.keyOf(key));
      return links.length;
    });
    if (count < BATCH_LINKS) return;
  }
}
