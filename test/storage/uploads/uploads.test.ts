import { describe, expect, test } from "vitest";

import { Prng } from "../../../cluster-sim/prng.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { nodeOfUpload } from "../../../nodes/storage/uploads/upload-ids.ts";
import type { UploadStatus } from "../../../nodes/storage/uploads/uploads.ts";
import { DiskFullError, DurabilityError } from "../../../shared/disk-errors.ts";
import {
  UPLOAD_EMPTY_IDLE_MS_MAX,
  UPLOAD_FREE_BYTES_MIN,
  UPLOAD_IDLE_MS_MAX,
  UPLOAD_SESSIONS_MAX,
  UPLOAD_SESSIONS_PER_CLIENT_MAX,
  UPLOAD_SPACE_CHECK_BYTES,
  UPLOAD_SWEEP_MS,
  UPLOAD_WAITERS_MAX,
} from "../../../shared/limits.ts";
import type { UploadRange } from "../../../shared/oci/byte-range.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { StoredNode } from "../../support/simulated/stored-node.ts";

const REPO = parseRepositoryName("shop/api");
const OTHER = parseRepositoryName("shop/web");
const NEVER = new AbortController().signal;

const FIRST = Buffer.from("the first chunk, ");
const SECOND = Buffer.from("and the second");
const WHOLE = Buffer.concat([FIRST, SECOND]);
const DIGEST = digestOf(WHOLE);

type Chunks = AsyncIterable<Uint8Array>;

/** A body in one chunk, or in several; the buffers are used again, as those of a socket are. */
async function* body(...parts: readonly Uint8Array[]): AsyncGenerator<Uint8Array, void> {
  for (const part of parts) {
    const buffer = Buffer.from(part);
    yield buffer;
    buffer.fill(0);
  }
}

/** A body whose client goes away after `parts`. */
async function* brokenBody(...parts: readonly Uint8Array[]): AsyncGenerator<Uint8Array, void> {
  yield* body(...parts);
  throw new Error("the client went away");
}

async function append(node: StoredNode, id: string, chunks: Chunks, range?: UploadRange): Promise<UploadStatus> {
  return await node.uploads.append({ repo: REPO, id, body: chunks, range, signal: NEVER });
}

type Last = { readonly chunks?: Chunks; readonly range?: UploadRange };

async function finish(
  node: StoredNode,
  id: string,
  digest: Digest,
  { chunks = body(), range }: Last = {},
): Promise<Digest> {
  const request = { repo: REPO, id, digest, body: chunks, range, signal: NEVER, actor: "tester" };
  return (await node.uploads.finish(request)).digest;
}

async function started(node: StoredNode): Promise<string> {
  return (await node.uploads.start(REPO, "tester")).id;
}

/** Returns the sessions that would survive a crash. */
async function recorded(node: StoredNode): Promise<readonly string[]> {
  const ids: string[] = [];
  for await (const { id } of node.metadata.reader.nodeState.uploads(() => undefined)) ids.push(id);
  return ids;
}

function rangeOf(start: number, bytes: Uint8Array): UploadRange {
  return { start, end: start + bytes.length - 1 };
}

/** Returns the refusal that a client gets. */
async function refusal(call: Promise<unknown>): Promise<Pick<RegistryError, "code" | "status" | "detail"> | undefined> {
  try {
    await call;
    return undefined;
  } catch (error) {
    if (!(error instanceof RegistryError)) throw error;
    return { code: error.code, status: error.status, detail: error.detail };
  }
}

function outOfOrder(offset: number): object {
  return { code: "BLOB_UPLOAD_INVALID", status: 416, detail: { offset } };
}

function unknown(id: string): object {
  return { code: "BLOB_UPLOAD_UNKNOWN", status: 404, detail: { id } };
}

