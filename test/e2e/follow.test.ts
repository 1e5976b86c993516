/** Two regions follow a docker-registry that demands a login, through crashes, an outage and a cut. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type LabNode, startLab } from "../../cluster-sim/lab/lab.ts";
import { LinkDirection } from "../../cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "../../cluster-sim/lab/link-proxy.ts";
import { untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import { AccountClient } from "../integration/accounts/secured-node.ts";
import { type } from "../support/clients/cli-session.ts";
import { expectStatus, RegistryClient } from "../support/clients/registry-client.ts";
import { eventually } from "../support/eventually.ts";
import { artifact, type Content, config, EMPTY, image, index, layer } from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";
import { Signer, signatureTag } from "../support/security/signer.ts";
import { startDockerRegistry } from "../support/servers/docker-registry.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const AUTH = Buffer.from("ci:pä:ss word").toString("base64");
const HTPASSWD = "ci:$2b$04$mjraEK58XNZukGO/lXc.2OsoUKtHPX1Hh2zw.zpb4rnrgv4TzlNuK\n";
const POLL = { timeout: 90_000, interval: 250 };
const MIB = 1024 * 1024;

function portOf(address: string): number {
  return Number(address.split(":")[1]);
}

async function json({ registry }: LabNode, path: string): Promise<unknown> {
  return await (await fetch(`http://${registry}/api/v1/${path}`)).json();
}

async function start() {
  const stack = new AsyncDisposableStack();
  const { path: folder, remove } = await temporaryFolder();
  stack.defer(remove);
  const [path, upstreamAuthFile, policy] = [join(folder, "users"), join(folder, "auth"), join(folder, "policy.yaml")];
  await writeFile(path, HTPASSWD);
  const registry = stack.use(await startDockerRegistry({ auth: { htpasswd: { realm: "old", path } } }));
  const [upstream, downstream] = [new LinkDirection({}), new LinkDirection({})];
  const line = await LinkProxy.listen({
    target: { host: "127.0.0.1", port: portOf(registry.host) },
    upstream,
    downstream,
  });
  stack.defer(async () => await line.close());
  await writeFile(upstreamAuthFile, JSON.stringify({ auths: { [line.address]: { auth: AUTH } } }));
  const lab = await startLab({ regions: ["eu", "us"], latencies: "none", configuration: { upstreamAuthFile } });
  stack.defer(async () => await lab.stop());
  await untilCaughtUp(lab.nodes, 60_000);
  const follow = [{ match: "team/**", tags: "v*", every: "1s", prune: true }];
  await writeFile(policy, JSON.stringify({ upstreams: [{ prefix: "old", url: `http://${line.address}`, follow }] }));
  const client = stack.adopt(new AccountClient(portOf(registry.host), `Basic ${AUTH}`), (one) => one.close());
  return { lab, line, downstream, client, policy, [Symbol.asyncDispose]: async () => await stack.disposeAsync() };
}

test(
  "both regions end with the digests of a docker-registry after kill -9, its outage and a cut",
  needs("distribution"),
  async () => {
    await using world = await start();
    const { lab, line, downstream, client, policy } = world;
    const [eu, us] = [lab.node("eu"), lab.node("us")];
    const tagged = new Map<string, { readonly manifest: Content; readonly blobs: readonly Content[] }>();
    const put = async (tag: string, manifest: Content, blobs: readonly Content[]): Promise<Content> => {
      await client.pushManifest("team/app", tag, manifest, blobs);
      tagged.set(tag, { manifest, blobs });
      return manifest;
    };
    const push = async (tag: string, seed: string, size = 256): Promise<Content> =>
      await put(tag, image({ config: config(seed), layers: [layer(seed, size)] }), [config(seed), layer(seed, size)]);
    const expectSame = async (node: LabNode): Promise<void> => {
      const tags = [...tagged].toSorted(([left], [right]) => (left < right ? -1 : 1));
      await expect
        .poll(async () => await json(node, "repositories/old/team/app/tags"), POLL)
        .toMatchObject({ tags: tags.map(([tag, { manifest }]) => ({ tag, digest: manifest.digest })) });
    };
    const [first, second] = [await push("v1", "first"), await push("v2", "second")];
    expect(await type(["policy", "apply", policy, "--server", eu.registry])).toMatchObject({ exitCode: 0 });
    await expectSame(us);

    // The working node dies amid a layer, and the other finishes it.
    downstream.poison({ bandwidth: { bytesPerSecond: MIB / 8 } });
    await push("v3", "large", 32 * MIB);
    const fetched = /^meridian_upstream_fetched_bytes_total\S* \d{6,}$/m;
    await eventually(async () => fetched.test(await (await fetch(`http://${eu.ops}/metrics`)).text()), POLL.timeout);
    await eu.kill();
    downstream.heal();
    await expectSame(us);
    await eu.restart();
    await expectSame(eu);

    // An outage deletes nothing, and is reported.
    line.setMode("refuse");
    line.reset();
    const problems = expect.arrayContaining([expect.objectContaining({ kind: "unreachable" })]);
    await expect
      .poll(async () => await json(us, "sync"), POLL)
      .toMatchObject({ rules: [{ state: "failing", problems }] });
    await expectSame(us);
    await put(signatureTag(first.digest), ...new Signer().sign(first.digest));
    const bundle = artifact(first, "application/vnd.dev.sigstore.bundle.v0.3+json");
    await client.pushManifest("team/app", bundle.digest, bundle, [EMPTY]);
    await put(first.digest.replace(":", "-"), index([bundle]), [EMPTY]);
    line.setMode("pass");
    await expectSame(us);

    // Each side of a cut follows for itself.
    await lab.cut("eu", "us");
    await push("v4", "during the cut");
    expectStatus(await client.delete(`/v2/team/app/manifests/${second.digest}`), 202);
    tagged.delete("v2");
    for (const node of [eu, us]) await expectSame(node);
    await lab.heal();
    await push("v4", "after the cut");
    for (const node of [eu, us]) await expectSame(node);
    await expect
      .poll(async () => await json(us, "sync"), POLL)
      .toMatchObject({ rules: [{ state: "current", nodes: ["eu-1"] }] });

    line.setMode("refuse");
    line.reset();
    for (const node of [eu, us]) {
      const puller = new RegistryClient("127.0.0.1", portOf(node.registry));
      for (const [tag, { manifest, blobs }] of tagged) {
        expect((await puller.getManifest("old/team/app", tag)).body).toEqual(manifest.bytes);
        for (const { digest, bytes } of blobs) {
          expect((await puller.getBlob("old/team/app", digest)).body.equals(bytes)).toBe(true);
        }
      }
      expect(await json(node, "repositories/old/team/app/digests")).toMatchObject({
        referrers: [{ digest: bundle.digest }],
      });
      puller.close();
    }
  },
);
