import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { type } from "../../support/clients/cli-session.ts";
import { applyPolicy } from "../../support/fixtures/lazy-policy.ts";
import { startTestNode } from "../../support/test-node.ts";

test("uploads without a length count against a quota, and status, gc status and the API show them", async () => {
  await using node = await startTestNode();
  const host = `${node.client.host}:${node.client.port}`;
  await applyPolicy(host, JSON.stringify({ quotas: [{ match: "app", size: "100KiB" }] }));
  const upload = async (fill: string): Promise<number> => {
    const blob = Buffer.alloc(60 * 1024, fill);
    // A stream is sent with `Transfer-Encoding: chunked`.
    const request = { method: "POST", body: new Blob([blob]).stream(), duplex: "half" } as const;
    return (await fetch(`http://${host}/v2/app/blobs/uploads/?digest=${digestOf(blob)}`, request)).status;
  };

  expect([await upload("a"), await upload("b"), await upload("a")]).toEqual([201, 403, 201]);

  for (const command of [["status"], ["gc", "status"]]) {
    expect((await type([...command, "--server", host])).out).toMatch(/^unfinished uploads on \S+: 1 \(60KiB\)$/m);
  }
  expect(await (await fetch(`http://${host}/api/v1/quotas`)).json()).toMatchObject({
    quotas: [{ usedBytes: 60 * 1024, uploadBytes: 60 * 1024 }],
  });
});