describe("a session", () => {
  test("has an unguessable name that tells which node holds it, and begins at offset 0", async () => {
    const node = await StoredNode.started();

    const { id, offset } = await node.uploads.start(REPO, "tester");

    expect(id).toMatch(/^[0-9a-f]{84}\.eu-1$/);
    expect(nodeOfUpload(id)).toBe("eu-1");
    expect(offset).toBe(0);
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: 0 });
    expect(
      ["", "eu-1", `${"0".repeat(32)}.EU`, `${"0".repeat(31)}.eu-1`, `${"0".repeat(83)}.eu-1`].map(nodeOfUpload),
    ).toEqual([undefined, undefined, undefined, undefined, undefined]);
  });

  test("is opened without a write, is recorded with its first bytes, and leaves no record when one request sends everything", async () => {
    const node = await StoredNode.started();
    await started(node);
    const before = node.kv.commits;

    const [empty, chunked, whole] = [await started(node), await started(node), await started(node)];
    await append(node, empty, body());
    expect(node.kv.commits - before).toBe(0);
    await append(node, chunked, body(FIRST));
    expect(node.kv.commits - before).toBe(1);
    await finish(node, whole, DIGEST, { chunks: body(WHOLE) });
    expect(node.kv.commits - before).toBe(2);

    expect(await recorded(node)).toEqual([chunked]);
    await finish(node, chunked, DIGEST, { chunks: body(SECOND) });
    expect(await recorded(node)).toEqual([]);
  });

  test("is known only in its own repository", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    const request = { repo: OTHER, id, body: body(SECOND), range: undefined, signal: NEVER };
    expect(await refusal(node.uploads.status(OTHER, id))).toEqual(unknown(id));
    expect(await refusal(node.uploads.append(request))).toEqual(unknown(id));
    expect(await refusal(node.uploads.finish({ ...request, digest: DIGEST, actor: "tester" }))).toEqual(unknown(id));
    expect(await refusal(node.uploads.cancel(OTHER, id))).toEqual(unknown(id));
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
  });

  test("that was never opened is unknown, whatever its name", async () => {
    const node = await StoredNode.started();

    for (const id of ["", "..", `${"0".repeat(32)}.eu-1`, `${"0".repeat(84)}.eu-1`, "../../meta"]) {
      expect(await refusal(node.uploads.status(REPO, id))).toEqual(unknown(id));
      expect(await refusal(append(node, id, body(FIRST)))).toEqual(unknown(id));
    }
  });

  test("is refused when the free space on the disk is down to the reserve", async () => {
    const node = await StoredNode.started({ capacityBytes: UPLOAD_FREE_BYTES_MIN - 1 });

    const attempt = node.uploads.start(REPO, "tester");

    await expect(attempt).rejects.toMatchObject({
      code: "UNAVAILABLE",
      status: 503,
      message: expect.stringMatching(/^disk full/),
      retryAfterSeconds: 60,
      detail: { freeBytes: UPLOAD_FREE_BYTES_MIN - 1 },
    });
  });

  test("accepts no more bytes where the space reserved for the metadata store begins", async () => {
    const node = await StoredNode.started({ capacityBytes: UPLOAD_FREE_BYTES_MIN + UPLOAD_SPACE_CHECK_BYTES });
    const id = await started(node);
    const parts = Array.from({ length: 3 }, () => Buffer.alloc(UPLOAD_SPACE_CHECK_BYTES));

    const answer = await refusal(append(node, id, body(...parts)));

    expect(answer).toMatchObject({ code: "UNAVAILABLE", status: 503 });
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: 0 });
    expect(await append(node, id, body(FIRST))).toEqual({ id, offset: FIRST.length });
  });

  test("is refused when there are too many, until one has ended", async () => {
    const node = await StoredNode.started();
    const ids = await Promise.all(Array.from({ length: UPLOAD_SESSIONS_MAX }, async () => await started(node)));

    await expect(started(node)).rejects.toMatchObject({ code: "TOOMANYREQUESTS", status: 429, retryAfterSeconds: 60 });
    await node.uploads.cancel(REPO, ids[0] ?? "");

    expect(await started(node)).toMatch(/\.eu-1$/);
  });
});

describe("the sessions of one client", () => {
  const opened = async (node: StoredNode, client: string): Promise<string> =>
    (await node.uploads.start(REPO, "tester", client)).id;

  test("are limited in number, whatever other clients have, until one has ended", async () => {
    const node = await StoredNode.started();
    const share = Array.from({ length: UPLOAD_SESSIONS_PER_CLIENT_MAX });
    const [first = ""] = await Promise.all(share.map(async () => await opened(node, "10.0.0.1")));

    await expect(opened(node, "10.0.0.1")).rejects.toMatchObject({
      code: "TOOMANYREQUESTS",
      detail: { sessionsPerClientMax: UPLOAD_SESSIONS_PER_CLIENT_MAX },
    });
    expect(await opened(node, "10.0.0.2")).toMatch(/\.eu-1$/);
    await node.uploads.cancel(REPO, first);

    expect(await opened(node, "10.0.0.1")).toMatch(/\.eu-1$/);
  });
});

