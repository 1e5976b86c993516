import { expect, test } from "vitest";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { dayOf } from "../../../shared/policy/sections/security.ts";
import { edgesTooOldToBlock } from "../../../shared/status/edges.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { built, push } from "../../support/simulated/exporting.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { addScanner } from "../security/scanning-cluster.ts";

const APP = "shop/app";
const DAY_MS = 86_400_000;
/** An evaluation at the hub, and a poll. */
const REACH_MS = 17_000;
const RULE = { match: "shop/**", blockSeverity: "high" } as const;
const VULNERABLE = "blocked by the security policy of hub.test: the image has CVE-2099-1 (high)";
const IMAGE = alpineWithMusl("1");

async function startHub() {
  const cluster = await SimCluster.start(["eu-1"]);
  const [hub, scanner] = [cluster.at("eu-1"), await addScanner(cluster, "eu-1")];
  const digest = await push(hub, `${APP}:v1`, IMAGE);
  return { cluster, world: cluster.world, hub, scanner, digest };
}

async function pullAt(member: Member, reference: string, repo = APP): Promise<string> {
  return await member
    .run(async ({ pullManifest }) => await pullManifest.run(parseRepositoryName(repo), parseReference(reference)))
    .then(({ digest }) => digest, messageOf);
}

async function layerAt(member: Member, bytes: Buffer, repo = APP): Promise<string> {
  return await member.pull(repo, bytes).then(() => "served", messageOf);
}

test("a new finding reaches an edge of an edge, also for a former release, and ends without a download", async () => {
  const { cluster, world, hub, scanner, digest } = await startHub();
  scanner.severity = "LOW";
  await cluster.apply({ security: [RULE] });
  const { edge: depot } = await cluster.startEdge("depot-1", { tags: "v*" });
  const { edge: shop, link } = await cluster.startEdge("shop-1");
  link.routeTo(depot);
  await world.runFor(20_000);
  const next = await push(hub, `${APP}:v1`, alpineWithMusl("2"));
  await world.runFor(20_000);
  const pulls = async () => [
    await pullAt(shop, "v1"),
    await pullAt(shop, digest),
    await layerAt(shop, IMAGE[1][1].bytes),
  ];
  expect(await pulls()).toEqual([next, digest, "served"]);
  link.requests.length = 0;

  scanner.severity = "HIGH";
  scanner.advisories.splice(0, 1, "CVE-2099-1", "CVE-2099-1");
  await world.runFor(3 * REACH_MS);
  expect(await pulls()).toEqual(Array.from({ length: 3 }, (): unknown => expect.stringContaining("CVE-2099-1 (high)")));
  const { edges } = await hub.run(async ({ manageEdges }) => await manageEdges.list(SIGNAL));
  expect(edges).toMatchObject([{ name: "depot-1", state: "current", blocked: 2 }]);
  expect(edgesTooOldToBlock([...edges, { name: "old" }])).toEqual(["old"]);

  await cluster.apply({ security: [{ ...RULE, ignore: [{ id: "CVE-2099-1" }] }] });
  await world.runFor(2 * REACH_MS);
  expect(await pulls()).toEqual([next, digest, "served"]);
  expect(link.requests.filter(({ name }) => IMAGE[1].some((blob) => blob.digest === name))).toEqual([]);
});

test("an exception that expires blocks the image at an edge, which keeps that verdict offline and after a crash", async () => {
  const { cluster, world, hub, digest } = await startHub();
  const until = new Date((dayOf(hub.clock.wallMs()) + 1) * DAY_MS).toISOString().slice(0, 10);
  await cluster.apply({ security: [{ ...RULE, ignore: [{ id: "CVE-2099-1", until }] }] });
  const { edge, link } = await cluster.startEdge("shop-1");
  await world.runFor(20_000);
  expect(await pullAt(edge, "v1")).toBe(digest);

  hub.clock.shift(2 * DAY_MS);
  await world.runFor(REACH_MS);
  expect(await pullAt(edge, "v1")).toBe(VULNERABLE);

  link.routeTo(undefined);
  await edge.crash();
  await edge.start();
  expect(await pullAt(edge, "v1")).toBe(VULNERABLE);
});

test("a ban needs no gate, and an image in its grace period is served until the deadline", async () => {
  const { cluster, world, hub, scanner, digest } = await startHub();
  const banned = await push(hub, `${APP}:v2`, built("poisoned"));
  const { edge } = await cluster.startEdge("shop-1");
  scanner.advisories.length = 0;
  await world.runFor(20_000);

  await cluster.apply({ bans: [{ digest: banned, reason: "poisoned" }] });
  await world.runFor(REACH_MS);
  expect([await pullAt(edge, "v1"), await pullAt(edge, "v2")]).toEqual([digest, expect.stringContaining("poisoned")]);

  await cluster.apply({ security: [{ ...RULE, grace: "2m" }] });
  await world.runFor(REACH_MS);
  scanner.advisories.push("CVE-2099-1", "CVE-2099-2");
  await world.runFor(60_000);
  expect(await pullAt(edge, "v1")).toBe(digest);
  await world.runFor(90_000);
  expect(await pullAt(edge, "v1")).toContain("CVE-2099-1");
});

