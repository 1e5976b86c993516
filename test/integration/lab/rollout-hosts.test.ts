/** The hosts of a rollout decide whether a registry has failed, so they are checked against one with known faults. */
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { createServer } from "node:https";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { config, digestOf, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { SELF_SIGNED } from "../../support/fixtures/tls-server.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { buildHosts, type RolloutOutcome, runGoTool, runHosts } from "../../support/rollout/hosts.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

/** With an empty cache, Go first compiles its standard library. */
const COMPILE_MS_MAX = 600_000;
const LAYER_BYTES = 4 * 1024 * 1024;

type SendLayer = (response: ServerResponse, bytes: Uint8Array) => void;

describe("the hosts of a rollout", needs("linux", "go"), () => {
  const cleanUp = new AsyncDisposableStack();
  let program = "";
  beforeAll(async () => {
    const { path, remove } = await temporaryFolder();
    cleanUp.defer(remove);
    program = await buildHosts(path);
  }, COMPILE_MS_MAX);
  afterAll(async () => await cleanUp.disposeAsync());

  /** Three hosts pull two layers each. The first checks digests, and the others count encrypted bytes. */
  async function pullFrom(sendLayer: SendLayer): Promise<RolloutOutcome> {
    const parts = { config: config("app"), layers: [layer("one", LAYER_BYTES), layer("two", LAYER_BYTES)] };
    const manifest = image(parts).bytes;
    await using server = createServer(SELF_SIGNED.current(), ({ url = "" }, response) => {
      const asked = parts.layers.find(({ bytes }) => url.endsWith(digestOf(bytes)));
      if (asked !== undefined) sendLayer(response, asked.bytes);
      else if (url.includes("/blobs/")) response.end(parts.config.bytes);
      else response.setHeader("Docker-Content-Digest", digestOf(manifest)).end(manifest);
    });
    const port = await reservedPort();
    await once(server.listen(port, "127.0.0.1"), "listening");
    const registry = `127.0.0.1:${port}`;
    return await runHosts(program, { registry, repository: "app", tag: "v1", hosts: 3, spreadSeconds: 0 });
  }

  test("pass gofmt and go vet", { timeout: COMPILE_MS_MAX }, async () => {
    expect([await runGoTool("gofmt", "-d"), await runGoTool("go", "vet")]).toEqual(["", ""]);
  });

  test("count the bytes of all layers", async () => {
    const { failedRequests, layerBytes, pullSeconds } = await pullFrom((response, bytes) => response.end(bytes));

    expect([failedRequests, layerBytes, pullSeconds.length]).toEqual([{}, 6 * LAYER_BYTES, 3]);
  });

  test.each<[string, number, SendLayer]>([
    ["status 503", 3, (response) => response.writeHead(503).end()],
    ["wrong bytes", 1, (response, bytes) => response.end(bytes.toReversed())],
    [
      "unexpected EOF",
      3,
      (response, bytes) =>
        response.writeHead(200, { "Content-Length": bytes.length, Connection: "close" }).end(bytes.subarray(0, -2_048)),
    ],
  ])("count every request that ends in %s", async (cause, hosts, sendLayer) => {
    const { failedHosts, failedRequests } = await pullFrom(sendLayer);

    expect([failedHosts, failedRequests]).toEqual([hosts, { [`layer: ${cause}`]: 2 * hosts }]);
  });
});