describe("a chunk", () => {
  test("is appended to what is there, with or without a range", async () => {
    const node = await StoredNode.started();
    const id = await started(node);

    expect(await append(node, id, body(FIRST), rangeOf(0, FIRST))).toEqual({ id, offset: FIRST.length });
    expect(await append(node, id, body(SECOND.subarray(0, 4), SECOND.subarray(4)))).toEqual({
      id,
      offset: WHOLE.length,
    });

    expect(await finish(node, id, DIGEST)).toBe(DIGEST);
    expect(await node.content(DIGEST)).toEqual(WHOLE);
  });

  test("that is out of order is refused with the offset, and the session accepts the right one afterwards", async () => {
    const node = await StoredNode.started();
    const id = await started(node);

    expect(await refusal(append(node, id, body(SECOND), rangeOf(FIRST.length, SECOND)))).toEqual(outOfOrder(0));
    await append(node, id, body(FIRST), rangeOf(0, FIRST));
    expect(await refusal(append(node, id, body(FIRST), rangeOf(0, FIRST)))).toEqual(outOfOrder(FIRST.length));
    await append(node, id, body(SECOND), rangeOf(FIRST.length, SECOND));

    expect(await finish(node, id, DIGEST)).toBe(DIGEST);
  });

  test("is out of order when it begins at the wrong offset, even if it ends at the right one", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    const { end } = rangeOf(FIRST.length, SECOND);

    for (const start of [0, FIRST.length - 1, FIRST.length + 1]) {
      expect(await refusal(append(node, id, body(SECOND), { start, end }))).toEqual(outOfOrder(FIRST.length));
    }
  });

  test("that is longer than its range is read no further", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    let read = 0;
    async function* longBody(): AsyncGenerator<Uint8Array, void> {
      for (; read < 1_000; read += 1) yield FIRST;
    }

    expect(await refusal(append(node, id, longBody(), rangeOf(0, FIRST)))).toEqual(outOfOrder(0));
    expect(read).toBe(1);
  });

  test("that is shorter or longer than its range is refused, and none of it is kept", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    const range = rangeOf(FIRST.length, SECOND);

    expect(await refusal(append(node, id, body(SECOND.subarray(1)), range))).toEqual(outOfOrder(FIRST.length));
    expect(await refusal(append(node, id, body(SECOND, FIRST), range))).toEqual(outOfOrder(FIRST.length));
    expect(await refusal(append(node, id, body(), range))).toEqual(outOfOrder(FIRST.length));

    expect(await append(node, id, body(SECOND), range)).toEqual({ id, offset: WHOLE.length });
    expect(await finish(node, id, DIGEST)).toBe(DIGEST);
  });

  test("whose client disconnects leaves the offset unchanged", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    await expect(append(node, id, brokenBody(SECOND.subarray(0, 5)))).rejects.toThrow("the client went away");

    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
    expect((await node.disk.staged()).map(({ size }) => size)).toEqual([FIRST.length]);
    await append(node, id, body(SECOND));
    expect(await finish(node, id, DIGEST)).toBe(DIGEST);
  });

  test("whose request is aborted leaves the offset unchanged", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    const controller = new AbortController();
    async function* abortedBody(): AsyncGenerator<Uint8Array, void> {
      yield FIRST;
      controller.abort(new Error("the server stops"));
      yield SECOND;
    }

    const request = { repo: REPO, id, body: abortedBody(), range: undefined, signal: controller.signal };

    await expect(node.uploads.append(request)).rejects.toThrow("the server stops");
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: 0 });
  });

  test("that exceeds the largest file of the file system is refused for good", async () => {
    const tooLarge = Object.assign(new Error("file too large"), { code: "EFBIG" });
    const node = await StoredNode.started({ fault: (operation) => (operation === "append" ? tooLarge : undefined) });

    await expect(append(node, await started(node), body(FIRST))).rejects.toMatchObject({
      status: 413,
      message: "the blob exceeds the largest file that the node's file system allows",
    });
  });

  test("that does not fit on the disk is refused, and the session continues when there is room again", async () => {
    const state = { isFull: false };
    const node = await StoredNode.started({
      fault: (operation) => (state.isFull && operation === "append" ? new DiskFullError("ENOSPC") : undefined),
    });
    const id = await started(node);
    await append(node, id, body(FIRST));

    state.isFull = true;
    const attempt = append(node, id, body(SECOND));

    await expect(attempt).rejects.toMatchObject({ code: "UNAVAILABLE", status: 503, message: "disk full" });
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
    state.isFull = false;
    await append(node, id, body(SECOND));
    expect(await finish(node, id, DIGEST)).toBe(DIGEST);
  });

  test("that the disk fails to write is refused, and fences the node", async () => {
    const state = { isFailing: false };
    const node = await StoredNode.started({
      fault: (operation) => (state.isFailing && operation === "append" ? new DurabilityError("EIO") : undefined),
    });
    const id = await started(node);
    state.isFailing = true;

    const refused = append(node, id, body(FIRST));

    await expect(refused).rejects.toMatchObject({ code: "UNAVAILABLE", status: 503, retryAfterSeconds: 5 });
    expect(node.metadata.fenceReason()).toBeInstanceOf(DurabilityError);
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: 0 });
  });

  test("does not change the offset that others see before it is complete", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    const gate = Promise.withResolvers<undefined>();
    const arrived = Promise.withResolvers<undefined>();
    async function* slowBody(): AsyncGenerator<Uint8Array, void> {
      yield SECOND;
      arrived.resolve(undefined);
      await gate.promise;
    }

    const slow = append(node, id, slowBody());
    await arrived.promise;
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
    gate.resolve(undefined);

    expect(await slow).toEqual({ id, offset: WHOLE.length });
  });
});

