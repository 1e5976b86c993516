/** An edge and its hub as real processes, one of them of a release. The hub has accounts. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { AccountClient, ADMIN_PASSWORD, basic, tokenIn } from "../integration/accounts/secured-node.ts";
import { type } from "../support/clients/cli-session.ts";
import { expectStatus, RegistryClient } from "../support/clients/registry-client.ts";
import { PROJECT } from "../support/deploy/programs.ts";
import { LAST_RELEASE, RELEASE_0_3, unpackRelease } from "../support/deploy/release.ts";
import { eventually } from "../support/eventually.ts";
import { artifact, type Content, config, EMPTY, image, layer } from "../support/fixtures/oci-fixtures.ts";
import { reservedPort } from "../support/reserved-port.ts";
import { needs } from "../support/runner/requirements.ts";
import { Signer, signatureTag } from "../support/security/signer.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

type Version = "0.3.0" | "released" | "current";
type Listed = readonly { readonly tag?: string; readonly digest: string }[];

const REPO = "shop/app";
const PATIENCE_MS = 90_000;
const OPTIONS = { ...needs("history"), timeout: 600_000 };

const root = await temporaryFolder();
afterAll(root.remove);
const programs = new Map<Version, Promise<string>>();

async function programOf(version: Version): Promise<string> {
  if (version === "current") return join(PROJECT, "nodes/cli/meridian");
  const { commit } = version === "released" ? LAST_RELEASE : RELEASE_0_3;
  return await programs.getOrInsertComputed(version, async () => await unpackRelease(commit, join(root.path, version)));
}

async function newNode(folder: string, node: string, keys: object) {
  const address = async () => `127.0.0.1:${await reservedPort()}`;
  const port = await reservedPort();
  const listen = { registry: `127.0.0.1:${port}`, peer: await address(), ops: await address() };
  const file = join(folder, `${node}.json`);
  await writeFile(file, JSON.stringify({ node, data: join(folder, node), listen, shutdownGrace: "200ms", ...keys }));
  let child: ReturnType<typeof spawn> | undefined;
  const stop = async (): Promise<void> => {
    if (child?.kill() === true) await once(child, "exit");
  };
  const start = async (version: Version): Promise<void> => {
    const words = ["serve", "--config", file, "--stop-with-input"];
    child = spawn(await programOf(version), words, { stdio: ["pipe", "ignore", "ignore"] });
    const isReady = async () => (await fetch(`http://${listen.ops}/readyz`).catch(() => undefined))?.ok === true;
    await eventually(isReady, PATIENCE_MS);
  };
  const environment = { MERIDIAN_SERVER: `http://${listen.registry}`, DOCKER_CONFIG: folder };
  const meridian = async (line: string) =>
    await type(line.replace("HOST", listen.registry).split(" "), { environment, input: ADMIN_PASSWORD });
  onTestFinished(stop);
  return { ...listen, port, start, stop, meridian };
}

async function startPair(versions: { readonly hub: Version; readonly edge: Version }) {
  const folder = await mkdtemp(join(root.path, "pair-"));
  const [adminPasswordFile, upstreamAuthFile] = [join(folder, "password"), join(folder, "login.json")];
  await writeFile(adminPasswordFile, ADMIN_PASSWORD);
  const hub = await newNode(folder, "hub", { auth: { adminPasswordFile } });
  const follow = { url: `http://${hub.registry}`, match: "shop/**" };
  const edge = await newNode(folder, "shop-17", { follow, upstreamAuthFile });
  const admin = new AccountClient(hub.port, basic("admin", ADMIN_PASSWORD));
  const atEdge = new RegistryClient("127.0.0.1", edge.port);
  for (const client of [admin, atEdge]) onTestFinished(() => client.close());

  await hub.start(versions.hub);
  await eventually(async () => (await hub.meridian("login HOST -u admin --password-stdin")).exitCode === 0);
  const password = tokenIn(await admin.api("POST", "robots", { name: "shop-17" }));
  expect(await admin.access("grant shop-17 pull shop/**")).toBe(200);
  await writeFile(upstreamAuthFile, JSON.stringify({ auths: { [hub.registry]: { username: "shop-17", password } } }));
  await edge.start(versions.edge);

  const expectToFollow = async (): Promise<void> => {
    const wanted = await listing(admin);
    expect(wanted).not.toEqual([]);
    await expect.poll(async () => await listing(atEdge), { timeout: PATIENCE_MS }).toEqual(wanted);
  };
  const expectToServeOffline = async (tag: string, manifest: Content, blobs: readonly Content[]): Promise<void> => {
    await hub.stop();
    expect((await atEdge.getManifest(REPO, tag)).body).toEqual(manifest.bytes);
    for (const { digest, bytes } of blobs) expect((await atEdge.getBlob(REPO, digest)).body.equals(bytes)).toBe(true);
  };
  return { hub, edge, admin, expectToFollow, expectToServeOffline };
}

/** The tags and referrers that a node has. Unlike a pull, this makes an edge fetch nothing. */
async function listing(client: RegistryClient): Promise<readonly string[]> {
  const { body } = await client.get(`/api/v1/repositories/${REPO}/digests`);
  const { tags = [], referrers = [] }: { tags?: Listed; referrers?: Listed } = JSON.parse(body.toString());
  return [...tags, ...referrers].map(({ tag = "", digest }) => `${tag}@${digest}`).toSorted();
}

