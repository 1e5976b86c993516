import { once } from "node:events";
import { createServer, type Http2Server, type ServerHttp2Stream } from "node:http2";
import { expect, test } from "vitest";
import { chunkHead } from "../../../nodes/rpc/blob-stream/chunk-message.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { framed } from "../../support/clients/raw-grpc.ts";
import { collect, failureOf, LAYER, NEVER, Rpc } from "../../support/fixtures/rpc-fixture.ts";

/** A peer that speaks HTTP/2 and answers every call as `answer` does. */
class WrittenPeer implements AsyncDisposable {
  readonly #server: Http2Server = createServer();
  readonly #streams: ServerHttp2Stream[] = [];

  constructor(answer: (stream: ServerHttp2Stream) => void) {
    this.#server.on("stream", (stream: ServerHttp2Stream) => {
      this.#streams.push(stream);
      stream.on("error", () => undefined);
      answer(stream);
    });
  }

  async listen(): Promise<string> {
    this.#server.listen(0, "127.0.0.1");
    await once(this.#server, "listening");
    const address = this.#server.address();
    if (address === null || typeof address === "string") throw new Error("a TCP listener has a port");
    return `127.0.0.1:${address.port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { session } of this.#streams) session?.destroy();
    this.#server.close();
    await once(this.#server, "close");
  }
}

function ends(body: Buffer, trailers: Record<string, string>): (stream: ServerHttp2Stream) => void {
  return (stream) => {
    stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.once("wantTrailers", () => stream.sendTrailers(trailers));
    stream.end(body);
  };
}

const GOOD = framed(Buffer.from("0a026869", "hex"));

test.each([
  ["a message that is packed", ends(Buffer.from([1, 0, 0, 0, 1, 0]), { "grpc-status": "0" }), "failed"],
  ["a message longer than any may be", ends(Buffer.from([0, 9, 9, 9, 9]), { "grpc-status": "0" }), "failed"],
  ["the half of a message", ends(GOOD.subarray(0, -1), { "grpc-status": "0" }), "failed"],
  ["a message that is no chunk", ends(framed(Buffer.from("0a096869", "hex")), { "grpc-status": "0" }), "failed"],
  ["no status", ends(GOOD, {}), "unreachable"],
  ["a status that there is not", ends(GOOD, { "grpc-status": "99" }), "failed"],
  ["a status of words that do not decode", ends(GOOD, { "grpc-status": "5", "grpc-message": "%zz" }), "refused"],
  [
    "a page for people",
    (stream: ServerHttp2Stream): void => {
      stream.respond({ ":status": 502, "content-type": "text/html" });
      stream.end("<html>");
    },
    "failed",
  ],
  [
    "a reset",
    (stream: ServerHttp2Stream): void => {
      stream.respond({ ":status": 200 });
      stream.close(2);
    },
    "unreachable",
  ],
  ["a broken connection", (stream: ServerHttp2Stream): void => stream.session?.destroy(), "unreachable"],
])("a peer that answers a read with %s causes an error for the reader", async (_what, answer, kind) => {
  await using peer = new WrittenPeer(answer);
  await using rpc = new Rpc();
  const link = rpc.dial(await peer.listen());

  const failure = await failureOf(collect(link.readBlob(LAYER, 0, NEVER)));

  expect(failure.kind).toBe(kind);
});

test("an answer without a message is an error", async () => {
  await using peer = new WrittenPeer(ends(Buffer.alloc(0), { "grpc-status": "0" }));
  await using rpc = new Rpc();
  const link = rpc.dial(await peer.listen());

  const { kind, message } = await failureOf(link.keep([LAYER], NEVER));

  expect([kind, message]).toEqual(["failed", "the peer's answer is malformed"]);
});

test("messages before a malformed one are still delivered", async () => {
  await using peer = new WrittenPeer(ends(Buffer.concat([GOOD, Buffer.from([1, 0, 0, 0, 0])]), { "grpc-status": "0" }));
  await using rpc = new Rpc();
  const link = rpc.dial(await peer.listen());
  const reading = link.readBlob(LAYER, 0, NEVER)[Symbol.asyncIterator]();

  const first = await reading.next();

  expect(Buffer.from(first.value ?? []).toString()).toBe("hi");
  expect((await failureOf(reading.next())).kind).toBe("failed");
});

test("a read that waits loses nothing while another on its connection goes on", async () => {
  const chunks = Array.from({ length: 200 }, (_, index) => Buffer.alloc(5_000, index));
  const body = Buffer.concat(chunks.map((chunk) => framed(Buffer.concat([chunkHead(chunk.length), chunk]))));
  const streams: ServerHttp2Stream[] = [];
  // Both are answered at once, so that their pieces arrive in the same memory.
  await using peer = new WrittenPeer((stream) => {
    streams.push(stream);
    if (streams.length === 2) for (const one of streams) ends(body, { "grpc-status": "0" })(one);
  });
  await using rpc = new Rpc();
  const link = rpc.dial(await peer.listen());
  const read = async (after?: Promise<unknown>): Promise<string> => {
    const copies: Buffer[] = [];
    for await (const chunk of link.readBlob(LAYER, 0, NEVER)) {
      copies.push(Buffer.from(chunk));
      await after;
    }
    return digestOf(Buffer.concat(copies));
  };

  const overtaken = Promise.withResolvers<undefined>();
  const digests = await Promise.all([read(overtaken.promise), read().finally(() => overtaken.resolve(undefined))]);

  expect(digests).toEqual(Array(2).fill(digestOf(Buffer.concat(chunks))));
});

test("a malformed answer is logged", async () => {
  await using peer = new WrittenPeer(ends(Buffer.from([1, 0, 0, 0, 1, 0]), { "grpc-status": "0" }));
  await using rpc = new Rpc();
  const link = rpc.dial(await peer.listen());

  await failureOf(collect(link.readBlob(LAYER, 0, NEVER)));

  expect([rpc.client.logged, rpc.client.counts]).toEqual([
    ["a peer's answer is malformed"],
    { "Blobs/Read client INTERNAL": 1 },
  ]);
});