describe("the final request", () => {
  test("may carry all bytes, the last of them, or none", async () => {
    const node = await StoredNode.started();
    const all = await started(node);
    const last = await started(node);
    const none = await started(node);
    await append(node, last, body(FIRST));
    await append(node, none, body(WHOLE));

    expect(await finish(node, all, DIGEST, { chunks: body(WHOLE), range: rangeOf(0, WHOLE) })).toBe(DIGEST);
    expect(await finish(node, last, DIGEST, { chunks: body(SECOND), range: rangeOf(FIRST.length, SECOND) })).toBe(
      DIGEST,
    );
    expect(await finish(node, none, DIGEST)).toBe(DIGEST);

    expect(await node.content(DIGEST)).toEqual(WHOLE);
    expect(await node.metadata.reader.linksBlob(REPO, DIGEST)).toBe(true);
    expect(await node.metadata.reader.linksBlob(OTHER, DIGEST)).toBe(false);
    expect(await node.disk.staged()).toEqual([]);
    for (const id of [all, last, none]) expect(await refusal(node.uploads.status(REPO, id))).toEqual(unknown(id));
  });

  test("makes a blob of no bytes when none were sent", async () => {
    const node = await StoredNode.started();
    const empty = digestOf(new Uint8Array());

    await finish(node, await started(node), empty);

    expect(await node.content(empty)).toEqual(Buffer.alloc(0));
  });

  test("may name a SHA-512 digest, even if nothing announced it before", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    const long = digestOf(WHOLE, "sha512");
    await append(node, id, body(FIRST));

    expect(await finish(node, id, long, { chunks: body(SECOND) })).toBe(long);

    expect(await node.content(long)).toEqual(WHOLE);
  });

  test("with a digest that does not match the bytes is refused, and the session is unchanged", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    expect(await refusal(finish(node, id, DIGEST, { chunks: body(Buffer.from("something else")) }))).toEqual({
      code: "DIGEST_INVALID",
      status: 400,
      detail: { claimed: DIGEST, actual: digestOf(Buffer.concat([FIRST, Buffer.from("something else")])) },
    });

    expect(await node.blobs.open(DIGEST)).toBeUndefined();
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
    expect(await finish(node, id, DIGEST, { chunks: body(SECOND) })).toBe(DIGEST);
  });

  test("whose bytes are out of order, or do not match its range, is refused and adds nothing", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    const late = { start: FIRST.length + 1, end: WHOLE.length };
    expect(await refusal(finish(node, id, DIGEST, { chunks: body(SECOND), range: late }))).toEqual(
      outOfOrder(FIRST.length),
    );
    const short = rangeOf(FIRST.length, SECOND);
    expect(await refusal(finish(node, id, DIGEST, { chunks: body(), range: short }))).toEqual(outOfOrder(FIRST.length));

    expect(await finish(node, id, DIGEST, { chunks: body(SECOND), range: rangeOf(FIRST.length, SECOND) })).toBe(DIGEST);
  });

  test("whose client disconnects completes nothing", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    await expect(finish(node, id, DIGEST, { chunks: brokenBody(SECOND) })).rejects.toThrow("the client went away");

    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
    expect(await finish(node, id, DIGEST, { chunks: body(SECOND) })).toBe(DIGEST);
  });

  test("verifies the bytes even if the blob exists already, and keeps one copy", async () => {
    const node = await StoredNode.started();
    const [first, second, third] = [await started(node), await started(node), await started(node)];

    await Promise.all([
      finish(node, first, DIGEST, { chunks: body(WHOLE) }),
      finish(node, second, DIGEST, { chunks: body(WHOLE) }),
    ]);

    expect(await refusal(finish(node, third, DIGEST, { chunks: body(FIRST) }))).toMatchObject({
      code: "DIGEST_INVALID",
    });
    expect(await node.content(DIGEST)).toEqual(WHOLE);
  });

  test("whose bytes cannot be synced commits no blob, and fences the node", async () => {
    const node = await StoredNode.started({
      fault: (operation) => (operation === "commit" ? new DurabilityError("EIO") : undefined),
    });
    const id = await started(node);

    const refused = finish(node, id, DIGEST, { chunks: body(WHOLE) });

    await expect(refused).rejects.toMatchObject({ code: "UNAVAILABLE", status: 503, retryAfterSeconds: 5 });
    expect(node.metadata.fenceReason()).toBeInstanceOf(DurabilityError);
    expect(await node.metadata.reader.blobSize(DIGEST)).toBeUndefined();
    await expect(started(node)).rejects.toMatchObject({ code: "UNAVAILABLE", status: 503 });
    expect(node.telemetry.read("meridian_uploads_in_progress")).toBe(1);
    expect(node.telemetry.read("meridian_storage_errors_total", { operation: "commit-blob" })).toBe(1);
    expect(node.telemetry.read("meridian_fenced")).toBe(1);
    expect(node.telemetry.logs).toContainEqual({
      level: "error",
      event: "fenced: this node accepts no more writes until it is restarted",
      fields: { reason: "EIO" },
    });
  });

  test("whose bytes can be neither synced nor removed is refused, and so is its cancellation (seed 309)", async () => {
    const state = { isFailing: true };
    const fault = (operation: string): Error | undefined =>
      state.isFailing && ["commit", "remove"].includes(operation) ? new DurabilityError("EIO") : undefined;
    const node = await StoredNode.started({ fault });
    const id = await started(node);
    const unavailable = { code: "UNAVAILABLE", status: 503 };

    await expect(finish(node, id, DIGEST, { chunks: body(WHOLE) })).rejects.toMatchObject(unavailable);
    await expect(node.uploads.cancel(REPO, id)).rejects.toMatchObject(unavailable);

    state.isFailing = false;
    await node.uploads.cancel(REPO, id);
    expect(await node.disk.staged()).toEqual([]);
  });

  test("that fails on a full disk leaves an empty session, to start over", async () => {
    const state = { isFull: true };
    const node = await StoredNode.started({
      fault: (operation) => (state.isFull && operation === "commit" ? new DiskFullError("ENOSPC") : undefined),
    });
    const id = await started(node);
    await append(node, id, body(FIRST));

    expect(await refusal(finish(node, id, DIGEST, { chunks: body(SECOND) }))).toMatchObject({
      code: "UNAVAILABLE",
      status: 503,
    });
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: 0 });
    expect(node.metadata.fenceReason()).toBeUndefined();
    state.isFull = false;

    expect(await finish(node, id, DIGEST, { chunks: body(WHOLE) })).toBe(DIGEST);
  });
});

