/** A real node exports to another Meridian, and follows it. */
import { join } from "node:path";
import { expect, test } from "vitest";
import type { SyncJson } from "../../../shared/api/sync.ts";
import { type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { artifact, config, EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

test("an export and a follow that point at each other come to rest", async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = await temporaryFolder();
  cleanup.defer(folder.remove);
  const here = cleanup.use(await startConfiguredNode({ data: join(folder.path, "here") }));
  const there = cleanup.use(await startConfiguredNode({ data: join(folder.path, "there") }));
  const meridian = async (line: string, input = "") =>
    await type([...line.split(" "), "--server", here.registry], { input });
  const run = async () => {
    const { rules }: SyncJson = JSON.parse((await meridian("sync run --format json")).out);
    return rules.map(({ kind, state, copied }) => ({ kind, state, copied }));
  };
  const pushed = image({ config: config("1"), layers: [layer("1")] });
  const sbom = artifact(pushed, "application/spdx+json");
  await here.client.pushManifest("app", "v1", pushed, [config("1"), layer("1")]);
  await here.client.pushManifest("app", sbom.digest, sbom, [EMPTY]);
  const url = `http://${there.registry}`;
  const upstreams = [{ prefix: "there", url, follow: [{ match: "**" }] }];
  await meridian("policy apply - --yes", JSON.stringify({ upstreams, exports: [{ match: "**", to: url }] }));

  await eventually(async () => (await there.client.getManifest("app", sbom.digest)).status === 200);
  await eventually(async () => (await run()).every(({ state }) => state === "current"));
  const settled = await run();

  expect([await run(), await run()]).toEqual([settled, settled]);
  expect(settled).toHaveLength(2);
  expect(jsonOf(await here.client.get("/v2/_catalog"))).toEqual({ repositories: ["app", "there/app"] });
  expect(jsonOf(await there.client.get("/v2/_catalog"))).toEqual({ repositories: ["app"] });
  expect(jsonOf(await there.client.get("/v2/app/tags/list"))).toEqual({ name: "app", tags: ["v1"] });
});
