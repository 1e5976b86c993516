/** A disk that others have filled: what is refused, what is finished, and how things go on when there is room again. */
import { describe, expect, test } from "vitest";

import { DiskFullError } from "../../../shared/disk-errors.ts";
import {
  CHECKPOINT_HEADROOM_BYTES,
  COMMIT_SPACE_BYTES,
  RESERVE_BYTES,
  RESERVE_PARTS,
  RESERVE_PARTS_FOR_DELETES,
} from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { imageNamed, LATEST, openMetadata, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { JournaledStore } from "../../support/simulated/journaled-store.ts";

const PLENTY = 2 * RESERVE_BYTES;

async function storeWithReserve(): Promise<JournaledStore> {
  const store = new JournaledStore({ segmentBytes: 1_000_000 });
  store.freeBytes = PLENTY;
  await store.open();
  for (let part = 0; part < RESERVE_PARTS; part += 1) await store.reserve.take();
  await store.put({ before: "it was full" });
  return store;
}

describe("a metadata store on a disk that is full", () => {
  test("gives up most of its reserve for a batch, but not while there is room", async () => {
    const store = await storeWithReserve();
    expect(store.reserve.heldBytes()).toBe(RESERVE_BYTES);

    store.freeBytes = RESERVE_BYTES + COMMIT_SPACE_BYTES - 1;
    await store.put({ in: "the reserve" });

    expect(store.reserve.heldBytes()).toBe((RESERVE_BYTES / RESERVE_PARTS) * RESERVE_PARTS_FOR_DELETES);
    expect(await store.contents()).toEqual({ before: "it was full", in: "the reserve" });
  });

  test("refuses a batch as a whole when the reserve is not enough, and accepts the next when there is room", async () => {
    const store = await storeWithReserve();
    store.freeBytes = COMMIT_SPACE_BYTES - 1;

    await expect(store.put({ refused: "as a whole" })).rejects.toThrow("no space left for the metadata");
    store.freeBytes = PLENTY;
    await store.put({ after: "it was full" });

    expect(await store.contents()).toEqual({ before: "it was full", after: "it was full" });
    store.end("crash");
    await store.open();
    expect(await store.contents()).toEqual({ before: "it was full", after: "it was full" });
  });

  test("retries a batch that unexpectedly found no room, in the space of the reserve", async () => {
    const store = await storeWithReserve();
    store.files.setCapacity(0);
    store.onReleased = () => store.files.setCapacity(1_000_000);

    await store.put({ second: "try" });

    expect(await store.contents()).toEqual({ before: "it was full", second: "try" });
    store.end("crash");
    await store.open();
    expect(await store.contents()).toEqual({ before: "it was full", second: "try" });
  });

  test("retries rows that are already in its journal when the store had no room for them", async () => {
    const store = await storeWithReserve();
    store.rows.failWrites(1, () => {
      store.freeBytes = RESERVE_BYTES;
    });

    await store.put({ second: "try" });

    expect(await store.contents()).toEqual({ before: "it was full", second: "try" });
    expect(store.reserve.heldBytes()).toBe(0);
  });

  test("accepts no more batches after one that is in its journal but whose rows never fit into the store", async () => {
    const store = await storeWithReserve();
    store.rows.failWrites(1, () => {
      store.freeBytes = RESERVE_BYTES;
    });
    store.onReleased = () => {
      throw new DiskFullError("not even the reserve can be given up");
    };

    await expect(store.put({ refused: "in vain" })).rejects.toThrow("is in the journal and not in the store");
    await expect(store.put({ after: "it was full" })).rejects.toThrow("a batch before this one has failed");
  });

  test("starts no checkpoint that would take the space that batches need", async () => {
    const store = new JournaledStore({ segmentBytes: 500, checkpointBytesMin: 1_000 });
    await store.open();
    const putMany = async (): Promise<void> => {
      for (let count = 0; count < 40; count += 1) await store.put({ [`key ${count}`]: "x".repeat(100) });
      await store.world.runUntilIdle();
    };
    await putMany();
    const first = store.filesOf("checkpoint");
    const [size] = first.map((name) => store.files.contents.get(name)?.length ?? 0);

    store.freeBytes = CHECKPOINT_HEADROOM_BYTES + (size ?? 0) - 1;
    await putMany();

    expect(first).toHaveLength(1);
    expect(store.filesOf("checkpoint")).toEqual(first);
    expect(store.telemetry.logs.map(({ event }) => event)).toContain("could not compact the journal");
  });

  test("starts no first checkpoint of more rows than there is room for", async () => {
    const store = new JournaledStore({ segmentBytes: 500, checkpointBytesMin: 4_000 });
    await store.open();
    store.freeBytes = CHECKPOINT_HEADROOM_BYTES + 1_000;

    for (let count = 0; count < 40; count += 1) await store.put({ [`key ${count}`]: "x".repeat(100) });
    await store.world.runUntilIdle();

    expect(store.filesOf("checkpoint")).toEqual([]);
    expect(store.telemetry.logs.map(({ event }) => event)).toContain("could not compact the journal");
  });

  test("abandons a checkpoint when others fill the disk in the meantime, and leaves nothing of it", async () => {
    const store = new JournaledStore({ pauseMs: 1, segmentBytes: 5_000, checkpointBytesMin: 5_000 });
    await store.open();
    for (let count = 0; !store.files.contents.has("checkpoint.new"); count += 1) {
      await store.world.run(store.put({ [`key ${count}`]: "x".repeat(100) }));
      expect(count).toBeLessThan(100);
    }

    store.freeBytes = CHECKPOINT_HEADROOM_BYTES - 1;
    await store.world.runUntilIdle();

    expect(store.telemetry.logs.map(({ event }) => event)).toEqual(["could not compact the journal"]);
    expect([...store.files.contents.keys()].filter((name) => !name.startsWith("segment"))).toEqual([]);
  });

  test("can be opened in the space of a checkpoint that an earlier process did not finish", async () => {
    const store = await storeWithReserve();
    store.end("crash");
    const draft = await store.files.open("checkpoint.new");
    await draft.append(Buffer.alloc(1_000));
    store.rows.needSpace(() => store.filesOf("checkpoint").length === 0);

    await store.open();

    expect(await store.contents()).toEqual({ before: "it was full" });
  });
});

describe("the metadata on a disk that is full", () => {
  test("tells writers to retry later, is not fenced, and accepts writes again without a restart", async () => {
    const store = await storeWithReserve();
    const metadata = await openMetadata(store.kv, "eu");
    await push(metadata, imageNamed("before"));
    store.freeBytes = 0;

    const refused: unknown = await push(metadata, imageNamed("refused")).catch((cause: unknown) => cause);
    expect(refused).toBeInstanceOf(RegistryError);
    expect(refused).toMatchObject({ code: "UNAVAILABLE", message: "disk full", retryAfterSeconds: 60 });
    expect(metadata.fenceReason()).toBeUndefined();
    expect(await metadata.reader.tag(REPO, LATEST)).toMatchObject({ digest: imageNamed("before").digest });

    store.freeBytes = PLENTY;
    await push(metadata, imageNamed("after"));
    expect(await metadata.reader.tag(REPO, LATEST)).toMatchObject({ digest: imageNamed("after").digest });
    expect(metadata.versionVector().upto(metadata.self.origin)).toBe(4);
  });
});
