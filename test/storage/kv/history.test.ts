import { expect, test } from "vitest";
import { batchesOfDump, dumpMetadata, rowsOfDump } from "../../../nodes/storage/backup/metadata-dump.ts";
import { patchDump, patchSince, positionOf } from "../../../nodes/storage/backup/patch-dump.ts";
import { JournaledStore, type JournaledStoreOptions, putOf } from "../../support/simulated/journaled-store.ts";

const BOOT = 1;
const NO_CHECKPOINTS = { checkpointBytesMin: 1e9 };

async function opened(options: JournaledStoreOptions = NO_CHECKPOINTS): Promise<JournaledStore> {
  const store = new JournaledStore(options);
  await store.open();
  await store.put({ first: "row" });
  return store;
}

async function* replay(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}

async function rowsOf(dump: AsyncIterable<Uint8Array>): Promise<readonly string[]> {
  return await Array.fromAsync(rowsOfDump(dump), ({ key, value }) => `${key.toHex()} ${value.toHex()}`);
}

async function writeAtRandom({ kv, prng }: JournaledStore, batches: number): Promise<void> {
  for (let batch = 0; batch < batches; batch += 1) {
    const writes = Array.from({ length: 20 }, () => putOf(`key ${Math.floor(900 * prng.fraction())}`, `${batch}`));
    await kv.commit(writes.map((write) => (prng.fraction() < 0.3 ? { kind: "delete", key: write.key } : write)));
  }
}

test.each([1, 2, 3])("a dump that is patched again and again has exactly the store's rows (seed %i)", async (seed) => {
  const store = await opened({ seed, ...NO_CHECKPOINTS });
  let position = positionOf(store.kv, BOOT) ?? "";
  let dump = await Array.fromAsync(dumpMetadata(store.kv));

  for (const batches of [30, 0, 1, 5, 30]) {
    const next = positionOf(store.kv, BOOT) ?? "";
    await writeAtRandom(store, batches);
    const patch = (await patchSince(store.kv, BOOT, position)) ?? replay([]);
    [position, dump] = [next, await Array.fromAsync(patchDump(replay(dump), patch))];

    expect(await rowsOf(replay(dump))).toEqual(await rowsOf(dumpMetadata(store.kv)));
  }
});

test("a dump does not fall into ever smaller batches as patches add rows", async () => {
  const store = await opened();
  const rowsNamed = (count: number) => Array.from({ length: count }, () => putOf(`key ${store.prng.fraction()}`, ""));
  let dump = await Array.fromAsync(dumpMetadata(store.kv));

  for (let run = 0; run < 100; run += 1) {
    const position = positionOf(store.kv, BOOT) ?? "";
    await store.kv.commit(rowsNamed(run === 0 ? 1_000 : 10));
    dump = await Array.fromAsync(patchDump(replay(dump), (await patchSince(store.kv, BOOT, position)) ?? replay([])));
  }

  expect((await Array.fromAsync(batchesOfDump(replay(dump)))).length).toBeLessThanOrEqual(2_000 / 128);
});

test("there is no patch for a position of another boot or another store, or for no position at all", async () => {
  const [store, other] = [await opened(), await opened()];
  await store.put({ key: "one" });
  await other.put({ key: "two" });
  const [own = "", foreign = ""] = [store, other].map(({ kv }) => positionOf(kv, BOOT));

  expect(await patchSince(store.kv, BOOT, foreign)).toBeUndefined();
  await store.put({ key: "three" });
  expect(await patchSince(store.kv, BOOT, own)).toBeDefined();
  expect(await patchSince(store.kv, BOOT + 1, own)).toBeUndefined();
  for (const position of [foreign, "", "1.", "1.x-y", "1.99-00"]) {
    expect(await patchSince(store.kv, BOOT, position), position).toBeUndefined();
  }
});

test("writes are not reported if they are too many, or if one of their batches is damaged or pruned", async () => {
  const [store, pruned] = [await opened(), await opened({})];
  const [since, sincePruned] = [store.kv.history.position(), pruned.kv.history.position()];
  for (const value of ["one", "two", "six"]) await store.put({ [value]: value });
  await writeAtRandom(pruned, 100);

  expect(await store.kv.history.writesSince(since, 60)).toEqual(["one", "six", "two"].map((one) => putOf(one, one)));
  expect(await store.kv.history.writesSince(since, 59)).toBeUndefined();
  store.files.damage(store.filesOf("segment")[0] ?? "", (bytes) => bytes.set([0], Buffer.from(bytes).indexOf("two")));
  expect(await store.kv.history.writesSince(since, 60)).toBeUndefined();
  expect(await pruned.kv.history.writesSince(sincePruned, 1e9)).toBeUndefined();
});

test("writes are not reported if a file of the journal has vanished", async () => {
  const store = await opened();
  const since = store.kv.history.position();
  await writeAtRandom(store, 30);

  await store.files.remove(store.filesOf("segment")[1] ?? "");

  expect(await store.kv.history.writesSince(since, 1e9)).toBeUndefined();
});
