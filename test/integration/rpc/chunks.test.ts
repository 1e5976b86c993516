import { PassThrough } from "node:stream";
import { describe, expect, test } from "vitest";
import { MalformedMessageError } from "../../../nodes/codec/fields.ts";
import { loadProto } from "../../../nodes/codec/load-proto.ts";
import { CHUNK_MESSAGE_BYTES_MAX, chunkData, chunkHead } from "../../../nodes/rpc/blob-stream/chunk-message.ts";
import { MessageAssembler } from "../../../nodes/rpc/blob-stream/message-assembler.ts";
import { writeMessages } from "../../../nodes/rpc/call/messages.ts";
import { chunkSink } from "../../../nodes/rpc/server/chunk-sink.ts";
import { RPC_BLOB_CHUNK_BYTES } from "../../../shared/limits.ts";
import { framed } from "../../support/clients/raw-grpc.ts";
import { calls, collect, LAYER, NEVER, Rpc } from "../../support/fixtures/rpc-fixture.ts";

const { Read } = loadProto().blobs;
const SIZES = [0, 1, 127, 128, 16_383, 16_384, RPC_BLOB_CHUNK_BYTES];

function numbered(length: number): Buffer {
  return Buffer.from(Array.from({ length }, (_, index) => index % 251));
}

/** Returns the messages that are found when `bytes` arrive in pieces of `pieceBytes`. */
function gathered(bytes: Buffer, pieceBytes: number): readonly Buffer[] {
  const messages = new MessageAssembler(CHUNK_MESSAGE_BYTES_MAX);
  const found: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += pieceBytes) {
    messages.add(bytes.subarray(at, at + pieceBytes));
    while (messages.queuedCount > 0) found.push(Buffer.from(messages.next() ?? []));
  }
  return found;
}

describe("the hand-written encoder of chunks", () => {
  test.each(SIZES)("produces the same bytes as the generated gRPC code: %i of data", (size) => {
    const data = numbered(size);

    expect(Buffer.compare(Buffer.concat([chunkHead(size), data]), Read.responseSerialize({ data }))).toBe(0);
  });

  test("bypasses grpc-js in the pinned version", async () => {
    await using rpc = new Rpc();
    const { address } = await rpc.serve(calls());

    const chunks = await collect(rpc.dial(address).readBlob(LAYER, 0, NEVER));

    expect([chunks, rpc.server.logged]).toEqual([[Uint8Array.of(1, 2), Uint8Array.of(3)], []]);
  });
});

describe("the direct path for chunks", () => {
  test("is not used when the call has no accessible stream", () => {
    expect([{}, { call: undefined }, { call: {} }, { call: { stream: "no" } }].map(chunkSink)).toEqual(
      Array(4).fill(undefined),
    );
  });

  test("writes what gRPC would, and reports when the buffer may be reused", async () => {
    const stream = new PassThrough();
    const sink = chunkSink({ call: { stream } });
    const taken = Promise.withResolvers<undefined>();

    sink?.write(Buffer.from("hi"), () => taken.resolve(undefined));
    await taken.promise;
    stream.end();
    const sent: AsyncIterable<Buffer> = stream;

    expect(sink?.retainsBuffer).toBe(true);
    expect(Buffer.concat(await Array.fromAsync(sent))).toEqual(framed(Buffer.from("0a026869", "hex")));
  });

  test("gets the next chunk only after the last one was written", async () => {
    const events: string[] = [];
    async function* chunks(): AsyncGenerator<number, void> {
      for (const chunk of [1, 2]) {
        events.push(`made ${chunk}`);
        yield chunk;
      }
    }
    const write = (chunk: number, taken: () => void): boolean => {
      setImmediate(() => {
        events.push(`taken ${chunk}`);
        taken();
      });
      return true;
    };

    await writeMessages(chunks(), { write, retainsBuffer: true }, NEVER);

    expect(events).toEqual(["made 1", "taken 1", "made 2", "taken 2"]);
  });
});

