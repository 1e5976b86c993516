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
const ADMIN = { name: "admin", may: () => true, isClusterAdmin: () => true, isClusterViewer: () => true };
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

/** Starts a cluster of one node that has the hub as its upstream `up`. */
async function startDownstream(cluster: SimCluster, upstream: object) {
  const [node, link] = [new Member(cluster, "us-1"), cluster.upstreams.hubLinkOf("us-1")];
  link.routeTo(cluster.at("eu-1"));
  await node.start({ config: { join: [] } });
  const text = JSON.stringify({ upstreams: [{ prefix: "up", url: "https://hub.test", ...upstream }] });
  await node.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "test" }));
  return { node, link };
}

async function removeAt(member: Member, digest: string, repo = APP): Promise<void> {
  const request = { repo: parseRepositoryName(repo), reference: parseReference(digest), actor: "test" };
  await member.run(async ({ deleteManifest }) => await deleteManifest(request));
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
  const { edges, tooOldToBlock } = await hub.run(async ({ manageEdges }) => await manageEdges.list(SIGNAL));
  expect(edges).toMatchObject([{ name: "depot-1", state: "current", blocked: 2 }]);
  expect(tooOldToBlock).toBeUndefined();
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
  const [signer, repo] = [new Signer(), `up/${APP}`];
  const { node: cache, link } = await startDownstream(cluster, { tagTtl: "10s" });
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

test("a cache refuses a banned digest whose tag has moved on, or which its upstream has deleted", async () => {
  const { cluster, world, hub, digest } = await startHub();
  const [deleted, repo] = [await push(hub, `${APP}:v2`, built("deleted")), `up/${APP}`];
  const { node: cache, link } = await startDownstream(cluster, { tagTtl: "10s" });
  for (const tag of ["v1", "v2"]) await pullAt(cache, tag, repo);
  const next = await push(hub, `${APP}:v1`, built("next"));
  await removeAt(hub, deleted);
  await world.runFor(11_000);
  const pulls = async () =>
    await Array.fromAsync(["v1", digest, "v2"], async (reference) => await pullAt(cache, reference, repo));
  expect(await pulls()).toEqual([next, digest, deleted]);
  link.requests.length = 0;
  expect([await pullAt(cache, digest, repo), link.requests.filter(({ name }) => name === digest)]).toEqual([
    digest,
    [],
  ]);

  await cluster.apply({ bans: [{ digest }, { digest: deleted }] });
  await world.runFor(11_000);

  expect(await pulls()).toEqual([next, expect.stringContaining("banned"), expect.stringContaining("banned")]);
});

test("the ban of a manifest or a layer that the hub no longer has reaches a follower, holds offline, and ends", async () => {
  const { cluster, world, hub, digest } = await startHub();
  const [poisoned, gone] = [built("poisoned"), "shop/gone"];
  const [withLayer, kept] = [await push(hub, `${gone}:v1`, poisoned), await push(hub, `${APP}:v2`, built("kept"))];
  const { node, link } = await startDownstream(cluster, { follow: [{ match: "shop/**", every: "1h" }] });
  await world.runFor(20_000);
  for (const one of [digest, kept]) await removeAt(hub, one);
  await removeAt(hub, withLayer, gone);
  await world.runFor(20_000);
  const pulls = async () => [
    await pullAt(node, digest, `up/${APP}`),
    await pullAt(node, withLayer, `up/${gone}`),
    await pullAt(node, kept, `up/${APP}`),
  ];

  const layer = poisoned[1][1]?.digest ?? "";
  await cluster.apply({
    bans: [{ digest, reason: "secret" }, { digest: layer }, { digest: kept, match: "hidden/**" }],
  });
  await world.runFor(REACH_MS);
  const refused = [expect.stringContaining(`${digest} (banned)`), expect.stringContaining(`${layer} (banned)`), kept];
  expect(await pulls()).toEqual(refused);
  const listed = await hub.run(async ({ listDigests }) => await listDigests.withVersions(parseRepositoryName(APP)));
  expect(listed.bans).toHaveLength(2);
  expect(JSON.stringify(listed)).not.toMatch(/secret|hidden|sha256/);

  link.routeTo(undefined);
  await node.crash();
  await node.start({ config: { join: [] } });
  expect(await pulls()).toEqual(refused);

  link.routeTo(hub);
  await cluster.apply({ bans: [] });
  await world.runFor(3 * REACH_MS);
  expect(await pulls()).toEqual([digest, withLayer, kept]);
});

test("a follower without rules of its own reports its upstream's grace period and block, as its pulls meet them", async () => {
  const { cluster, world, scanner, digest } = await startHub();
  scanner.advisories.length = 0;
  await cluster.apply({ security: [{ ...RULE, grace: "2m" }] });
  const { node } = await startDownstream(cluster, { follow: [{ match: "shop/**" }] });
  await world.runFor(20_000);
  const [repo, viewer] = [parseRepositoryName(`up/${APP}`), { caller: ADMIN, host: "us.test" }];
  const list = { list: "site", region: "us", images: [{ reference: `us.test/${repo}:v1` }], platforms: [] };
  await node.run(
    async ({ reportInUse }) => await reportInUse({ ...list, caller: ADMIN, hosts: [viewer.host] }, SIGNAL),
  );
  const reports = async () =>
    await node.run(async ({ describeInUse, describeScan }) => {
      const { canStart, blocked } = await describeInUse.one("site", viewer, SIGNAL);
      const { gate } = await describeScan({ repo, digest: parseDigest(digest) }, false, SIGNAL);
      return { canStart, blocked, status: describeInUse.problems(viewer)[0]?.blocked, gate };
    });
  expect(await reports()).toEqual({ canStart: "yes" });

  scanner.advisories.push("CVE-2099-1", "CVE-2099-2");
  await world.runFor(60_000);
  const reason: unknown = expect.stringMatching(/CVE-2099-1.*hub.test/);
  const graceEndsAt: unknown = expect.any(String);
  const coming = [{ image: `${repo}:v1`, reason, graceEndsAt }];
  expect(await reports()).toMatchObject({ canStart: "yes", blocked: coming, status: coming, gate: { graceEndsAt } });
  const { gateWarning } = await node.run(
    async ({ pullManifest }) => await pullManifest.run(repo, parseReference("v1")),
  );
  expect(gateWarning).toContain("blocks this from");

  await world.runFor(120_000);
  const blocked = [{ image: `${repo}:v1`, reason }];
  const gate = { blocked: true, reason: await pullAt(node, "v1", repo) };
  expect(await reports()).toEqual({ canStart: "no", blocked, status: blocked, gate });
});
