/** A gate without `unscanned`, and images that have no scan result. */
import { expect, test } from "vitest";
import { PULLER } from "../../../cluster-sim/ports/hub-port.ts";
import type { Puller } from "../../../nodes/registry/security/gate/pull-gate.ts";
import { type Digest, parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { artifact, descriptorOf, EMPTY, index } from "../../support/fixtures/oci-fixtures.ts";
import { Signer } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { push as pushAs, statusAt, TO, tagsAt } from "../../support/simulated/exporting.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { outcomeOf, type Rule } from "../../unit/registry/gated-node.ts";
import { addScanner, push, pushImage, REPO, SCAN_MS, scanAt, stallScanner, threeRegions } from "./scanning-cluster.ts";

const FOLLOWER: Puller = { isFollowing: true };
const CACHE: Puller = { isCaching: true };

/** Only eu has a scanner. It finds a vulnerability of high severity in each image. */
async function gated(rule: Rule) {
  const cluster = await SimCluster.start(["eu-1", "ap-1"]);
  const scanner = await addScanner(cluster, "eu-1");
  await cluster.apply({ security: [{ match: "prod/**", ...rule }] });
  return { cluster, scanner, world: cluster.world, eu: cluster.at("eu-1"), ap: cluster.at("ap-1") };
}

async function pull(member: Member, digest: Digest, puller: Puller = {}): Promise<unknown> {
  const reference = parseReference(digest);
  return await outcomeOf(member.run(async ({ pullManifest }) => await pullManifest.run(REPO, reference, puller)));
}

async function refusalAt(member: Member, digest: Digest, puller: Puller = {}): Promise<unknown> {
  return await member
    .run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest), puller))
    .catch((cause: unknown) => cause);
}

function heldBack(cause: string) {
  return { status: 503, message: expect.stringMatching(new RegExp(`${cause}.*unscanned: allow`)) };
}

async function pullLayer(member: Member, version = "1"): Promise<unknown> {
  const layer = parseDigest(alpineWithMusl(version)[1].at(-1)?.digest ?? "");
  return await outcomeOf(
    member.run(async ({ pullBlob }) => await (await pullBlob.run(REPO, layer, SIGNAL, { caller: PULLER })).close()),
  );
}

test.each([
  ["high", "vulnerable"],
  ["critical", "allowed"],
] as const)(
  "with blockSeverity %s, a pull waits for the scan in another region: %s",
  async (blockSeverity, outcome) => {
    const { ap } = await gated({ blockSeverity });

    expect(await pull(ap, await pushImage(ap, "1"))).toBe(outcome);
    await pushImage(ap, "2");
    expect(await pullLayer(ap, "2")).toBe(outcome);
    expect(await pull(ap, await pushImage(ap, "3"), CACHE)).toBe(outcome);
  },
);

test.each<[Rule, string]>([
  [{ unscanned: "allow" }, "allowed"],
  [{ unscanned: "block" }, "unscanned"],
  [{ enforce: false }, "allowed"],
])("with %j, nobody waits for the scan", async (rule, outcome) => {
  const { scanner, ap } = await gated({ blockSeverity: "high", ...rule });
  const digest = await pushImage(ap);

  expect([await pull(ap, digest), await pull(ap, digest, FOLLOWER), await pullLayer(ap)]).toEqual(
    Array(3).fill(outcome),
  );
  expect(scanner.read).toEqual([]);
});

test("an image whose scan has failed is refused with the cause, until its rule allows it", async () => {
  const { cluster, scanner, ap } = await gated({ blockSeverity: "high" });
  scanner.isBroken = true;
  const digest = await pushImage(ap);

  expect(await refusalAt(ap, digest)).toMatchObject(heldBack("its scan failed: out of memory"));
  expect([await pull(ap, digest, FOLLOWER), await pullLayer(ap)]).toEqual(["unscanned", "pending"]);
  expect(await scanAt(ap, digest)).toMatchObject({ status: "failed", gate: { blocked: true } });
  await cluster.apply({ security: [{ match: "prod/**", blockSeverity: "high", unscanned: "allow" }] });
  expect([await pull(ap, digest), await pull(ap, digest, FOLLOWER)]).toEqual(["allowed", "allowed"]);
});

