import { describe, expect, test } from "vitest";

import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { KvEntries, KvRange } from "../../../nodes/ports/kv.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import type { MetadataReader } from "../../../nodes/storage/reader/metadata-reader.ts";
import { QueryCache } from "../../../nodes/storage/reader/query-cache.ts";
import { RowCache } from "../../../nodes/storage/rows/row-cache.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { DamagedRowError } from "../../../nodes/storage/schema/envelope.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import {
  fetchContents,
  imageNamed,
  LATEST,
  openMetadata,
  push,
  REPO,
  sync,
} from "../../support/fixtures/metadata-fixture.ts";

const OTHER = parseRepositoryName("other/app");
const BLOB = digestOf(Buffer.from("layer"));
const [OLD, NEW] = [imageNamed("old"), imageNamed("new")];

/** A store that counts its reads, and can be made to answer late. */
class CountedKv extends SimKv {
  asked = 0;
  scanned = 0;
  gate: Promise<void> = Promise.resolve();

  override readonly get = async (key: Uint8Array): Promise<Uint8Array | undefined> => {
    this.asked += 1;
    const { gate } = this;
    const [value] = await this.getMany([key]);
    await gate;
    return value;
  };

  override readonly entries = (range: KvRange): KvEntries => {
    this.scanned += 1;
    return SimKv.from(this.image()).entries(range);
  };
}

async function openNode(): Promise<{ readonly kv: CountedKv; readonly metadata: Metadata }> {
  const kv = new CountedKv();
  return { kv, metadata: await openMetadata(kv, "eu") };
}

function rememberTags(metadata: Metadata, bytesMax = 1024 * 1024) {
  const tags = new QueryCache<Digest>(metadata.rowSource(), { bytesMax, bytesOf: () => 0 });
  const read = async (reader: MetadataReader): Promise<Digest | undefined> => (await reader.tag(REPO, LATEST))?.digest;
  return { tags, ask: async () => await tags.get("latest", read) };
}

function rememberLinks(metadata: Metadata) {
  const links = new QueryCache<true>(metadata.rowSource(), { bytesMax: 1024 * 1024, bytesOf: () => 0 });
  const ask = async (repo = REPO): Promise<true | undefined> =>
    await links.get(repo, async (reader) => ((await reader.linksBlob(repo, BLOB)) ? true : undefined));
  return { links, ask };
}

describe("a cached answer", () => {
  test("is returned the second time without a read from the store", async () => {
    const { kv, metadata } = await openNode();
    await push(metadata, OLD);
    const { tags, ask } = rememberTags(metadata);
    await ask();
    const askedBefore = kv.asked;

    expect([await ask(), tags.peek("latest"), kv.asked - askedBefore]).toEqual([OLD.digest, OLD.digest, 0]);
  });

  test("is dropped when one of its rows changes, before the writer is told", async () => {
    const { metadata } = await openNode();
    await push(metadata, OLD);
    const { tags, ask } = rememberTags(metadata);
    await ask();

    await push(metadata, NEW);

    expect(tags.peek("latest")).toBeUndefined();
    expect(await ask()).toBe(NEW.digest);
  });

  test("survives writes to other rows", async () => {
    const { metadata } = await openNode();
    await push(metadata, OLD);
    const { tags, ask } = rememberTags(metadata);
    await ask();

    await push(metadata, NEW, [parseTag("another")]);
    await push(metadata, NEW, [LATEST], OTHER);

    expect(tags.peek("latest")).toBe(OLD.digest);
  });

  test("is never a missing one: what appears later is seen", async () => {
    const { metadata } = await openNode();
    const { ask } = rememberTags(metadata);

    expect(await ask()).toBeUndefined();
    await push(metadata, OLD);
    expect(await ask()).toBe(OLD.digest);
  });

  test("that depends on a range is dropped when a row of the range is deleted", async () => {
    const { metadata } = await openNode();
    const config = { mediaType: "application/vnd.oci.image.config.v1+json", digest: BLOB, size: 5 };
    const image = imageNamed("with the blob", { config });
    await push(metadata, image);
    const { links, ask } = rememberLinks(metadata);
    expect(await ask()).toBe(true);

    await metadata.transact("tester", async (transaction) => {
      await transaction.set({ kind: "manifest", repo: REPO, digest: image.digest }, { kind: "removed" });
    });

    expect(links.peek(REPO)).toBeUndefined();
    expect(await ask()).toBeUndefined();
  });

  test("of one repository is dropped by a delete there, and is never used for another", async () => {
    const { metadata } = await openNode();
    await metadata.transact("tester", async (transaction) => {
      await transaction.linkBlob(REPO, BLOB);
    });
    const { links, ask } = rememberLinks(metadata);
    expect([await ask(REPO), await ask(OTHER)]).toEqual([true, undefined]);

    await metadata.transact("tester", async (transaction) => {
      await transaction.set({ kind: "blob", repo: REPO, digest: BLOB }, { kind: "removed" });
    });

    expect(links.peek(REPO)).toBeUndefined();
    expect([await ask(REPO), await ask(OTHER)]).toEqual([undefined, undefined]);
  });

  test("is returned but not kept when a row changed while it was computed", async () => {
    const { metadata } = await openNode();
    await push(metadata, OLD);
    const { tags } = rememberTags(metadata);
    const mayGoOn = Promise.withResolvers<undefined>();
    const hasRead = Promise.withResolvers<undefined>();
    const slow = tags.get("latest", async (reader) => {
      const found = await reader.tag(REPO, LATEST);
      hasRead.resolve(undefined);
      await mayGoOn.promise;
      return found?.digest;
    });
    await hasRead.promise;

    await push(metadata, NEW);
    mayGoOn.resolve(undefined);

    expect(await slow).toBe(OLD.digest);
    expect(tags.peek("latest")).toBeUndefined();
  });

  test("is evicted when there are too many, and computed again", async () => {
    const { metadata } = await openNode();
    await push(metadata, OLD);
    const { tags, ask } = rememberTags(metadata, 3_000);
    await ask();

    for (const name of ["a", "b", "c"]) await tags.get(name, async () => await Promise.resolve(NEW.digest));

    expect(tags.peek("latest")).toBeUndefined();
    expect(await ask()).toBe(OLD.digest);
  });
});

