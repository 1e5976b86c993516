/** Two data directories whose `blobs/` is one volume, as when a network share is mounted on several nodes. */
import { randomUUID } from "node:crypto";
import { mkdir, readdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { pushImage } from "./images.ts";

const root = await temporaryFolder();
afterAll(root.remove);
const newFolder = (): string => join(root.path, randomUUID());

async function dataWith(volume: string): Promise<string> {
  const data = newFolder();
  for (const directory of [data, volume]) await mkdir(directory, { recursive: true });
  await symlink(volume, join(data, "blobs"));
  return data;
}

test("a new node refuses the volume of another, whose layers it would collect, also at its second start", async () => {
  const volume = newFolder();
  await using owner = await startConfiguredNode({ data: await dataWith(volume) });
  await pushImage(owner.client, "v1");
  const files = await readdir(volume, { recursive: true });
  const data = await dataWith(volume);

  for (const names of [{ node: "eu-2" }, { node: "eu-2" }, { cluster: "staging" }]) {
    await expect(startConfiguredNode({ data, ...names })).rejects.toThrow("has the layers of meridian/eu-1");
  }

  expect(await readdir(volume, { recursive: true })).toEqual(files);
});

test("a node keeps its volume when it is renamed, and when the rest of its data directory is replaced", async () => {
  const volume = newFolder();
  const data = await dataWith(volume);
  await (await startConfiguredNode({ data })).stop();
  await (await startConfiguredNode({ data, node: "eu-9" })).stop();

  await using replaced = await startConfiguredNode({ data: await dataWith(volume), node: "eu-9" });

  expect((await replaced.client.get("/v2/")).status).toBe(200);
});
