import { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, test } from "vitest";

import { CoalescingRequest } from "../../../../nodes/http/request/coalescing-request.ts";
import { noise } from "../../../support/fixtures/oci-fixtures.ts";

describe("a body that comes byte by byte", () => {
  test("waits in a few buffers, and is read whole and in order even before its end", () => {
    const request = new CoalescingRequest(new Socket());
    const sent = noise(20_000, "crumbs");

    for (const byte of sent) request.push(Uint8Array.of(byte));
    const parts: Uint8Array[] = [];
    for (let part = request.read(); part instanceof Uint8Array; part = request.read()) parts.push(part);

    expect(parts.length).toBeLessThan(16);
    expect(Buffer.concat(parts).equals(sent)).toBe(true);
  });

  test("wakes its reader only now and then", () => {
    const request = new CoalescingRequest(new Socket());

    const readable = Array.from({ length: 128 }, () => request.push(Uint8Array.of(0)) && request.readableLength);

    expect(readable.slice(-2)).toEqual([0, 128]);
  });

  test("reaches a reader that waits, even if nothing follows", async () => {
    const request = new CoalescingRequest(new Socket());
    const parts = request[Symbol.asyncIterator]();

    for (const word of ["one", "two"]) {
      const waiting = parts.next();
      await nextTurn();
      for (const letter of word) request.push(Buffer.from(letter));

      expect(await waiting).toEqual({ done: false, value: Buffer.from(word) });
    }
  });

  test("ends after its last byte", async () => {
    const request = new CoalescingRequest(new Socket());

    for (const letter of "abc") request.push(Buffer.from(letter));
    request.push(null);

    expect((await request.toArray()).join("")).toBe("abc");
  });

  test("still makes its sender wait when nobody reads it", () => {
    const request = new CoalescingRequest(new Socket());

    const answers = Array.from({ length: 2 * request.readableHighWaterMark }, () => request.push(Uint8Array.of(0)));

    expect(answers).toContain(false);
  });
});

describe("chunks that Node has joined", () => {
  /** Returns the reported number of tiny chunks. Each read has `wireBytes`, and arrives in pushes of these lengths. */
  function reportedAfter(reads: number, wireBytes: number, pushes: readonly number[]): number {
    let [bytesRead, reported] = [0, 0];
    const request = new CoalescingRequest(Object.defineProperty(new Socket(), "bytesRead", { get: () => bytesRead }));
    request.onTinyChunks = (_socket, count) => (reported += count);
    for (let count = 0; count < reads; count += 1) {
      bytesRead += wireBytes;
      for (const length of pushes) request.push(new Uint8Array(length));
    }
    return reported;
  }

  test("are counted by their framing, in every read but the first and the latest", () => {
    // Of 10,000 chunks, one is the push itself, and the payload has earned 79.
    expect([2, 3, 4].map((reads) => reportedAfter(reads, 70_000, [10_000]))).toEqual([0, 9_920, 19_840]);
  });

  test("are not reported if they have 128 bytes, but if they have a few less", () => {
    expect(reportedAfter(3, 500 * (128 + 6), [500 * 128])).toBe(0);
    expect(reportedAfter(3, 500 * (120 + 6), [500 * 120])).toBe(30);
  });

  test("are not suspected in a read that arrives in several large pushes", () => {
    expect(reportedAfter(5, 4 * (16_384 + 8), [16_384, 16_384, 16_384, 16_384])).toBe(0);
  });
});
