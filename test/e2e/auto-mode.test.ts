import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { startLab } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import type { ReplicationJson } from "../../shared/api/replication.ts";
import { type } from "../support/clients/cli-session.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { eventually } from "../support/eventually.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { Signer } from "../support/security/signer.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const WITHIN_MS = 60_000;

async function meridian(...words: readonly string[]): Promise<string> {
  const { exitCode, out, err } = await type(words);
  expect(exitCode, err).toBe(0);
  return out;
}

test("under auto, the next release is local where the last was pulled, and the commands say why", async () => {
  const lab = await startLab({ regions: ["eu", "us", "ap"], latencies: "none" });
  onTestFinished(async () => await lab.stop());
  const directory = await temporaryFolder();
  onTestFinished(directory.remove);
  await isMeshedWithin(lab.nodes, WITHIN_MS);
  const [eu, us, ap] = [lab.node("eu-1"), lab.node("us-1"), lab.node("ap-1")];
  const [layer, next] = [randomBytes(50_000), `${eu.registry}/app:v2`];
  const replication = [{ match: "**", regions: { "*": "auto" }, minRegions: 1 }];
  const security = [{ match: "unsigned", signedBy: [new Signer().publicKey] }];
  await applyPolicy(eu.registry, JSON.stringify({ replication, security }));
  const first = randomBytes(50_000);
  await new RegionClient(eu).pushImage("app", ["v1"], [first]);
  await meridian("wait", `${eu.registry}/app:v1`, "--regions", "all", "--level", "pullable");
  await meridian("pull", `${us.registry}/app:v1`, `oci:${join(directory.path, "image")}`);
  await meridian("inspect", `${ap.registry}/app:v1`);
  for (const headers of [{ "meridian-purpose": "probe" }, { "user-agent": "cosign/2" }, { "user-agent": "trivy/1" }]) {
    const response = await fetch(`http://${ap.registry}/v2/app/manifests/v1`, { headers });
    expect(await response.json()).toHaveProperty("layers");
    const blob = await fetch(`http://${ap.registry}/v2/app/blobs/${sha256(first)}`, { headers });
    expect(await blob.bytes()).toHaveLength(first.length);
  }

  await new RegionClient(eu).pushImage("app", ["v2"], [layer]);

  const stateIn = async (name: string) => {
    const { regions }: ReplicationJson = JSON.parse(await meridian("replication", next, "--format", "json"));
    return regions.find(({ region }) => region === name);
  };
  await eventually(
    async () => (await stateIn("us"))?.level === "resident" && (await stateIn("ap"))?.level === "pullable",
    WITHIN_MS,
  );
  expect(await new RegionClient(us).pullBlob("app", sha256(layer))).toMatchObject({ isIntact: true, source: "local" });
  expect(await stateIn("us")).toMatchObject({ mode: "lazy", target: false, auto: { copies: true } });
  expect((await stateIn("ap"))?.bytesMissing).toBeGreaterThanOrEqual(layer.length);
  for (const text of [await meridian("replication", next), await meridian("policy", "test", next)]) {
    expect(text).toMatch(/^us .*auto, copied in advance: the repository was pulled/m);
    expect(text).toMatch(/^ap .*auto, not copied in advance: no pull from this repository in 14 days/m);
  }
  expect(await meridian("policy", "plan", "--server", eu.registry)).toContain("auto in ap, eu, us copies no existing");

  // Without accounts, a refused client gets the manifest, but not the layers.
  await new RegionClient(eu).pushImage("unsigned", ["v1"], [layer]);
  expect(await (await fetch(`http://${eu.registry}/v2/unsigned/manifests/v1`)).json()).toHaveProperty("layers");
  expect(await meridian("policy", "test", `${eu.registry}/unsigned:v2`)).toMatch(/^eu .*no pull from this repository/m);
});
