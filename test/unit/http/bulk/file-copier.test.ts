import { once } from "node:events";
import { open, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Writable } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { BulkScheduler } from "../../../../nodes/http/bulk/bulk-scheduler.ts";
import {
  FileCopier,
  LONG_WRITE_BYTES,
  LONG_WRITE_COPIES_MAX,
  LONG_WRITE_SOCKETS_MAX,
  WRITE_BYTES,
} from "../../../../nodes/http/bulk/file-copier.ts";
import { SLOT_BYTES } from "../../../../nodes/http/bulk/slot-queue.ts";
import { digestOf, noise } from "../../../support/fixtures/oci-fixtures.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

const BYTES = noise(2_000_001, "a layer");

/** Takes the bytes of a write only when it completes, so it notices a buffer that was reused too early. */
class Client extends Writable {
  readonly #received: Buffer[] = [];
  longestWrite = 0;
  #isStalled: boolean;
  #complete: (() => void) | undefined;

  constructor({ isStalled }: { isStalled: boolean }) {
    super();
    this.#isStalled = isStalled;
  }

  get digest() {
    return digestOf(Buffer.concat(this.#received));
  }

  stall() {
    this.#isStalled = true;
  }

  resume() {
    this.#isStalled = false;
    this.#complete?.();
  }

  override _write(chunk: Buffer, _encoding: string, callback: () => void) {
    this.longestWrite = Math.max(this.longestWrite, chunk.length);
    this.#complete = () => {
      this.#received.push(Buffer.from(chunk));
      callback();
    };
    if (!this.#isStalled) this.#complete();
  }
}

async function copierOfLayer() {
  const folder = await temporaryFolder();
  await writeFile(join(folder.path, "layer"), BYTES);
  const file = await open(join(folder.path, "layer"));
  onTestFinished(async () => {
    await file.close();
    await folder.remove();
  });
  const copier = new FileCopier(new BulkScheduler(() => undefined).files);
  return async (client: Client, { start = 0, end = BYTES.length, idleMs = 60_000 } = {}) => {
    const closed = new AbortController();
    client.once("close", () => closed.abort());
    return await copier.copy({ file: file.fd, span: { start, end }, rank: start, idleMs }, client, closed.signal);
  };
}

test("stalled clients hold one buffer each and no slot, and get their own bytes when they read again", async () => {
  const copy = await copierOfLayer();
  const stalled = Array.from({ length: 40 }, () => new Client({ isStalled: true }));
  const copying = Promise.all(stalled.map(async (client, start) => await copy(client, { start })));
  const newest = new Client({ isStalled: false });

  await copy(newest, { start: 100 });
  expect(newest.digest).toBe(digestOf(BYTES.subarray(100)));
  expect(Math.max(...stalled.map(({ writableLength }) => writableLength))).toBe(WRITE_BYTES);

  for (const client of stalled) client.resume();
  expect(await copying).toEqual(
    stalled.map((_, start) => ({ sentBytes: BYTES.length - start, queuedMs: expect.any(Number) })),
  );
  expect(stalled.map(({ digest }) => digest)).toEqual(stalled.map((_, start) => digestOf(BYTES.subarray(start))));
});

test("a file that is too short fails, and no byte of a reused buffer follows its end", async () => {
  const copy = await copierOfLayer();
  const client = new Client({ isStalled: false });

  const { failure } = await copy(client, { end: 2 * BYTES.length });

  expect(failure?.message).toBe(`the file ends at ${BYTES.length}, before what was asked for`);
  expect(client.digest).toBe(digestOf(BYTES));
});

test("a client that stays stalled is disconnected, which is no failure of the file", async () => {
  const copy = await copierOfLayer();
  const client = new Client({ isStalled: true });

  expect(await copy(client, { idleMs: 10 })).toEqual({ sentBytes: 0, queuedMs: expect.any(Number) });
  expect(client.destroyed).toBe(true);
});

test("only a limited number of fast clients get long writes, until one of them closes", async () => {
  const copy = await copierOfLayer();
  const served = async () => {
    const client = new Client({ isStalled: false });
    await copy(client, { end: SLOT_BYTES + LONG_WRITE_BYTES });
    return client;
  };
  const early = await Array.fromAsync({ length: LONG_WRITE_SOCKETS_MAX / 2 }, served);

  expect(new Set(early.map(({ longestWrite }) => longestWrite))).toEqual(new Set([LONG_WRITE_BYTES]));
  expect((await served()).longestWrite).toBe(WRITE_BYTES);
  for (const client of early.slice(0, 1)) await once(client.destroy(), "close");
  expect((await served()).longestWrite).toBe(LONG_WRITE_BYTES);
});

test("a client that was fast has as much time for each byte of a long write as any other", async () => {
  const copy = await copierOfLayer();
  const client = new Client({ isStalled: false });
  await copy(client);
  client.stall();
  const startedMs = performance.now();

  await copy(client, { idleMs: 20 });

  expect([client.longestWrite, client.destroyed]).toEqual([LONG_WRITE_BYTES, true]);
  expect(performance.now() - startedMs).toBeGreaterThan((LONG_WRITE_BYTES / WRITE_BYTES - 1) * 20);
});

test.each([
  [LONG_WRITE_COPIES_MAX - 1, LONG_WRITE_BYTES],
  [LONG_WRITE_COPIES_MAX, WRITE_BYTES],
])("beside %i other downloads, a fast client gets writes of %i bytes", async (length, writeBytes) => {
  const copy = await copierOfLayer();
  const others = Array.from({ length }, () => new Client({ isStalled: true }));
  const copying = Promise.all(others.map(async (other) => await copy(other, { end: WRITE_BYTES })));
  const client = new Client({ isStalled: false });

  await copy(client);

  expect(client.longestWrite).toBe(writeBytes);
  for (const other of others) other.resume();
  await copying;
});
