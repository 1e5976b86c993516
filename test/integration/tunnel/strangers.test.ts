/** What a caller without a member's certificate can reach through a tunnel. */
import { once } from "node:events";
import { createConnection } from "node:net";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { connect, type TLSSocket } from "node:tls";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { createWebSocketStream, WebSocket } from "ws";
import type { TlsMaterial } from "../../../nodes/ports/tls.ts";
import { eventually } from "../../support/eventually.ts";
import { TestAuthority } from "../../support/fixtures/certificates.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { openRegions, type RegionNode } from "./regions.ts";

const SETTLED = { timeout: 30_000 };
const UNTRUSTED_MAX = 256;
const regions = await openRegions();
const { start, meridian, reached, authority } = regions;
const { ca } = authority;
let eu1: RegionNode;
let eu2: RegionNode;
let eu3: RegionNode;
let us: RegionNode;

async function openTunnel(name: string, via = eu1): Promise<Duplex> {
  const webSocket = new WebSocket(`${via.url}/peer/${name}`, { ca });
  const stream = createWebSocketStream(webSocket).on("error", () => undefined);
  onTestFinished(() => void stream.destroy());
  await once(webSocket, "open");
  return stream;
}

async function startTls(name: string, material: Partial<TlsMaterial>): Promise<TLSSocket> {
  const socket = connect({ ...material, ca, host: "127.0.0.1", socket: await openTunnel(name), ALPNProtocols: ["h2"] });
  await once(socket, "secureConnect");
  return socket;
}

/** Returns whether the other end begins to speak HTTP/2, rather than closing the connection. */
async function isServed(socket: TLSSocket): Promise<boolean> {
  return await new Promise<boolean>((resolve) => {
    socket.on("data", () => resolve(true));
    socket.on("error", () => resolve(false)).on("end", () => resolve(false));
  });
}

/** Sends raw bytes to the registry, and returns all that it answers. */
async function exchange(bytes: string): Promise<string> {
  const socket = connect({ host: "127.0.0.1", port: Number(new URL(eu1.url).port), ca });
  socket.write(bytes);
  return await text(socket);
}

beforeAll(async () => {
  const port = await reservedPort();
  eu1 = await start("eu-1", { peers: { tunnel: true }, regionUrl: `https://127.0.0.1:${port}`, port });
  eu2 = await start("eu-2", { peers: { tunnel: true }, regionUrl: eu1.url, join: [eu1.peer] });
  eu3 = await start("eu-3", { regionUrl: eu1.url, join: [eu1.peer] });
  us = await start("us-1", { peers: { tunnel: true }, join: [eu1.url] });
  await eventually(async () => (await reached(eu1)).length === 3, SETTLED.timeout);
}, 60_000);

afterAll(async () => await regions[Symbol.asyncDispose]());

test.for([
  ["", "eu-1"],
  ["eu-1", "eu-1"],
  ["eu-2", "eu-2"],
] as const)("/peer/%s leads to the TLS handshake of %s, which serves a member", async ([name, node]) => {
  const socket = await startTls(name, await authority.issue("us-9"));

  expect(socket.getPeerCertificate().subject.CN).toBe(node);
  expect(await isServed(socket)).toBe(true);
});

test("a node at its limit of connections does not take a quiet tunnel for an idle connection", async () => {
  await using full = await start("ap-1", { peers: { tunnel: true }, limits: { connections: 2 } });
  const options = { ...(await authority.issue("ap-9")), ca, host: "127.0.0.1", ALPNProtocols: ["h2"] };
  const tunnel = await openTunnel("", full);
  expect(await isServed(connect({ ...options, socket: tunnel }))).toBe(true);
  const unused = connect({ host: "127.0.0.1", port: Number(new URL(full.url).port), ca });
  await once(unused.resume(), "secureConnect");

  expect((await regions.request(`${full.url}/v2/`)).statusCode).toBe(200);

  await expect.poll(() => unused.destroyed).toBe(true);
  expect(tunnel.readableEnded || tunnel.destroyed).toBe(false);
});

test("a caller without a certificate, or with another CA's, is not served", async () => {
  const foreign = await TestAuthority.create(join(regions.folder.path, "foreign"));

  expect(await isServed(await startTls("eu-2", {}))).toBe(false);
  expect(await isServed(await startTls("eu-2", await foreign.issue("us-1")))).toBe(false);
});

test("only the region's members with peers.tunnel can be named", async () => {
  for (const name of ["eu-9", "eu-3", "us-1", eu2.peer, eu2.ops, "eu-2/", "eu-2?x", "%65u-2"]) {
    await expect(openTunnel(name), name).rejects.toThrow("Unexpected server response: 404");
  }
});

