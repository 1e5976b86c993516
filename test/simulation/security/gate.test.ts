import { expect, test } from "vitest";

import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseReference } from "../../../shared/oci/reference.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { LAZY, THREE, tag } from "../placement/placing.ts";
import { addScanner, pushImage, REPO, SCAN_MS, scanAt } from "./scanning-cluster.ts";

test("an exception holds through its last day, and then a cached decision ends with it", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await addScanner(cluster, "eu-1");
  const ignore = [{ id: "cve-2099-1", until: new Date(eu.clock.wallMs()).toISOString().slice(0, 10) }];
  await cluster.apply({ security: [{ match: "**", blockSeverity: "medium", unscanned: "block", ignore }] });
  const digest = await pushImage(eu);
  await cluster.world.runFor(2 * SCAN_MS);
  expect((await scanAt(eu, digest)).gate).toEqual({ blocked: false });
  const reference = parseReference(digest);
  await eu.run(async ({ pullManifest }) => await pullManifest.run(REPO, reference));
  expect(eu.node.operations.pullManifest.getCached(REPO, reference)).toMatchObject({ digest });

  eu.clock.shift(24 * 60 * 60_000);
  expect(eu.node.operations.pullManifest.getCached(REPO, reference)).toBeUndefined();
  expect((await scanAt(eu, digest)).gate?.reason).toContain("CVE-2099-1 (high)");
});

test("a stopped scanner opens no gate, and closes none for an image that has a result", async () => {
  const cluster = await SimCluster.start(["eu-1", "eu-2"]);
  const other = cluster.at("eu-2");
  await addScanner(cluster, "eu-1");
  await cluster.apply({ security: [{ match: "**", blockSeverity: "critical" }] });
  const scanned = await pushImage(other);
  await cluster.world.runFor(2 * SCAN_MS);
  await cluster.at("eu-1").stop();
  const pull = async (digest: string) =>
    await other.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest)));

  await expect(pull(await pushImage(other, "2"))).rejects.toMatchObject({
    status: 503,
    message: expect.stringMatching(/reaches no working scanner.*unscanned: allow/),
  });
  expect(await pull(scanned)).toMatchObject({ digest: scanned });
});

test("a signature that is out of reach blocks only until the cut heals, and is then kept", async () => {
  const [cluster, signer] = [await SimCluster.start(THREE), new Signer()];
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  await cluster.apply({ replication: [LAZY], security: [{ match: "**", signedBy: [signer.publicKey] }] });
  const digest = await pushImage(eu);
  const [signature, parts] = signer.sign(digest);
  for (const { bytes } of parts) await eu.upload(REPO, bytes);
  await tag(eu, `${REPO}:${signatureTag(digest)}`, signature.bytes);
  await cluster.world.runFor(1_000);

  const heal = cluster.isolate(ap);
  expect((await scanAt(ap, digest)).gate?.reason).toContain("the image's signature cannot be read");
  heal();
  await cluster.world.runFor(15_000);
  expect((await scanAt(ap, digest)).gate).toEqual({ blocked: false });
  expect(cluster.holders(parts[1].bytes)).toContain("ap-1");

  cluster.isolate(ap);
  await ap.stop();
  await ap.start();
  expect((await scanAt(ap, digest)).gate).toEqual({ blocked: false });
});

test("a gate holds although its policy lost to a concurrent edit", async () => {
  const cluster = await SimCluster.start(THREE);
  const ap = cluster.at("ap-1");
  const heal = cluster.isolate(ap);
  await cluster.apply({ security: [{ match: "**", unscanned: "block" }] });
  await ap.run(
    async ({ applyPolicy }) => await applyPolicy.run({ text: 'security: [{ match: "**" }]', actor: "test" }),
  );
  heal();
  await cluster.world.runFor(15_000);

  expect((await scanAt(ap, await pushImage(ap))).gate?.reason).toContain("has not been scanned");
});