describe("a cached row", () => {
  test("is the latest that was written, even if a read of an older one returns late", async () => {
    const { kv, metadata } = await openNode();
    await push(metadata, OLD);
    // A restarted process, which has read nothing yet.
    const later = await openMetadata(kv, "eu");
    const gate = Promise.withResolvers<undefined>();
    kv.gate = gate.promise.then(() => undefined);
    const late = later.reader.tag(REPO, LATEST);
    kv.gate = Promise.resolve();

    await push(later, NEW);
    gate.resolve(undefined);

    expect((await late)?.digest).toBe(OLD.digest);
    expect((await later.reader.tag(REPO, LATEST))?.digest).toBe(NEW.digest);
  });

  test("with the tags that wait for a manifest survives a restart of the process, and is not read again", async () => {
    const eu = await openMetadata(new CountedKv(), "eu");
    const large = imageNamed("large", { annotations: { padding: "x".repeat(40_000) } });
    await push(eu, large);
    const kv = new CountedKv();
    await sync(eu, await openMetadata(kv, "us"));
    const us = await openMetadata(kv, "us");
    expect(await us.reader.tag(REPO, LATEST)).toBeUndefined();
    const scannedBefore = kv.scanned;
    expect([(await us.wantedContents()).map(({ digest }) => digest), kv.scanned - scannedBefore]).toEqual([
      [large.digest],
      0,
    ]);

    await fetchContents(eu, us);

    expect((await us.reader.tag(REPO, LATEST))?.digest).toBe(large.digest);
  });

  test("with the bytes of a manifest is read once, however many ask at the same moment", async () => {
    const { kv, metadata } = await openNode();
    await push(metadata, OLD);
    const memory = await RowCache.open(new StoredView(kv));
    const askedBefore = kv.asked;

    await Promise.all(Array.from({ length: 100 }, async () => await memory.get(keys.CONTENTS.row(OLD.digest))));

    expect(kv.asked - askedBefore).toBe(1);
  });

  test("that was damaged at the start is not taken for absent", async () => {
    const key = keys.CONTENTS.row(OLD.digest);
    const kv = new SimKv();
    await kv.commit([{ kind: "put", key: keys.bytesOf(key), value: Buffer.from("not sealed") }]);

    const memory = await RowCache.open(new StoredView(kv));

    await expect(memory.get(key)).rejects.toThrow(DamagedRowError);
  });

  test("is copied, and does not keep alive the buffer that it was sliced from", async () => {
    const memory = await RowCache.open(new StoredView(new SimKv()));
    const row = Buffer.alloc(65_536).subarray(100, 120);

    memory.applyCommitted([{ key: keys.CLOCK, value: row }]);
    const kept = await memory.get(keys.CLOCK);

    expect(kept).toEqual(row);
    expect(kept?.buffer.byteLength).toBe(row.length);
  });

  test("that did not exist is seen once it does", async () => {
    const { kv, metadata: earlier } = await openNode();
    await push(earlier, NEW, []);
    const metadata = await openMetadata(kv, "eu");
    expect(await metadata.reader.tag(REPO, LATEST)).toBeUndefined();

    await push(metadata, OLD);

    expect((await metadata.reader.tag(REPO, LATEST))?.digest).toBe(OLD.digest);
  });
});
