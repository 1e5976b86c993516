/** A node follows a Meridian with accounts, as a robot that may only pull. Rounds are a day apart, so events do the work. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { expectStatus, jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { artifact, type Content, config, EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { startRoundRobin } from "../../support/servers/round-robin.ts";
import { startSecuredNode } from "../accounts/secured-node.ts";

async function start() {
  const stack = new AsyncDisposableStack();
  const hub = stack.use(await startSecuredNode());
  const front = stack.use(await startRoundRobin([hub.registry]));
  const robot = await hub.robot("site", "pull shop/**");
  const [upstreamAuthFile, policy] = [join(hub.folder, "auth.json"), join(hub.folder, "policy.yaml")];
  const auth = robot.authorization.replace("Basic ", "");
  await writeFile(upstreamAuthFile, JSON.stringify({ auths: { [front.address]: { auth } } }));
  const follow = [{ match: "**", every: "1d", prune: true }];
  await writeFile(policy, JSON.stringify({ upstreams: [{ prefix: "hub", url: `http://${front.address}`, follow }] }));
  const node = stack.use(await startConfiguredNode({ data: join(hub.folder, "site"), upstreamAuthFile }));
  const meridian = async (line: string) =>
    await type(line.split(" "), { environment: { MERIDIAN_SERVER: node.registry } });
  return {
    hub,
    front,
    node,
    policy,
    meridian,
    status: async (): Promise<unknown> => JSON.parse((await meridian("sync status --format json")).out),
    /** What the node has, without asking the hub. */
    held: async (repo = "shop/app"): Promise<unknown> =>
      jsonOf(await node.client.get(`/api/v1/repositories/hub/${repo}/digests`)),
    push: async (repo: string, tag: string, seed = tag): Promise<Content> => {
      const manifest = image({ config: config(seed), layers: [layer(seed)] });
      await hub.admin.pushManifest(repo, tag, manifest, [config(seed), layer(seed)]);
      return manifest;
    },
    [Symbol.asyncDispose]: async () => await stack.disposeAsync(),
  };
}

test("releases, their signatures and deletes follow from a Meridian's events, also after a broken stream", async () => {
  await using site = await start();
  const { hub, front, node, policy, meridian, held, push } = site;
  const first = await push("shop/app", "v1");
  await push("private/app", "v1");

  expect((await meridian(`policy plan ${policy}`)).out).toContain(
    `upstreams[0].follow[0] (**) would copy 1 of 1 tags from http://${front.address}, and prune 0\n  copy hub/shop/app:v1\n`,
  );
  await meridian(`policy apply ${policy}`);
  await expect.poll(async () => await held()).toMatchObject({ tags: [{ tag: "v1", digest: first.digest }] });

  front.disconnect();
  const second = await push("shop/app", "v1", "second");
  await expect.poll(async () => await held()).toMatchObject({ tags: [{ tag: "v1", digest: second.digest }] });
  const signature = artifact(second, "application/vnd.dev.sigstore.bundle.v0.3+json");
  await hub.admin.pushManifest("shop/app", signature.digest, signature, [EMPTY]);
  await expect
    .poll(async () => await held())
    .toMatchObject({ referrers: [{ subject: second.digest, digest: signature.digest }] });

  await push("shop/web", "v1");
  await expect.poll(async () => await held("shop/web")).toMatchObject({ tags: [{ tag: "v1" }] });
  expectStatus(await hub.admin.delete(`/v2/shop/web/manifests/${first.digest}`), 202);
  await expect.poll(async () => await held("shop/web")).toMatchObject({ errors: [{ code: "NAME_UNKNOWN" }] });

  expect(await meridian("sync run")).toMatchObject({ exitCode: 0 });
  await hub.stop();
  expect((await node.client.getManifest("hub/shop/app", "v1")).body).toEqual(second.bytes);
  for (const blob of [layer("second"), EMPTY]) {
    expect((await node.client.getBlob("hub/shop/app", blob.digest)).body).toEqual(blob.bytes);
  }
});

test("a round over a Meridian's unchanged tags asks nothing about them", async () => {
  await using site = await start();
  const { hub, policy, meridian, push } = site;
  const manifest = await push("shop/app", "v0");
  for (let at = 1; at < 30; at += 1) await hub.admin.pushManifest("shop/app", `v${at}`, manifest);
  await meridian(`policy apply ${policy}`);
  expect(await meridian("sync run")).toMatchObject({ exitCode: 0 });
  const perTag = async (): Promise<readonly string[]> =>
    (await hub.metrics())
      .split("\n")
      .filter((line) => /^meridian_http_requests_total.*(?:manifests|referrers)/.test(line));
  // After a restart it remembers nothing, and no request is under way.
  await site.node.stop();
  await using other = await startConfiguredNode({
    data: join(hub.folder, "site"),
    upstreamAuthFile: join(hub.folder, "auth.json"),
  });
  const run = async () => await type(["sync", "run"], { environment: { MERIDIAN_SERVER: other.registry } });
  const before = await perTag();

  expect(await run()).toMatchObject({ exitCode: 0 });

  expect(before).not.toEqual([]);
  expect(await perTag()).toEqual(before);
});

test("a lost right and a removed robot delete nothing, are reported, and end what arrives", async () => {
  await using site = await start();
  const { hub, policy, meridian, status, held, push } = site;
  await push("shop/app", "v1");
  await meridian(`policy apply ${policy}`);
  await push("shop/app", "v2");
  await expect.poll(status).toMatchObject({ rules: [{ state: "current", copied: 2 }] });
  const before = await held();

  expect(await hub.admin.access("revoke site pull shop/**")).toBe(200);
  const { exitCode, out } = await meridian("sync run");
  expect([exitCode, out]).toEqual([
    6,
    expect.stringMatching(/hub\/shop\/app, since .* upstreams\[0\]\.follow\[0\]: .* answered 403/),
  ]);

  expect(await hub.admin.access("grant site pull shop/**")).toBe(200);
  expectStatus(await hub.admin.api("DELETE", "robots/site"), 200);
  await push("shop/app", "v3");
  // The open stream ends, and the next is refused.
  await eventually(async () => JSON.stringify(await status()).includes("check the credentials in upstreamAuthFile"));
  expect(await held()).toEqual(before);
});

test("an image that a gate at the Meridian blocks is no failure, and follows once it is signed", async () => {
  await using site = await start();
  const { hub, policy, meridian, status, held, push } = site;
  const signer = new Signer();
  const text = JSON.stringify({ security: [{ match: "shop/**", signedBy: [signer.publicKey] }] });
  expectStatus(await hub.admin.api("PUT", "policies", { text }), 200);
  const { digest } = await push("shop/app", "v1");
  await meridian(`policy apply ${policy}`);
  await expect
    .poll(status)
    .toMatchObject({ rules: [{ state: "current", problems: [{ reference: "v1", kind: "blocked" }] }] });

  await hub.admin.pushManifest("shop/app", signatureTag(digest), ...signer.sign(digest));

  await expect.poll(async () => await held()).toMatchObject({ tags: expect.arrayContaining([{ tag: "v1", digest }]) });
  await expect.poll(status).toMatchObject({ rules: [{ state: "current", problems: [] }] });
});
