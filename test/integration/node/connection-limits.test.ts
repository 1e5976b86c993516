/** What a client gets from a node that has as many connections as it may. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { connect as connectTls } from "node:tls";
import { describe, expect, test } from "vitest";

import { requestHead } from "../../support/clients/raw-http.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { digestOf, noise } from "../../support/fixtures/oci-fixtures.ts";
import { CERTIFICATE } from "../../support/fixtures/tls-server.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { configureTls } from "../../support/transport.ts";

const PING = requestHead("GET", "/v2/");
const LAYER = noise(1024 * 1024, "sent while it waits");
const UPLOAD = requestHead("POST", `/v2/app/blobs/uploads/?digest=${digestOf(LAYER)}`, [
  `Content-Length: ${LAYER.length}`,
]);

/** Returns the status of the next response, or "closed". */
async function statusOf(socket: Socket): Promise<string> {
  if (socket.destroyed) return "closed";
  return await new Promise((resolve) => {
    socket.once("data", (head) => resolve(String(head).split(" ")[1] ?? "")).once("close", () => resolve("closed"));
  });
}

async function ping(socket: Socket): Promise<string> {
  socket.write(PING);
  return await statusOf(socket);
}

/** Without `threads`, the node has no TLS. */
async function startNode(threads: number | undefined, keys: object) {
  const stack = new AsyncDisposableStack();
  const folder = stack.adopt(await temporaryFolder(), async ({ remove }) => await remove());
  const tls = threads === undefined ? {} : await configureTls(folder.path, threads);
  const advice: unknown[] = [];
  const config = { data: join(folder.path, "data"), ...tls, ...keys };
  const node = stack.use(
    await startConfiguredNode(config, (_level, event, fields) => {
      if (event === "clients are refused at a limit" && typeof fields === "object") advice.push(fields["advice"]);
    }),
  );
  const dial = (client: number): Socket => {
    const address = { host: "127.0.0.1", port: node.client.port, localAddress: `127.0.0.${client}` };
    const socket = threads === undefined ? connect(address) : connectTls({ ...address, ca: CERTIFICATE });
    return stack.adopt(socket.on("error", () => undefined).resume(), () => void socket.destroy());
  };
  const dialIdle = async (client: number): Promise<Socket> => {
    const socket = dial(client);
    expect(await ping(socket)).toBe("200");
    return socket;
  };
  /** Its upload lacks the last byte. */
  const dialBusy = async (client: number): Promise<Socket> => {
    const socket = await dialIdle(client);
    socket.write(UPLOAD);
    socket.write(LAYER.subarray(0, -1));
    return socket;
  };
  return Object.assign(stack, { node, advice, dial, dialIdle, dialBusy });
}

describe.concurrent.for([
  { transport: "plain HTTP", threads: undefined },
  { transport: "TLS on the main thread", threads: 0 },
  { transport: "a TLS thread", threads: 1 },
])("with $transport", needs("linux"), ({ threads }) => {
  test("a new connection waits until an idle one is closed, while a proxy's and a busy one stay", async () => {
    await using node = await startNode(threads, { limits: { connections: 3 }, trustedProxies: ["127.0.0.2"] });
    const [proxy, busy, idle] = [await node.dialIdle(2), await node.dialBusy(3), await node.dialIdle(4)];

    const late = node.dial(5);
    late.write(UPLOAD);
    late.write(LAYER);

    expect(await statusOf(late)).toBe("201");
    busy.write(LAYER.subarray(-1));
    expect([await statusOf(busy), await ping(proxy), await ping(idle)]).toEqual(["201", "200", "closed"]);
    expect(node.advice).toEqual([]);
  });

  test("a client at its own limit loses its own idle connection, and nobody else's", async () => {
    await using node = await startNode(threads, { limits: { connectionsPerClient: 1 } });
    const [other, own] = [await node.dialIdle(2), await node.dialIdle(3)];

    await node.dialIdle(3);

    expect([await ping(other), await ping(own)]).toEqual(["200", "closed"]);
  });

  test("a connection that never sends a request makes room too", async () => {
    await using node = await startNode(threads, { limits: { connections: 1 } });
    const silent = node.dial(2);
    await once(silent, threads === undefined ? "connect" : "secureConnect");

    expect([await ping(node.dial(3)), await ping(silent)]).toEqual(["200", "closed"]);
  });
});

test.concurrent.for([
  { limit: "connections", advice: "raise limits.connections" },
  { limit: "connectionsPerClient", advice: "raise limits.connectionsPerClient, or add a proxy to trustedProxies" },
])("the log, the status and a metric name limits.$limit when it refuses clients", needs("linux"), async (expected) => {
  await using limited = await startNode(undefined, { limits: { [expected.limit]: 1 } });
  const busy = await limited.dialBusy(2);

  // The first waits, and the others find the queue full.
  const [waiting] = [limited.dial(2), await once(limited.dial(2), "close"), await once(limited.dial(2), "close")];
  busy.destroy();

  expect(await ping(waiting)).toBe("200");
  waiting.destroy();
  expect(limited.advice).toEqual([expected.advice]);
  const { node } = limited;
  expect(await node.metrics()).toContain(`meridian_http_limit_refusals_total{limit="limits.${expected.limit}"} 2\n`);
  expect(jsonOf(await node.client.get("/api/v1/cluster"))).toMatchObject({
    members: [{ alerts: [{ kind: "clients-refused", advice: expected.advice }] }],
  });
});
