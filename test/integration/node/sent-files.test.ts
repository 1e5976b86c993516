import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { truncate } from "node:fs/promises";
import { createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { fileDescriptorOf } from "../../../nodes/http/server/body-writer.ts";
import { FileDisk } from "../../../nodes/platform/data-directory/file-disk.ts";
import { SENDFILE_TRANSFERS_MAX } from "../../../nodes/platform/sendfile/file-sender.ts";
import type { StoredBlob } from "../../../nodes/ports/blob-store.ts";
import type { SendTarget } from "../../../nodes/ports/sendable.ts";
import { invariant } from "../../../shared/invariant.ts";
import { digestOf, hexOf } from "../../../shared/oci/digest.ts";
import { RawConnection } from "../../support/clients/raw-http.ts";
import { noise } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { meridian } from "../../support/torture/harness/store-process.ts";

const MIB = 1024 * 1024;
/** More than the buffers of a connection hold. */
const LARGE = noise(24 * MIB, "a layer");
const OTHER = noise(3 * MIB, "another layer");
const PATIENT_MS = 60_000;

type Pair = { readonly ours: Socket; readonly client: RawConnection };

describe("a file that is sent by the operating system", needs("linux"), () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>;
  let disk: FileDisk;
  let server: Server;
  beforeAll(async () => {
    folder = await temporaryFolder();
    disk = await FileDisk.open(folder.path);
    server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
  });
  afterAll(async () => {
    server.close();
    await disk.close();
    await folder.remove();
  });

  async function stored(bytes: Buffer): Promise<StoredBlob> {
    const digest = digestOf(bytes);
    const staging = await disk.stage(`of-${hexOf(digest).slice(0, 8)}`);
    await staging.append(bytes);
    await staging.commit(digest);
    const blob = await disk.open(digest);
    invariant(blob !== undefined, "what was committed is there");
    return blob;
  }

  async function connected(): Promise<Pair> {
    const address = server.address();
    invariant(typeof address === "object" && address !== null, "the server listens");
    const accepted = once(server, "connection");
    const client = await RawConnection.open(address.port);
    const [ours]: readonly Socket[] = await accepted;
    invariant(ours !== undefined, "a connection has two ends");
    ours.on("error", () => undefined);
    return { ours, client };
  }

  function outletOf(socket: Socket, outlet: Partial<SendTarget> = {}): SendTarget {
    const descriptor = fileDescriptorOf(socket);
    invariant(descriptor !== undefined, "an open connection has a descriptor");
    return { socket: descriptor, idleMs: PATIENT_MS, signal: new AbortController().signal, ...outlet };
  }

  test("arrives intact, for any range, and the connection stays usable", async () => {
    const blob = await stored(LARGE);
    const { ours, client } = await connected();
    const spans = [
      { start: 0, end: LARGE.length },
      { start: 12_345, end: 5 * MIB + 1 },
    ];

    const received = client.rest();
    for (const span of spans) {
      expect(await blob.sendTo?.(span, outletOf(ours))).toBe(true);
      ours.write("and then");
    }
    ours.end();

    const expected = spans.flatMap(({ start, end }) => [LARGE.subarray(start, end), Buffer.from("and then")]);
    expect(digestOf(await received)).toBe(digestOf(Buffer.concat(expected)));
    await blob.close();
  });

  test("never reaches another client when its connection closes and the file descriptor is reused", async () => {
    const [blob, other] = [await stored(LARGE), await stored(OTHER)];
    let reused = 0;
    for (let round = 0; reused < 10 && round < 100; round += 1) {
      const numberForClient = openSync("/dev/null", "r");
      const left = await connected();
      const leaving = new AbortController();
      const outlet = outletOf(left.ours, { signal: leaving.signal });
      const sending = blob.sendTo?.({ start: 0, end: blob.size }, outlet);
      left.ours.destroy();
      closeSync(numberForClient);

      const next = await connected();
      const received = next.client.rest();
      if (outletOf(next.ours).socket === outlet.socket) reused += 1;
      expect(await other.sendTo?.({ start: 0, end: other.size }, outletOf(next.ours))).toBe(true);
      next.ours.end();

      expect(digestOf(await received)).toBe(digestOf(OTHER));
      leaving.abort();
      expect(await sending).toBe(false);
      left.client.destroy();
    }
    expect(reused).toBeGreaterThan(0);
    await Promise.all([blob.close(), other.close()]);
  });

  test("ends the connection when the file was truncated in the meantime", async () => {
    const bytes = noise(24 * MIB, "to be cut");
    const blob = await stored(bytes);
    const { ours, client } = await connected();
    const digest = digestOf(bytes);
    await truncate(join(folder.path, "blobs", "sha256", hexOf(digest).slice(0, 2), hexOf(digest)), MIB);

    const sending = blob.sendTo?.({ start: 0, end: blob.size }, outletOf(ours));
    const received = client.rest();

    await expect(sending).rejects.toThrow("the file ends at 1048576");
    expect((await received).length).toBe(MIB);
    await blob.close();
  });

  test("is refused beyond a fixed number of concurrent transfers, even if their clients read nothing", async () => {
    const blob = await stored(LARGE);
    const { ours, client } = await connected();
    const whole = { start: 0, end: blob.size };

    const sending = Array.from(
      { length: SENDFILE_TRANSFERS_MAX },
      async () => await blob.sendTo?.(whole, outletOf(ours)),
    );
    expect(blob.sendTo?.(whole, outletOf(ours))).toBeUndefined();

    client.destroy();
    expect(new Set(await Promise.all(sending))).toEqual(new Set([false]));
    await blob.close();
  });

  test("is abandoned when the client reads nothing for too long", async () => {
    const blob = await stored(LARGE);
    const { ours, client } = await connected();

    expect(await blob.sendTo?.({ start: 0, end: blob.size }, outletOf(ours, { idleMs: 50 }))).toBe(false);

    expect((await client.rest()).length).toBeLessThan(LARGE.length);
    await blob.close();
  });

  test("arrives intact at many clients at once, over several threads", async () => {
    const blob = await stored(OTHER);
    const pairs = await Array.fromAsync({ length: 14 }, connected);

    const received = pairs.map(async ({ client }) => digestOf(await client.rest()));
    const sent = pairs.map(async ({ ours }, start) => {
      const isSent = await blob.sendTo?.({ start, end: blob.size }, outletOf(ours));
      ours.end();
      return isSent;
    });

    expect(await Promise.all(sent)).toEqual(pairs.map(() => true));
    expect(await Promise.all(received)).toEqual(pairs.map((_, start) => digestOf(OTHER.subarray(start))));
    await blob.close();
  });

  test("ends the connection when its thread dies, and the next transfer gets another thread", async () => {
    const blob = await stored(LARGE);
    const [left, next] = [await connected(), await connected()];
    const whole = { start: 0, end: blob.size };

    const failed = expect(blob.sendTo?.(whole, outletOf(left.ours))).rejects.toThrow("the sending thread has ended");
    await disk.close();
    await failed;
    expect((await left.client.rest()).length).toBeLessThan(LARGE.length);

    const received = next.client.rest();
    expect(await blob.sendTo?.(whole, outletOf(next.ours))).toBe(true);
    next.ours.end();
    expect(digestOf(await received)).toBe(digestOf(LARGE));
    await blob.close();
  });

  test("is left to the caller when its thread cannot start, and the connection is released", async () => {
    const blob = await stored(LARGE);
    const { ours, client } = await connected();
    await disk.close();

    const sending = blob.sendTo?.({ start: 0, end: blob.size }, outletOf(ours));
    await disk.close();

    expect(await sending).toBeUndefined();
    ours.write("by hand", () => ours.destroy());
    expect((await client.rest()).toString()).toBe("by hand");
    await blob.close();
  });

  test("is written intact when the disk frees its spare buffers before and during the upload", async () => {
    await (await stored(LARGE)).close();
    disk.dropSpareBuffers();
    const staging = await disk.stage("between-rests");

    await staging.append(OTHER.subarray(0, 2 * MIB));
    disk.dropSpareBuffers();
    await staging.append(OTHER.subarray(2 * MIB));

    expect(await staging.digest("sha256")).toBe(digestOf(OTHER));
    await staging.discard();
  });

  test("still arrives intact when the disk frees its spare buffers", async () => {
    const blob = await stored(LARGE);
    const [first, second] = [await connected(), await connected()];
    const whole = { start: 0, end: blob.size };
    const received = [first.client.rest(), second.client.rest()];

    const sending = blob.sendTo?.(whole, outletOf(first.ours));
    disk.dropSpareBuffers();
    expect(await sending).toBe(true);
    disk.dropSpareBuffers();
    expect(await blob.sendTo?.(whole, outletOf(second.ours))).toBe(true);

    for (const { ours } of [first, second]) ours.end();
    expect((await Promise.all(received)).map((bytes) => digestOf(bytes))).toEqual([digestOf(LARGE), digestOf(LARGE)]);
    await blob.close();
  });
});

test("a node without node:ffi serves a large blob all the same, whole and in part", async () => {
  const folder = await temporaryFolder();
  const node = await meridian({ environment: { NODE_OPTIONS: "--no-experimental-ffi" } })(folder.path);
  onTestFinished(async () => {
    await node.kill();
    await folder.remove();
  });
  const digest = await node.client.pushBlob("plain", LARGE);

  const whole = await node.client.getBlob("plain", digest);
  const part = await node.client.getBlob("plain", digest, { Range: "bytes=12345-" });

  expect([whole.status, digestOf(whole.body)]).toEqual([200, digest]);
  expect([part.status, digestOf(part.body)]).toEqual([206, digestOf(LARGE.subarray(12_345))]);
});