describe("a session that is cancelled", () => {
  test("frees its bytes and is unknown from then on", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    await node.uploads.cancel(REPO, id);

    expect(await node.disk.staged()).toEqual([]);
    expect(await refusal(append(node, id, body(SECOND)))).toEqual(unknown(id));
    expect(await refusal(node.uploads.cancel(REPO, id))).toEqual(unknown(id));
  });

  test("has none of its bytes after a restart, when its name opens an empty session, once", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    await node.uploads.cancel(REPO, id);
    await node.restart();

    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: 0 });
    await node.uploads.cancel(REPO, id);

    expect(await refusal(node.uploads.status(REPO, id))).toEqual(unknown(id));
  });

  test("after a restart frees the bytes that were staged before", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    await node.restart();

    await node.uploads.cancel(REPO, id);

    expect(await node.disk.staged()).toEqual([]);
  });
});

describe("concurrent requests of one session", () => {
  test("with the same chunk: one is accepted, the other is out of order", async () => {
    const node = await StoredNode.started();
    const id = await started(node);

    const outcomes = await Promise.all([
      refusal(append(node, id, body(FIRST), rangeOf(0, FIRST))),
      refusal(append(node, id, body(FIRST), rangeOf(0, FIRST))),
    ]);

    expect(outcomes).toEqual([undefined, outOfOrder(FIRST.length)]);
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
  });

  test("that both finish it: one succeeds, the other finds no session", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(WHOLE));

    const outcomes = await Promise.all([refusal(finish(node, id, DIGEST)), refusal(finish(node, id, DIGEST))]);

    expect(outcomes).toEqual([undefined, unknown(id)]);
    expect(await node.content(DIGEST)).toEqual(WHOLE);
  });

  test("beyond the number that may wait are told to retry later", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    const gate = Promise.withResolvers<undefined>();
    async function* slowBody(): AsyncGenerator<Uint8Array, void> {
      await gate.promise;
      yield FIRST;
    }

    const slow = append(node, id, slowBody());
    const waiting = Array.from({ length: UPLOAD_WAITERS_MAX }, async () => await refusal(append(node, id, body())));
    const oneTooMany = append(node, id, body());

    await expect(oneTooMany).rejects.toMatchObject({ code: "TOOMANYREQUESTS", status: 429 });
    gate.resolve(undefined);
    await slow;
    expect(await Promise.all(waiting)).toEqual(Array.from({ length: UPLOAD_WAITERS_MAX }, () => undefined));
  });

  test("do nothing when their client has disconnected before their turn", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    const gate = Promise.withResolvers<undefined>();
    async function* slowBody(): AsyncGenerator<Uint8Array, void> {
      await gate.promise;
      yield FIRST;
    }
    const controller = new AbortController();
    const touched: string[] = [];
    async function* lateBody(): AsyncGenerator<Uint8Array, void> {
      touched.push("touched");
      yield SECOND;
    }

    const slow = append(node, id, slowBody());
    const request = { repo: REPO, id, body: lateBody(), range: undefined, signal: controller.signal };
    const waiting = expect(node.uploads.append(request)).rejects.toThrow("gone");
    controller.abort(new Error("gone"));
    gate.resolve(undefined);

    await slow;
    await waiting;
    expect(touched).toEqual([]);
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
  });

  test("never change acknowledged bytes, however they interleave", async () => {
    const seen = new Set<string>();
    for (let seed = 0; seed < 150; seed += 1) {
      const prng = new Prng(seed);
      const node = await StoredNode.started({ seed, pauseMs: () => prng.integer(0, 3) });
      const { world } = node;
      const slowly = async function* (...parts: readonly Uint8Array[]): AsyncGenerator<Uint8Array, void> {
        for (const part of parts) {
          await world.delay(prng.integer(0, 20));
          yield part;
        }
      };
      const later = async <T>(call: () => Promise<T>): Promise<T> => {
        await world.delay(prng.integer(0, 30));
        return await call();
      };
      const id = await world.run(started(node));
      await world.run(append(node, id, body(FIRST)));

      const outcomes = await world.run(
        Promise.all([
          later(
            async () =>
              await refusal(finish(node, id, DIGEST, { chunks: slowly(SECOND), range: rangeOf(FIRST.length, SECOND) })),
          ),
          later(async () => await refusal(finish(node, id, DIGEST, { chunks: slowly(SECOND) }))),
          later(async () => await refusal(append(node, id, slowly(SECOND, FIRST), rangeOf(FIRST.length, WHOLE)))),
          later(async () => await refusal(append(node, id, slowly(SECOND)))),
          later(async () => await refusal(node.uploads.cancel(REPO, id))),
        ]),
      );

      const [ranged, plain, , , cancelled] = outcomes;
      const isStored = (await world.run(node.metadata.reader.blobSize(DIGEST))) !== undefined;
      const winners = [ranged, plain, cancelled].filter((outcome) => outcome === undefined).length;
      expect([seed, winners]).toEqual([seed, 1]);
      expect([seed, isStored]).toEqual([seed, ranged === undefined || plain === undefined]);
      if (isStored) expect(await world.run(node.content(DIGEST))).toEqual(WHOLE);
      expect(await world.run(node.disk.staged())).toEqual([]);
      seen.add(outcomes.map((outcome) => outcome?.code ?? "done").join(" "));
    }
    // Proves that the schedules differ: otherwise this would be the same test a hundred and fifty times.
    expect(seen.size).toBeGreaterThan(10);
  });
});

