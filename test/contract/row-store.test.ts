/** Tests when a write to a row store is safe. `kv.test.ts` runs the key-value contract on one behind a journal. */
import { mkdir, readdir, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { afterEach, describe, expect, test } from "vitest";

import { SimRowStore } from "../../cluster-sim/ports/sim-row-store.ts";
import { levelStoreAt, StoreInUseError } from "../../nodes/platform/level/level-store.ts";
import { markDamaged } from "../../nodes/platform/level/level-tables.ts";
import type { KvWrite } from "../../nodes/ports/kv.ts";
import type { RowStore, RowStoreDirectory } from "../../nodes/ports/row-store.ts";
import { DiskFullError } from "../../shared/disk-errors.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const removals: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const remove of removals.splice(0)) await remove();
});

async function storePath(): Promise<string> {
  const folder = await temporaryFolder();
  removals.push(folder.remove);
  return join(folder.path, "meta");
}

async function levelPlace(): Promise<RowStoreDirectory> {
  return levelStoreAt(await storePath(), () => "2026-01-31");
}

describe.each([
  ["LevelDB", levelPlace],
  ["the simulated store", async () => await Promise.resolve(new SimRowStore())],
] as const)("%s", (_, placeOf) => {
  test("returns written rows at once, and has them all after a flush and a close", async () => {
    const place = await placeOf();
    const store = await openedAt(place);
    await store.write([put("a", "1"), put("b", "1")]);
    await store.write([{ kind: "delete", key: Buffer.from("b") }]);

    expect(await textAt(store, "a")).toBe("1");
    await store.flush();
    await store.close();

    const again = await openedAt(place);
    expect([await textAt(again, "a"), await textAt(again, "b")]).toEqual(["1", undefined]);
    await again.close();
  });

  test("accepts any number of writes while it is flushed", async () => {
    const store = await openedAt(await placeOf());
    const keys = Array.from({ length: 200 }, (_unused, index) => `key ${index}`);

    await Promise.all([
      ...keys.map(async (key) => await store.write([put(key, "x".repeat(1_000))])),
      store.flush(),
      store.flush(),
    ]);

    for (const key of keys) expect(await textAt(store, key)).toHaveLength(1_000);
    await store.close();
  });

  test("can be replaced by an empty store, which is then the one that opens", async () => {
    const place = await placeOf();
    const store = await openedAt(place);
    await store.write([put("a", "1")]);

    const fresh = await place.replace();
    expect(await textAt(fresh, "a")).toBeUndefined();
    await fresh.write([put("a", "2")]);
    await fresh.close();

    const again = await openedAt(place);
    expect(await textAt(again, "a")).toBe("2");
    await again.close();
  });

  test("offers the store that was set aside first for recovery, repeatedly, until it is forgotten", async () => {
    const place = await placeOf();
    for (const value of ["1", "2"]) {
      const store = await openedAt(place);
      await store.write([put("a", value)]);
      await store.flush();
      await (await place.replace()).close();
    }

    for (let times = 0; times < 2; times += 1) {
      const remains = await place.remains();
      expect(Buffer.from((await remains?.get(Buffer.from("a"))) ?? []).toString()).toBe("1");
      await remains?.close();
    }
    await place.forget();
    expect(await place.remains()).toBeUndefined();
  });

  test("refuses every call once it is closed", async () => {
    const store = await openedAt(await placeOf());
    await store.close();

    await expect(store.write([put("a", "1")])).rejects.toThrow();
    await expect(store.get(Buffer.from("a"))).rejects.toThrow();
  });
});

test("a LevelDB store that another process uses is not set aside, damaged or not", async () => {
  const path = await storePath();
  const [one, other] = ["one", "other"].map((name) => levelStoreAt(path, () => name));
  const store = await one?.open();

  await expect(other?.open()).rejects.toThrow(StoreInUseError);
  await expect(other?.replace()).rejects.toThrow(StoreInUseError);

  await store?.close();
});

test("a LevelDB store can be replaced even if the power failed during an earlier replacement", async () => {
  const path = await storePath();
  const place = levelStoreAt(path, () => "2026-01-31");
  await (await openedAt(place)).close();
  await mkdir(`${path}.guard`);
  await writeFile(join(`${path}.guard`, "CURRENT"), "MANIFEST-000002\n");
  await writeFile(join(`${path}.guard`, "MANIFEST-000002"), "");

  const fresh = await place.replace();

  await fresh.write([put("a", "1")]);
  expect(await textAt(fresh, "a")).toBe("1");
  await fresh.close();
});

