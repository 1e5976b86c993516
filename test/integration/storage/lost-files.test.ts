/** A lone node whose files are removed or changed behind its back. */
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test as base, expect } from "vitest";
import { relativeBlobPath } from "../../../nodes/platform/blobs/blob-directories.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { type } from "../../support/clients/cli-session.ts";
import { refusalOf } from "../../support/clients/registry-client.ts";
import { EMPTY, image, layer, noise } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const BASE = layer("base", 100_000);

const test = base.extend("node", async ({ task: _task }, { onCleanup }) => {
  const { path, remove } = await temporaryFolder();
  const { client, registry, stop } = await startConfiguredNode({ data: path });
  onCleanup(async () => await stop().then(remove));
  await client.pushManifest("app", "v1", image({ layers: [BASE] }), [EMPTY, BASE]);
  const verify = async (...flags: readonly string[]) =>
    await type(["verify", "--server", `http://${registry}`, ...flags]);
  return { client, verify, file: join(path, relativeBlobPath(parseDigest(BASE.digest))) };
});

test("a push that relies on a vanished layer is refused, and the next attempt brings it back", async ({ node }) => {
  const next = image({ layers: [BASE, EMPTY] });
  await rm(node.file);

  const refused = await node.client.putManifest("app", "v2", next);

  expect(refusalOf(refused)).toEqual({ status: 400, codes: ["MANIFEST_BLOB_UNKNOWN"] });
  expect(await node.verify()).toMatchObject({ exitCode: 1, err: expect.stringContaining("app:v1: no copy") });
  await node.client.pushManifest("app", "v2", next, [BASE]);
  expect(await node.verify()).toMatchObject({ exitCode: 0 });
});

test("verify names an image whose layer was deleted", async ({ node }) => {
  await node.client.delete(`/v2/app/blobs/${BASE.digest}`);

  const err = expect.stringContaining(`app:v1: its blob ${BASE.digest} was deleted`);
  expect(await node.verify()).toMatchObject({ exitCode: 1, err });
});

test("verify --deep hashes every page of blobs, shows its progress, and finds changed bytes", async ({ node }) => {
  for (let batch = 0; batch < 20; batch += 1) {
    await Promise.all(Array.from({ length: 30 }, async (_, at) => await node.client.pushBlob("app", `${batch} ${at}`)));
  }
  const err = expect.stringMatching(
    /^eu-1: hashed 500 blobs \(.*\), about 8\d%\neu-1: hashed 602 blobs \(.*\), done\n/,
  );
  expect(await node.verify("--deep")).toMatchObject({ exitCode: 0, err });
  await writeFile(node.file, noise(BASE.bytes.length, "other"));

  const { exitCode, out } = await node.verify("--deep", "--format", "json");

  expect(exitCode).toBe(1);
  expect(JSON.parse(out)).toMatchObject({
    hashed: [{ node: "eu-1", state: "checked", blobs: 602, faults: 1 }],
    copies: { images: [{ image: "app:v1", state: "unavailable" }] },
  });
});
