import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { ChangeLog } from "../../../nodes/storage/feed/change-log.ts";
import { Overlay, StoredView } from "../../../nodes/storage/rows/view.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";

/** A log that was given one batch, which stores `count` blobs. */
async function logged(count: number) {
  const kv = new SimKv();
  const stored = new StoredView(kv);
  const log = await ChangeLog.open(stored);
  const batch = new Overlay(stored);
  for (let index = 0; index < count; index += 1) {
    batch.put(keys.BLOBS.row(digestOf(Buffer.from(`${index}`))), Uint8Array.of(1));
  }
  const onDurable = log.append(batch);
  return { log, stored, onDurable, commit: async () => await kv.commit(batch.checksummedWrites()) };
}

async function digestsIn(log: ChangeLog, position: number): Promise<readonly Digest[] | undefined> {
  return (await log.read(position))?.changes.map(({ digest }) => digest);
}

test("a batch of several rows is read from memory as from the store, and only once it is durable", async () => {
  const { log, stored, onDurable, commit } = await logged(600);
  expect(await log.read(0)).toBeUndefined();

  await commit();
  onDurable();

  const restarted = await ChangeLog.open(stored);
  expect(await digestsIn(restarted, 0)).toHaveLength(600);
  for (const position of [0, 256, 512]) {
    expect(await digestsIn(log, position)).toEqual(await digestsIn(restarted, position));
  }
});

test("only the latest changes stay in memory", async () => {
  // Without a commit the store is empty, so whatever is read comes from memory.
  const { log, onDurable } = await logged(8_192 + 256);

  onDurable();

  expect([await digestsIn(log, 0), (await digestsIn(log, 8_192))?.length]).toEqual([undefined, 256]);
});
