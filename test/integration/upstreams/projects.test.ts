import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { VENDOR_AUTH } from "../../support/servers/vendor-registry.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { startHttpUpstream } from "../../support/upstreams/http-upstream.ts";

test("a project of another registry stands for docker.io, with the project's login", async () => {
  await using upstream = await startHttpUpstream({ isPublic: false });
  const { manifest, blobs } = upstream.publish("proxy/library/app", "v1");
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const upstreamAuthFile = join(path, "auth.json");
  await writeFile(upstreamAuthFile, JSON.stringify({ auths: { [`${upstream.host}/proxy`]: { auth: VENDOR_AUTH } } }));
  await using node = await startConfiguredNode({ data: join(path, "data"), upstreamAuthFile });
  const input = JSON.stringify({
    upstreams: [{ prefix: "docker.io", url: `${upstream.url}/proxy/`, allow: "library/*" }],
  });
  const environment = { DOCKER_CONFIG: path, MERIDIAN_SERVER: node.registry };
  const get = async (rest: string) =>
    Buffer.from(await (await fetch(`http://${node.registry}/v2/app/${rest}?ns=docker.io`)).arrayBuffer());

  expect((await type(["policy", "apply", "-"], { environment, input })).err).toContain(`caches ${upstream.url}/proxy:`);

  expect([await get("manifests/v1"), await get(`blobs/${blobs[1].digest}`)]).toEqual([manifest.bytes, blobs[1].bytes]);
  expect(String(await get("tags/list"))).toContain('"tags":["v1"]');
});
