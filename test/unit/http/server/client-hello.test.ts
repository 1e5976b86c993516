/** A node that invites others reads each ClientHello before it chooses a certificate. */
import { once } from "node:events";
import { connect } from "node:net";
import { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { expect, test } from "vitest";
import { SELF_SIGNED } from "../../../support/fixtures/tls-server.ts";
import { connectTo } from "../../../support/transport.ts";
import { listen } from "../listening-node.ts";

const INVITING = { tls: SELF_SIGNED, joinTls: SELF_SIGNED };
const HANDSHAKE_RECORD = 22;
/** After a read of this size, Node reads again at once, and so sees the disconnect in the same iteration. */
const READ_BYTES = 64 * 1024;

/** Like that of Go's client for an IP address: it has no server name, and asks for OCSP. */
async function clientHello() {
  const { promise, resolve } = Promise.withResolvers<Buffer>();
  const options = { requestOCSP: true, socket: new Duplex({ read: () => undefined, write: resolve }) };
  const client = connectTls(options);
  return await promise.finally(() => client.destroy());
}

async function dial(port: number) {
  const socket = connect({ host: "127.0.0.1", port, noDelay: true }).on("error", () => undefined);
  await once(socket, "connect");
  return socket;
}

test("a client that disconnects right after its ClientHello harms nobody", async () => {
  await using node = await listen(INVITING);
  const hello = Buffer.concat([await clientHello()], READ_BYTES);

  for (let count = 0; count < 10; count += 1) {
    const socket = await dial(node.port);
    socket.write(hello);
    socket.destroy();
  }

  expect((await node.client.get("/v2/")).status).toBe(200);
  expect(node.telemetry.logs.filter(({ level }) => level === "error")).toEqual([]);
});

test("a ClientHello that arrives in pieces is answered", async () => {
  await using node = await listen(INVITING);
  const [hello, socket] = [await clientHello(), await dial(node.port)];

  for (const piece of [hello.subarray(0, 3), hello.subarray(3, 100)]) {
    socket.write(piece);
    // By the end of another client's handshake, the node has read the piece.
    (await connectTo(node.port)).socket.destroy();
  }
  socket.write(hello.subarray(100));
  await once(socket, "readable");

  expect(socket.read(1)).toEqual(Buffer.of(HANDSHAKE_RECORD));
  socket.destroy();
});

test("a ClientHello that never ends times out", async () => {
  await using node = await listen({ ...INVITING, headersTimeoutMs: 200 });
  const socket = await dial(node.port);

  socket.write((await clientHello()).subarray(0, 100));

  expect(await text(socket)).toBe("");
  await expect.poll(() => node.telemetry.read("meridian_http_rejected_total", { reason: "tls" })).toBe(1);
});
