import { expect, onTestFinished, test } from "vitest";

import { requestWith } from "../../support/fixtures/certificates.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

test(
  "listeners on [::] serve both families, tell their clients apart, and know an IPv4 proxy",
  needs("ipv6"),
  async () => {
    const folder = await temporaryFolder();
    onTestFinished(folder.remove);
    await using node = await startConfiguredNode({
      data: folder.path,
      insecure: true,
      listen: { registry: "[::]:0", peer: "[::]:0", ops: "[::]:0" },
      trustedProxies: ["127.0.0.0/8"],
      limits: { uploadsPerClient: 1 },
    });
    const startUpload = async (host: string, client?: string): Promise<number> => {
      const url = `http://${host}:${node.client.port}/v2/app/blobs/uploads/`;
      return (await requestWith({}, url, { method: "POST", headers: { "x-forwarded-for": client } })).statusCode;
    };

    for (const host of ["127.0.0.1", "[::1]"]) {
      expect((await fetch(`http://${node.ops.replace("[::]", host)}/healthz/serving`)).status).toBe(200);
      expect([await startUpload(host), await startUpload(host)]).toEqual([202, 429]);
    }
    expect([await startUpload("127.0.0.1", "192.0.2.1"), await startUpload("[::1]", "192.0.2.2")]).toEqual([202, 429]);
  },
);