test.each(["holder", "database"])("a scan that fails for want of %s lets nobody in", async (want) => {
  const { cluster, world, scanner, eu, ap } = await gated({ blockSeverity: "high" });
  await cluster.apply({
    security: [{ match: "prod/**", blockSeverity: "high" }],
    replication: [{ match: "**", minRegions: 1, regions: { "*": "lazy" } }],
  });
  scanner.hasDatabase = want !== "database";
  if (want === "holder") await stallScanner(eu, scanner, 10_000);
  await world.runFor(6_000);
  const digest = await pushImage(ap);
  await world.runFor(500);
  if (want === "holder") await ap.stop();
  await world.runFor(60_000);

  expect(await scanAt(eu, digest)).toMatchObject({ status: "failed" });
  expect([await pull(eu, digest), await pull(eu, digest, FOLLOWER), await pull(eu, digest, CACHE)]).toEqual([
    "pending",
    "unscanned",
    "unscanned",
  ]);
  scanner.hasDatabase = true;
  if (want === "holder") await ap.start();
  await cluster.world.runFor(120_000);
  expect(await pull(eu, digest, FOLLOWER)).toBe("vulnerable");
});

test("an edge and an export wait through an outage of the database, and through a failed scan", async () => {
  const { cluster, world, scanner, ap } = await gated({ blockSeverity: "high" });
  const security = [{ match: "prod/**", blockSeverity: "high" }] as const;
  await cluster.apply({ security: [...security], exports: [{ match: "prod/**", to: TO }] });
  const { edge } = await cluster.startEdge("shop-1");
  scanner.hasDatabase = false;
  await world.runFor(6_000);
  const digest = await pushAs(ap, "prod/app:v1", alpineWithMusl("1"));
  await world.runFor(20_000);

  for (const member of [ap, edge]) expect(await statusAt(member)).toMatchObject({ state: "behind", behind: 1 });
  Object.assign(scanner, { hasDatabase: true, isBroken: true });
  await world.runFor(15_000);
  expect([tagsAt(cluster), await pullLayer(ap)]).toEqual([{}, "pending"]);
  Object.assign(scanner, { isBroken: false, severity: "LOW" });
  await world.runFor(60_000);
  for (const member of [ap, edge]) expect(await statusAt(member)).toMatchObject({ state: "current" });
  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:v1": digest });
});

test.each([false, true])("a download of the database delays no first scan; after a restart: %s", async (restarts) => {
  const { world, scanner, eu } = await gated({ blockSeverity: "high" });
  scanner.refreshMs = 600_000;
  await world.runFor(6_000);
  if (restarts) {
    await eu.stop();
    await eu.start();
  }

  expect(await pull(eu, await pushImage(eu))).toBe("vulnerable");
});

test("a scanner that cannot write counts as unreachable", async () => {
  const { world, eu, ap } = await gated({ blockSeverity: "high" });
  const { writeGate } = eu.parts.storage.metadata;
  writeGate.hold("identity", "it has not asked yet");
  const digest = await pushImage(ap);

  expect(await refusalAt(ap, digest)).toMatchObject(heldBack("reaches no working scanner"));
  expect(await pull(ap, digest, FOLLOWER)).toBe("unscanned");
  expect(ap.node.operations.clusterView.report().alerts).toMatchObject([{ kind: "scanner-unreachable" }]);
  writeGate.lift("identity");
  await world.runFor(40_000);
  expect(await pull(ap, digest)).toBe("vulnerable");
  expect(ap.node.operations.clusterView.report().alerts).toBeUndefined();
});

test("a scanner that cannot write for a moment lets nobody in", async () => {
  const { world, eu, ap } = await gated({ blockSeverity: "high" });
  eu.parts.storage.metadata.writeGate.hold("identity", "it has not asked yet");
  await world.runFor(3_000);
  eu.parts.storage.metadata.writeGate.lift("identity");

  expect(await pull(ap, await pushImage(ap))).toBe("vulnerable");
});

test("the images of a scanner that cannot write go to another, without a pull", async () => {
  const { world, eu, ap } = await threeRegions();
  eu.parts.storage.metadata.writeGate.hold("identity", "it has not asked yet");
  const digests = await Array.fromAsync(["1", "2", "3", "4", "5", "6"], async (one) => await pushImage(ap, one));
  await world.runFor(25_000);

  for (const digest of digests) expect(await scanAt(ap, digest)).toMatchObject({ status: "scanned" });
});

