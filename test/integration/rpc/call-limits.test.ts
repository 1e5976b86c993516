/** Callers of the peer listener that try to fill its memory with requests. */
import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from "node:http2";
import { gzipSync } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import { loadProto } from "../../../nodes/codec/load-proto.ts";
import { ByteWriter } from "../../../shared/encoding/bytes.ts";
import { RPC_MESSAGE_BYTES_MAX, RPC_REQUESTS_BYTES_MAX } from "../../../shared/limits.ts";
import { framed, GREETED, rawCall } from "../../support/clients/raw-grpc.ts";
import { calls, collect, NEVER, PUBLISHED, Rpc } from "../../support/fixtures/rpc-fixture.ts";

const MIB = 2 ** 20;
const UNIMPLEMENTED = 12;
const REPORT = "/meridian.v1.Control/Report";
const REPLICATE = "/meridian.v1.Metadata/Replicate";

const proto = loadProto();

/** A field of `size` bytes that no message has. */
function padding(size: number): Buffer {
  const head = new ByteWriter();
  head.writeVarint((15 << 3) | 2);
  head.writeVarint(size);
  return Buffer.concat([head.finish(), Buffer.alloc(size)]);
}

function paddedAck(size: number): Buffer {
  const ack = proto.metadata.Replicate.requestSerialize({ ack: { held: Buffer.of(0) } });
  return framed(Buffer.concat([ack, padding(size)]));
}

const LARGEST = framed(padding(RPC_MESSAGE_BYTES_MAX - 5));
const FITTING = RPC_REQUESTS_BYTES_MAX / RPC_MESSAGE_BYTES_MAX;

const READING = calls({
  replicate: async function* replicate(acks) {
    await collect(acks);
    yield* PUBLISHED;
  },
});

function sessionWith(address: string): ClientHttp2Session {
  const session = connect(`http://${address}`);
  onTestFinished(() => session.destroy());
  return session;
}

/** Begins a call, and resolves when `body` has been sent. The call is not finished. */
async function begun(session: ClientHttp2Session, path: string, body: Buffer): Promise<ClientHttp2Stream> {
  const stream = session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc", ...GREETED });
  stream.on("error", () => undefined).resume();
  await send(stream, body);
  return stream;
}

async function send(stream: ClientHttp2Stream, bytes: Buffer): Promise<void> {
  await new Promise((resolve) => {
    stream.write(bytes, resolve);
  });
}

/** Finishes the call. Resolves to `undefined` when it ends without a status. */
async function statusOf(stream: ClientHttp2Stream): Promise<unknown> {
  if (stream.closed) return undefined;
  return await new Promise((resolve) => {
    stream.once("trailers", (trailers) => resolve(trailers["grpc-status"]));
    stream.once("close", () => resolve(undefined)).end();
  });
}

test.each([
  ["a request that lacks its last byte", REPORT, LARGEST.subarray(0, -1)],
  ["a whole request", REPORT, LARGEST],
  ["a frame that lacks its last byte", REPLICATE, LARGEST.subarray(0, -1)],
  ["a whole frame", REPLICATE, paddedAck(RPC_MESSAGE_BYTES_MAX - 64)],
])("calls that stall after %s are reset beyond a shared limit, and peers are served", async (_what, path, body) => {
  await using rpc = new Rpc();
  const { address } = await rpc.serve(READING);
  const streams: ClientHttp2Stream[] = [];

  for (let count = 0; count < 2 * FITTING; count += 1) streams.push(await begun(sessionWith(address), path, body));

  const reset = () => streams.filter(({ rstCode }) => rstCode === constants.NGHTTP2_ENHANCE_YOUR_CALM).length;
  await expect.poll(reset).toBeGreaterThanOrEqual(FITTING);
  expect((await rpc.dial(address).report(NEVER)).tags).toBe(3);
});

test("a peer's request is larger than all that stall, and is served", async () => {
  await using rpc = new Rpc();
  const { address } = await rpc.serve(READING);
  const session = sessionWith(address);
  const stalled = framed(padding(2 * MIB)).subarray(0, -1);
  for (let count = 0; count < RPC_REQUESTS_BYTES_MAX / (2 * MIB); count += 1) await begun(session, REPORT, stalled);

  expect(await statusOf(await begun(sessionWith(address), REPORT, LARGEST))).toBe("0");
});

test("a long call with a small request outlasts them", async () => {
  await using rpc = new Rpc();
  const { address } = await rpc.serve(READING);
  const subscriber = await begun(sessionWith(address), REPLICATE, paddedAck(0));

  for (let count = 0; count < 2 * FITTING; count += 1) await begun(sessionWith(address), REPORT, LARGEST);

  expect(await statusOf(subscriber)).toBe("0");
});

test("a subscriber may send more than that limit, a frame at a time", async () => {
  await using rpc = new Rpc();
  const { address } = await rpc.serve(READING);
  const frame = paddedAck(MIB);
  const stream = await begun(sessionWith(address), REPLICATE, frame);

  for (let bytes = 0; bytes < 2 * RPC_REQUESTS_BYTES_MAX; bytes += frame.length) await send(stream, frame);

  expect(await statusOf(stream)).toBe("0");
});

test("a compressed request is refused before it is unpacked", async () => {
  await using rpc = new Rpc();
  const { address } = await rpc.serve(calls());
  const body = framed(gzipSync(LARGEST.subarray(5)));
  body.writeUInt8(1, 0);

  const answer = await rawCall({ address, path: REPORT, headers: { ...GREETED, "grpc-encoding": "gzip" }, body });

  expect([answer.status, answer.message]).toEqual([UNIMPLEMENTED, "this server takes no compressed requests"]);
});