test("a simulated store that is emptied right after a power cut gets none of its unflushed batches back", async () => {
  const place = new SimRowStore();
  const store = await openedAt(place);
  for (const key of "abcdefghijklmnop") await store.write([put(key, "1")]);

  place.cutPower();
  place.restore([]);
  await setImmediate();

  expect(place.image()).toEqual([]);
});

test("a LevelDB store that is replaced repeatedly leaves only one copy beside it until that is forgotten", async () => {
  const path = await storePath();
  const place = levelStoreAt(path, () => "2026-01-31");
  await (await openedAt(place)).close();

  for (const left of ["meta.damaged-2026-01-31", "meta.damaged-2026-01-31-2"]) {
    for (let times = 0; times < 3; times += 1) await (await place.replace()).close();
    expect((await readdir(dirname(path))).toSorted().at(-1)).toBe(left);
    await place.forget();
  }
});

test("a flush of a LevelDB store adds a table, and rewrites none of the others", async () => {
  const path = await storePath();
  const store = await openedAt(levelStoreAt(path, () => "2026-01-31"));
  const tablesAfterFlush = async (value: string): Promise<readonly string[]> => {
    await store.write([put("a", value), put("z", value)]);
    await store.flush();
    return (await readdir(path)).filter((name) => name.endsWith(".ldb"));
  };

  const before = await tablesAfterFlush("1");
  const after = await tablesAfterFlush("2");

  expect(after).toEqual(expect.arrayContaining([...before]));
  expect(after).toHaveLength(before.length + 1);
  await store.close();
});

describe("a LevelDB store that cannot flush its memory", () => {
  /** Opens a store with one row. */
  async function watchedStore(): Promise<{
    readonly path: string;
    readonly store: RowStore;
    readonly timesUnreadable: () => number;
  }> {
    const path = await storePath();
    let unreadable = 0;
    const onUnreadable = (): number => (unreadable += 1);
    const store = await openedAt(levelStoreAt(path, () => "2026-01-31", onUnreadable));
    await store.write([put("a", "1")]);
    return { path, store, timesUnreadable: () => unreadable };
  }

  /** Makes links to `target` under the names of the next tables, so that the store writes there. */
  async function leadNextTablesTo(target: string, path: string): Promise<void> {
    const taken = new Set(await readdir(path));
    const tables = Array.from({ length: 50 }, (_, number) => `${String(number).padStart(6, "0")}.ldb`);
    for (const name of tables.filter((table) => !taken.has(table))) await symlink(target, join(path, name));
  }

  test("for lack of space says so, and refuses later writes for the same reason", needs("linux"), async () => {
    const { path, store, timesUnreadable } = await watchedStore();
    await leadNextTablesTo("/dev/full", path);

    await expect(store.flush()).rejects.toThrow(DiskFullError);
    await expect(store.write([put("a", "2")])).rejects.toThrow(DiskFullError);

    expect(timesUnreadable()).toBe(0);
    await store.close();
  });

  test("for another reason has its tables checked, even if nobody reads", async () => {
    const { path, store, timesUnreadable } = await watchedStore();
    await leadNextTablesTo(join(path, "nowhere", "table"), path);

    await expect(store.flush()).rejects.toThrow("IO error");

    expect(timesUnreadable()).toBe(1);
    await store.close();
  });
});

test("a LevelDB store with a table that was recorded as corrupt counts as damaged, even if that table has been compacted since", async () => {
  const path = await storePath();
  const place = levelStoreAt(path, () => "2026-01-31");
  await (await openedAt(place)).close();

  // The store has no table of that number, as when a compaction has moved its rows into another.
  await markDamaged(path, ["000001.ldb"]);

  expect(await place.open()).toBeUndefined();
});

function put(key: string, value: string): KvWrite {
  return { kind: "put", key: Buffer.from(key), value: Buffer.from(value) };
}

async function openedAt(place: RowStoreDirectory): Promise<RowStore> {
  const store = await place.open();
  if (store === undefined) throw new Error("the store is damaged");
  return store;
}

async function textAt(store: RowStore, key: string): Promise<string | undefined> {
  const value = await store.get(Buffer.from(key));
  return value === undefined ? undefined : Buffer.from(value).toString();
}
