/** Small blobs are stored as rows of the metadata store. They must keep every promise that is made for files. */
import { describe, expect, test } from "vitest";

import * as keys from "../../../nodes/storage/schema/keys.ts";
import { DiskFullError, DurabilityError } from "../../../shared/disk-errors.ts";
import { BLOB_INLINE_BYTES_MAX, BLOB_INLINE_COPIES, UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { StoredNode, type StoredNodeOptions } from "../../support/simulated/stored-node.ts";

const REPO = parseRepositoryName("shop/api");
const NEVER = new AbortController().signal;
const CONFIG = Buffer.alloc(BLOB_INLINE_BYTES_MAX, "a config ");
const DIGEST = digestOf(CONFIG);

async function* body(...parts: readonly Uint8Array[]): AsyncGenerator<Uint8Array, void> {
  for (const part of parts) yield Buffer.from(part);
}

async function started(options: StoredNodeOptions = {}): Promise<StoredNode> {
  return await StoredNode.started({ blobInlineBytesMax: BLOB_INLINE_BYTES_MAX, ...options });
}

/** Pushes by POST and PUT, or by POST, PATCH and PUT. */
async function push(node: StoredNode, bytes: Uint8Array, isPatched = false): Promise<Digest> {
  const { id } = await node.uploads.start(REPO, "tester");
  const asked = { repo: REPO, id, range: undefined, signal: NEVER };
  if (isPatched) await node.uploads.append({ ...asked, body: body(bytes) });
  const rest = isPatched ? body() : body(bytes);
  return (await node.uploads.finish({ ...asked, body: rest, digest: digestOf(bytes), actor: "tester" })).digest;
}

async function restarted(node: StoredNode): Promise<StoredNode> {
  node.kill();
  await node.start();
  return node;
}

async function isRow(node: StoredNode, digest: Digest): Promise<boolean> {
  const isInline = (await node.metadata.reader.blob(digest))?.isInline === true;
  const hasBytes = (await node.kv.get(keys.bytesOf(keys.INLINE_BLOBS.row(digest)))) !== undefined;
  expect(hasBytes).toBe(isInline);
  return isInline;
}

async function scrubbed(node: StoredNode, digest: Digest): Promise<unknown> {
  let paid = 0;
  const check = await node.blobs.scrub(digest, async (bytes) => {
    paid += bytes;
    await Promise.resolve();
  });
  return [check, paid];
}

/** Returns the error code that a client gets. */
async function codeOf(call: Promise<unknown>): Promise<unknown> {
  return await call.then(
    () => undefined,
    (error: unknown) => (error instanceof Error && "code" in error ? error.code : error),
  );
}

describe("a small blob", () => {
  test("is durable with one batch and without a file, and is served with its bytes after a power cut", async () => {
    const operations: string[] = [];
    const node = await started({ fault: (operation) => void operations.push(operation) });
    await node.uploads.start(REPO, "tester");
    const before = node.kv.commits;
    operations.splice(0);

    expect(await push(node, CONFIG)).toBe(DIGEST);

    expect(node.kv.commits - before).toBe(1);
    expect(operations.filter((operation) => operation !== "freeBytes")).toEqual([]);
    expect(await node.content(DIGEST)).toEqual(CONFIG);
    await restarted(node);
    expect(await isRow(node, DIGEST)).toBe(true);
    expect(await node.content(DIGEST)).toEqual(CONFIG);
    expect(await node.metadata.reader.linksBlob(REPO, DIGEST)).toBe(true);
    expect(node.telemetry.read("meridian_storage_errors_total", { operation: "open-blob" })).toBe(0);
  });

  test("shares one batch, and the reads that it needs, with all that arrive at the same time", async () => {
    const node = await started({ pauseMs: () => 1 });
    await node.world.run(push(node, Buffer.from("the first")));
    const before = node.kv.commits;
    const { get } = node.kv;
    const read: string[] = [];
    Object.defineProperty(node.kv, "get", {
      value: async (key: Uint8Array) => {
        read.push(Buffer.from(key).toString("latin1"));
        return await get(key);
      },
    });

    const parts = Array.from({ length: 16 }, (_, index) => Buffer.alloc(100, `part ${index} `));
    await node.world.run(Promise.all(parts.map(async (bytes) => await push(node, bytes))));

    // The first push has a batch of its own, and the others share one.
    expect(node.kv.commits - before).toBeLessThanOrEqual(2);
    expect(read).toEqual([]);
  });

  test("is stored as a row up to the size limit, and as a file beyond it", async () => {
    const node = await started();
    const larger = Buffer.concat([CONFIG, Buffer.from("!")]);

    await push(node, larger);
    await push(node, new Uint8Array());

    expect(await isRow(node, digestOf(larger))).toBe(false);
    expect(await node.disk.stat(digestOf(larger))).toBe(larger.length);
    expect(await isRow(node, digestOf(new Uint8Array()))).toBe(true);
    await restarted(node);
    expect(await node.content(digestOf(larger))).toEqual(larger);
    expect(await node.content(digestOf(new Uint8Array()))).toEqual(Buffer.alloc(0));
  });

  test("whose size is announced gets no staging file, unlike a larger one", async () => {
    const node = await started();
    const [few, many] = [await node.blobs.stage(), await node.blobs.stage()];

    await few.expect(BLOB_INLINE_BYTES_MAX);
    await many.expect(BLOB_INLINE_BYTES_MAX + 1);

    expect(await node.disk.staged()).toEqual([{ name: many.name, size: 0 }]);
  });

  test("that arrived in acknowledged chunks leaves no file behind", async () => {
    const node = await started();

    await push(node, CONFIG, true);

    expect(await isRow(node, DIGEST)).toBe(true);
    expect(await node.disk.staged()).toEqual([]);
    expect(await node.content(DIGEST)).toEqual(CONFIG);
  });

  test("whose upload began before a restart is stored as a file, because its first bytes are not in memory", async () => {
    const node = await started();
    const { id } = await node.uploads.start(REPO, "tester");
    const asked = { repo: REPO, id, range: undefined, signal: NEVER };
    await node.uploads.append({ ...asked, body: body(CONFIG.subarray(0, 10)) });
    await node.restart();

    await node.uploads.finish({ ...asked, body: body(CONFIG.subarray(10)), digest: DIGEST, actor: "tester" });

    expect(await isRow(node, DIGEST)).toBe(false);
    expect(await node.content(DIGEST)).toEqual(CONFIG);
  });

  test("is stored as a row when it is fetched from a peer as well", async () => {
    const node = await started();
    const staging = await node.blobs.stage(CONFIG.length);
    await staging.append(CONFIG);

    await node.blobs.commit(staging, DIGEST);

    expect(await isRow(node, DIGEST)).toBe(true);
    expect(await node.content(DIGEST)).toEqual(CONFIG);
  });

  test("does not enter the cache when it is scrubbed", async () => {
    const node = await started();
    await push(node, CONFIG);
    await restarted(node);

    expect(await scrubbed(node, DIGEST)).toEqual(["valid", CONFIG.length]);
    expect(node.blobs.getCached(DIGEST)).toBeUndefined();

    await node.content(DIGEST);
    expect(node.blobs.getCached(DIGEST)).toEqual(CONFIG);
  });

  test("replaces a file with the same bytes, and is replaced by one when the size limit shrinks", async () => {
    const node = await started({ blobInlineBytesMax: 0 });
    await push(node, CONFIG);
    const successor = await started();
    successor.kv.restore(node.kv.image());
    successor.disk.restore(node.disk.image());
    await restarted(successor);
    expect(await isRow(successor, DIGEST)).toBe(false);

    await push(successor, CONFIG);
    expect(await isRow(successor, DIGEST)).toBe(true);
    node.kv.restore(successor.kv.image());
    await restarted(node);
    await push(node, CONFIG);

    expect(await isRow(node, DIGEST)).toBe(false);
    expect(await node.content(DIGEST)).toEqual(CONFIG);
  });

  test("is never acknowledged when the batch fails, and the node accepts no more writes", async () => {
    const node = await started();
    const commit = node.kv.commit;
    Object.defineProperty(node.kv, "commit", {
      value: async () => await Promise.reject(new DurabilityError("cannot sync the journal")),
    });

    expect(await codeOf(push(node, CONFIG))).toBe("UNAVAILABLE");

    Object.defineProperty(node.kv, "commit", { value: commit });
    expect(node.metadata.fenceReason()).toBeDefined();
    expect(await node.blobs.open(DIGEST)).toBeUndefined();
    await restarted(node);
    expect(await node.blobs.size(DIGEST)).toBeUndefined();
  });

  test("is refused where the reserve begins: a full disk must not fence the node", async () => {
    const node = await started({ capacityBytes: UPLOAD_FREE_BYTES_MIN + BLOB_INLINE_COPIES * CONFIG.length - 1 });
    const fewer = CONFIG.subarray(1);

    expect(await codeOf(push(node, CONFIG))).toBe("UNAVAILABLE");

    expect(node.metadata.fenceReason()).toBeUndefined();
    expect(await push(node, fewer)).toBe(digestOf(fewer));
  });

  test("whose file cannot be removed is acknowledged anyway, because it is durable", async () => {
    const node = await started({
      fault: (operation) => (operation === "remove" ? new DurabilityError("EIO") : undefined),
    });

    expect(await push(node, CONFIG, true)).toBe(DIGEST);

    expect(node.metadata.fenceReason()).toBeInstanceOf(DurabilityError);
    expect(await node.content(DIGEST)).toEqual(CONFIG);
  });

  test("whose chunk does not fit on the disk is refused, and can be sent in one piece", async () => {
    const node = await started({
      fault: (operation) => (operation === "append" ? new DiskFullError("ENOSPC") : undefined),
    });

    expect(await codeOf(push(node, CONFIG, true))).toBe("UNAVAILABLE");

    expect(await push(node, CONFIG)).toBe(DIGEST);
  });
});

describe("a small blob whose row is damaged or missing", () => {
  const sealed = Buffer.from("not what was written");

  test.each([
    ["damaged", [{ kind: "put", key: keys.bytesOf(keys.INLINE_BLOBS.row(DIGEST)), value: sealed }]],
    ["gone", [{ kind: "delete", key: keys.bytesOf(keys.INLINE_BLOBS.row(DIGEST)) }]],
  ] as const)("because it is %s is never served, is fetched again, and is restored", async (_, writes) => {
    for (const finder of ["reader", "scrubber"]) {
      const node = await started();
      await push(node, CONFIG);
      await node.kv.commit(writes);
      await restarted(node);

      if (finder === "reader") expect(await node.blobs.open(DIGEST)).toBeUndefined();
      else expect(await scrubbed(node, DIGEST)).toEqual(["corrupt", CONFIG.length]);

      expect([...node.blobs.lost]).toEqual([DIGEST]);
      expect(await node.blobs.size(DIGEST)).toBeUndefined();
      for (const row of [keys.BLOBS.row, keys.INLINE_BLOBS.row]) {
        expect(await node.kv.get(keys.bytesOf(row(DIGEST)))).toBeUndefined();
      }
      await push(node, CONFIG);
      expect(await node.content(DIGEST)).toEqual(CONFIG);
      expect([...node.blobs.lost]).toEqual([]);
    }
  });

  test("because it holds the bytes of another blob is never served", async () => {
    const node = await started();
    const other = Buffer.alloc(CONFIG.length, "another ");
    await push(node, CONFIG);
    await node.metadata.transact(
      "tester",
      async (transaction) => await Promise.resolve(transaction.storeBlob(DIGEST, 9, other)),
    );
    await restarted(node);

    expect(await node.blobs.open(DIGEST)).toBeUndefined();

    expect([...node.blobs.lost]).toEqual([DIGEST]);
  });

  test("is not reported as lost when it was replaced before it was checked", async () => {
    for (let delayMs = 0; delayMs < 15; delayMs += 1) {
      const node = await started({ pauseMs: () => 1 });
      await node.world.run(push(node, CONFIG));
      await node.world.run(node.kv.commit([{ kind: "delete", key: keys.bytesOf(keys.INLINE_BLOBS.row(DIGEST)) }]));
      node.kill();
      await node.world.run(node.start());

      const pushed = push(node, CONFIG);
      await node.world.runFor(delayMs);
      await node.world.run(node.blobs.open(DIGEST));
      await node.world.run(pushed);

      expect([delayMs, ...node.blobs.lost]).toEqual([delayMs]);
      expect(await node.world.run(node.content(DIGEST))).toEqual(CONFIG);
    }
  });

  test("is not reported as lost when it was a corrupt file that a row replaced during the check", async () => {
    const node = await started({ blobInlineBytesMax: 0 });
    await push(node, CONFIG);
    for (let delayMs = 0; delayMs < 20; delayMs += 1) {
      const successor = await started({ pauseMs: () => 1 });
      successor.kv.restore(node.kv.image());
      successor.disk.restore(node.disk.image());
      successor.disk.damage(DIGEST, Buffer.alloc(CONFIG.length));
      successor.kill();
      await successor.world.run(successor.start());

      const pushed = push(successor, CONFIG);
      await successor.world.runFor(delayMs);
      await successor.world.run(successor.blobs.open(DIGEST));
      await successor.world.run(pushed);

      expect([delayMs, ...successor.blobs.lost]).toEqual([delayMs]);
      expect(await successor.world.run(successor.content(DIGEST))).toEqual(CONFIG);
    }
  });

  test("is found by the scrubber even while the right bytes are in memory", async () => {
    const node = await started();
    await push(node, CONFIG);

    expect(await scrubbed(node, DIGEST)).toEqual(["valid", CONFIG.length]);
    await node.kv.commit([{ kind: "put", key: keys.bytesOf(keys.INLINE_BLOBS.row(DIGEST)), value: sealed }]);

    expect(await scrubbed(node, DIGEST)).toEqual(["corrupt", CONFIG.length]);
    expect(await node.blobs.open(DIGEST)).toBeUndefined();
  });
});
