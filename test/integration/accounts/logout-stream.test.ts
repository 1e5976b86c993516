/** A stream notices a logout when it has its next message to send, which takes up to 15 seconds. */
import { expect, test } from "vitest";
import { EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { startSecuredNode } from "./secured-node.ts";

test("an open stream of events ends without sending what happened after the logout", async () => {
  await using node = await startSecuredNode();
  const token = await node.admin.token();
  const stream = await fetch(`http://${node.registry}/api/v1/events`, {
    headers: { authorization: `Bearer ${token}` },
  });

  await node.client.post("/api/v1/sso/logout", { body: JSON.stringify({ secret: token }) });
  await node.admin.pushManifest("later", "v1", image({}), [EMPTY]);

  expect([stream.status, await stream.text()]).toEqual([200, expect.not.stringContaining("later")]);
});
