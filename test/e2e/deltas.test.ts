/** Real build tools push to a hub with accounts. Every tool runs in namespaces that reach only the hub, or only the edge. */
import { createHash } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { gunzipSync } from "node:zlib";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { enlarged, upgradeNpmPackage } from "../bench/deltas/layers.ts";
import type { Blob } from "../bench/pushes.ts";
import { installApp, type Release } from "../support/deploy/npm-app.ts";
import {
  config,
  content,
  type DescriptorFields,
  digestOf,
  image as imageOf,
} from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { deltaResults } from "../support/upstreams/delta-results.ts";
import { runOffline } from "../support/upstreams/offline-machine.ts";
import { openProxyLink } from "../support/wan/proxy-link.ts";
import { settledBytes } from "../support/wan/wan-link.ts";
import { REPO, startPair } from "./edge-pair.ts";

const SHAPE = { roundTripMs: 40, bytesPerSecond: 250_000, lossPercent: 0 };
/** About 3 MB with gzip. */
const PACKAGES = ["axe-core", "fastify", "protobufjs", "undici", "vite"];
const DOCKERFILE = "FROM scratch\nCOPY node_modules /app/node_modules\n";
const BUILD_AND_PUSH = {
  buildah: `buildah --storage-driver=vfs build --isolation=chroot -t $image $context
    buildah --storage-driver=vfs push --tls-verify=false $image`,
  Docker: "start_dockerd; docker build -t $image $context; docker push $image",
};
const SIGN = "COSIGN_PASSWORD= cosign sign --yes --use-signing-config=false --tlog-upload=false";

const root = await temporaryFolder();
afterAll(root.remove);

test.for(["buildah", "Docker"] as const)(
  "a release by %s crosses 2 Mbit/s in under a tenth of its changed layer, and is pulled and verified without the hub",
  { ...needs("mounts", "buildah", "dockerd", "containerd", "cosign"), timeout: 600_000 },
  async (builder, { annotate }) => {
    const link = openProxyLink(SHAPE);
    onTestFinished(async () => await link[Symbol.asyncDispose]());
    const pair = await startPair(root.path, { hub: "current", edge: "current" }, { deltas: true, link });
    const { folder, hub, edge, admin } = pair;
    const auths = { [hub.registry]: { auth: admin.authorization.replace("Basic ", "") } };
    const files = { "daemon.json": "{}", ".docker/config.json": JSON.stringify({ auths }) };
    const publish = async (release: Release) => {
      const context = join(folder, release);
      await installApp(context, release, PACKAGES);
      await writeFile(join(context, "Dockerfile"), DOCKERFILE);
      const script = `image=${hub.registry}/${REPO}:${release} context=${context}
        ${BUILD_AND_PUSH[builder]}
        ${SIGN} --key ${folder}/cosign.key $image`;
      await runOffline([hub.port], files, script);
      await pair.expectToFollow();
      const { body } = await admin.getManifest(REPO, release);
      const { layers }: { layers: [DescriptorFields] } = JSON.parse(body.toString());
      return { digest: digestOf(body), layer: layers[0], carriedBytes: await settledBytes(link) };
    };
    await runOffline([], {}, `cd ${folder}; COSIGN_PASSWORD= cosign generate-key-pair`);

    const [first, second] = [await publish("v1"), await publish("v2")];
    await hub.stop();
    const image = `${edge.registry}/${REPO}:v2`;
    const atSite = async (script: string): Promise<string> => await runOffline([edge.port], {}, script);
    const pulled = await atSite(
      `start_containerd; ctr images pull --snapshotter=native --plain-http ${image} >&2; ctr images list`,
    );
    const verified = await atSite(`cosign verify --insecure-ignore-tlog --key ${folder}/cosign.pub ${image}`);

    const sentBytes = second.carriedBytes - first.carriedBytes;
    await annotate(`${sentBytes} bytes crossed for a layer of ${second.layer.size}`);
    expect(pulled).toContain(second.digest);
    expect(verified).toContain(second.digest);
    expect(second.layer.digest).not.toBe(first.layer.digest);
    // The counter does see a layer that crosses whole.
    expect(first.carriedBytes).toBeGreaterThan(first.layer.size);
    expect(sentBytes / second.layer.size).toBeLessThan(0.1);
    expect(await deltaResults(edge.ops)).toEqual({ rebuilt: 1 });
  },
);

test("containerd pulls a changed layer of 100 MB a second after its push, and under a fifth of it crosses 2 Mbit/s", {
  ...needs("mounts", "containerd"),
  timeout: 900_000,
}, async ({ annotate }) => {
  const link = openProxyLink(SHAPE);
  onTestFinished(async () => await link[Symbol.asyncDispose]());
  const pair = await startPair(root.path, { hub: "current", edge: "current" }, { deltas: true, link });
  const { base, layer } = enlarged(await upgradeNpmPackage(pair.folder), 100_000_000);
  const [first, second] = [releaseOf(base), releaseOf(layer)];
  link.unthrottle();
  await pair.admin.pushManifest(REPO, "v1", first.manifest, first.blobs);
  await pair.expectToFollow();
  await link.heal();
  const bytesBefore = await settledBytes(link);

  await pair.admin.pushManifest(REPO, "v2", second.manifest, second.blobs);
  await setTimeout(1_000);
  const pull = `ctr images pull --snapshotter=native --plain-http ${pair.edge.registry}/${REPO}:v2 >/dev/null`;
  const pulled = await runOffline([pair.edge.port], {}, `start_containerd; ${pull}; ctr images list`, 600_000);

  const sentBytes = (await settledBytes(link)) - bytesBefore;
  await annotate(`${sentBytes} bytes crossed for a layer of ${layer.size}`);
  expect(pulled).toContain(second.manifest.digest);
  expect(sentBytes / layer.size).toBeLessThan(0.2);
  expect(await deltaResults(pair.edge.ops)).toEqual({ rebuilt: 1 });
});

function releaseOf({ parts }: Blob) {
  const unpacked = createHash("sha256");
  for (const member of parts) unpacked.update(gunzipSync(member));
  const rootfs = { type: "layers", diff_ids: [`sha256:${unpacked.digest("hex")}`] };
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  const own = content(JSON.stringify({ os: "linux", architecture, rootfs }), config("any").mediaType);
  const layer = content(Buffer.concat(parts), "application/vnd.oci.image.layer.v1.tar+gzip");
  return { manifest: imageOf({ config: own, layers: [layer] }), blobs: [own, layer] };
}
