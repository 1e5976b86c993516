import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { Prng } from "../../../cluster-sim/prng.ts";
import { RowCache } from "../../../nodes/storage/rows/row-cache.ts";
import { Overlay, type Store, StoredView } from "../../../nodes/storage/rows/view.ts";
import type { Write } from "../../../nodes/storage/rows/writes.ts";
import { DamagedRowError } from "../../../nodes/storage/schema/envelope.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";

const [APP, OTHER] = [parseRepositoryName("app"), parseRepositoryName("app2")];
const [A, B] = [digestOf(Buffer.from("a")), digestOf(Buffer.from("b"))];
const DIGESTS = [A, B, digestOf(Buffer.from("c"))];
const VALUE = Uint8Array.of(0, 200);

async function open(kv = new SimKv()) {
  const stored = new StoredView(kv);
  const cache = await RowCache.open(stored);
  const commit = async ({ key, value }: Write): Promise<void> => {
    const rows = new Overlay(stored);
    if (value === undefined) rows.delete(key);
    else rows.put(key, value);
    cache.writing(rows.written());
    await kv.commit(rows.checksummedWrites());
  };
  const write = async (row: Write): Promise<void> => {
    await commit(row);
    cache.applyCommitted([row]);
  };
  return { kv, stored, cache, commit, write };
}

async function scan(view: Store, span: keys.KeySpan, options = {}): Promise<readonly string[]> {
  return await Array.fromAsync(view.rows(span, options), ({ key, value }) => keys.keyOf(key) + keys.keyOf(value));
}

test("scans and reads through the cache equal those of the store, whatever is written in between", async () => {
  const { stored, cache, write } = await open();
  const random = new Prng(1);
  const places = [APP, OTHER].flatMap((repo) => DIGESTS.map((digest) => ({ repo, digest })));
  const rows = places.flatMap(({ repo, digest }) => [
    ...DIGESTS.flatMap((other) => [keys.REFERENCES.row(digest, repo, other), keys.REFERRERS.row(repo, digest, other)]),
    keys.registerRow({ kind: "blob", repo, digest }),
    ...["sha256", "v1", digest.replace(":", "-")].map((tag) =>
      keys.registerRow({ kind: "tag", repo, tag: parseTag(tag) }),
    ),
  ]);
  const spans = places.flatMap(({ repo, digest }) => [
    keys.REFERENCES.under(digest, repo),
    keys.REFERENCES.under(digest),
    keys.REFERRERS.under(repo),
    keys.after(keys.REFERRERS.under(repo, digest), A),
    keys.BLOB_REGISTERS.under(repo),
    keys.tagsStartingWith(repo, "sha256-"),
    keys.tagsStartingWith(repo, digest.replace(":", "-")),
    keys.after(keys.TAGS.under(repo), parseTag("sha256-0")),
  ]);

  for (let step = 0; step < 2_000; step += 1) {
    await write({ key: random.pick(rows), ...random.pick([{ value: VALUE }, { value: undefined }]) });
    const [span, key] = [random.pick(spans), random.pick(rows)];
    const options = random.pick([{}, { limit: 1 }, { reverse: true }]);

    expect(await scan(cache, span, options)).toEqual(await scan(stored, span, options));
    expect((await cache.bulkReads.get(key)) === undefined).toBe((await stored.get(key)) === undefined);
  }
});

test("a scan that a write overtakes is not kept", async () => {
  const slow = { until: Promise.resolve() };
  const { cache, write, kv } = await open(new SimKv(async () => await slow.until));
  await write({ key: keys.REFERENCES.row(A, APP, A), value: VALUE });
  const { promise, resolve } = Promise.withResolvers<undefined>();
  slow.until = promise;
  const overtaken = scan(cache, keys.REFERENCES.under(A));
  await kv.entries({ from: VALUE, to: VALUE })[Symbol.asyncIterator]().next();
  slow.until = Promise.resolve();

  await write({ key: keys.REFERENCES.row(A, APP, B), value: VALUE });
  resolve(undefined);

  expect(await overtaken).toHaveLength(1);
  expect(await scan(cache, keys.REFERENCES.under(A))).toHaveLength(2);
});

test("after a batch with an unknown outcome, the store is asked", async () => {
  const { cache, commit } = await open();
  const row = { key: keys.REFERENCES.row(A, APP, B), value: VALUE };
  await scan(cache, keys.REFERENCES.under(A));

  await commit(row);
  cache.forget([row]);

  expect(await scan(cache, keys.REFERENCES.under(A))).toHaveLength(1);
});

test("a damaged row fails only the scans that cover it", async () => {
  const { kv, cache } = await open();
  kv.apply([{ kind: "put", key: keys.bytesOf(keys.REFERENCES.row(A, OTHER, B)), value: Buffer.from("not sealed") }]);

  expect(await scan(cache, keys.REFERENCES.under(A, APP))).toEqual([]);
  await expect(scan(cache, keys.REFERENCES.under(A, OTHER))).rejects.toThrow(DamagedRowError);
});
