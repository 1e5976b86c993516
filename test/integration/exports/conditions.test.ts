/** An export's write of a tag at a real Meridian, after the tag has changed there. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { HttpExportTargets } from "../../../nodes/platform/upstreams/http-export-targets.ts";
import { type Digest, parseDigest } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { config, image } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const { signal } = new AbortController();

function manifestOf(seed: string) {
  const content = image({ config: config(seed) });
  return { ...content, digest: parseDigest(content.digest) };
}

test("a Meridian sets a tag only if it names what the export has read, or the export's image", async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = await temporaryFolder();
  cleanup.defer(folder.remove);
  const there = cleanup.use(await startConfiguredNode({ data: join(folder.path, "there") }));
  const targets = new HttpExportTargets({ environment: {} });
  cleanup.defer(async () => await targets.close());
  for (const seed of ["1", "2", "3"]) await there.client.pushManifest("app", seed, manifestOf(seed), [config(seed)]);
  const [one, two] = [manifestOf("1").digest, manifestOf("2").digest];
  const target = { url: `http://${there.registry}`, remote: parseRepositoryName("app") };
  const reference = parseReference("latest");
  const put = async (seed: string, replaces: Digest | "nothing") => [
    await targets.putManifest(target, reference, { ...manifestOf(seed), replaces }, signal),
    await targets.resolve(target, { reference }, signal),
  ];
  expect(await targets.resolve(target, { reference }, signal)).toBeUndefined();

  expect(await put("1", "nothing")).toEqual(["stored", one]);
  expect(await put("2", "nothing")).toEqual(["overtaken", one]);
  expect(await put("2", one)).toEqual(["stored", two]);
  expect(await put("3", one)).toEqual(["overtaken", two]);
  expect(await put("2", one)).toEqual(["stored", two]);
  expect(await put("2", "nothing")).toEqual(["stored", two]);
});
