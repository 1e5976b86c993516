/** Uploads to a node behind a proxy that limits the size of request bodies. */
import { once } from "node:events";
import { createServer, request as forward } from "node:http";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { SyncJson } from "../../../shared/api/sync.ts";
import { type } from "../../support/clients/cli-session.ts";
import { config, content, image, noise } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const KIB = 1024;
const LAYER_TYPE = "application/vnd.oci.image.layer.v1.tar";

type Limit = {
  readonly bytesMax: number;
  readonly chunkBytesMin?: number;
  /** Closes the connection in place of a 413. */
  readonly resets?: true;
};

async function start({ bytesMax, chunkBytesMin, resets }: Limit) {
  const cleanup = new AsyncDisposableStack();
  onTestFinished(async () => await cleanup.disposeAsync());
  const folder = await temporaryFolder();
  cleanup.defer(folder.remove);
  const here = cleanup.use(await startConfiguredNode({ data: join(folder.path, "here") }));
  const there = cleanup.use(await startConfiguredNode({ data: join(folder.path, "there") }));
  const [refused, ranges]: [number[], string[]] = [[], []];
  const proxy = createServer((incoming, response) => {
    const { method, url, headers } = incoming;
    const length = Number(headers["content-length"] ?? 0);
    if (length > bytesMax) {
      refused.push(length);
      if (resets === true) response.destroy();
      else incoming.resume().on("end", () => response.writeHead(413).end());
      return;
    }
    if (method === "PATCH") ranges.push(String(headers["content-range"]));
    const least = chunkBytesMin === undefined ? {} : { "oci-chunk-min-length": chunkBytesMin };
    const sent = forward(`http://${there.registry}${url}`, { method, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, { ...answer.headers, ...least })),
    );
    incoming.pipe(sent.on("error", () => response.destroy()));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  cleanup.defer(() => proxy.close().closeAllConnections());
  const address = proxy.address();
  const host = `127.0.0.1:${typeof address === "object" ? address?.port : expect.unreachable()}`;
  return {
    refused,
    ranges,
    push: async (tag: string, size: number) => {
      const parts = [config(tag), content(noise(size, tag), LAYER_TYPE)] as const;
      const pushed = image({ config: parts[0], layers: [parts[1]] });
      await here.client.pushManifest("app", tag, pushed, parts);
    },
    copy: async (tag: string) => await type(["copy", "-q", `${here.registry}/app:${tag}`, `${host}/app:${tag}`]),
    exportAll: async () => {
      const input = `exports: [{ match: "**", to: "http://${host}" }]`;
      await type(["policy", "apply", "-", "--yes", "--server", here.registry], { input });
      const { out } = await type(["sync", "run", "--format", "json", "--server", here.registry]);
      const { rules }: SyncJson = JSON.parse(out);
      return rules[0];
    },
    metrics: async () => await (await fetch(`http://${there.ops}/metrics`)).text(),
    isThere: async (tag: string) => (await there.client.getManifest("app", tag)).status === 200,
  };
}

test("an export sends chunks after a 413, and the next layer goes in chunks at once", async () => {
  const { push, exportAll, isThere, refused } = await start({ bytesMax: 128 * KIB });
  await push("v1", 300 * KIB);
  expect(await exportAll()).toMatchObject({ state: "current", problems: [] });
  expect(new Set(refused)).toEqual(new Set([300 * KIB, 256 * KIB]));

  refused.length = 0;
  await push("v2", 400 * KIB);
  expect(await exportAll()).toMatchObject({ state: "current", problems: [] });
  expect([await isThere("v1"), await isThere("v2"), refused]).toEqual([true, true, []]);
});

test.for<[string, Limit, number, string[]]>([
  ["after a 413", { bytesMax: 128 * KIB }, 256 * KIB, ["0-131071", "131072-262143"]],
  ["no shorter than asked", { bytesMax: 200_000, chunkBytesMin: 150_000 }, 260_000, ["0-149999", "150000-259999"]],
  ["if the 413 is lost", { bytesMax: 1024 * KIB, resets: true }, 1025 * KIB, ["0-1048575", "1048576-1049599"]],
])("`copy` sends chunks %s", async ([, limit, size, expected]) => {
  const { push, copy, isThere, ranges } = await start(limit);
  await push("v1", size);

  expect(await copy("v1")).toMatchObject({ exitCode: 0 });
  expect([await isThere("v1"), ranges]).toEqual([true, expected]);
});

test.for<Limit>([{ bytesMax: 4 * KIB }, { bytesMax: 128 * KIB, chunkBytesMin: 200 * KIB }])(
  "a limit that no chunk meets is named: %j",
  async (limit) => {
    const { push, copy, exportAll, isThere } = await start(limit);
    await push("v1", 300 * KIB);

    expect(await copy("v1")).toMatchObject({ exitCode: 1, err: expect.stringContaining("raise the limit") });
    expect((await exportAll())?.problems).toMatchObject([{ message: expect.stringContaining("413: raise the limit") }]);
    expect(await isThere("v1")).toBe(false);
  },
);

test.for([128 * KIB, 4 * KIB])("attempts over a limit of %i bytes leave no upload session open", async (bytesMax) => {
  const { push, copy, metrics } = await start({ bytesMax });
  await push("v1", 300 * KIB);
  await copy("v1");

  expect(/^meridian_uploads_in_progress (.*)/m.exec(await metrics())?.[1]).toBe("0");
});
