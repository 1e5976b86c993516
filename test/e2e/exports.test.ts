/** Two regions export to a docker-registry that demands a login. The tests share them and run in order. */
import { randomBytes } from "node:crypto";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import type { SyncJson, SyncRuleJson } from "../../shared/api/sync.ts";
import { type } from "../support/clients/cli-session.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { RegistryClient } from "../support/clients/registry-client.ts";
import { eventually } from "../support/eventually.ts";
import { artifact, config, EMPTY, image, index, layer } from "../support/fixtures/oci-fixtures.ts";
import { reservedPort } from "../support/reserved-port.ts";
import { needs } from "../support/runner/requirements.ts";
import { Signer, signatureTag } from "../support/security/signer.ts";
import { type DockerRegistry, startDockerRegistry } from "../support/servers/docker-registry.ts";

const LOGIN = { Username: "ci", Secret: "pä:ss word" };
const HTPASSWD = "ci:$2b$04$mjraEK58XNZukGO/lXc.2OsoUKtHPX1Hh2zw.zpb4rnrgv4TzlNuK\n";
const AUTHORIZATION = `Basic ${Buffer.from(`${LOGIN.Username}:${LOGIN.Secret}`).toString("base64")}`;
const ACCEPT = "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json";
const WITHIN_MS = 120_000;

const cleanup = new AsyncDisposableStack();
/** The digest that each tag of prod/app has last been given. */
const pushed = new Map<string, string>();
let settings: object;
let target: DockerRegistry;
let lab: Lab;

async function start(): Promise<void> {
  const { path: folder } = cleanup.use(await mkdtempDisposable(join(tmpdir(), "meridian-")));
  const [path, upstreamAuthFile] = [join(folder, "users"), join(folder, "auth")];
  await writeFile(path, HTPASSWD);
  settings = {
    auth: { htpasswd: { realm: "target", path } },
    storage: { filesystem: { rootdirectory: join(folder, "registry") } },
    http: { addr: `127.0.0.1:${await reservedPort()}` },
  };
  target = await startDockerRegistry(settings);
  cleanup.defer(async () => await target[Symbol.asyncDispose]());
  const helper = `#!/bin/sh\ncat >/dev/null\necho '${JSON.stringify(LOGIN)}'\n`;
  await writeFile(join(folder, "docker-credential-target"), helper, { mode: 0o755 });
  await writeFile(upstreamAuthFile, JSON.stringify({ credHelpers: { [target.host]: "target" } }));
  const before = process.env["PATH"] ?? "";
  process.env["PATH"] = `${folder}${delimiter}${before}`;
  cleanup.defer(() => void (process.env["PATH"] = before));
  lab = await startLab({ regions: ["eu", "us"], latencies: "none", configuration: { upstreamAuthFile } });
  cleanup.defer(async () => await lab.stop());
  await untilCaughtUp(lab.nodes, WITHIN_MS);
}

async function meridian(line: string, input = ""): Promise<string> {
  const { exitCode, out, err } = await type([...line.split(" "), "--server", lab.node("eu").registry], { input });
  if (exitCode !== 0) throw new Error(`${line}: ${err}`);
  return out;
}

async function status(): Promise<SyncRuleJson | undefined> {
  const { rules }: SyncJson = JSON.parse(await meridian("sync status --format json"));
  return rules[0];
}

async function push(region: string, tag: string, bytes = randomBytes(100_000)): Promise<void> {
  pushed.set(tag, await new RegionClient(lab.node(region)).pushImage("prod/app", [tag], [bytes]));
}

/** Returns what the target serves under `manifests/…` or `blobs/…`. */
async function read(path: string): Promise<Buffer> {
  const headers = { authorization: AUTHORIZATION, accept: ACCEPT };
  const response = await fetch(`http://${target.host}/v2/mirror/prod/app/${path}`, { headers });
  return Buffer.from(await response.arrayBuffer());
}

async function expectSameDigests(): Promise<void> {
  const there = async () =>
    new Map(
      await Array.fromAsync(pushed.keys(), async (tag) => [tag, sha256(await read(`manifests/${tag}`))] as const),
    );
  await vi.waitFor(async () => expect(await there()).toEqual(pushed), { timeout: WITHIN_MS, interval: 250 });
}

describe("exports to a docker-registry", { ...needs("distribution"), timeout: 3 * WITHIN_MS }, () => {
  beforeAll(start, 2 * WITHIN_MS);
  afterAll(async () => await cleanup.disposeAsync());

  test("an index that exists arrives with its signature, and a later referrer under the fallback tag", async () => {
    const client = new RegistryClient("127.0.0.1", Number(lab.node("us").registry.split(":")[1]));
    cleanup.defer(() => client.close());
    const platform = image({ config: config("1"), layers: [layer("1")] });
    const list = index([platform]);
    const [signature, parts] = new Signer().sign(list.digest);
    await client.pushManifest("prod/app", platform.digest, platform, [config("1"), layer("1")]);
    await client.pushManifest("prod/app", "v1", list);
    await client.pushManifest("prod/app", signatureTag(list.digest), signature, parts);
    pushed.set("v1", list.digest).set(signatureTag(list.digest), signature.digest);
    await meridian("policy apply - --yes", `exports: [{ match: "prod/**", to: "http://${target.host}/mirror" }]`);
    await expectSameDigests();

    const sbom = artifact(list, "application/spdx+json");
    await client.pushManifest("prod/app", sbom.digest, sbom, [EMPTY]);
    await eventually(
      async () => (await read(`manifests/${list.digest.replace(":", "-")}`)).includes(sbom.digest),
      WITHIN_MS,
    );
    expect(await read(`manifests/${sbom.digest}`)).toEqual(sbom.bytes);
  });

  test("`sync status` explains an outage, and what was pushed meanwhile arrives after kill -9", async () => {
    await target[Symbol.asyncDispose]();
    await push("eu", "v2");
    await push("us", "latest");
    await eventually(async () => (await status())?.state === "failing", WITHIN_MS);
    expect(await meridian("sync status")).toMatch(
      new RegExp(`exports\\[0\\], since .*: ${target.host} refuses connections`),
    );

    for (const node of lab.nodes) await node.kill();
    target = await startDockerRegistry(settings);
    await Promise.all(lab.nodes.map(async (node) => await node.restart()));
    await expectSameDigests();
  });

  test("a large layer arrives whole after kill -9 at the start of its export", async () => {
    const bytes = randomBytes(30_000_000);
    const digest = sha256(bytes);
    await push("eu", "large", bytes);
    await eventually(async () => target.logged.some((line) => line.includes(digest)), WITHIN_MS);
    for (const node of lab.nodes) await node.kill();
    await Promise.all(lab.nodes.map(async (node) => await node.restart()));

    await expectSameDigests();
    expect(sha256(await read(`blobs/${digest}`))).toBe(digest);
  });

  test("each side of a cut exports its pushes, and a tag that both have moved ends as it does here", async () => {
    await lab.cut("eu", "us");
    for (const region of ["eu", "us"]) await push(region, `from-${region}`);
    await expectSameDigests();
    for (const region of ["eu", "us"]) await push(region, "latest");
    await lab.heal();

    await expectSameDigests();
    await eventually(async () => (await status())?.state === "current", WITHIN_MS);
    await expectSameDigests();
    for (const [tag, digest] of pushed) {
      expect(await new RegionClient(lab.node("eu")).digestOf("prod/app", tag)).toBe(digest);
    }
  });
});