async function push(admin: RegistryClient, tag: string, seed = tag) {
  const blobs = [config(seed), layer(seed, 256 * 1024)];
  const manifest = image({ config: config(seed), layers: blobs.slice(1) });
  await admin.pushManifest(REPO, tag, manifest, blobs);
  return { manifest, blobs };
}

/** Signs by cosign's tag and by a referrer, and returns the blobs of both. */
async function sign(admin: RegistryClient, subject: Content): Promise<readonly Content[]> {
  const [signature, blobs] = new Signer().sign(subject.digest);
  const bundle = artifact(subject, "application/vnd.dev.sigstore.bundle.v0.3+json");
  await admin.pushManifest(REPO, signatureTag(subject.digest), signature, blobs);
  await admin.pushManifest(REPO, bundle.digest, bundle, [EMPTY]);
  return [...blobs, EMPTY];
}

async function blobDownloads(ops: string): Promise<readonly string[]> {
  const lines = (await (await fetch(`http://${ops}/metrics`)).text()).split("\n");
  return lines.filter((line) => /^meridian_http_requests_total.*"GET".*blob/.test(line));
}

test.for([
  { edge: "released", hub: "current", timeoutMs: PATIENCE_MS, waited: { exitCode: 0 } },
  { edge: "current", hub: "released", timeoutMs: PATIENCE_MS, waited: { exitCode: 0 } },
  // These pairs have no reports, which must not pass for a finished rollout.
  {
    edge: "0.3.0",
    hub: "current",
    timeoutMs: 100,
    waited: { exitCode: 7, err: expect.stringContaining("no edge follows this image") },
  },
  {
    edge: "current",
    hub: "0.3.0",
    timeoutMs: 100,
    waited: { exitCode: 1, err: expect.stringContaining("too old to wait for edges") },
  },
] as const)(
  "a $edge edge follows releases, signatures, a rollback and deletes of a $hub hub",
  OPTIONS,
  async (pair) => {
    const { hub, edge, admin, expectToFollow, expectToServeOffline } = await startPair(pair);

    const [first, , deleted] = [await push(admin, "stable"), await push(admin, "v1"), await push(admin, "v2")];
    await expectToFollow();
    const signatures = await sign(admin, first.manifest);
    await expectToFollow();
    await push(admin, "stable", "second");
    await expectToFollow();
    expect(await hub.meridian(`rollback HOST/${REPO}:stable`)).toMatchObject({ exitCode: 0 });
    await expectToFollow();
    for (const reference of ["v1", deleted.manifest.digest]) {
      expectStatus(await admin.delete(`/v2/${REPO}/manifests/${reference}`), 202);
      await expectToFollow();
    }

    expect(await edge.meridian("sync run")).toMatchObject({ exitCode: 0 });
    const waited = await hub.meridian(`wait HOST/${REPO}:stable --edges all --timeout ${pair.timeoutMs}ms`);
    expect(waited).toMatchObject(pair.waited);
    await expectToServeOffline("stable", first.manifest, [...first.blobs, ...signatures]);
  },
);

test.for([
  { edge: "released", hub: "released" },
  { edge: "released", hub: "current" },
  { edge: "0.3.0", hub: "0.3.0" },
  { edge: "0.3.0", hub: "current" },
] as const)(
  "an upgraded edge of a $hub hub downloads no layer again, and follows a rollback and deletes (from $edge)",
  OPTIONS,
  async (pair) => {
    const site = await startPair(pair);
    const { hub, edge, admin, expectToFollow } = site;
    const [first] = [await push(admin, "stable"), await push(admin, "v1"), await push(admin, "v2")];
    const signatures = await sign(admin, first.manifest);
    await expectToFollow();
    await push(admin, "stable", "second");
    expect(await edge.meridian("sync run")).toMatchObject({ exitCode: 0 });
    await edge.stop();
    const before = await blobDownloads(hub.ops);

    expectStatus(await admin.delete(`/v2/${REPO}/manifests/v1`), 202);
    await edge.start("current");
    await expectToFollow();
    expectStatus(await admin.delete(`/v2/${REPO}/manifests/v2`), 202);
    expect(await hub.meridian(`rollback HOST/${REPO}:stable`)).toMatchObject({ exitCode: 0 });
    await expectToFollow();

    expect(await edge.meridian("sync run")).toMatchObject({ exitCode: 0 });
    expect(before).not.toEqual([]);
    expect(await blobDownloads(hub.ops)).toEqual(before);
    await site.expectToServeOffline("stable", first.manifest, [...first.blobs, ...signatures]);
  },
);
