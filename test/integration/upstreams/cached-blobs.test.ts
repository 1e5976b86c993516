/** The blobs of a cached image, over HTTP and as the commands report them. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { applyPolicy } from "../../support/fixtures/lazy-policy.ts";
import { config, digestOf, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { FAULTS, type HttpUpstream, startHttpUpstream } from "../../support/upstreams/http-upstream.ts";

const APP = "hub/app";
const [CONFIG, LAYER] = [config("amd64"), layer("amd64", 100_000)];
const PLATFORM = image({ config: CONFIG, layers: [LAYER] });

/** Caches one platform of two, and tries to read its layer. */
async function cachePlatform({ registry, client }: ConfiguredNode, hub: HttpUpstream): Promise<void> {
  hub.store("app", PLATFORM.digest, PLATFORM, [CONFIG, LAYER]);
  hub.store("app", "v1", index([PLATFORM, hub.publish("app", "arm64").manifest]));
  await applyPolicy(registry, JSON.stringify({ upstreams: [{ prefix: "hub", url: hub.url }] }));
  for (const reference of ["v1", PLATFORM.digest]) expect((await client.getManifest(APP, reference)).status).toBe(200);
  await client.getBlob(APP, LAYER.digest);
}

/**
 * Mends the upstream, and makes `read` join the node's next attempt at the layer. The node retries by itself, so a read at
 * any other moment may join an attempt that still gets wrong bytes, or find the layer stored.
 */
async function duringBackgroundCopy<Answer>(node: ConfiguredNode, hub: HttpUpstream, read: () => Promise<Answer>) {
  const [asked, joined] = [Promise.withResolvers<undefined>(), Promise.withResolvers<undefined>()];
  const joins = async () => /^meridian_blob_fetches_joined_total (\d+)$/m.exec(await node.metrics())?.[1];
  hub.fault = ({ url }, serve) => {
    if (!url.pathname.endsWith(`/storage/${LAYER.digest}`)) return serve();
    asked.resolve(undefined);
    return { ...serve(), after: joined.promise };
  };
  await asked.promise;
  const before = await joins();
  const answer = read();
  await expect.poll(joins).not.toBe(before);
  joined.resolve(undefined);
  return await answer;
}

async function scratchFolder(): Promise<string> {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  return path;
}

test("an absent platform is no fault for any command, and a backup restores the fetched one", async () => {
  const path = await scratchFolder();
  await using hub = await startHttpUpstream();
  await using eu = await startConfiguredNode({ data: join(path, "eu") });
  await cachePlatform(eu, hub);
  const [server, name] = [["--server", `http://${eu.registry}`], `${eu.registry}/${APP}:v1`];

  for (const words of [
    ["backup", join(path, "backup"), "--all", ...server],
    ["wait", name, "--level", "resident"],
    ["replication", name],
    ["status", ...server],
    ["verify", ...server],
    ["restore", join(path, "backup"), "--data", join(path, "restored")],
  ]) {
    expect({ words, ...(await type(words)) }).toMatchObject({ words, exitCode: 0 });
  }

  hub.fault = FAULTS.down;
  await using restored = await startConfiguredNode({ data: join(path, "restored") });
  expect(digestOf((await restored.client.getBlob(APP, LAYER.digest)).body)).toBe(LAYER.digest);
});

test("a backup that makes the upstream send a layer restores it as readable", async () => {
  const path = await scratchFolder();
  await using hub = await startHttpUpstream();
  await using eu = await startConfiguredNode({ data: join(path, "eu") });
  hub.fault = FAULTS.wrongBlobs;
  await cachePlatform(eu, hub);
  // The background copies pause after these failures.
  await eu.client.getBlob(APP, CONFIG.digest);

  const words = ["backup", join(path, "backup"), "--all", "--server", `http://${eu.registry}`];
  hub.fault = undefined;
  expect(await type(words)).toMatchObject({ exitCode: 0 });
  await type(["restore", join(path, "backup"), "--data", join(path, "restored")]);

  hub.fault = FAULTS.down;
  await using restored = await startConfiguredNode({ data: join(path, "restored") });
  expect(digestOf((await restored.client.getBlob(APP, LAYER.digest)).body)).toBe(LAYER.digest);
});

test("a rescue node lets a cached image be copied out, and says that it lacks any other", async () => {
  const path = await scratchFolder();
  await using hub = await startHttpUpstream();
  await using eu = await startConfiguredNode({ data: join(path, "eu") });
  await cachePlatform(eu, hub);
  await type(["backup", join(path, "backup"), "--all", "--server", `http://${eu.registry}`]);
  await type(["restore", join(path, "backup"), "--data", join(path, "rescue")]);
  await using rescue = await startConfiguredNode({ data: join(path, "rescue"), isRescue: true });

  const source = `${rescue.registry}/${APP}@${PLATFORM.digest}`;
  expect(await type(["copy", "--referrers", source, `${eu.registry}/kept:v1`])).toMatchObject({ exitCode: 0 });
  expect((await rescue.client.getManifest(APP, "arm64")).status).toBe(404);
});

test("wrong bytes get 503 and let neither backup nor verify pass; a range is served once the upstream is mended", async () => {
  const path = await scratchFolder();
  await using hub = await startHttpUpstream();
  await using eu = await startConfiguredNode({ data: join(path, "eu") });
  hub.fault = FAULTS.wrongBlobs;
  await cachePlatform(eu, hub);

  const refused = await eu.client.getBlob(APP, LAYER.digest);
  const backup = await type(["backup", join(path, "backup"), "--all", "--server", `http://${eu.registry}`]);
  const verify = await type(["verify", "--server", `http://${eu.registry}`]);
  const part = await duringBackgroundCopy(
    eu,
    hub,
    async () => await eu.client.getBlob(APP, LAYER.digest, { Range: "bytes=10-19" }),
  );

  expect(refused.status).toBe(503);
  expect(refused.body.toString()).toContain(`upstream hub (${hub.url}): it sent bytes that do not match the digest`);
  expect(backup).toMatchObject({ exitCode: 6, err: expect.stringContaining(`${APP}:v1`) });
  expect(verify).toMatchObject({ exitCode: 6, err: expect.stringContaining("no complete copy of 1 image yet") });
  expect(part).toMatchObject({
    status: 206,
    headers: { "meridian-source": "upstream:hub" },
    body: LAYER.bytes.subarray(10, 20),
  });
  expect(await eu.metrics()).toContain('meridian_upstream_served_bytes_total{upstream="hub"} 10\n');
});

test.for([
  { sends: "its bytes", fault: undefined, statuses: [200, 200] },
  { sends: "other bytes", fault: FAULTS.wrongBlobs, statuses: [200, 503] },
])("an upstream that names a pushed layer and sends $sends leads to $statuses", async ({ fault, statuses }) => {
  await using hub = await startHttpUpstream();
  await using eu = await startConfiguredNode({ data: await scratchFolder() });
  await eu.client.pushBlob("private/app", LAYER.bytes);
  hub.store("app", "v1", PLATFORM, [CONFIG, LAYER]);
  hub.fault = fault;
  await applyPolicy(eu.registry, JSON.stringify({ upstreams: [{ prefix: "hub", url: hub.url }] }));

  const answers = [await eu.client.getManifest(APP, "v1"), await eu.client.getBlob(APP, LAYER.digest)];

  expect(answers.map(({ status }) => status)).toEqual(statuses);
});
