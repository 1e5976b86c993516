/** A client that opens more connections than it may. */
import { expect } from "vitest";
import { field, RawConnection, requestHead } from "../../support/clients/raw-http.ts";
import { eventually } from "../../support/eventually.ts";
import { test as base, startSingleNode } from "../registry.ts";

const SHARE = 5;

const test = base.override("registry", { scope: "file" }, async ({ region }, { onCleanup }) => {
  const registry = await startSingleNode(region, { limits: { connections: 100, connectionsPerClient: SHARE } });
  onCleanup(async () => await registry[Symbol.asyncDispose]());
  return registry;
});

test("a connection beyond a client's limit is refused with a reason and closed, and other clients are served (reliability D-01)", async ({
  node,
}) => {
  const held = await Promise.all(Array.from({ length: SHARE }, async () => await RawConnection.open(node.port)));
  await eventually(async () => node.connections.open === SHARE);

  using refused = await RawConnection.open(node.port);
  const reply = await refused.reply();

  expect([reply.status, field(reply, "connection")]).toEqual([429, "close"]);
  expect(reply.body.toString()).toContain("too many connections");
  expect(await refused.isAtEnd()).toBe(true);
  for (const connection of held) {
    await connection.write(requestHead("GET", "/v2/"));
    expect((await connection.reply()).status).toBe(200);
  }
  held[0]?.destroy();
  await eventually(async () => node.connections.open < SHARE);
  using again = await RawConnection.open(node.port);
  await again.write(requestHead("GET", "/v2/"));
  expect((await again.reply()).status).toBe(200);
  for (const connection of held) connection.destroy();
});
