import { expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { eventually } from "../../support/eventually.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

async function statusAt(node: TestNode): Promise<string> {
  return (await type(["status", "--server", `http://127.0.0.1:${node.port}`])).out;
}

test("status on both sides names a member that can dial but cannot be dialled, and points to --follow", async () => {
  const closed = `127.0.0.1:${await reservedPort()}`;
  await using hub = await startTestNode();
  await using shop = await hub.startPeer("shop", closed);

  await eventually(async () => (await statusAt(hub)).includes("cannot be dialled"));

  for (const text of [await statusAt(hub), await statusAt(shop)]) {
    expect(text).toContain(`! shop-1 can dial eu-1, but cannot be dialled at ${closed}: `);
    expect(text).toContain("meridian serve --follow URL");
  }
});
