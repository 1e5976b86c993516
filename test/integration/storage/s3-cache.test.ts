import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readSync } from "node:fs";
import { readdir, rm, stat, truncate, writeFile } from "node:fs/promises";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { relativeBlobPath } from "../../../nodes/platform/blobs/blob-directories.ts";
import { BucketBlobStore } from "../../../nodes/platform/bucket/bucket-blob-store.ts";
import { CACHE_FREE_BYTES_MIN, FileCache } from "../../../nodes/platform/bucket/file-cache.ts";
import { RANGE_BYTES } from "../../../nodes/platform/bucket/read-ahead-budget.ts";
import { openDataDirectory } from "../../../nodes/platform/data-directory/data-directory.ts";
import { S3ObjectStore } from "../../../nodes/platform/s3/s3-object-store.ts";
import { systemClock } from "../../../nodes/platform/system/system-clock.ts";
import { systemRandom } from "../../../nodes/platform/system/system-random.ts";
import type { BlobStore, StoredBlob } from "../../../nodes/ports/blob-store.ts";
import type { CopyTarget, Sendfile } from "../../../nodes/ports/sendable.ts";
import type { Telemetry } from "../../../nodes/ports/telemetry.ts";
import { wholeSpan } from "../../../nodes/storage/blobs/blob-reader.ts";
import { Blobs } from "../../../nodes/storage/blobs/blobs.ts";
import { readStored } from "../../../nodes/storage/blobs/sendfile.ts";
import { DurabilityError } from "../../../shared/disk-errors.ts";
import { invariant } from "../../../shared/invariant.ts";
import { HASHED_FIRST_BYTES_MAX, SMALL_BLOB_BYTES_MAX, UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { openMetadata, SILENT } from "../../support/fixtures/metadata-fixture.ts";
import { noise } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { S3Server } from "../../support/servers/s3-server.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const MIB = 2 ** 20;
const SIZE = 2 * MIB;
const PULL = { isPull: true, firstSpan: wholeSpan };

/** Reads and closes the blob, and returns the digest of what came. `midway` runs after the first chunk. */
async function drain(blob: StoredBlob | undefined, midway?: () => Promise<unknown>): Promise<Digest> {
  invariant(blob !== undefined, "the blob was opened");
  const chunks: Buffer[] = [];
  try {
    for await (const chunk of blob.read(wholeSpan(blob.size))) {
      chunks.push(Buffer.from(chunk));
      if (chunks.length === 1) await midway?.();
    }
  } finally {
    await blob.close();
  }
  return digestOf(Buffer.concat(chunks));
}

/** Like `drain`, for a connection that reads files itself. Also returns how many bytes came in buffers instead. */
async function drainBySendfile(blob: StoredBlob | undefined) {
  invariant(blob !== undefined, "the blob was opened");
  const chunks: Buffer[] = [];
  const copy: CopyTarget["copy"] = async ({ file }, { start, end }) => {
    const chunk = Buffer.alloc(end - start);
    chunks.push(chunk);
    return { sentBytes: readSync(file, chunk, { position: start }) };
  };
  const sendfile: Sendfile = async (file, span) => (await file.sendTo?.(span, { copy })) === true;
  let bufferedBytes = 0;
  for await (const chunk of readStored(blob, wholeSpan(blob.size), sendfile)) {
    chunks.push(Buffer.from(chunk));
    bufferedBytes += chunk.length;
  }
  await blob.close();
  return { digest: digestOf(Buffer.concat(chunks)), bufferedBytes };
}

/** Returns `store`, whose reads wait for `gate` before their last chunk. */
function gated(store: BlobStore, gate: () => Promise<unknown>): BlobStore {
  const open: BlobStore["open"] = async (digest, first) => {
    const blob = await store.open(digest, first);
    if (blob === undefined) return undefined;
    return {
      ...blob,
      async *read(span) {
        let at = span.start;
        for await (const chunk of blob.read(span)) {
          at += chunk.length;
          if (at === span.end) await gate();
          yield chunk;
        }
      },
    };
  };
  return { ...store, open };
}

async function failing(): Promise<never> {
  return await Promise.reject(new DurabilityError("EIO"));
}

/** Blobs in a bucket, with a cache on a disk of `volume.bytes`. */
async function openNode(server: S3Server, bytesMax = 2 * SIZE) {
  const cleanup = new AsyncDisposableStack();
  onTestFinished(async () => await cleanup.disposeAsync());
  const folder = cleanup.adopt(await temporaryFolder(), async ({ remove }) => await remove());
  const { disk, kv } = cleanup.adopt(await openDataDirectory(folder.path, SILENT), async ({ close }) => await close());
  const volume = { bytes: 2 * CACHE_FREE_BYTES_MIN };
  const freeBytes = async () => (await disk.staged()).reduce((free, { size }) => free - size, volume.bytes);
  Object.assign(disk, { freeBytes });

  const requests: unknown[] = [];
  const count: Telemetry["count"] = (_, labels) => void requests.push(Object.values(labels)[0]);
  const prefix = `${randomUUID()}/`;
  const marker = { isMarked: false, onMarked: async () => undefined };
  const objects = new S3ObjectStore(server.config, SILENT.log);
  const bucket = new BucketBlobStore({
    config: server.config,
    objects,
    prefix,
    telemetry: { ...SILENT, count },
    ...marker,
  });
  cleanup.defer(() => bucket.close());
  const diskCache = new FileCache({ files: disk, bytesMax, telemetry: SILENT });
  cleanup.defer(async () => await diskCache.close());
  let gate: Promise<unknown> = Promise.resolve();
  const metadata = await openMetadata(kv, "eu");
  const ports = { disk, diskCache, clock: systemClock, random: systemRandom, telemetry: SILENT };
  const blobs = await Blobs.open({ ...ports, metadata, blobStore: gated(bucket, async () => await gate) });
  const staging = join(folder.path, "staging");

  return {
    blobs,
    disk,
    metadata,
    volume,
    objectOf: (digest: Digest) => ({ Bucket: server.config.bucket, Key: prefix + relativeBlobPath(digest) }),
    files: async () => (await readdir(staging)).map((name) => join(staging, name)),
    /** Since the last call or push. */
    requests: () => requests.splice(0),
    pull: async (digest: Digest, midway?: () => Promise<unknown>) =>
      await drain(await blobs.open(digest, PULL), midway),
    push: async (seed = "layer", size = SIZE): Promise<Digest> => {
      const [bytes, staged] = [noise(size, seed), await blobs.stage()];
      await staged.append(bytes);
      await blobs.commit(staged, digestOf(bytes));
      requests.length = 0;
      return digestOf(bytes);
    },
    /** Keeps downloads from ending, until the result is called. */
    hold: (): (() => void) => {
      const { promise, resolve } = Promise.withResolvers<undefined>();
      gate = promise;
      return () => resolve(undefined);
    },
  };
}

/** Starts a proxy that falls silent in the first download: after `sentBytes`, or before the head if 0. */
async function silentOnce(endpoint: string, sentBytes: number, onSilent: () => void) {
  let downloads = 0;
  const proxy = createServer((asked, response) => {
    const { url = "", method, headers } = asked;
    const isSilent = headers.range !== undefined && downloads === 0;
    if (headers.range !== undefined) downloads += 1;
    const forwarded = request(endpoint + url, { method, headers }, (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      if (isSilent && sentBytes > 0) response.write(Buffer.alloc(sentBytes));
      if (isSilent) answer.resume().once("end", onSilent);
      else answer.pipe(response);
    });
    asked.pipe(forwarded).on("error", () => response.destroy());
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => proxy.close().closeAllConnections());
  const address = proxy.address();
  invariant(typeof address === "object" && address !== null, "a server on a port has one");
  return { endpoint: `http://127.0.0.1:${address.port}`, downloads: () => downloads };
}

describe("the disk cache of a node on S3", needs("seaweedfs"), () => {
  let server: S3Server;
  beforeAll(async () => {
    server = await S3Server.start();
    return async () => await server[Symbol.asyncDispose]();
  });

  test("serves many clients from one GET, although one stalls, and later ones from a file", async () => {
    const { blobs, push, pull, requests } = await openNode(server);
    const digest = await push();

    const [stalled, ...pulled] = await Promise.all([blobs.open(digest, PULL), pull(digest), pull(digest)]);
    const later = await blobs.open(digest, PULL);

    expect([...pulled, await drain(stalled), await drain(later)]).toEqual([digest, digest, digest, digest]);
    expect([requests(), later?.sendTo]).toEqual([["get"], expect.any(Function)]);
  });

  test("lets connections send from the file while it fills, and while it is verified again", async () => {
    const size = HASHED_FIRST_BYTES_MAX + MIB;
    const { blobs, push } = await openNode(server, size);
    const digest = await push("layer", size);

    const pulls = [
      await drainBySendfile(await blobs.open(digest, PULL)),
      await drainBySendfile(await blobs.open(digest, PULL)),
    ];

    expect(pulls).toMatchObject([{ digest }, { digest }]);
    expect(Math.max(...pulls.map(({ bufferedBytes }) => bufferedBytes))).toBeLessThan(SMALL_BLOB_BYTES_MAX);
  });

  test("without room, downloads a blob once for its client and the memory", async () => {
    const { blobs, push, pull, requests } = await openNode(server, 0);
    const digest = await push("medium", 300_000);

    expect([await pull(digest), await pull(digest)]).toEqual([digest, digest]);

    expect([requests(), blobs.getCached(digest)?.length]).toEqual([["get", "get"], 300_000]);
  });

  test.each([
    ["missing", undefined],
    ["empty", 0],
    ["truncated", SIZE - 1],
    ["too long", SIZE + 1],
  ])("does not open an object that is %s", async (_, size) => {
    const { blobs, push, objectOf, files } = await openNode(server);
    const digest = await push();
    if (size === undefined) await server.client.deleteObject(objectOf(digest));
    else await server.client.putObject({ ...objectOf(digest), Body: noise(size, "layer") });

    expect([await blobs.open(digest, PULL), [...blobs.lost], await files()]).toEqual([undefined, [digest], []]);
  });

  test("neither completes nor keeps a corrupt object", async () => {
    const { blobs, push, pull, objectOf, files } = await openNode(server);
    const digest = await push();
    await server.client.putObject({ ...objectOf(digest), Body: noise(SIZE, "other") });

    await expect(pull(digest)).rejects.toThrow("corrupt");

    expect([...blobs.lost]).toEqual([digest]);
    await expect.poll(files).toEqual([]);
  });

  test.each([
    ["with", 4 * RANGE_BYTES],
    ["without", 0],
  ])("%s room, verifies the digest across the ranges of a large object", async (_, bytesMax) => {
    const { blobs, push, pull, objectOf, requests } = await openNode(server, bytesMax);
    const size = 2 * RANGE_BYTES + MIB;
    const [valid, corrupt] = [await push("valid", size), await push("corrupt", size)];
    await server.client.putObject({ ...objectOf(corrupt), Body: noise(size, "corrupt").fill(0, size - MIB) });

    expect(await pull(valid)).toBe(valid);
    expect(requests().length).toBeOneOf([2, 3]);

    await expect(pull(corrupt)).rejects.toThrow("corrupt");
    expect([...blobs.lost]).toEqual([corrupt]);
  });

  test.each<[string, (blobs: Blobs, digest: Digest) => Promise<unknown>]>([
    ["a confirmation", async (blobs, digest) => await blobs.confirm([digest], "pull")],
    ["a scrub", async (blobs, digest) => await blobs.scrub(digest, async () => undefined)],
    ["a backup", async (blobs, digest) => await (await blobs.open(digest, { firstSpan: wholeSpan }))?.close()],
  ])("is neither filled by %s, nor hides a lost object from it", async (_, check) => {
    const { blobs, push, pull, objectOf, files } = await openNode(server, SIZE);
    const [hot, cold] = [await pull(await push("hot")), await push("cold")];
    const [file] = await files();
    await check(blobs, cold);
    expect(await files()).toEqual([file]);
    await server.client.deleteObject(objectOf(hot));

    await check(blobs, hot);

    expect([...blobs.lost]).toEqual([hot]);
    await expect.poll(files).toEqual([]);
  });

  test.each<[string, (file: string) => Promise<void>]>([
    ["overwritten", async (file) => await writeFile(file, noise(SIZE, "other"))],
    ["truncated", async (file) => await truncate(file, MIB)],
    ["removed", async (file) => await rm(file)],
  ])("replaces a copy that was %s, and blames nobody", async (_, damage) => {
    const { blobs, metadata, push, pull, requests, files } = await openNode(server);
    const digest = await pull(await push());
    for (const file of await files()) await damage(file);

    expect([await pull(digest), await pull(digest)]).toEqual([digest, digest]);

    expect([requests(), blobs.lost.size, metadata.fenceReason()]).toEqual([["get", "get"], 0, undefined]);
  });

  test.each<[string, (file: string) => Promise<void>]>([
    ["overwritten", async (file) => await writeFile(file, "other", { flag: "r+" })],
    ["truncated", async (file) => await truncate(file, 0)],
  ])("replaces a copy that was %s while it was filled", async (_, damage) => {
    const { blobs, push, pull, files, hold } = await openNode(server, 4 * SIZE);
    const digest = await push("layer", HASHED_FIRST_BYTES_MAX);
    const release = hold();
    const first = await blobs.open(digest, PULL);
    const [file = ""] = await files();
    await expect.poll(async () => (await stat(file)).size).toBeGreaterThan(SIZE);
    await damage(file);
    release();
    await Array.fromAsync(first?.read({ start: 0, end: 0 }) ?? []);
    await first?.close();

    expect([await pull(digest), blobs.lost.size]).toEqual([digest, 0]);
  });

  test("hashes a large copy while it sends it, breaks off if it is wrong, and replaces it", async () => {
    const { blobs, push, pull, requests, files } = await openNode(server, 4 * SIZE);
    const digest = await pull(await push("layer", HASHED_FIRST_BYTES_MAX + 1));
    expect([await pull(digest), requests()]).toEqual([digest, ["get"]]);
    for (const file of await files()) await writeFile(file, "other", { flag: "r+" });

    await expect(pull(digest)).rejects.toThrow("the stored blob is corrupt");

    expect([await pull(digest), requests(), blobs.lost.size]).toEqual([digest, ["get"], 0]);
  });

  test("breaks off a pull whose copy fails, and serves the next", async () => {
    const { blobs, push, pull, files } = await openNode(server);
    const digest = await pull(await push());
    const [file = ""] = await files();

    await expect(pull(digest, async () => await truncate(file, MIB))).rejects.toThrow("cached copy");

    expect([blobs.lost.size, await pull(digest)]).toEqual([0, digest]);
  });

  test.each(["stage", "openStaged"])("serves from the bucket, unfenced, if the disk fails to %s", async (call) => {
    const { blobs, disk, metadata, push, pull, files } = await openNode(server);
    const digest = await push();
    Object.assign(disk, { [call]: failing });

    expect([await pull(digest), blobs.lost.size, metadata.fenceReason()]).toEqual([digest, 0, undefined]);
    expect(await files()).toEqual([]);
  });

  test("has no bytes of a blob when its removal returns, also in the middle of a download", async () => {
    const { blobs, push, pull, files, hold } = await openNode(server);
    const [whole, partial] = [await pull(await push("whole")), await push("partial")];
    const release = hold();
    const counts: number[] = [];

    const pulling = pull(partial, async () => {
      for (const digest of [whole, partial]) {
        await blobs.remove(digest, async () => true);
        counts.push((await files()).length);
      }
      release();
    });

    await expect(pulling).rejects.toThrow("removed while it was read");
    expect([counts, await files()]).toEqual([[1, 0], []]);
  });

  test("fails a removal that leaves the copy, and completes it later", async () => {
    const { blobs, disk, push, pull, files } = await openNode(server);
    const digest = await pull(await push());
    const { removeStaged } = disk;

    Object.assign(disk, { removeStaged: failing });
    await expect(blobs.remove(digest, async () => true)).rejects.toThrow("cannot be removed");
    Object.assign(disk, { removeStaged });
    await blobs.adopt(digest);

    expect(await files()).toEqual([]);
  });

  test("gives up a download when its last client leaves", async () => {
    const { blobs, push, files, hold } = await openNode(server);
    const digest = await push();
    onTestFinished(hold());
    const counts: number[] = [];

    for (const client of [await blobs.open(digest, PULL), await blobs.open(digest, PULL)]) {
      await client?.close();
      counts.push((await files()).length);
    }

    expect(counts).toEqual([1, 0]);
  });

  test.each([0, MIB])("gives up a download that is silent after %i bytes when its client leaves", async (sentBytes) => {
    await using cleanup = new AsyncDisposableStack();
    const { path: data } = cleanup.adopt(await temporaryFolder(), async ({ remove }) => await remove());
    const silent = Promise.withResolvers<undefined>();
    const { endpoint, downloads } = await silentOnce(server.config.endpoint, sentBytes, () =>
      silent.resolve(undefined),
    );
    const s3 = { ...server.config, endpoint, prefix: `${randomUUID()}/` };
    const node = await startConfiguredNode({ data, storage: { driver: "s3", s3 } });
    cleanup.defer(async () => await node.stop());
    const [body, blobs] = [noise(SIZE, "layer"), `http://${node.registry}/v2/app/blobs`];
    const digest = digestOf(body);
    await fetch(`${blobs}/uploads/?digest=${digest}`, { method: "POST", body: Buffer.from(body) });
    let receivedBytes = 0;
    const client = request(`${blobs}/${digest}`, (answer) => {
      answer.on("data", (chunk: Buffer) => void (receivedBytes += chunk.length));
    });
    client.on("error", () => undefined).end();
    await silent.promise;
    await expect.poll(() => receivedBytes).toBe(sentBytes);
    expect(await readdir(join(data, "staging"))).toHaveLength(1);

    client.destroy();

    await expect.poll(async () => await readdir(join(data, "staging"))).toEqual([]);
    // A download that had waited for its timeout would have failed or asked again.
    expect(await node.metrics()).not.toMatch(/^meridian_s3_requests_total.*"failed".* [1-9]/m);
    expect(downloads()).toBe(1);
    expect(digestOf(await (await fetch(`${blobs}/${digest}`)).bytes())).toBe(digest);
  });

  test("drops the least recently pulled layer, but none for one that cannot fit", async () => {
    const { push, pull, requests } = await openNode(server);
    const [a, b, c, huge] = [await push("a"), await push("b"), await push("c"), await push("huge", 3 * SIZE)];
    const downloads: number[] = [];

    for (const digest of [a, b, a, c, huge, a, c, b]) {
      await pull(digest);
      downloads.push(requests().length);
    }

    expect(downloads).toEqual([1, 1, 0, 1, 1, 0, 0, 1]);
  });

  test("takes half of the spare room at most, counting downloads in progress in full", async () => {
    const { blobs, volume, push, files, hold } = await openNode(server);
    const digests = [await push("a"), await push("b")];
    volume.bytes = CACHE_FREE_BYTES_MIN + 3 * SIZE;
    const release = hold();

    const opened = await Promise.all(digests.map(async (digest) => await blobs.open(digest, PULL)));

    expect(await files()).toHaveLength(1);
    release();
    expect(await Promise.all(opened.map(async (blob) => await drain(blob)))).toEqual(digests);
  });

  test("adds no layer in space that is reserved, but drops none for a reservation", async () => {
    const { blobs, volume, push, pull, files } = await openNode(server);
    const [a, b] = [await push("a"), await push("b")];
    volume.bytes = CACHE_FREE_BYTES_MIN + 4 * SIZE;
    await pull(a);
    const cached = await files();
    const reservation = blobs.space.open("transfer");
    await reservation.reserve(2 * SIZE + 1);

    await pull(b);
    expect(await files()).toEqual(cached);
    reservation[Symbol.dispose]();
    await pull(b);

    expect(await files()).toHaveLength(2);
  });

  test("gives all its room to uploads, while its clients go on from the bucket", async () => {
    const { blobs, volume, push, pull, files, hold } = await openNode(server);
    await pull(await push("whole"));
    await blobs.space.open("upload").spend(volume.bytes - UPLOAD_FREE_BYTES_MIN);
    const digest = await push("partial");
    const release = hold();

    const pulled = await pull(digest, async () => {
      volume.bytes = UPLOAD_FREE_BYTES_MIN + 32 * MIB;
      await blobs.space
        .open("upload")
        .spend(32 * MIB)
        .finally(release);
    });

    expect([pulled, await files()]).toEqual([digest, []]);
  });
});