describe("after a restart", () => {
  test("a session continues where it was if the node was stopped cleanly", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    await node.restart();

    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
    await append(node, id, body(SECOND), rangeOf(FIRST.length, SECOND));
    expect(await finish(node, id, DIGEST)).toBe(DIGEST);
    expect(await node.content(DIGEST)).toEqual(WHOLE);
  });

  test("a session without bytes continues, only in its own repository and no longer than before", async () => {
    const node = await StoredNode.started();
    const [used, idle, dropped] = [await started(node), await started(node), await started(node)];
    await node.uploads.cancel(REPO, dropped);
    expect(await refusal(node.uploads.status(REPO, dropped))).toEqual(unknown(dropped));
    node.kill();
    await node.start();

    expect(await refusal(node.uploads.status(OTHER, used))).toEqual(unknown(used));
    const forged = `${used.slice(0, 60)}${used.startsWith("0", 60) ? "1" : "0"}${used.slice(61)}`;
    expect(await refusal(node.uploads.status(REPO, forged))).toEqual(unknown(forged));
    expect(await append(node, used, body(FIRST), rangeOf(0, FIRST))).toEqual({ id: used, offset: FIRST.length });
    await node.world.runFor(UPLOAD_EMPTY_IDLE_MS_MAX + 1);

    expect(await refusal(node.uploads.status(REPO, idle))).toEqual(unknown(idle));
    expect(await finish(node, used, DIGEST, { chunks: body(SECOND) })).toBe(DIGEST);
  });

  test("bytes that were staged for a session but never acknowledged are not part of it", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await node.restart();
    const torn = await node.disk.stage(`upload-${id.slice(0, 32)}`);
    await torn.append(FIRST);
    await torn.close();

    expect(await finish(node, id, DIGEST, { chunks: body(WHOLE) })).toBe(DIGEST);
  });

  test("a client that returns while leftovers are being freed loses nothing that it sends then", async () => {
    for (let backAfterMs = 0; backAfterMs < 12; backAfterMs += 1) {
      const node = await StoredNode.started({ seed: backAfterMs, pauseMs: () => 1 });
      const { world } = node;
      const id = await world.run(started(node));
      const cut = append(node, id, body(FIRST)).catch(() => undefined);
      await world.runFor(4);
      node.kill();
      await world.run(cut);
      await world.run(node.start());

      await world.runFor(backAfterMs);
      await world.run(append(node, id, body(FIRST)));
      expect(await world.run(finish(node, id, DIGEST, { chunks: body(SECOND) }))).toBe(DIGEST);
    }
  });

  test("a session whose file has disappeared starts over at offset 0, and says so", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    await node.restart();
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });

    await (await node.disk.resume(`upload-${id.slice(0, 32)}`))?.discard();

    expect(await refusal(append(node, id, body(SECOND), rangeOf(FIRST.length, SECOND)))).toEqual(outOfOrder(0));
    expect(await finish(node, id, DIGEST, { chunks: body(WHOLE) })).toBe(DIGEST);
  });

  test("a node that is stopped closes every file", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    await node.uploads.close();

    expect((await node.disk.resume(`upload-${id.slice(0, 32)}`))?.size()).toBe(FIRST.length);
  });

  test("a node that is stopped, at any moment, has finished its sweep and starts no other", async () => {
    for (let stopMs = UPLOAD_SWEEP_MS - 1; stopMs < UPLOAD_SWEEP_MS + 8; stopMs += 1) {
      const node = await StoredNode.started({ pauseMs: () => 1 });
      await node.world.runFor(stopMs);

      await node.world.run(node.uploads.close());
      expect([stopMs, node.world.pending]).toEqual([stopMs, 0]);
      await node.world.run(node.kv.close());
      await node.world.runFor(UPLOAD_IDLE_MS_MAX);

      expect([stopMs, node.telemetry.logs]).toEqual([stopMs, []]);
      expect([stopMs, node.world.pending]).toEqual([stopMs, 0]);
    }
  });

  test("a session has what the disk has kept after a crash, and can be completed", async () => {
    const offsets = new Set<number>();
    for (let seed = 0; seed < 30; seed += 1) {
      const node = await StoredNode.started({ seed });
      const id = await started(node);
      await append(node, id, body(FIRST));
      const death = Promise.withResolvers<never>();
      async function* cutBody(): AsyncGenerator<Uint8Array, void> {
        yield SECOND.subarray(0, 6);
        await death.promise;
      }
      const underWay = expect(append(node, id, cutBody())).rejects.toThrow();
      await node.world.runFor(1);

      node.kill();
      await node.start();

      const { offset } = await node.uploads.status(REPO, id);
      offsets.add(offset);
      const rest = WHOLE.subarray(offset);
      await append(node, id, body(rest), rest.length === 0 ? undefined : rangeOf(offset, rest));
      expect(await finish(node, id, DIGEST)).toBe(DIGEST);
      expect(await node.content(DIGEST)).toEqual(WHOLE);
      death.reject(new Error("the process has died"));
      await underWay;
    }
    expect(offsets.size).toBeGreaterThan(3);
  });

  test("nothing acknowledged is lost, and no blob exists without its bytes, whenever the process dies", async () => {
    const fates = new Set<string>();
    for (let crashMs = 0; crashMs < 60; crashMs += 1) {
      const node = await StoredNode.started({ seed: crashMs, pauseMs: () => 1 });
      const { world } = node;
      const told = { isAcknowledged: false };
      const push = async (): Promise<void> => {
        const id = await started(node);
        await append(node, id, body(FIRST));
        await finish(node, id, DIGEST, { chunks: body(SECOND) });
        told.isAcknowledged = true;
      };

      const pushed = push().catch(() => undefined);
      await world.runFor(crashMs);
      node.kill();
      await world.run(pushed);
      await world.run(node.start());

      const isNamed = (await world.run(node.metadata.reader.blobSize(DIGEST))) !== undefined;
      if (told.isAcknowledged) expect([crashMs, isNamed]).toEqual([crashMs, true]);
      const found = await world.run(node.content(DIGEST));
      // Whole bytes without a name get it back, but no repository gets the blob.
      if (isNamed || found !== undefined) expect(found).toEqual(WHOLE);
      expect(await world.run(node.metadata.reader.linksBlob(REPO, DIGEST))).toBe(isNamed);
      fates.add(`${told.isAcknowledged ? "acknowledged" : "not acknowledged"}, ${isNamed ? "named" : "not named"}`);
    }
    expect(fates).toEqual(new Set(["not acknowledged, not named", "not acknowledged, named", "acknowledged, named"]));
  });
});