describe("the hand-written decoder of chunks", () => {
  test.each(SIZES)("reads what the generated gRPC code wrote: %i of data", (size) => {
    const data = numbered(size);

    expect(Buffer.compare(chunkData(Read.responseSerialize({ data })), data)).toBe(0);
  });

  test.each([
    ["fields of a later version", "10ac0219 0102030405060708 25 01020304 3a03 616263 0a02 6869", "hi"],
    ["the data twice", "0a01 61 0a01 62", "b"],
    ["a number longer than it need be", "0a8200 6869", "hi"],
    ["nothing", "", ""],
  ])("skips what protobuf allows to skip: %s", (_what, hex, data) => {
    const message = Buffer.from(hex.replaceAll(" ", ""), "hex");

    expect(Buffer.from(chunkData(message)).toString()).toBe(data);
    expect(Read.responseDeserialize(message).data.toString()).toBe(data);
  });

  test.each([
    ["ends inside its data", "0a05 6869"],
    ["ends inside a length", "0a80"],
    ["ends inside a fixed field", "19 010203"],
    ["ends inside a number", "10"],
    ["has a number that does not end", `10${"ff".repeat(11)}`],
    ["has a length beyond every message", `0a${"ff".repeat(9)}01`],
    ["has a field without a number", "0201 61"],
    ["has a number in place of its data", "0875"],
    ["has a fixed field in place of its data", "0d 03616263"],
    ["has a group, which nobody uses", "1314"],
    ["has a field of no kind", "17"],
  ])("refuses a message that %s", (_what, hex) => {
    expect(() => chunkData(Buffer.from(hex.replaceAll(" ", ""), "hex"))).toThrow(MalformedMessageError);
  });
});

describe("messages that arrive in pieces", () => {
  const messages = [numbered(10), numbered(0), numbered(70_000), numbered(1), numbered(CHUNK_MESSAGE_BYTES_MAX)];
  const wire = Buffer.concat(messages.map(framed));

  test.each([1, 2, 3, 4, 5, 6, 16_384, 65_536, wire.length])("are reassembled, %i bytes at a time", (pieceBytes) => {
    expect(gathered(wire, pieceBytes).map((message) => message.toString("latin1"))).toEqual(
      messages.map((message) => message.toString("latin1")),
    );
  });

  test("stay valid until the next is requested", () => {
    const gathering = new MessageAssembler(CHUNK_MESSAGE_BYTES_MAX);
    gathering.add(framed(Buffer.alloc(100_000, 1)));
    const first = gathering.next();

    gathering.add(Buffer.concat([framed(Buffer.alloc(100_000, 2)), framed(Buffer.alloc(100_000, 3))]));

    expect(new Set(first)).toEqual(new Set([1]));
    expect([new Set(gathering.next()), new Set(gathering.next())]).toEqual([new Set([2]), new Set([3])]);
  });

  test("reuse the same memory", () => {
    const gathering = new MessageAssembler(CHUNK_MESSAGE_BYTES_MAX);
    const places = new Set<ArrayBufferLike>();

    for (let round = 0; round < 50; round += 1) {
      gathering.add(framed(Buffer.alloc(RPC_BLOB_CHUNK_BYTES, round)));
      const message = gathering.next();
      if (message !== undefined) places.add(message.buffer);
    }

    expect(places.size).toBeLessThanOrEqual(2);
  });

  test("report an incomplete last message", () => {
    const broken = wire.subarray(0, -1);
    const gathering = new MessageAssembler(CHUNK_MESSAGE_BYTES_MAX);
    gathering.add(broken);

    expect([gathering.hasPartialMessage, gathering.queuedCount]).toEqual([true, messages.length - 1]);
  });

  test.each([
    ["is packed", Buffer.from([1, 0, 0, 0, 1, 0])],
    ["is longer than any may be", framedHead(CHUNK_MESSAGE_BYTES_MAX + 1)],
    ["would fill the memory", framedHead(0xff_ff_ff_ff)],
  ])("are refused when one %s", (_what, bytes) => {
    expect(() => gathered(bytes, 5)).toThrow(MalformedMessageError);
  });
});

function framedHead(length: number): Buffer {
  const head = Buffer.alloc(5);
  head.writeUInt32BE(length, 1);
  return head;
}
