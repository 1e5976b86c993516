/** Opens tunnels through a proxy that ignores or refuses some of them. */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import { Agent } from "node:https";
import type { Duplex } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { WebSocketServer } from "ws";
import { TunnelClient } from "../../../nodes/rpc/tunnel/tunnel-client.ts";
import { parseNodeId } from "../../../shared/cluster/identity.ts";
import { VERSION } from "../../../shared/version.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { openRegions } from "./regions.ts";

const NEVER = new AbortController().signal;

/** `treat` gets the number of each attempt, from 0 on. */
async function startProxy(treat: (attempt: number) => "ignore" | "refuse" | "accept") {
  const requests: IncomingMessage[] = [];
  const open = new Set<Duplex>();
  const webSockets = new WebSocketServer({ noServer: true });
  const server = createServer().on("upgrade", (request, socket, head) => {
    const treatment = treat(requests.push(request) - 1);
    const close = (): void => void socket.destroy();
    open.add(
      socket
        .on("error", close)
        .on("end", close)
        .on("close", () => open.delete(socket)),
    );
    if (treatment === "accept") webSockets.handleUpgrade(request, socket, head, (webSocket) => webSocket.send("hello"));
    else if (treatment === "refuse") socket.resume().end("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
    else socket.resume();
  });
  const port = await reservedPort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
    for (const socket of open) socket.destroy();
  });
  return { url: `http://127.0.0.1:${port}`, requests, open };
}

function newClient(): TunnelClient {
  return new TunnelClient({
    node: parseNodeId("us-1"),
    httpsAgent: () => new Agent(),
    lookup: {},
    telemetry: { log: () => undefined },
  });
}

test("a tunnel opens although its first attempts get no answer, and those are closed", async () => {
  const proxy = await startProxy((attempt) => (attempt < 3 ? "ignore" : "accept"));

  const stream = await newClient().open(proxy.url, undefined, NEVER);

  expect(String(await once(stream, "data"))).toBe("hello");
  await expect.poll(() => proxy.open.size, { timeout: 10_000 }).toBe(1);
  expect(new Set(proxy.requests.map(({ headers }) => headers["user-agent"]))).toEqual(new Set([`meridian/${VERSION}`]));
});

test("an aborted tunnel leaves none of its attempts open", async () => {
  const deadline = new AbortController();
  const proxy = await startProxy((attempt) => {
    if (attempt === 2) deadline.abort();
    return "ignore";
  });

  await expect(newClient().open(proxy.url, undefined, deadline.signal)).rejects.toThrow("aborted");

  await expect.poll(() => proxy.open.size, { timeout: 10_000 }).toBe(0);
});

test("a refusal is an alert until a tunnel to that region opens", async () => {
  let isRefusing = true;
  const proxy = await startProxy(() => (isRefusing ? "refuse" : "accept"));
  const client = newClient();

  await expect(client.open(proxy.url, undefined, NEVER)).rejects.toThrow("403");
  expect(client.alerts().map(({ kind }) => kind)).toEqual(["tunnel-failing"]);

  isRefusing = false;
  await client.open(proxy.url, undefined, NEVER);
  expect(client.alerts()).toEqual([]);
});

test("status names a refused upgrade", async () => {
  await using regions = await openRegions();
  const proxy = await startProxy(() => "refuse");
  const us = await regions.start("us-1", { peers: { tunnel: true }, join: [proxy.url] });

  await expect
    .poll(async () => (await regions.meridian("status", "--server", us.url)).out, { timeout: 30_000 })
    .toContain(`us-1 cannot open a tunnel to ${proxy.url}: Unexpected server response: 403; the node must be running`);
});
