import { once } from "node:events";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { afterAll, expect, test } from "vitest";

import { requestWith, TestAuthority } from "../../support/fixtures/certificates.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const folder = await temporaryFolder();
const authority = await TestAuthority.create(folder.path);
const { ca } = authority;
const config = { data: join(folder.path, "data"), ...(await authority.configure("eu-1")) };
afterAll(folder.remove);

test("plain HTTP and a flood of pipelined requests are cut off, and the next client is served", async () => {
  await using node = await startConfiguredNode(config);

  await expect(requestWith({}, `http://${node.registry}/v2/`)).rejects.toThrow();
  const flood = connectTls({ host: "127.0.0.1", port: node.client.port, ca }).on("error", () => undefined);
  flood.resume().write("GET /v2/_catalog HTTP/1.1\r\nHost: a\r\n\r\n".repeat(5_000));

  await expect.poll(() => flood.destroyed).toBe(true);
  expect(await node.metrics()).toMatch(/rejected_total\{reason="tls"\} 1\n.*\{reason="pipeline"\}/);
  expect((await requestWith({ ca }, `https://${node.registry}/v2/`)).statusCode).toBe(200);
});

test("a connection beyond the limit and its queue is closed without a byte of plaintext", async () => {
  await using node = await startConfiguredNode({ ...config, limits: { connectionsPerClient: 1 } });
  const first = connectTls({ host: "127.0.0.1", port: node.client.port, ca });
  await once(first, "secureConnect");
  const waiting = connect(node.client.port, "127.0.0.1");

  expect(await text(connect(node.client.port, "127.0.0.1"))).toBe("");
  waiting.destroy();
  first.destroy();
});