test("another scanner takes an awaited scan from a stuck owner while the pull waits", async () => {
  const { world, scanners, eu } = await threeRegions();
  await stallScanner(eu, scanners.eu, 600_000);
  await world.runFor(6_000);

  expect(await pull(eu, await pushImage(eu))).toBe("vulnerable");
});

test.each([{}, CACHE])(
  "an image that is deleted while the pull %j waits for its scan is not served",
  async (puller) => {
    const { world, ap } = await gated({ blockSeverity: "high" });
    const digest = await pushImage(ap);
    const pulling = ap.node.operations.pullManifest
      .run(REPO, parseReference(digest), puller)
      .catch((cause: unknown) => cause);
    await world.runFor(500);
    await ap.deleteManifest(REPO, digest);

    expect(await ap.run(async () => await pulling)).toMatchObject({ code: "MANIFEST_UNKNOWN" });
  },
);

test("a pull moves its scan to the front of another node's queue, and causes no second scan", async () => {
  const { world, scanner, ap } = await gated({ blockSeverity: "high" });
  const digests: Digest[] = [];
  for (let version = 0; version < 30; version++) digests.push(await pushImage(ap, `${version}`));
  await world.runFor(1_000);
  const last = digests.filter((digest) => !scanner.read.includes(digest)).at(4) ?? parseDigest("");

  expect(await pull(ap, last)).toBe("vulnerable");
  expect(scanner.read.length).toBeLessThan(8);
  await world.runFor(40 * SCAN_MS);
  expect(scanner.read.toSorted()).toEqual(digests.toSorted());
  expect((await scanAt(ap, last)).platforms[0]?.isRequested).toBeUndefined();
});

test("while the scanner is busy, a client gets 503, and an edge is told to come back", async () => {
  const { world, scanner, eu, ap } = await gated({ blockSeverity: "critical" });
  await stallScanner(eu, scanner, 100_000);
  await world.runFor(6_000);
  const digest = await pushImage(ap);

  expect(await refusalAt(ap, digest)).toMatchObject({ status: 503, detail: { reason: "pending" } });
  for (const edge of [FOLLOWER, CACHE]) {
    expect(await refusalAt(ap, digest, edge)).toMatchObject({
      status: 403,
      detail: { reason: "unscanned", isPending: true },
    });
  }
  expect((await scanAt(ap, digest)).gate).toMatchObject({ blocked: false, isWaiting: true });
  expect(
    await ap.run(async ({ clusterView }) => await clusterView.describeImage(REPO, parseReference(digest))),
  ).toMatchObject({ blocked: expect.stringContaining("first scan") });
});

test("a region that is cut off from the scanner serves only the images that have a result, even after a restart", async () => {
  const { cluster, world, ap } = await gated({ blockSeverity: "critical" });
  const scanned = await pushImage(ap, "2");
  await world.runFor(3 * SCAN_MS);
  cluster.isolate(ap);
  await ap.stop();
  await ap.start();
  await world.runFor(60_000);
  const digest = await pushImage(ap);

  expect([await pull(ap, digest), await pullLayer(ap)]).toEqual(["pending", "pending"]);
  expect([await pull(ap, scanned), await pullLayer(ap, "2")]).toEqual(["allowed", "allowed"]);
  expect([await pull(ap, digest, FOLLOWER), await pull(ap, digest, CACHE)]).toEqual(["unscanned", "unscanned"]);
  expect(ap.node.operations.pullManifest.getCached(REPO, parseReference(digest), FOLLOWER)).toBeUndefined();
  cluster.healAll();
  await world.runFor(60_000);
  expect(await pull(ap, digest, FOLLOWER)).toBe("allowed");
});

test("neither a stopped scanner nor its eviction opens the gate", async () => {
  const { world, eu, ap } = await gated({ blockSeverity: "high" });
  await eu.stop();
  await world.runFor(1_000);
  const digest = await pushImage(ap);

  expect([await pull(ap, digest), await pull(ap, digest, FOLLOWER)]).toEqual(["pending", "unscanned"]);
  await ap.run(async () => await ap.parts.members.membership.setEvicted(eu.name, true));
  expect(await refusalAt(ap, digest)).toMatchObject(heldBack("no member that may hold it has a scanner"));
  expect(await pull(ap, digest, FOLLOWER)).toBe("unscanned");
  const text = JSON.stringify({ security: [{ match: "prod/**", blockSeverity: "high", unscanned: "allow" }] });
  await ap.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "ada" }));
  expect(await pull(ap, digest)).toBe("allowed");
});

