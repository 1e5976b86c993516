import { once } from "node:events";
import { connect } from "node:net";
import { expect, onTestFinished, test } from "vitest";

import { field, RawConnection, requestHead } from "../../support/clients/raw-http.ts";
import { requestWith } from "../../support/fixtures/certificates.ts";
import { CERTIFICATE } from "../../support/fixtures/tls-server.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { configureTls, TLS_THREADS } from "../../support/transport.ts";

async function startNode(trustedProxies: readonly string[], limits: object): Promise<ConfiguredNode> {
  const folder = await temporaryFolder();
  onTestFinished(folder.remove);
  return await startConfiguredNode({ data: folder.path, trustedProxies, limits, ...(await configureTls(folder.path)) });
}

async function startUploadFor({ registry }: ConfiguredNode, hops: string): Promise<number> {
  const headers = { "x-forwarded-for": hops };
  const url = `${TLS_THREADS === undefined ? "http" : "https"}://${registry}/v2/app/blobs/uploads/`;
  return (await requestWith({ ca: CERTIFICATE }, url, { method: "POST", headers })).statusCode;
}

test("behind trusted proxies each client has its own limits, and cannot choose its address", async () => {
  await using node = await startNode(["127.0.0.1", "10.0.0.0/8"], { uploadsPerClient: 1, connectionsPerClient: 1 });
  const idle = connect(node.client.port, "127.0.0.1");
  await once(idle, "connect");

  expect(await startUploadFor(node, "192.0.2.1")).toBe(202);
  expect(await startUploadFor(node, "2001:db8::1")).toBe(202);
  expect(await startUploadFor(node, "192.0.2.1:4711, 10.1.1.1")).toBe(429);
  expect(await startUploadFor(node, "192.0.2.99, 192.0.2.1")).toBe(429);
  idle.destroy();
});

test("X-Forwarded-For of anybody else is ignored", async () => {
  await using node = await startNode(["10.0.0.0/8"], { uploadsPerClient: 1 });

  expect([await startUploadFor(node, "192.0.2.1"), await startUploadFor(node, "192.0.2.2")]).toEqual([202, 429]);
});

test.for([
  { trustedProxies: [], seconds: 75 },
  { trustedProxies: ["127.0.0.1"], seconds: 620 },
])(
  "with the proxies $trustedProxies, an idle connection is kept for $seconds s",
  async ({ trustedProxies, seconds }) => {
    await using node = await startNode(trustedProxies, {});
    using connection = await RawConnection.open(node.client.port, TLS_THREADS === undefined ? undefined : CERTIFICATE);
    await connection.write(requestHead("GET", "/v2/"));

    expect(field(await connection.reply(), "keep-alive")).toBe(`timeout=${seconds}`);
  },
);
