import { execFile, spawn } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { anyPorts } from "../../../cluster-sim/lab/free-ports.ts";
import { CYCLONEDX, TRIVY_REPORT } from "../../../shared/security/content-kind.ts";
import { eventually } from "../../support/eventually.ts";
import { content, descriptorOf, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { alpineWithMusl, databaseArtifact, installDatabase } from "../../support/security/trivy-data.ts";
import type { ConfiguredNode } from "../../support/servers/configured-node.ts";
import { startHttpUpstream } from "../../support/upstreams/http-upstream.ts";

const ADVISORIES = { "CVE-2099-1": "1.2.5-r1" };
const [VULNERABLE, FIXED] = [alpineWithMusl("1.2.5-r0", "arm64"), alpineWithMusl("1.2.5-r1")];
const RULE = { match: "prod/**", blockSeverity: "critical", unscanned: "block" } as const;
const PATIENTLY = { timeout: 45_000, interval: 200 };

for (const name of [
  "DISABLE_TELEMETRY",
  "SKIP_VERSION_CHECK",
  "SKIP_JAVA_DB_UPDATE",
  "SKIP_CHECK_UPDATE",
  "SKIP_VEX_REPO_UPDATE",
]) {
  vi.stubEnv(`TRIVY_${name}`, "true");
}
afterAll(() => void vi.unstubAllEnvs());

test("promote waits for a pending scan, and sets the tag only if the result passes", needs("trivy"), async () => {
  await using cluster = await GatedCluster.create();
  await installDatabase(cluster.folder, ADVISORIES);
  const eu = await cluster.add("eu", { scanner: { trivy: { cacheDir: cluster.folder, skipDbUpdate: true } } });
  const promote = async (tag: string) =>
    await cluster.type(`promote ${eu.registry}/staging:${tag} ${eu.registry}/prod/app:stable`);

  await cluster.apply({ security: [{ ...RULE, unscanned: "allow" }] });
  await eu.client.pushManifest("staging", "old", ...VULNERABLE);
  expect(await promote("old")).toMatchObject({ exitCode: 4, err: expect.stringContaining("CVE-2099-1") });
  expect((await eu.client.getManifest("prod/app", "stable")).status).toBe(404);

  await cluster.apply({ security: [RULE] });
  await eu.client.pushManifest("staging", "new", ...FIXED);
  expect(await promote("new")).toMatchObject({ exitCode: 0 });
});

describe("two regions with Trivy", needs("trivy"), () => {
  let cluster: GatedCluster;
  let eu: ConfiguredNode;
  let ap: ConfiguredNode;
  const scansAt = async (node: ConfiguredNode, result: string): Promise<number> =>
    Number(new RegExp(`meridian_scans_total\\{result="${result}"\\} (\\d+)`).exec(await node.metrics())?.[1] ?? 0);

  beforeAll(async () => {
    cluster = await GatedCluster.create();
    await installDatabase(cluster.folder, ADVISORIES);
    const scanner = { trivy: { cacheDir: cluster.folder, skipDbUpdate: true }, refresh: "1s" };
    eu = await cluster.add("eu", { scanner });
    ap = await cluster.add("ap", { scanner });
    await eventually(async () => /ap-1.*alive/.test((await cluster.type("members")).out), PATIENTLY.timeout);
    await cluster.apply({ security: [RULE] });
    await eu.client.pushManifest("prod/app", "old", ...VULNERABLE);
    await eu.client.pushManifest("prod/app", "new", ...FIXED);
    for (const tag of ["old", "new"]) await cluster.type(`scan ${ap.registry}/prod/app:${tag}`);
  });
  afterAll(async () => await cluster[Symbol.asyncDispose]());

  test("an image pushed to eu is scanned once and refused in ap with its CVE; the fixed one is pulled", async () => {
    const [{ digest }, [, vulnerableLayer]] = VULNERABLE;

    expect(await cluster.pull(ap, "prod/app:old")).toContain("the image has CVE-2099-1 (critical)");
    expect(await cluster.pull(ap, `prod/app@${digest}`)).toContain("CVE-2099-1");
    expect((await ap.client.getBlob("prod/app", vulnerableLayer.digest)).status).toBe(403);
    expect(await cluster.pull(ap, "prod/app:new")).toBe("pulled");
    expect([await scansAt(eu, "scanned"), await scansAt(ap, "scanned")]).toEqual([2, 0]);
  });

  test("scan prints the fixed version, and --fail-on sets the exit code", async () => {
    const shown = await cluster.type(`scan ${ap.registry}/prod/app:old`);

    expect(shown.out).toMatch(/critical +CVE-2099-1 +musl +1.2.5-r0 +1.2.5-r1 +overflow\n\nblocked by/);
    expect(shown.exitCode).toBe(0);
    expect((await cluster.type(`scan ${ap.registry}/prod/app:old --fail-on high`)).exitCode).toBe(1);
    expect((await cluster.type(`scan ${ap.registry}/prod/app:new --fail-on low`)).exitCode).toBe(0);
  });

  test("wait does not call a blocked image pullable, and the event is in the stream of the other region", async () => {
    const waited = await cluster.type(`wait ${eu.registry}/prod/app:old --regions ap --timeout 1s`);
    const events = await cluster.type(`events --server ${ap.registry} --type scan.finished --format json`);

    expect(waited).toMatchObject({ exitCode: 7, out: expect.stringMatching(/ap .*known.*CVE-2099-1/) });
    expect(events.out).toContain(`"digest":"${VULNERABLE[0].digest}","status":"scanned","counts":{"critical":1,`);
  });

  test.each([CYCLONEDX, TRIVY_REPORT])("the %s of a blocked image is a referrer that can be pulled", async (type) => {
    const path = `/v2/prod/app/referrers/${VULNERABLE[0].digest}?artifactType=${encodeURIComponent(type)}`;
    await expect.poll(async () => (await ap.client.get(path)).body.toString()).toContain(type);
    const { manifests }: { manifests: { digest: string }[] } = JSON.parse((await ap.client.get(path)).body.toString());

    expect(await cluster.pull(ap, `prod/app@${manifests[0]?.digest}`)).toBe("pulled");
  });

  test("an index shows every platform, and is blocked by any", async () => {
    const entries = Object.entries({ amd64: FIXED, arm64: VULNERABLE }).map(([architecture, [manifest]]) => ({
      ...descriptorOf(manifest),
      platform: { os: "linux", architecture },
    }));
    await eu.client.pushManifest("prod/app", "both", index(entries));

    const { out } = await cluster.type(`scan ${eu.registry}/prod/app:both`);
    expect(out).toMatch(/linux\/amd64\): no known vulnerabilities.*linux\/arm64\): 1 critical.*blocked by/s);
  });

  test("a new entry in the database blocks an old image that is cached, until the policy ignores it", async () => {
    expect(await cluster.pull(ap, "prod/app:new")).toBe("pulled");
    await installDatabase(cluster.folder, { ...ADVISORIES, "CVE-2099-2": "1.2.6-r0" });

    await expect
      .poll(async () => (await ap.client.getManifest("prod/app", "new")).body.toString(), PATIENTLY)
      .toContain("CVE-2099-2");
    expect((await ap.client.getBlob("prod/app", FIXED[1][1].digest)).status).toBe(403);
    expect(await scansAt(eu, "scanned")).toBe(2);

    await cluster.apply({ security: [{ ...RULE, ignore: [{ id: "CVE-2099-2", until: "2099-01-01" }] }] });
    expect(await cluster.pull(eu, "prod/app:new")).toBe("pulled");
    expect((await cluster.type(`scan ${eu.registry}/prod/app:new --fail-on low`)).exitCode).toBe(0);
  });

  test("a corrupt image reads failed with its cause, and a chart not applicable", async () => {
    const [config, noise] = [alpineWithMusl("0")[1][0], layer("no tar", 2048)];
    const chart = content('{"name":"app"}', "application/vnd.cncf.helm.config.v1+json");
    await eu.client.pushManifest("prod/corrupt", "v1", image({ config, layers: [noise] }), [config, noise]);
    await eu.client.pushManifest("prod/chart", "v1", image({ config: chart, layers: [noise] }), [chart, noise]);

    expect(await cluster.type(`scan ${eu.registry}/prod/corrupt:v1`)).toMatchObject({
      exitCode: 1,
      err: expect.stringMatching(/the scan failed: trivy: .*invalid/),
    });
    expect(await cluster.pull(eu, "prod/corrupt:v1")).toContain("the scan failed");
    expect(await cluster.type(`scan ${eu.registry}/prod/chart:v1`)).toMatchObject({
      exitCode: 0,
      out: expect.stringContaining("not applicable"),
    });
    expect(await cluster.pull(eu, "prod/chart:v1")).toBe("pulled");
  });

  test("the database can come from a registry", async () => {
    await eu.client.pushManifest("trivy-db", "2", ...databaseArtifact(ADVISORIES));

    expect(await scanWith({ trivy: { dbRepository: `${eu.registry}/trivy-db:2` } })).toContain("CVE-2099-1");
  });

  test("a Trivy server can hold the database", async () => {
    const address = `127.0.0.1:${(await anyPorts(0)).control}`;
    const flags = [`--listen=${address}`, `--cache-dir=${cluster.folder}`, `--db-repository=${eu.registry}/trivy-db:2`];
    const server = spawn("trivy", ["server", "--skip-db-update", ...flags], { stdio: "ignore" });
    onTestFinished(() => void server.kill("SIGKILL"));
    await expect
      .poll(async () => await (await fetch(`http://${address}/version`)).text(), PATIENTLY)
      .toContain("UpdatedAt");

    expect(await scanWith({ trivy: { server: `http://${address}` } })).toContain("CVE-2099-1");
  });

  test("skopeo deletes a vulnerable image, but cannot copy it", needs("skopeo"), async () => {
    const skopeo = async (line: string) => await promisify(execFile)("skopeo", line.split(" "));
    await cluster.apply({ security: [RULE] });
    const name = `${eu.registry}/prod/retired:v1`;
    await eu.client.pushManifest("prod/retired", "v1", ...VULNERABLE);
    await cluster.type(`scan ${name}`);
    expect((await eu.client.getManifest("prod/retired", "v1")).status).toBe(403);

    const copy = `--insecure-policy copy --src-tls-verify=false docker://${name} dir:${join(cluster.folder, "copy")}`;
    await expect(skopeo(copy)).rejects.toThrow(/403|CVE-2099-1/);
    await skopeo(`delete --tls-verify=false docker://${name}`);
    expect((await eu.client.getManifest("prod/retired", "v1")).status).toBe(404);
  });
});