test("an index waits for all its platforms, signatures and artifacts do not wait, and external images are refused", async () => {
  const { world, scanner, eu, ap } = await gated({ blockSeverity: "critical" });
  const [one, two] = [alpineWithMusl("1"), alpineWithMusl("2")];
  await push(ap, one);
  await world.runFor(3 * SCAN_MS);
  await stallScanner(eu, scanner, 100_000);
  await world.runFor(6_000);
  const [platform, list] = [await push(ap, two), await push(ap, [index([one[0], two[0]]), []])];
  const signature = await push(ap, new Signer().sign(two[0].digest));
  const sbom = await push(ap, [artifact(two[0], "application/spdx+json"), [EMPTY]]);
  const hosted = { ...descriptorOf(alpineWithMusl("3")[0]), urls: ["https://elsewhere.test/manifest"] };
  const external = await push(ap, [index([hosted]), []]);

  for (const digest of [list, platform]) expect(await pull(ap, digest, FOLLOWER)).toBe("unscanned");
  expect(await pull(ap, external)).toBe("unscanned");
  for (const digest of [parseDigest(one[0].digest), signature, sbom]) {
    expect([await pull(ap, digest, FOLLOWER), await pull(ap, digest)]).toEqual(["allowed", "allowed"]);
  }
});

test.each([
  ["high", false],
  ["critical", true],
] as const)(
  "with blockSeverity %s, edges and an export wait for the scan; copied: %s",
  async (blockSeverity, passes) => {
    const { cluster, world, scanner, eu, ap } = await gated({ blockSeverity });
    await cluster.apply({ security: [{ match: "prod/**", blockSeverity }], exports: [{ match: "prod/**", to: TO }] });
    const { edge: follower } = await cluster.startEdge("shop-1");
    const { edge: lazy } = await cluster.startEdge("shop-2", { tags: "none" });
    const v1 = parseReference("v1");
    const statusOfPull = async (edge: Member) =>
      await edge
        .run(async ({ pullManifest }) => await pullManifest.run(REPO, v1))
        .then(
          () => 200,
          (cause: unknown) => (cause instanceof RegistryError ? cause.status : cause),
        );
    await stallScanner(eu, scanner, 60_000);
    await world.runFor(6_000);
    scanner.refreshMs = 0;
    const digest = await pushAs(ap, "prod/app:v1", alpineWithMusl("1"));
    await world.runFor(5_000);

    expect([await statusOfPull(lazy), await statusOfPull(follower), tagsAt(cluster)]).toEqual([503, 503, {}]);
    for (const member of [ap, follower]) expect(await statusAt(member)).toMatchObject({ state: "behind", behind: 1 });
    await world.runFor(30_000);
    for (const member of [ap, follower]) {
      expect(await statusAt(member)).toMatchObject({ state: "current", copied: passes ? expect.any(Number) : 0 });
    }
    expect(tagsAt(cluster)).toEqual(passes ? { "mirror/prod/app:v1": digest } : {});
    expect([await statusOfPull(lazy), await statusOfPull(follower)]).toEqual(Array(2).fill(passes ? 200 : 403));
  },
);

test("a pending layer cannot be mounted out of the gate", async () => {
  const { world, ap } = await gated({ blockSeverity: "critical" });
  await pushImage(ap);
  const digest = parseDigest(alpineWithMusl("1")[1].at(-1)?.digest ?? "");
  const request = { repo: parseRepositoryName("dev/app"), from: REPO, digest, actor: "test" };
  const mount = async () => await ap.run(async ({ mountBlob }) => await mountBlob(request, SIGNAL));

  expect(await mount()).toBeUndefined();
  await world.runFor(3 * SCAN_MS);
  expect(await mount()).toBeDefined();
});

test.each([
  ["high", "CVE-2099-1"],
  ["critical", "moved"],
] as const)("with blockSeverity %s, a rollback waits for its target's scan: %s", async (blockSeverity, outcome) => {
  const { ap } = await gated({ blockSeverity });
  const tag = parseTag("v1");
  await pushAs(ap, "prod/app:v1", alpineWithMusl("1"));
  const to = await pushImage(ap, "2");

  const rolledBack = ap.run(async ({ rollbackTag }) => await rollbackTag({ repo: REPO, tag, to, actor: "a" }, SIGNAL));

  expect(await rolledBack.then(() => "moved", String)).toContain(outcome);
});
