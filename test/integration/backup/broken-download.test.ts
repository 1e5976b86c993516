import { once } from "node:events";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { sizeOf } from "../../../nodes/cli/backup/backup-directory.ts";
import { eventually } from "../../support/eventually.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { expectImages, layerOf, pushImage } from "../storage/images.ts";
import { backup, fileOf, restore, scratchPaths } from "./commands.ts";

const PIECE_BYTES = 100_000;
const newFolder = await scratchPaths();

/** Starts a proxy that breaks each download of the layer when one piece is in `dir`. `spoil` may change that piece. */
async function startBreakingProxy(registry: string, dir: string, spoil: (piece: Buffer, download: number) => void) {
  const ranges: (string | undefined)[] = [];
  const server = createServer((incoming, outgoing) => {
    const { method, url = "", headers } = incoming;
    const forwarded = request(`http://${registry}${url}`, { method, headers }, (response) => {
      outgoing.writeHead(response.statusCode ?? 502, response.headers);
      if (!decodeURIComponent(url).endsWith(layerOf("v1").digest)) return void response.pipe(outgoing);
      const download = ranges.push(headers.range);
      const end = Number(/\d+/.exec(headers.range ?? "0")?.[0]) + PIECE_BYTES;
      const sendPiece = async (bytes: Buffer): Promise<void> => {
        spoil(bytes, download);
        if (bytes.length <= PIECE_BYTES) return void outgoing.end(bytes);
        outgoing.write(bytes.subarray(0, PIECE_BYTES));
        await eventually(async () => (await sizeOf(join(dir, `${fileOf("v1")}.new`))) === end);
        outgoing.destroy();
      };
      buffer(response)
        .then(sendPiece)
        .catch(() => outgoing.destroy());
    });
    incoming.pipe(forwarded);
  });
  const port = await reservedPort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return { registry: `127.0.0.1:${port}`, ranges };
}

const RESUMED = [undefined, "bytes=100000-", "bytes=200000-"];

test.each([
  { what: "continues a layer where its download broke", corruptDownload: 0, ranges: RESUMED },
  { what: "starts a layer again if its pieces do not fit", corruptDownload: 1, ranges: [...RESUMED, ...RESUMED] },
])("a backup $what", async ({ corruptDownload, ranges }) => {
  await using node = await startConfiguredNode({ data: newFolder() });
  await pushImage(node.client, "v1");
  const dir = newFolder();
  const proxy = await startBreakingProxy(node.registry, dir, (piece, download) => {
    if (download === corruptDownload) piece.fill(0, 0, 8);
  });

  await backup({ ...node, registry: proxy.registry }, dir);

  expect(proxy.ranges).toEqual(ranges);
  await using restored = await startConfiguredNode({ data: await restore(dir) });
  await expectImages(restored.client, ["v1"]);
});