describe("a session whose record is damaged", () => {
  test("loses its bytes, which is reported, and does not affect others", async () => {
    const node = await StoredNode.started();
    const ids = [await started(node), await started(node), await started(node)].toSorted();
    const [first = "", damaged = "", last = ""] = ids;
    for (const id of ids) await append(node, id, body(FIRST));
    await node.kv.commit([
      { kind: "put", key: keys.bytesOf(keys.UPLOADS.row(damaged)), value: Buffer.from("not what was written") },
    ]);

    await node.restart();

    expect(await node.uploads.status(REPO, first)).toEqual({ id: first, offset: FIRST.length });
    expect(await node.uploads.status(REPO, last)).toEqual({ id: last, offset: FIRST.length });
    expect(await node.uploads.status(REPO, damaged)).toEqual({ id: damaged, offset: 0 });
    expect(await started(node)).toMatch(/eu-1$/);
    expect(node.telemetry.read("meridian_storage_errors_total", { operation: "read-upload" })).toBe(1);
    expect(node.telemetry.logs.map(({ event }) => event)).toContain(
      "an upload's record is damaged: the upload is lost",
    );
  });
});

describe("a sweep of the sessions", () => {
  test("ends those that were idle for a day, and frees their bytes", async () => {
    const node = await StoredNode.started();
    const idle = await started(node);
    const used = await started(node);
    await append(node, idle, body(FIRST));
    await append(node, used, body(FIRST));

    await node.world.runFor(UPLOAD_IDLE_MS_MAX - 1_000);
    await append(node, used, body(SECOND));
    expect(await node.uploads.sweep()).toBe(0);
    await node.world.runFor(2_000);
    expect(await node.uploads.sweep()).toBe(1);

    expect(await refusal(node.uploads.status(REPO, idle))).toEqual(unknown(idle));
    expect((await node.disk.staged()).map(({ size }) => size)).toEqual([WHOLE.length]);
    expect(await finish(node, used, DIGEST)).toBe(DIGEST);
    expect(node.telemetry.read("meridian_uploads_total", { result: "expired" })).toBe(1);
  });

  test("ends those without bytes sooner, because clients leave them behind when they check permissions", async () => {
    const node = await StoredNode.started();
    await started(node);

    await node.world.runFor(UPLOAD_EMPTY_IDLE_MS_MAX - 1_000);
    expect(await node.uploads.sweep()).toBe(0);
    await node.world.runFor(2_000);

    expect(await node.uploads.sweep()).toBe(1);
  });

  test("closes the file of a session after an idle minute, and the session continues where it was", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    await node.world.runFor(61_000);

    const file = await node.disk.resume(`upload-${id.slice(0, 32)}`);
    expect(file?.size()).toBe(FIRST.length);
    await file?.close();
    expect(await node.uploads.status(REPO, id)).toEqual({ id, offset: FIRST.length });
    await append(node, id, body(SECOND), rangeOf(FIRST.length, SECOND));
    expect(await finish(node, id, DIGEST)).toBe(DIGEST);
  });

  test("runs periodically", async () => {
    const node = await StoredNode.started();
    const id = await started(node);

    await node.world.runFor(UPLOAD_EMPTY_IDLE_MS_MAX + 15 * 60_000);

    expect(await refusal(node.uploads.status(REPO, id))).toEqual(unknown(id));
  });

  test("remembers over a restart how long a session has been idle", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    await node.world.runFor(UPLOAD_IDLE_MS_MAX - 60_000);
    await node.restart();

    expect(await node.uploads.sweep()).toBe(0);
    await node.world.runFor(120_000);

    expect(await node.uploads.sweep()).toBe(1);
  });

  test("ends no session that was used before a restart, however long ago it was opened", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    for (let day = 0; day < 3; day += 1) {
      await node.world.runFor(UPLOAD_IDLE_MS_MAX - 1_000);
      await append(node, id, body(FIRST));
    }

    await node.restart();

    expect(await node.uploads.sweep()).toBe(0);
  });

  test("is not misled when the clock is set", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));

    node.clock.shift(10 * UPLOAD_IDLE_MS_MAX);

    expect(await node.uploads.sweep()).toBe(0);
  });

  test("skips a session whose request is in progress, and ends the rest", async () => {
    const node = await StoredNode.started();
    const [busy, idle] = [await started(node), await started(node)];
    const gate = Promise.withResolvers<undefined>();
    async function* slowBody(): AsyncGenerator<Uint8Array, void> {
      yield FIRST;
      await gate.promise;
    }
    const slow = append(node, busy, slowBody());
    await node.world.runFor(UPLOAD_IDLE_MS_MAX + 1_000);

    await node.uploads.sweep();
    gate.resolve(undefined);

    expect(await slow).toEqual({ id: busy, offset: FIRST.length });
    expect(await refusal(node.uploads.status(REPO, idle))).toEqual(unknown(idle));
  });

  test("is over before a node has started, so that it begins without abandoned bytes", async () => {
    const node = await StoredNode.started();
    await (await node.blobs.stage()).append(FIRST);

    await node.restart();

    expect(await node.disk.staged()).toEqual([]);
  });

  test("frees what earlier processes have staged, except the bytes of sessions, and nothing of this process", async () => {
    const node = await StoredNode.started();
    const id = await started(node);
    await append(node, id, body(FIRST));
    await (await node.blobs.stage()).append(FIRST);
    await node.restart();
    const present = await node.blobs.stage();
    await present.append(FIRST);
    await (await node.disk.stage(`upload-${"0".repeat(32)}`)).close();

    await node.uploads.sweep();

    expect((await node.disk.staged()).map(({ name }) => name)).toEqual([present.name, `upload-${id.slice(0, 32)}`]);
  });
});

