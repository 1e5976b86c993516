import { describe, expect, test } from "vitest";
import { DamagedRowError, verifyChecksum } from "../../../nodes/storage/schema/envelope.ts";
import { JOURNAL_BULK_BATCH_BYTES, JOURNAL_OUTDATED_PERCENT, UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { openMetadata } from "../../support/fixtures/metadata-fixture.ts";
import { JournaledStore, putOf } from "../../support/simulated/journaled-store.ts";

const WHOLE = { replayed: 0, rebuilt: undefined, lost: undefined, journalDamage: undefined };

/** Opens a store with batches 1 to `count`, of one key each, all of them in the first segment. */
async function storeOf(count: number, seed = 1): Promise<JournaledStore> {
  const store = new JournaledStore({ seed, segmentBytes: 1_000_000 });
  await store.open();
  for (let seq = 1; seq <= count; seq += 1) await store.put({ [`key ${seq}`]: `value ${seq}` });
  return store;
}

function pairs(...seqs: readonly number[]): Readonly<Record<string, string>> {
  return Object.fromEntries(seqs.map((seq) => [`key ${seq}`, `value ${seq}`]));
}

function flipBit(store: JournaledStore, name: string, at: number): void {
  store.files.damage(name, (bytes) => bytes.set([(bytes[at] ?? 0) ^ 0x10], at));
}

/** Returns the offset of `text` in the file. */
function placeOf(store: JournaledStore, name: string, text: string): number {
  return Buffer.from(store.files.contents.get(name) ?? new Uint8Array()).indexOf(text);
}

/** Opens a store that has a segment for each batch, and has lost the one with the last write to `key`. */
async function withoutSecondSegment(): Promise<JournaledStore> {
  const store = new JournaledStore({ segmentBytes: 1, checkpointBytesMin: 1_000_000 });
  await store.open();
  for (const batch of [{ key: "old" }, { key: "new" }, pairs(3), pairs(4)]) await store.put(batch);
  await store.close();
  await store.files.remove(store.filesOf("segment")[1] ?? "");
  await store.open();
  return store;
}

/** Returns a closed store with two flushed batches, a segment for each, and a part of the record that starts a third. */
async function withTornThirdSegment(): Promise<JournaledStore> {
  const store = new JournaledStore({ segmentBytes: 1, checkpointBytesMin: 1_000_000 });
  await store.open();
  for (const seq of [1, 2]) await store.put(pairs(seq));
  await store.close();
  const file = await store.files.open("segment-0000000000000003");
  await file.append(new Uint8Array(20));
  return store;
}

const SEGMENT = "segment-0000000000000001";

describe("a store behind its journal", () => {
  test("that was closed cleanly replays nothing", async () => {
    const store = await storeOf(3);

    await store.close();
    await store.open();

    expect(store.kv.report).toEqual(WHOLE);
    expect(await store.contents()).toEqual(pairs(1, 2, 3));
  });

  test("that was killed replays the batches since its last flush", async () => {
    const store = await storeOf(3);

    store.end("crash");
    await store.open();

    expect(store.kv.report).toEqual({ ...WHOLE, replayed: 3 });
    expect(await store.contents()).toEqual(pairs(1, 2, 3));
  });

  test("is closed after the last of several consecutive flushes, and not between two of them", async () => {
    const store = new JournaledStore({ pauseMs: 10, segmentBytes: 1 });
    await store.open();
    // Each fills a segment: while one flush is under way, the next is due.
    await store.world.run(Promise.all([1, 2, 3, 4].map(async (key) => await store.put(pairs(key)))));

    await store.close();
    await store.world.runFor(1_000);

    expect(store.telemetry.logs).toEqual([]);
    await store.open();
    expect([store.kv.report, await store.contents()]).toEqual([WHOLE, pairs(1, 2, 3, 4)]);
  });

  test("that cannot be flushed is closed anyway, and the next start recovers everything", async () => {
    const store = await storeOf(3);
    const { kv } = store;
    store.rows.failWrites(1, () => undefined);

    await store.close();

    await expect(kv.get(Buffer.from("key 1"))).rejects.toThrow("the store is closed");
    await store.open();
    expect(await store.contents()).toEqual(pairs(1, 2, 3));
  });

  test("whose flush fails in the background fences the node, without waiting for the next write", async () => {
    const store = new JournaledStore({ pauseMs: 10, segmentBytes: 1 });
    await store.open();
    const metadata = await store.world.run(openMetadata(store.kv, "eu"));
    await store.world.runUntilIdle();
    await store.world.run(store.put(pairs(1)));
    expect(metadata.fenceReason()).toBeUndefined();

    store.rows.failWrites(1, () => undefined);
    await store.world.runUntilIdle();

    expect(metadata.fenceReason()?.message).toMatch(/^the store failed: /);
  });

  test("whose flush has failed says so to a listener that comes late", async () => {
    const store = new JournaledStore({ pauseMs: 10, segmentBytes: 1 });
    await store.open();
    await store.world.run(store.put(pairs(1)));
    store.rows.failWrites(1, () => undefined);
    await store.world.runUntilIdle();
    const causes: unknown[] = [];

    store.kv.onFailed((cause) => causes.push(cause));

    expect(causes).toHaveLength(1);
  });

  test("that cannot be opened is set aside and rebuilt from the journal, even from a checkpoint", async () => {
    const store = new JournaledStore({ segmentBytes: 300, checkpointBytesMin: 600 });
    await store.open();
    for (let seq = 1; seq <= 40; seq += 1) {
      await store.put({ [`key ${seq}`]: `value ${seq}` });
      await store.world.runUntilIdle();
    }
    expect(store.filesOf("checkpoint")).toHaveLength(1);
    expect(store.filesOf("segment")[0]).not.toBe(SEGMENT);

    store.end("crash");
    store.rows.damage();
    await store.open();

    expect(store.kv.report).toMatchObject({ rebuilt: "it could not be opened", lost: undefined });
    expect(store.rows.replaced).toBe(1);
    expect(await store.contents()).toEqual(pairs(...Array.from({ length: 40 }, (_, index) => index + 1)));
  });

  test("that was deleted is rebuilt as well", async () => {
    const store = await storeOf(3);
    await store.close();

    await store.rows.replace();
    await store.open();

    expect(store.kv.report).toMatchObject({ rebuilt: "it does not say how much of the journal is in it" });
    expect(await store.contents()).toEqual(pairs(1, 2, 3));
  });

  test("that belongs to another journal is not trusted", async () => {
    const [store, other] = [await storeOf(3), await storeOf(2, 2)];
    await other.close();
    await store.close();
    await other.files.remove(SEGMENT);
    const file = await other.files.open(SEGMENT);
    await file.append(store.files.contents.get(SEGMENT) ?? new Uint8Array());

    await other.open();

    expect(other.kv.report).toMatchObject({ rebuilt: "it belongs to another journal" });
    expect(await other.contents()).toEqual(pairs(1, 2, 3));
  });

  test("without a journal gets one, with a checkpoint of all its rows", async () => {
    const store = await storeOf(3);
    await store.close();
    for (const name of store.files.contents.keys()) await store.files.remove(name);

    await store.open();
    expect(store.kv.report).toEqual({ ...WHOLE, journalDamage: "it is gone" });
    store.end("crash");
    store.rows.damage();
    await store.open();

    expect(await store.contents()).toEqual(pairs(1, 2, 3));
  });
});

describe("damage in the journal", () => {
  test("that tore its last record marks the end of the acknowledged batches, and is cut off", async () => {
    const store = await storeOf(3);
    store.end("crash");
    store.files.damage(SEGMENT, (bytes) => bytes.fill(0, placeOf(store, SEGMENT, "value 3")));
    store.rows.damage();

    await store.open();
    expect(store.kv.report).toMatchObject({ replayed: 2, lost: undefined });
    await store.put({ "key 4": "value 4" });
    store.end("crash");
    await store.open();

    expect(store.kv.report).toMatchObject({ lost: undefined, journalDamage: undefined });
    expect(await store.contents()).toEqual(pairs(1, 2, 4));
  });

  test("at the end of an earlier segment is not taken for a torn write", async () => {
    const store = new JournaledStore({ segmentBytes: 300, checkpointBytesMin: 1_000_000 });
    await store.open();
    for (let seq = 1; store.filesOf("segment").length < 2; seq += 1) await store.put(pairs(seq));
    store.end("crash");
    store.files.damage(SEGMENT, (bytes) => bytes.fill(0xff, bytes.length - 10));
    store.rows.damage();

    await store.open();

    expect(store.kv.report.lost).toContain(`${SEGMENT} is damaged at byte`);
  });

  test("that took its last record is reported as a loss when the store cannot supply what was there", async () => {
    const store = await storeOf(3);
    store.end("crash");
    store.files.lose(SEGMENT, placeOf(store, SEGMENT, "value 3"));
    store.rows.damage();

    await store.open();

    expect(store.kv.report).toMatchObject({
      replayed: 2,
      lost: expect.stringContaining(`${SEGMENT} is damaged at byte`),
    });
  });

  test("before the store's last flush loses nothing, and the journal starts over", async () => {
    const store = await storeOf(3);
    await store.close();
    flipBit(store, SEGMENT, placeOf(store, SEGMENT, "value 2"));

    await store.open();

    expect(store.kv.report).toMatchObject({ lost: undefined, journalDamage: expect.stringContaining("is damaged") });
    expect(await store.contents()).toEqual(pairs(1, 2, 3));
    store.end("crash");
    store.rows.damage();
    await store.open();
    expect(await store.contents()).toEqual(pairs(1, 2, 3));
  });

  test("at the beginning of a checkpoint is noticed while the store is intact, and the journal starts over", async () => {
    const store = new JournaledStore({ segmentBytes: 300, checkpointBytesMin: 600 });
    await store.open();
    for (let seq = 1; store.filesOf("checkpoint").length === 0; seq += 1) {
      await store.put({ "key 1": "value 1", [`key ${seq}`]: `value ${seq}` });
      await store.world.runUntilIdle();
    }
    const contents = await store.contents();
    await store.close();
    const [checkpoint = ""] = store.filesOf("checkpoint");
    store.files.damage(checkpoint, (bytes) => bytes.fill(0, 0, 100));

    await store.open();

    expect(store.kv.report).toMatchObject({
      lost: undefined,
      journalDamage: `${checkpoint} is damaged at its beginning`,
    });
    store.end("crash");
    store.rows.damage();
    await store.open();
    expect([store.kv.report.lost, await store.contents()]).toEqual([undefined, contents]);
  });

  test("in its last record is distinguished from a torn write when the store has that batch", async () => {
    const store = await storeOf(3);
    await store.close();
    flipBit(store, SEGMENT, placeOf(store, SEGMENT, "value 3"));

    await store.open();

    expect(store.kv.report).toMatchObject({
      lost: undefined,
      journalDamage: "it ends at batch 2, and the store has batch 3",
    });
    expect(await store.contents()).toEqual(pairs(1, 2, 3));
  });

  test("in batches that the store may lack marks the store as suspect, and keeps everything else", async () => {
    const store = await storeOf(4);
    store.end("crash");
    flipBit(store, SEGMENT, placeOf(store, SEGMENT, "value 2"));
    store.rows.damage();

    await store.open();

    expect(store.kv.report).toMatchObject({
      lost: expect.stringContaining("is damaged at byte"),
      journalDamage: undefined,
    });
    expect(await store.contents()).toEqual(pairs(1, 3, 4));
    const suspicion = Buffer.from("S");
    expect(await store.kv.get(suspicion)).toBeDefined();
    // It stays suspect until somebody has looked into it.
    store.end("crash");
    await store.open();
    expect(store.kv.report.lost).toBeUndefined();
    const sealed = await store.kv.get(suspicion);
    expect(Buffer.from(verifyChecksum(suspicion, sealed ?? new Uint8Array())).toString()).toContain(
      "is damaged at byte",
    );
  });

  test("that left nothing of it marks the store as suspect for good, even after a rebuild", async () => {
    const store = await storeOf(1);
    await store.close();
    await store.files.remove(SEGMENT);
    store.rows.damage();
    await store.open();
    expect(store.kv.report.lost).toBe("the store is damaged, and there is no journal to rebuild it from");
    await store.put({ "key 2": "value 2" });

    store.end("crash");
    store.rows.damage();
    await store.open();

    expect([store.kv.report.lost, await store.contents()]).toEqual([undefined, pairs(2)]);
    expect(await store.kv.get(Buffer.from("S"))).toBeDefined();
  });

  test("never reverts a row that a killed node's store has already applied", async () => {
    for (const corrupt of ["flip", "cut"] as const) {
      const store = await storeOf(2);
      await store.put({ tag: "old" });
      await store.put({ tag: "new" });
      store.end("crash");
      const at = placeOf(store, SEGMENT, "new");
      if (corrupt === "flip") flipBit(store, SEGMENT, at);
      else await store.files.truncate(SEGMENT, at);

      await store.open();

      expect(store.kv.report.lost).toBeDefined();
      expect(await store.contents()).toEqual({ ...pairs(1, 2), tag: "new" });
      await store.put({ tag: "newest" });
      store.end("crash");
      await store.open();
      expect(await store.contents()).toEqual({ ...pairs(1, 2), tag: "newest" });
    }
  });

  test("includes an intact batch with the right number that does not follow the one before it", async () => {
    const [store, other] = [await storeOf(3), new JournaledStore({ segmentBytes: 1_000_000 })];
    await other.open();
    for (const value of ["VALUE 1", "VALUE 2", "VALUE 3"]) await other.put({ [`key ${value.at(-1)}`]: value });
    store.end("crash");
    const strange = other.files.contents.get(SEGMENT) ?? new Uint8Array();
    const from = placeOf(store, SEGMENT, "value 1") + "value 1".length;
    const to = placeOf(store, SEGMENT, "value 2") + "value 2".length;
    store.files.damage(SEGMENT, (bytes) => bytes.set(strange.subarray(from, to), from));

    await store.open();

    expect(store.kv.report.lost).toContain("does not follow the one before it");
  });

  test("does not include a segment file that was created just before a crash and has no record yet", async () => {
    const store = await storeOf(1);
    await store.close();
    await store.files.open("segment-0000000000000002");

    for (let life = 0; life < 3; life += 1) {
      await store.open();
      expect(store.kv.report).toMatchObject({ lost: undefined, journalDamage: undefined });
      await store.put({ "key 1": "value 1" });
      store.end("crash");
    }

    expect(store.filesOf("segment")).toEqual([SEGMENT]);
  });

  test("does not include the torn start of a segment, when the store has flushed every batch before it", async () => {
    const store = await withTornThirdSegment();

    await store.open();
    expect(store.kv.report).toEqual(WHOLE);
    await store.put(pairs(3));
    await store.close();
    store.rows.damage();
    await store.open();

    expect(store.kv.report).toEqual({ ...WHOLE, rebuilt: "it could not be opened", replayed: 3 });
    expect(await store.contents()).toEqual(pairs(1, 2, 3));
  });

  test("includes a missing segment before one whose start is torn", async () => {
    const store = await withTornThirdSegment();
    await store.files.remove("segment-0000000000000002");

    await store.open();

    expect(store.kv.report).toEqual({ ...WHOLE, journalDamage: "it ends at batch 1, and the store has batch 2" });
  });

  test("includes a whole segment that is missing", async () => {
    const store = new JournaledStore({ segmentBytes: 100, checkpointBytesMin: 1_000_000 });
    await store.open();
    for (let seq = 1; seq <= 6; seq += 1) await store.put({ [`key ${seq}`]: `value ${seq}` });
    store.end("crash");
    await store.files.remove(store.filesOf("segment")[1] ?? "");
    store.rows.damage();

    await store.open();

    expect(store.kv.report.lost).toContain("are in no file");
  });

  test("that took a flushed segment while the node was down is found by the next check", async () => {
    const store = await withoutSecondSegment();

    await store.world.run(store.kv.checkJournal(async () => await Promise.resolve()));
    await store.close();
    store.rows.damage();
    await store.open();

    expect([store.kv.report.lost, await store.contents()]).toEqual([undefined, { key: "new", ...pairs(3, 4) }]);
  });

  test("is noticed at every single byte, with the store intact or lost", async () => {
    const pristine = await storeOf(3);
    const { length } = pristine.files.contents.get(SEGMENT) ?? new Uint8Array();
    for (let at = 0; at < length; at += 1) {
      for (const isStoreWhole of [true, false]) {
        const store = await storeOf(3);
        if (isStoreWhole) await store.close();
        else {
          store.end("crash");
          store.rows.damage();
        }
        flipBit(store, SEGMENT, at);
        await store.open();

        const { lost, journalDamage } = store.kv.report;
        const found = await store.contents();
        if (isStoreWhole) {
          expect([found, journalDamage === undefined, lost]).toEqual([pairs(1, 2, 3), false, undefined]);
        } else if (lost === undefined && journalDamage === undefined) {
          // Without the store, a flipped bit in the last record looks like a torn write.
          expect(found).toEqual(pairs(1, 2));
          expect(at).toBeGreaterThan(placeOf(pristine, SEGMENT, "value 2") + "value 2".length - 1);
        } else expect(pairs(1, 2, 3)).toMatchObject(found);
      }
    }
  });
});

describe("a row that the store returns with other bytes than were written", () => {
  test("is read from the journal, by its key and in a scan, and repaired in the store", async () => {
    const store = await storeOf(3);
    await store.put({ "key 2": "value 2b" });
    for (const key of ["key 1", "key 2"]) await store.rows.corrupt(Buffer.from(key), Buffer.from("rot"));

    expect(await store.contents()).toEqual({ ...pairs(1, 2, 3), "key 2": "value 2b" });
    expect(store.telemetry.read("meridian_storage_errors_total", { operation: "read-row" })).toBe(2);
    expect(await store.contents()).toEqual({ ...pairs(1, 2, 3), "key 2": "value 2b" });
    expect(store.telemetry.read("meridian_storage_errors_total", { operation: "read-row" })).toBe(2);

    await store.rows.corrupt(Buffer.from("key 3"), Buffer.from("rot"));
    const key = Buffer.from("key 3");
    expect(Buffer.from(verifyChecksum(key, (await store.kv.get(key)) ?? key)).toString()).toBe("value 3");
  });

  test("is read from the journal even while that is being shortened", async () => {
    const store = new JournaledStore({ pauseMs: 3, segmentBytes: 300, checkpointBytesMin: 600 });
    await store.open();
    await store.world.run(store.put({ wanted: "value" }));
    const key = Buffer.from("wanted");

    for (let count = 0; count < 60; count += 1) {
      await store.world.run(store.rows.corrupt(key, Buffer.from("rot")));
      const [row] = await store.world.run(Promise.all([store.kv.get(key), store.put({ other: `value ${count}` })]));
      expect(Buffer.from(verifyChecksum(key, row ?? key)).toString()).toBe("value");
    }
    expect(store.telemetry.read("meridian_journal_checkpoints_total", {})).toBeGreaterThan(1);
  });

  test("is not replaced by an earlier write when the last one is damaged in the journal as well", async () => {
    const store = await storeOf(3);
    await store.put({ "key 2": "written later" });
    await store.put({ "key 4": "value 4" });
    flipBit(store, SEGMENT, placeOf(store, SEGMENT, "written later"));
    await store.rows.corrupt(Buffer.from("key 2"), Buffer.from("rot"));

    await expect(store.contents()).rejects.toThrow("a stored value is damaged");
  });

  test("is not replaced by an earlier write when the segment with the last one is gone", async () => {
    const store = await withoutSecondSegment();
    await store.rows.corrupt(Buffer.from("key"), Buffer.from("rot"));

    await expect(store.contents()).rejects.toThrow("a stored value is damaged");
  });

  test("is not replaced by an earlier write when the journal has lost its last batch whole", async () => {
    const store = await storeOf(3);
    const size = store.files.contents.get(SEGMENT)?.length ?? 0;
    await store.put({ "key 2": "written later" });
    await store.files.truncate(SEGMENT, size);
    await store.rows.corrupt(Buffer.from("key 2"), Buffer.from("rot"));

    await expect(store.contents()).rejects.toThrow("a stored value is damaged");
  });

  test("is noticed even if it is an intact row that belongs to another key", async () => {
    const store = await storeOf(3);
    const other = putOf("key 2", "value 2");
    await store.rows.corrupt(Buffer.from("key 1"), other.kind === "put" ? other.value : Buffer.of());

    expect(await store.contents()).toEqual(pairs(1, 2, 3));
    expect(store.telemetry.read("meridian_storage_errors_total", { operation: "read-row" })).toBe(1);
  });

  test("blocks checkpoints, and has the tables checked, even if nobody reads it", async () => {
    const store = new JournaledStore({ segmentBytes: 500, checkpointBytesMin: 1_000 });
    await store.open();
    await store.put({ corrupt: "value" });
    await store.rows.corrupt(Buffer.from("corrupt"), Buffer.from("rot"));

    for (let count = 0; store.damaged === 0; count += 1) {
      await store.put({ [`key ${count}`]: "x".repeat(100) });
      await store.world.runUntilIdle();
      expect(count).toBeLessThan(100);
    }

    expect([store.filesOf("checkpoint"), store.filesOf("segment")[0]]).toEqual([[], SEGMENT]);
  });

  test("is searched for in the journal once for all concurrent readers", async () => {
    const store = await storeOf(3);
    const key = Buffer.from("key 2");
    await store.rows.corrupt(key, Buffer.from("rot"));

    const rows = await Promise.all(Array.from({ length: 20 }, async () => await store.kv.get(key)));

    expect(new Set(rows.map((row) => Buffer.from(verifyChecksum(key, row ?? key)).toString()))).toEqual(
      new Set(["value 2"]),
    );
    expect(store.telemetry.read("meridian_storage_errors_total", { operation: "read-row" })).toBe(1);
  });

  test("that the journal does not have is searched for only once, until the store returns other bytes", async () => {
    const store = await storeOf(3);
    const key = Buffer.from("never written");
    const searches = (): number => store.telemetry.read("meridian_storage_errors_total", { operation: "read-row" });
    await store.rows.corrupt(key, Buffer.from("rot"));

    for (let count = 0; count < 3; count += 1) expect(await store.kv.get(key)).toEqual(Buffer.from("rot"));
    expect(searches()).toBe(1);

    await store.put({ "never written": "value" });
    await store.rows.corrupt(key, Buffer.from("more rot"));
    expect(Buffer.from(verifyChecksum(key, (await store.kv.get(key)) ?? key)).toString()).toBe("value");
    expect(searches()).toBe(2);
  });

  test("that the journal did not have is searched for again once it was written, even if it rots in the same way", async () => {
    const store = await storeOf(3);
    const key = Buffer.from("never written");
    await store.rows.corrupt(key, Buffer.from("rot"));
    await store.kv.get(key);

    await store.put({ "never written": "value" });
    await store.rows.corrupt(key, Buffer.from("rot"));

    expect(Buffer.from(verifyChecksum(key, (await store.kv.get(key)) ?? key)).toString()).toBe("value");
  });

  test("that cannot be read at all is searched for in the journal only once", async () => {
    const store = await storeOf(3);
    const key = Buffer.from("never written");
    store.rows.makeUnreadable(key, new DamagedRowError(key, "a block can't be read"));

    for (let count = 0; count < 3; count += 1) await expect(store.kv.get(key)).rejects.toThrow(DamagedRowError);

    expect(store.telemetry.read("meridian_storage_errors_total", { operation: "read-row" })).toBe(1);
  });

  test("that cannot be read at all fences the node, and is still read from the journal", async () => {
    const store = await storeOf(0);
    const metadata = await openMetadata(store.kv, "eu");
    await store.put({ name: "value" });
    const key = Buffer.from("name");
    store.rows.makeUnreadable(key, new DamagedRowError(key, "a block can't be read"));

    expect(Buffer.from(verifyChecksum(key, (await store.kv.get(key)) ?? key)).toString()).toBe("value");

    expect(metadata.fenceReason()?.message).toContain("a block can't be read");
    await expect(store.put({ other: "value" })).rejects.toThrow("has failed");
  });

  test("that the journal does not have is reported as damaged", async () => {
    const store = await storeOf(1);
    await store.rows.corrupt(Buffer.from("never written"), Buffer.from("rot"));

    await expect(store.contents()).rejects.toThrow(DamagedRowError);
  });
});

describe("the journal", () => {
  test("is not compacted while rows are only added, but as soon as most of them are deleted", async () => {
    const sizes = { segmentBytes: 2_000, checkpointBytesMin: 100_000, outdatedPercent: JOURNAL_OUTDATED_PERCENT };
    const store = new JournaledStore(sizes);
    await store.open();
    const names = Array.from({ length: 1_500 }, (_, count) => `key ${count}`);
    for (const name of names) await store.put({ [name]: "x".repeat(200) });
    await store.world.runUntilIdle();
    expect(store.filesOf("checkpoint")).toEqual([]);

    for (const name of names.slice(500)) await store.kv.commit([{ kind: "delete", key: Buffer.from(name) }]);
    await store.world.runUntilIdle();

    expect(store.filesOf("checkpoint")).toHaveLength(1);
  });

  test("stays below about twice the size of the live rows, and three times while a checkpoint is written", async () => {
    const store = new JournaledStore({
      segmentBytes: 2_000,
      checkpointBytesMin: 4_000,
      outdatedPercent: JOURNAL_OUTDATED_PERCENT,
    });
    await store.open();
    const live: Record<string, string> = {};
    for (let count = 0; count < 600; count += 1) {
      const pair = { [`key ${count % 50}`]: `${count} ${"x".repeat(200)}` };
      Object.assign(live, pair);
      await store.put(pair);
      await store.world.runUntilIdle();
    }

    const bytes = [...store.files.contents.values()].reduce((sum, { length }) => sum + length, 0);
    const liveBytes = JSON.stringify(live).length;
    expect(bytes).toBeLessThan(2.5 * liveBytes);
    expect(await store.contents()).toEqual(live);
  });

  test.each([0, 300])(
    "that has room for %i bytes of a checkpoint keeps working, and reports it",
    async (spaceBytes) => {
      const store = new JournaledStore({ segmentBytes: 500, checkpointBytesMin: 1_000 });
      await store.open();
      for (
        let count = 0;
        store.telemetry.logs.every(({ event }) => event !== "could not compact the journal");
        count += 1
      ) {
        store.files.setCapacity(Number.POSITIVE_INFINITY);
        await store.put({ [`key ${count}`]: "x".repeat(100) });
        const used = [...store.files.contents.values()].reduce((sum, { length }) => sum + length, 0);
        store.files.setCapacity(used + spaceBytes);
        await store.world.runUntilIdle();
        expect(count).toBeLessThan(100);
      }

      expect(store.rows.snapshots).toBe(0);
      expect([...store.files.contents.keys()].filter((name) => !name.startsWith("segment"))).toEqual([]);
      store.files.setCapacity(Number.POSITIVE_INFINITY);
      await store.put({ last: "one" });
      expect(await store.contents()).toMatchObject({ last: "one" });
    },
  );

  test("that fails to write a batch accepts none after it, and neither does the store", async () => {
    const store = await storeOf(1);
    store.rows.failWrites(1, () => undefined);

    await expect(store.kv.commit([putOf("key 2", "value 2")])).rejects.toThrow("IO error");
    await expect(store.kv.commit([putOf("key 3", "value 3")])).rejects.toThrow("a batch before this one has failed");

    expect(await store.contents()).toEqual(pairs(1));
  });

  test("is written first: a batch is in the journal before it can be read from the store", async () => {
    const store = new JournaledStore({ pauseMs: 2 });
    await store.open();
    const committed = store.kv.commit([putOf("key 1", "value 1")]);

    for (let ms = 0; (await store.contents())["key 1"] === undefined; ms += 1) {
      expect(ms).toBeLessThan(100);
      await store.world.runFor(0.1);
    }

    expect(placeOf(store, SEGMENT, "value 1")).toBeGreaterThan(0);
    await store.world.run(committed);
  });
});

describe("a segment that has the size of two large batches", () => {
  const LARGE = "x".repeat(JOURNAL_BULK_BATCH_BYTES);

  test.for([
    { what: "takes six of them", values: Array.from({ length: 7 }, () => LARGE), next: 7 },
    { what: "ends when the batches get smaller", values: [LARGE, LARGE, LARGE, "small", "small"], next: 5 },
    { what: "ends there on a disk that is nearly full", values: [LARGE, LARGE, LARGE], next: 3, isTight: true },
  ])("$what, and is replayed after a power cut", async ({ values, next, isTight = false }) => {
    const store = new JournaledStore({ segmentBytes: 2 * LARGE.length, checkpointBytesMin: 100 * LARGE.length });
    if (isTight) store.freeBytes = UPLOAD_FREE_BYTES_MIN - 1;
    await store.open();

    for (const [index, value] of values.entries()) await store.put({ [index]: value });
    store.end("power");
    await store.open();

    expect(store.filesOf("segment")).toEqual([SEGMENT, `segment-000000000000000${next}`]);
    expect(Object.values(await store.contents())).toEqual(values);
  });
});
