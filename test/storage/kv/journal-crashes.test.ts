/**
 * Commits batches one after the other, until the process or the power ends at a random moment. An oracle beside the
 * store knows what was acknowledged: all of it must be there. A batch in progress may be there, but only as a whole,
 * and nothing else.
 */
import { expect, test } from "vitest";
import { HEADER_BYTES } from "../../../nodes/storage/kv/journal-record.ts";
import { effort } from "../../support/runner/effort.ts";
import { JournaledStore, putOf } from "../../support/simulated/journaled-store.ts";

const SEEDS = 200;
const LIVES = 6;

type Pairs = Record<string, string>;

/** Commits until a crash. Adds what was acknowledged to `acknowledged`, and returns the batch in progress. */
async function liveOnce(store: JournaledStore, acknowledged: Pairs): Promise<Pairs> {
  const { prng, world } = store;
  const underWay: { batch: Pairs | undefined } = { batch: undefined };
  const work = (async () => {
    for (let count = 0; ; count += 1) {
      const keys = Array.from({ length: prng.integer(1, 4) }, () => `key ${prng.integer(0, 30)}`);
      const batch = Object.fromEntries(
        keys.map((key) => [key, `${world.nowMs} ${count} ${"x".repeat(prng.integer(0, 60))}`]),
      );
      underWay.batch = batch;
      await store.kv.commit(Object.entries(batch).map(([key, value]) => putOf(key, value)));
      Object.assign(acknowledged, batch);
      underWay.batch = undefined;
    }
  })();
  work.catch(() => undefined);
  await world.runFor(prng.fraction() ** 2 * 400);
  return underWay.batch ?? {};
}

test("every acknowledged batch survives every crash and every power cut as a whole", async () => {
  const seeds = effort(60, SEEDS);
  let checkpoints = 0;
  let replays = 0;
  for (let seed = 0; seed < seeds; seed += 1) {
    const store = new JournaledStore({ seed, pauseMs: 2 });
    const acknowledged: Pairs = {};
    for (let life = 0; life < LIVES; life += 1) {
      await store.open();
      const underWay = await liveOnce(store, acknowledged);
      store.end(store.prng.chance(1 / 2) ? "crash" : "power");
      await store.world.runUntilIdle();
      // Before its first batch, a store has nothing that damage could destroy.
      const hasJournal = [...store.files.contents.values()].some(({ length }) => length > 0);
      const isStoreDamaged = hasJournal && store.prng.chance(1 / 5);
      if (isStoreDamaged) store.rows.damage();
      await store.open();

      const { rebuilt, lost, journalDamage } = store.kv.report;
      expect({ isRebuilt: rebuilt !== undefined, lost, journalDamage }, `seed ${seed}, life ${life}`).toEqual({
        isRebuilt: isStoreDamaged,
        lost: undefined,
        journalDamage: undefined,
      });
      const found = await store.contents();
      const allowed = [acknowledged, { ...acknowledged, ...underWay }];
      expect(allowed, `seed ${seed}, life ${life}`).toContainEqual(found);
      Object.assign(acknowledged, found);
      replays += store.kv.report.replayed;
      checkpoints += store.filesOf("checkpoint").length;
      if (store.prng.chance(1 / 2)) await store.close();
      else store.end("crash");
      await store.world.runUntilIdle();
    }
  }

  // Proves that the runs have included checkpoints and replays.
  expect(checkpoints).toBeGreaterThan(seeds);
  expect(replays).toBeGreaterThan(seeds);
}, 120_000);

test("power cuts after an idle time, and during the recovery from them, are never taken for damage", async () => {
  let tornStarts = 0;
  for (let seed = 0; seed < SEEDS; seed += 1) {
    const store = new JournaledStore({ seed, pauseMs: 2, segmentBytes: 150, checkpointBytesMin: 400 });
    const { prng, world } = store;
    const cutPowerDuring = async (work: Promise<void>, withinMs: number): Promise<void> => {
      work.catch(() => undefined);
      await world.runFor(withinMs * prng.fraction());
      store.end("power");
      await world.runUntilIdle();
    };
    const acknowledged: Pairs = {};
    await store.open();
    for (let life = 0; life < LIVES; life += 1) {
      const batch = { [`key ${life}`]: "x".repeat(prng.integer(0, 100)) };
      await world.run(store.put(batch));
      Object.assign(acknowledged, batch);
      // Under steady load, the next segment has begun before the store is flushed.
      await world.runUntilIdle();
      await cutPowerDuring(store.put({ "under way": `${life}` }), 10);
      const lastBytes = store.files.contents.get(store.filesOf("segment").at(-1) ?? "")?.length ?? 0;
      if (lastBytes > 0 && lastBytes < HEADER_BYTES) tornStarts += 1;
      if (prng.chance(1 / 2)) await cutPowerDuring(store.beginOpening(), 30);
      await store.open();

      const when = `seed ${seed}, life ${life}`;
      expect(store.kv.report, when).toMatchObject({ rebuilt: undefined, lost: undefined, journalDamage: undefined });
      expect(await store.contents(), when).toMatchObject(acknowledged);
    }
  }

  expect(tornStarts).toBeGreaterThan(0);
}, 120_000);

test("rows that a damaged store has and its journal lacks survive a crash during their recovery", async () => {
  const blobs = { b1: "one", b2: "the lost one", b3: "three" };
  const ends = new Set<string>();
  for (let seed = 0; seed < SEEDS; seed += 1) {
    const store = new JournaledStore({ seed, pauseMs: 2, segmentBytes: 1_000_000 });
    await store.open();
    for (const [name, value] of Object.entries(blobs)) await store.world.run(store.put({ [name]: value }));
    await store.close();
    const [segment = ""] = store.filesOf("segment");
    store.files.damage(segment, (bytes) => bytes.fill(0, ...placeOf(bytes, blobs.b2)));
    store.rows.damage();

    const opening = store.open().then(
      () => "after it",
      () => "within it",
    );
    await store.world.runFor(seed / 2);
    store.end(store.prng.chance(1 / 2) ? "crash" : "power");
    await store.world.runUntilIdle();
    ends.add(await opening);
    await store.open();

    expect(await store.contents(), `seed ${seed}`).toEqual(blobs);
    expect(await store.world.run(store.kv.get(Buffer.from("S"))), `seed ${seed}`).toBeDefined();
  }

  expect(ends).toEqual(new Set(["within it", "after it"]));
});

test("batches survive that follow a start which died before it had removed the damaged journal", async () => {
  const store = new JournaledStore({ segmentBytes: 1_000_000 });
  await store.open();
  for (const name of ["first", "second"]) await store.put({ [name]: `${name} value` });
  await store.close();
  store.files.damage(store.filesOf("segment")[0] ?? "", (bytes) => bytes.fill(0, ...placeOf(bytes, "first value")));
  const damaged = store.files.image();
  await store.open();
  store.end("crash");
  store.files.restore(new Map([...damaged, ...store.files.image()]));

  await store.open();
  await store.put({ third: "third value" });
  store.end("power");
  store.rows.damage();
  await store.open();

  expect(Object.keys(await store.contents())).toEqual(["first", "second", "third"]);
});

function placeOf(bytes: Uint8Array, text: string): readonly [from: number, to: number] {
  const from = Buffer.from(bytes).indexOf(text);
  return [from, from + text.length];
}