test("a sweep that the disk fails fences the node", async () => {
  const fault = (operation: string): Error | undefined =>
    operation === "remove" ? new DurabilityError("EIO") : undefined;
  const node = await StoredNode.started({ fault });
  await (await node.disk.stage(`upload-${"0".repeat(32)}`)).close();

  await node.restart();

  expect(node.metadata.fenceReason()?.message).toBe("EIO");
});

describe("a sweep on a full disk", () => {
  test("frees the bytes first, because deleting their records may need the space, and leaves the rest for later", async () => {
    const node = await StoredNode.started();
    const ids = [await started(node), await started(node), await started(node)];
    for (const id of ids) await append(node, id, body(FIRST));
    const staged = async (): Promise<number> => (await node.disk.staged()).length;
    const freed = { isEnough: false };
    node.kv.needSpace(() => freed.isEnough);
    await node.world.runFor(UPLOAD_IDLE_MS_MAX + 1_000);
    await (await node.disk.stage(`upload-${"0".repeat(32)}`)).close();

    await expect(node.uploads.sweep()).rejects.toThrow("disk full");
    expect(await staged()).toBe(0);
    expect(await node.uploads.status(REPO, ids[0] ?? "")).toEqual({ id: ids[0], offset: 0 });
    freed.isEnough = true;

    expect(await node.uploads.sweep()).toBe(3);
    expect(await recorded(node)).toEqual([]);
  });
});

describe("the metrics of sessions", () => {
  test("count how many are open, and how each ended", async () => {
    const node = await StoredNode.started();
    const [finished, cancelled, open] = [await started(node), await started(node), await started(node)];
    expect(node.telemetry.read("meridian_uploads_in_progress")).toBe(3);

    await finish(node, finished, DIGEST, { chunks: body(WHOLE) });
    await node.uploads.cancel(REPO, cancelled);

    expect(node.telemetry.read("meridian_uploads_in_progress")).toBe(1);
    expect(node.telemetry.read("meridian_uploads_total", { result: "finished" })).toBe(1);
    expect(node.telemetry.read("meridian_uploads_total", { result: "cancelled" })).toBe(1);
    await append(node, open, body(FIRST));
    await node.restart();
    await node.uploads.sweep();
    expect(node.telemetry.read("meridian_uploads_in_progress")).toBe(1);
  });
});

test("an upload of a deleted blob keeps its bytes while the node makes no ops, and is finished afterwards", async () => {
  const node = await StoredNode.started();
  const key = { kind: "blob", repo: REPO, digest: DIGEST } as const;
  await node.metadata.transact("tester", async (transaction) => await transaction.set(key, { kind: "removed" }));
  const id = await started(node);
  await append(node, id, body(WHOLE));
  node.metadata.writeGate.hold("identity", "it asks its peers");

  await expect(finish(node, id, DIGEST)).rejects.toMatchObject({ code: "UNAVAILABLE" });

  node.metadata.writeGate.lift("identity");
  expect(await finish(node, id, DIGEST)).toBe(DIGEST);
});
