/** A backup asks only for what has changed since the previous one, whenever it can rely on that. */
import { once } from "node:events";
import { rm, truncate } from "node:fs/promises";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { reservedPort } from "../../support/reserved-port.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { expectImages, imageOf, pushImage, REPO } from "../storage/images.ts";
import { backup, fileOf, flipBit, restore, scratchPaths, tryBackup } from "./commands.ts";

const KEEP = ["--keep", "1"];
const newFolder = await scratchPaths();

/** Starts a proxy that lists the dumps and patches that pass. `before` runs ahead of the request for each. */
async function watch(node: ConfiguredNode, before?: (kind: string) => Promise<void>) {
  const reads: string[] = [];
  const server = createServer((incoming, outgoing) => {
    const { method, url = "", headers } = incoming;
    const kind = /\/(metadata|patch)\b/.exec(url)?.[1];
    const forward = async (): Promise<void> => {
      if (kind !== undefined) await before?.(kind);
      const forwarded = request(`http://${node.registry}${url}`, { method, headers }, (response) => {
        if (kind !== undefined && response.statusCode === 200) reads.push(kind);
        response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers));
      });
      incoming.pipe(forwarded);
    };
    forward().catch(() => outgoing.destroy());
  });
  const port = await reservedPort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return { ...node, registry: `127.0.0.1:${port}`, reads };
}

async function expectRestored(dir: string, tags: readonly string[]): Promise<void> {
  await using restored = await startConfiguredNode({ data: await restore(dir) });
  await expectImages(restored.client, tags);
  expect(JSON.parse((await restored.client.get(`/v2/${REPO}/tags/list`)).body.toString())).toMatchObject({ tags });
}

function metadataOf(dir: string, { snapshot }: { readonly snapshot: string }): string {
  return join(dir, "snapshots", `${snapshot}.metadata`);
}

test("later backups read only the changes, and each snapshot restores without the earlier ones", async () => {
  const dir = newFolder();
  await using node = await startConfiguredNode({ data: newFolder() });
  const watched = await watch(node);
  for (const tag of ["v1", "v2"]) await pushImage(node.client, tag);
  await backup(watched, dir);
  await backup(watched, dir, ...KEEP);
  await pushImage(node.client, "v3");
  await node.client.delete(`/v2/${REPO}/manifests/${imageOf("v1").digest}`);
  await rm(join(dir, fileOf("v2")));

  expect(await backup(watched, dir, ...KEEP)).toMatchObject({ copiedBlobs: 2, removed: [expect.any(String)] });

  expect(watched.reads).toEqual(["metadata", "patch", "patch"]);
  await expectRestored(dir, ["v2", "v3"]);
});

test.each([
  ["damaged", flipBit],
  ["truncated", async (path: string) => await truncate(path, 100)],
  ["missing", async (path: string) => await rm(path)],
])("everything is read again if the previous metadata is %s", async (_, spoil) => {
  const dir = newFolder();
  await using node = await startConfiguredNode({ data: newFolder() });
  const watched = await watch(node);
  await pushImage(node.client, "v1");
  await spoil(metadataOf(dir, await backup(watched, dir)));

  await backup(watched, dir);

  expect(watched.reads).toEqual(["metadata", "metadata"]);
  await expectRestored(dir, ["v1"]);
});

test("damage to the previous metadata during a run fails that run, and the next one is whole", async () => {
  const dir = newFolder();
  await using node = await startConfiguredNode({ data: newFolder() });
  await pushImage(node.client, "v1");
  const previous = metadataOf(dir, await backup(node, dir));
  const watched = await watch(node, async (kind) => (kind === "patch" ? await flipBit(previous) : undefined));

  expect(await tryBackup(watched, dir, ...KEEP)).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining("damaged"),
  });
  await backup(watched, dir);

  await expectRestored(dir, ["v1"]);
});

test("everything is read again after a restart, and from a restored node", async () => {
  const [dir, data] = [newFolder(), newFolder()];
  await using node = await startConfiguredNode({ data });
  await pushImage(node.client, "v1");
  await backup(node, dir);
  await node.stop();

  for (const folder of [data, await restore(dir)]) {
    await using next = await startConfiguredNode({ data: folder });
    const watched = await watch(next);
    await backup(watched, dir);
    expect(watched.reads).toEqual(["metadata"]);
  }
});