test("a node without peers.tunnel accepts none", async () => {
  await expect(openTunnel("", eu3)).rejects.toThrow("Unexpected server response: 404");
});

test("any other request for an upgrade is answered as an ordinary request", async () => {
  const headers = "Host: eu\r\nConnection: Upgrade, close\r\n";

  expect(await exchange(`GET /v2/ HTTP/1.1\r\n${headers}Upgrade: h2c\r\n\r\n`)).toMatch(/^HTTP\/1.1 200/);
  expect(await exchange(`GET /v2/ HTTP/1.1\r\n${headers}Upgrade: websocket\r\n\r\n`)).toMatch(/^HTTP\/1.1 200/);
  expect(await exchange(`GET /peer/ HTTP/1.1\r\n${headers}Upgrade: websocket\r\n\r\n`)).toMatch(/^HTTP\/1.1 400/);
});

test("an upgrade behind an unanswered request is not served", async () => {
  const key = "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
  const upgrade = `GET /peer/ HTTP/1.1\r\nHost: eu\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n${key}\r\n\r\n`;

  expect(await exchange(`GET /v2/_catalog HTTP/1.1\r\nHost: eu\r\n\r\n${upgrade}`)).not.toContain("101 Switching");
});

test("a connection for forwarded requests opens no tunnel", async () => {
  const material = await authority.issue("us-9");
  const socket = connect({
    ...material,
    ca,
    host: "127.0.0.1",
    socket: await openTunnel(""),
    ALPNProtocols: ["http/1.1"],
  });
  const webSocket = new WebSocket("ws://eu/peer/", { createConnection: () => socket });

  await expect(once(webSocket, "open")).rejects.toThrow("socket hang up");
});

test("a message that is larger than any read from a socket closes the tunnel before it is complete", async () => {
  const beginMessage = async (length: number): Promise<WebSocket> => {
    const webSocket = new WebSocket(`${eu1.url}/peer/eu-2`, { ca }).on("error", () => undefined);
    onTestFinished(() => webSocket.terminate());
    await once(webSocket, "open");
    webSocket.send(Buffer.alloc(length), { fin: false });
    return webSocket;
  };
  const [fitting, tooLarge] = [await beginMessage(256 * 1024), await beginMessage(256 * 1024 + 1)];

  await once(tooLarge, "close");

  expect(fitting.readyState).toBe(WebSocket.OPEN);
});

test("idle connections make room for a member, and do not displace one", async () => {
  const member = await authority.issue("us-9");
  const before = await startTls("eu-2", member);
  expect(await isServed(before)).toBe(true);
  const oldest = (await openTunnel("eu-2")).resume();

  // Tunnels end in such connections. Hundreds of tunnels could take longer to open than the handshake's timeout.
  for (let count = 0; count < UNTRUSTED_MAX; count += 1) {
    const idle = createConnection(Number(eu2.peer.split(":")[1]), "127.0.0.1").on("error", () => undefined);
    onTestFinished(() => void idle.destroy());
  }

  await expect.poll(eu2.metrics, SETTLED).toMatch(/^meridian_peer_connections_refused_total [1-9]/m);
  await expect.poll(() => oldest.readableEnded, SETTLED).toBe(true);
  expect(before.destroyed).toBe(false);
  expect(await isServed(await startTls("eu-2", member))).toBe(true);
}, 60_000);

test("an evicted node is no target, and gets nothing through a tunnel", async () => {
  await Promise.all([eu2.stop(), us.stop()]);
  await expect(openTunnel("eu-2")).rejects.toThrow("Unexpected server response: 502");
  await expect.poll(async () => await reached(eu1), SETTLED).toEqual(["eu-3"]);
  for (const node of ["eu-2", "us-1"]) {
    expect(await meridian("members", "evict", node, "--server", eu1.url)).toMatchObject({
      exitCode: 0,
    });
  }
  expect((await meridian("push", "sample:hello", `${eu1.registry}/secret:v1`)).exitCode).toBe(0);

  await expect(openTunnel("eu-2")).rejects.toThrow("Unexpected server response: 404");
  us = await start("us-1", { peers: { tunnel: true }, join: [eu1.url], port: Number(new URL(us.url).port) });
  await expect.poll(async () => (await meridian("status", "--server", us.url)).out, SETTLED).toContain("was evicted");
  expect((await regions.request(`${us.url}/v2/secret/manifests/v1`)).statusCode).not.toBe(200);
}, 90_000);