test("the pull operations refuse blocked content, also what they have cached", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  const [manifest, [config, layer]] = alpineWithMusl("1");
  for (const { bytes } of [config, layer]) await eu.upload(REPO, bytes);
  await tag(eu, `${REPO}:v1`, manifest.bytes);
  const { pullManifest, pullBlob } = eu.node.operations;
  const v1 = parseReference("v1");
  const reads = [
    async () => await eu.run(async () => await pullManifest.run(REPO, v1)),
    async () => await eu.run(async () => await pullManifest.head(REPO, v1)),
    async () => await eu.pull(REPO, layer.bytes),
  ];
  const cached = () => [pullManifest.getCached(REPO, v1), pullBlob.getCached(REPO, parseDigest(layer.digest), 65_536)];
  for (const read of reads) await read();
  expect(cached()).not.toContain(undefined);

  await cluster.apply({ security: [{ match: "**", unscanned: "block" }] });

  expect(cached()).toEqual([undefined, undefined]);
  for (const read of reads) await expect(read()).rejects.toMatchObject({ code: "DENIED" });
  expect(cached()).toEqual([undefined, undefined]);
});

async function signedAndPulled() {
  const [cluster, signer] = [await SimCluster.start(["eu-1"]), new Signer()];
  const eu = cluster.at("eu-1");
  const security = [{ match: "**", signedBy: [signer.publicKey] }];
  await cluster.apply({ security });
  const digest = await pushImage(eu);
  const [signature, parts] = signer.sign(digest);
  for (const { bytes } of parts) await eu.upload(REPO, bytes);
  await tag(eu, `${REPO}:${signatureTag(digest)}`, signature.bytes);
  await eu.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest)));
  return { cluster, eu, security, digest, payload: parseDigest(parts[1].digest) };
}

test("a cached decision outlasts an edit of another section", async () => {
  const { cluster, eu, security, digest } = await signedAndPulled();
  await cluster.apply({ security, immutable: [{ match: "other/**" }] });

  expect(eu.node.operations.pullManifest.getCached(REPO, parseReference(digest))).toMatchObject({ digest });
});

test("a cached decision ends when the key is replaced", async () => {
  const { cluster, eu, digest } = await signedAndPulled();
  await cluster.apply({ security: [{ match: "**", signedBy: [new Signer().publicKey] }] });

  expect((await scanAt(eu, digest)).gate?.reason).toContain("no valid cosign signature");
});

test("a cached decision ends when the signature's blob is deleted", async () => {
  const { eu, digest, payload } = await signedAndPulled();
  await eu.run(async ({ deleteBlob }) => await deleteBlob({ repo: REPO, digest: payload, actor: "test" }, SIGNAL));

  expect((await scanAt(eu, digest)).gate?.reason).toContain("the image's signature cannot be read");
});

test("a blocked image is replicated, rescanned and deletable, and a partitioned region uses its last result", async () => {
  const cluster = await SimCluster.start(["eu-1", "ap-1"]);
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const scanner = await addScanner(cluster, "eu-1");
  await cluster.apply({ security: [{ match: "**", blockSeverity: "high", unscanned: "block" }] });
  const digest = await pushImage(eu);
  const pullAt = async (member: Member) =>
    await member.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest)));
  await cluster.world.runFor(5 * SCAN_MS);
  expect(cluster.holders(alpineWithMusl("1")[1][1].bytes)).toEqual(["eu-1", "ap-1"]);

  cluster.isolate(ap);
  scanner.severity = "LOW";
  scanner.advisories.push("CVE-2099-2");
  await cluster.world.runFor(20_000);
  expect(await pullAt(eu)).toMatchObject({ digest });
  await expect(pullAt(ap)).rejects.toThrow("CVE-2099-1 (high)");

  await ap.deleteManifest(REPO, digest);
  await expect(pullAt(ap)).rejects.toMatchObject({ status: 404 });
});