test("a signature ends a block, and a layer that a passing image shares stays readable", async () => {
  const { cluster, world, hub, digest } = await startHub();
  const [signer, second] = [new Signer(), alpineWithMusl("2")];
  const signed = await push(hub, `${APP}:v2`, second);
  await push(hub, `${APP}:${signatureTag(signed)}`, signer.sign(signed));
  const own = built("own");
  const unsigned = await push(hub, `${APP}:v3`, own);
  const { edge } = await cluster.startEdge("shop-1");
  await world.runFor(10_000);

  await cluster.apply({ security: [{ match: "shop/**", signedBy: [signer.publicKey] }] });
  await world.runFor(REACH_MS);
  const refusal = expect.stringContaining("no cosign signature");
  expect([await pullAt(edge, digest), await pullAt(edge, "v2")]).toEqual([refusal, signed]);
  for (const { bytes } of second[1]) expect(await layerAt(edge, bytes)).toBe("served");
  for (const { bytes } of own[1]) expect(await layerAt(edge, bytes)).toEqual(refusal);

  await push(hub, `${APP}:${signatureTag(unsigned)}`, signer.sign(unsigned));
  await world.runFor(2_000);
  expect([await pullAt(edge, digest), await pullAt(edge, "v3")]).toEqual([refusal, unsigned]);
});

test("a pending scan is neither a block nor the end of one", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const [hub, signer] = [cluster.at("eu-1"), new Signer()];
  const scanner = await addScanner(cluster, "eu-1");
  scanner.scanImage = async () => await Promise.withResolvers<never>().promise;
  const [passing, blocked] = [await push(hub, `${APP}:v1`, IMAGE), await push(hub, "shop/web:v1", IMAGE)];
  const { edge } = await cluster.startEdge("shop-1", { every: "1s" });
  await cluster.world.runFor(2_000);
  await cluster.apply({ security: [{ match: "shop/web", signedBy: [signer.publicKey] }] });
  await cluster.world.runFor(2_000);

  await cluster.apply({ security: [RULE] });
  await cluster.world.runFor(3_000);

  const { manifests } = await hub.run(
    async ({ listDigests }) => await listDigests.withVersions(parseRepositoryName(APP)),
  );
  expect(manifests).toMatchObject([{ undecided: true }]);
  expect([await pullAt(edge, "v1"), await pullAt(edge, blocked, "shop/web")]).toEqual([
    passing,
    expect.stringContaining("no cosign signature"),
  ]);
});

test("an idle edge lists nothing while the hub's blocks stay the same", async () => {
  const { cluster, world } = await startHub();
  const { link } = await cluster.startEdge("shop-1");
  await world.runFor(10_000);
  await cluster.apply({ security: [RULE] });
  await world.runFor(2 * REACH_MS);
  link.requests.length = 0;

  await world.runFor(60_000);

  expect(new Set(link.requests.map(({ call }) => call))).toEqual(new Set(["report", "blocks"]));
});

test("a cache stops serving an image that its upstream refuses, but not one whose successor is refused", async () => {
  const { cluster, world, hub, digest } = await startHub();
  const [cache, signer, repo] = [new Member(cluster, "cache-1"), new Signer(), `up/${APP}`];
  const link = cluster.upstreams.hubLinkOf("cache-1");
  link.routeTo(hub);
  await cache.start({ config: { join: [] } });
  const text = JSON.stringify({ upstreams: [{ prefix: "up", url: "https://hub.test", tagTtl: "10s" }] });
  await cache.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "test" }));
  const pulls = async () => {
    await world.runFor(11_000);
    return [
      await pullAt(cache, "v1", repo),
      await pullAt(cache, digest, repo),
      await layerAt(cache, IMAGE[1][1].bytes, repo),
    ];
  };
  expect(await pulls()).toEqual([digest, digest, "served"]);

  await cluster.apply({ security: [{ match: "shop/**", signedBy: [signer.publicKey] }] });
  const refused = Array.from({ length: 3 }, (): unknown =>
    expect.stringContaining("blocked by the security policy of hub.test"),
  );
  expect(await pulls()).toEqual(refused);
  const mount = { repo: parseRepositoryName("own"), from: parseRepositoryName(repo), actor: "test" };
  const layer = parseDigest(IMAGE[1][1].digest);
  expect(
    await cache.run(async ({ mountBlob }) => await mountBlob({ ...mount, digest: layer }, SIGNAL)),
  ).toBeUndefined();
  link.routeTo(undefined);
  expect(await pulls()).toEqual(refused);

  link.routeTo(hub);
  await push(hub, `${APP}:${signatureTag(digest)}`, signer.sign(digest));
  await push(hub, `${APP}:v1`, built("unsigned"));
  expect(await pulls()).toEqual([digest, digest, "served"]);
});