test("without a scanner, scan says how to get one", async () => {
  expect(await scanWith(undefined)).toMatch(/no node has a scanner.*install Trivy/s);
});

test("a scanner that is missing or hangs fails the scan", async () => {
  await using scratch = await GatedCluster.create();
  const trivy = { command: join(scratch.folder, "trivy"), cacheDir: scratch.folder, skipDbUpdate: true };
  await installDatabase(scratch.folder, ADVISORIES);
  expect(await scanWith({ trivy })).toMatch(/the scan failed: .*trivy was not found/);

  await writeFile(trivy.command, "#!/bin/sh\nexec sleep 60\n", { mode: 0o755 });
  expect(await scanWith({ trivy, timeout: "1s" })).toContain("the scan failed: timed out after 1");
});

/** Returns all that `scan` prints about the vulnerable image, on a node of its own. */
async function scanWith(scanner: object | undefined): Promise<string> {
  await using cluster = await GatedCluster.create();
  const { client, registry } = await cluster.add("eu", scanner === undefined ? {} : { scanner });
  await client.pushManifest("app", "v1", ...VULNERABLE);
  const { out, err } = await cluster.type(`scan ${registry}/app:v1`);
  return out + err;
}

test("the first pull from an upstream waits for Trivy's verdict", needs("trivy"), async () => {
  await using upstream = await startHttpUpstream();
  upstream.store("app", "old", ...VULNERABLE);
  upstream.store("app", "new", ...FIXED);
  await using cluster = await GatedCluster.create();
  await installDatabase(cluster.folder, ADVISORIES);
  const eu = await cluster.add("eu", { scanner: { trivy: { cacheDir: cluster.folder, skipDbUpdate: true } } });
  await cluster.apply({ upstreams: [{ prefix: "prod", url: upstream.url }], security: [RULE] });

  expect(await cluster.pull(eu, "prod/app:old")).toContain("CVE-2099-1");
  expect(await cluster.pull(eu, "prod/app:new")).toBe("pulled");
});
