import { expect, test } from "vitest";
import { blockedError, UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { artifact, config, descriptorOf, EMPTY, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { type Built, built, push, statusAt } from "../../support/simulated/exporting.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { Following, policyOf, ROUND_MS } from "./following.ts";

const APP = parseRepositoryName("shop/app");

/** Takes 10 s on the link of `start`. */
function large(seed: string): Built {
  const [own, ...layers] = [config(seed), layer(seed, 2_000_000)];
  return [image({ config: own, layers }), [own, ...layers]];
}

async function start(hub: SimCluster, follow = {}) {
  const { edge, link } = await hub.startEdge("shop-1", follow, { upstreamBandwidth: "200KB/s" });
  return {
    edge,
    link,
    pass: async (seconds: number) => await hub.world.runFor(seconds * 1000),
    tags: async () => {
      const { tags } = await edge.run(async ({ listDigests }) => await listDigests.run(APP));
      return Object.fromEntries(tags.map(({ tag, digest }) => [tag, digest]));
    },
    holds: async ([{ digest }, parts]: Built) => {
      const resolving = edge.run(async ({ pullManifest }) => await pullManifest.resolve(APP, parseReference(digest)));
      const isLinked = (await resolving.catch(() => undefined)) === digest;
      return isLinked && parts.every((part) => edge.disk.image().has(parseDigest(part.digest)));
    },
  };
}

async function withRelease(names = ["eu-1"]) {
  const hub = await SimCluster.start(names);
  const eu = hub.at("eu-1");
  const old = await push(eu, "shop/app:stable", built("old"));
  const site = await start(hub);
  await site.pass(5);
  return { ...site, hub, eu, old };
}

async function remove(member: Member, name: string): Promise<void> {
  const request = { repo: APP, reference: parseReference(name), actor: "test" };
  await member.run(async ({ deleteManifest }) => await deleteManifest(request));
}

test("a HEAD during a download is answered, but sets no tag, and the edge is behind until the layers are there", async () => {
  const { eu, edge, old, pass, tags } = await withRelease();
  const digest = await push(eu, "shop/app:v42", large("v42"));
  await pass(2);

  const head = await edge.run(async ({ pullManifest }) => await pullManifest.head(APP, parseReference("v42")));
  await pass(4);

  expect([head.digest, await tags()]).toEqual([digest, { stable: old }]);
  expect(await statusAt(edge)).toMatchObject({ state: "behind", behind: 1 });
  await pass(6);
  expect([(await statusAt(edge)).state, await tags()]).toEqual(["current", { stable: old, v42: digest }]);
});

test("an index is not resident at an edge while only some of its platforms have arrived", async () => {
  const hub = await SimCluster.start(["eu-1"]);
  const attestation: Built = [artifact(large("arm")[0], "application/vnd.in-toto+json"), [EMPTY]];
  const parts = [built("amd"), large("arm"), attestation];
  for (const part of parts) await push(hub.at("eu-1"), "shop/app", part);
  const platforms = [
    { os: "linux", architecture: "amd64" },
    { os: "linux", architecture: "arm64" },
  ];
  const entries = parts.map(([manifest], at) => ({ ...descriptorOf(manifest), platform: platforms[at] }));
  const digest = await push(hub.at("eu-1"), "shop/app:v1", [index(entries), []]);
  const { edge, pass } = await start(hub);
  const regions = async () =>
    (await edge.run(async ({ clusterView }) => await clusterView.replication(APP, parseReference(digest), SIGNAL)))
      .regions;

  await pass(5);
  expect(await regions()).not.toMatchObject([{ level: "resident" }]);
  await pass(10);
  expect(await regions()).toMatchObject([{ level: "resident" }]);
});

test("a rollback ends the download of the withdrawn image, also across a restart", async () => {
  const { eu, edge, old, pass, tags, holds } = await withRelease();
  await push(eu, "shop/app:stable", large("bad"));
  await pass(2);

  await push(eu, "shop/app:stable", built("old"));
  await pass(2);

  expect(await statusAt(edge)).toMatchObject({ state: "current" });
  await pass(15);
  await edge.stop();
  await edge.start();
  await pass(15);
  expect([await tags(), await holds(large("bad"))]).toEqual([{ stable: old }, false]);
});

test("a rollback also ends the download of an image whose manifest a client has read", async () => {
  const { eu, edge, pass, holds } = await withRelease();
  const bad = await push(eu, "shop/app:stable", large("bad"));
  await pass(1);
  await edge.run(async ({ pullManifest }) => await pullManifest.run(APP, parseReference(bad)));

  await push(eu, "shop/app:stable", built("old"));
  await pass(60);

  expect(await holds(large("bad"))).toBe(false);
});

test.for([
  ["amd64", true],
  ["arm64", false],
] as const)("an edge for amd64 confirms an index that has only %s: %s", async ([architecture, isConfirmed]) => {
  const hub = await SimCluster.start(["eu-1"]);
  await push(hub.at("eu-1"), "shop/app", built("only"));
  const entry = { ...descriptorOf(built("only")[0]), platform: { os: "linux", architecture } };
  await push(hub.at("eu-1"), "shop/app:v1", [index([entry]), []]);
  const { pass } = await start(hub, { platforms: ["linux/amd64"] });
  await pass(10);

  const request = {
    repo: APP,
    reference: parseReference("v1"),
    regions: "all",
    level: "resident",
    edges: "all",
    timeoutMs: 20_000,
  } as const;
  const outcome = await hub.at("eu-1").run(async ({ waitForEdges }) => await waitForEdges(request, SIGNAL));

  expect(outcome.edges).toMatchObject([{ reached: isConfirmed }]);
});

test("an image that a gate had blocked is a failure once its copy fails for another reason", async () => {
  const { eu, edge, link, pass } = await withRelease();
  link.onRequest = ({ call }) => {
    if (call === "manifest") throw blockedError("the hub", "the image has not been scanned");
  };
  await push(eu, "shop/app:stable", built("next"));
  await pass(1);

  link.onRequest = ({ call }) => {
    if (call === "manifest") throw new RegistryError("UNAVAILABLE");
  };
  await pass(20);

  expect(await statusAt(edge)).toMatchObject({ state: "failing" });
});

test("a tag waits for the signature that was pushed during its download", async () => {
  const { eu, link, old, pass, tags } = await withRelease();
  const digest = await push(eu, "shop/app:stable", large("next"));
  await pass(2);
  const signed = new Signer().sign(digest);
  link.onRequest = ({ name }) => {
    if (name === signed[0].digest) throw new UpstreamError("unreachable", "502");
  };
  const signature = await push(eu, `shop/app:${signatureTag(digest)}`, signed);

  await pass(15);
  expect(await tags()).toEqual({ stable: old });

  link.onRequest = () => undefined;
  await pass(60);
  expect(await tags()).toEqual({ stable: digest, [signatureTag(digest)]: signature });
});

test("an edge is behind while it downloads an image that a gate had blocked", async () => {
  const { eu, edge, link, pass } = await withRelease();
  link.onRequest = ({ call }) => {
    if (call === "manifest") throw blockedError("the hub", "the image has not been scanned");
  };
  await push(eu, "shop/app:stable", large("next"));
  await pass(1);
  expect(await statusAt(edge)).toMatchObject({ state: "current", problems: [{ kind: "blocked" }] });

  link.onRequest = () => undefined;
  await pass(6);

  expect(await statusAt(edge)).toMatchObject({ state: "behind", behind: 1 });
});

test("`newest` does not count a blocked tag, which arrives as soon as it is signed", async () => {
  const hub = await SimCluster.start(["eu-1"]);
  const eu = hub.at("eu-1");
  for (const tag of ["v1", "v2", "v3"]) await push(eu, `shop/app:${tag}`, built(tag));
  const { link, pass, tags } = await start(hub, { newest: 1, every: "1d" });
  link.onRequest = ({ name }) => {
    if (name === built("v3")[0].digest) throw blockedError("the hub", "the image lacks a signature");
  };
  await pass(170);
  await push(eu, "shop/app", built("another event"));
  await pass(6);
  expect.soft(Object.keys(await tags())).toEqual(["v2"]);

  link.onRequest = () => undefined;
  await push(eu, "shop/app", [artifact(built("v3")[0], "application/vnd.dev.sigstore.bundle.v0.3+json"), [EMPTY]]);
  await pass(2);

  expect(Object.keys(await tags())).toContain("v3");
});

test("after a failover from a node that was behind, the edge gets the release that it has missed", async () => {
  const hub = await SimCluster.start(["eu-1", "us-1"]);
  await push(hub.at("eu-1"), "shop/app:stable", built("old"));
  const { link, pass, tags } = await start(hub, { every: "1d" });
  await pass(5);
  hub.isolate(hub.at("us-1"));
  const digest = await push(hub.at("us-1"), "shop/app:stable", built("missed"));
  await pass(90);

  link.routeTo(hub.at("us-1"));
  await pass(5);

  expect(await tags()).toEqual({ stable: digest });
});

test("a node that lacks only a rollback, a signature or a delete undoes none of them, also after a restart", async () => {
  const { hub, eu, edge, link, old, pass, tags, holds } = await withRelease(["eu-1", "us-1"]);
  const signature: Built = [artifact(built("old")[0], "application/spdx+json"), [EMPTY]];
  for (const tag of ["stable", "withdrawn"]) await push(eu, `shop/app:${tag}`, built("bad"));
  await pass(5);
  const heal = hub.isolate(hub.at("us-1"));
  await push(eu, "shop/app:stable", built("old"));
  await push(eu, "shop/app", signature);
  await remove(eu, "withdrawn");
  await pass(5);

  await edge.stop();
  link.routeTo(hub.at("us-1"));
  await edge.start();
  await pass(10);

  expect([await tags(), await holds(signature)]).toEqual([{ stable: old }, true]);
  expect(await statusAt(edge)).toMatchObject({
    state: "failing",
    problems: [{ kind: "outdated" }, { kind: "outdated" }],
  });
  heal();
  await pass(30);
  expect(await statusAt(edge)).toMatchObject({ state: "current" });
});

test.for(["tag", "referrer"])(
  "a tag waits for its signature (a %s) after a failover, during the download, to a node that lacks both",
  async (kind) => {
    const hub = await SimCluster.start(["eu-1", "us-1"]);
    const [eu, us, release] = [hub.at("eu-1"), hub.at("us-1"), large("signed")];
    const old = await push(eu, "shop/app:stable", built("old"));
    const digest = await push(eu, "shop/app", release);
    const { link, pass, tags, holds } = await start(hub, { tags: "stable" });
    await pass(10);
    const heal = hub.isolate(us);
    const signature: Built =
      kind === "tag" ? new Signer().sign(digest) : [artifact(release[0], "application/spdx+json"), [EMPTY]];
    await push(eu, kind === "tag" ? `shop/app:${signatureTag(digest)}` : "shop/app", signature);
    await push(eu, "shop/app:stable", release);
    await pass(2);

    link.routeTo(us);
    await pass(40);
    expect([await holds(release), await tags()]).toEqual([true, { stable: old }]);

    heal();
    await pass(120);
    expect([await holds(signature), await tags()]).toMatchObject([true, { stable: digest }]);
  },
);

test("a deleted tag does not come back when a balancer sends only some questions to a node that is behind", async () => {
  const { hub, eu, link, old, pass, tags } = await withRelease(["eu-1", "us-1"]);
  const us = hub.at("us-1");
  await push(eu, "shop/app:withdrawn", built("old"));
  await pass(10);
  hub.isolate(us);
  const answering = [us];
  link.balance(({ call }) => (call === "tombstone" ? answering.shift() : undefined) ?? eu);
  await remove(eu, "withdrawn");
  for (let seconds = 0; seconds < 10 && "withdrawn" in (await tags()); seconds += 1) await pass(1);

  link.routeTo(us);
  await pass(10);

  expect(await tags()).toEqual({ stable: old });
});

test("a deleted release stays while the hub fails to send its successor", async () => {
  const { eu, link, old, pass, tags } = await withRelease();
  link.balance(({ call }) => (call === "readBlob" ? undefined : eu));
  const digest = await push(eu, "shop/app:v2", built("v2"));
  await remove(eu, old);

  await pass(60);
  expect(await tags()).toEqual({ stable: old });
  link.routeTo(eu);
  await pass(70);
  expect(await tags()).toEqual({ v2: digest });
});

test("a platform that the rule leaves out is not copied because it is pushed before its index", async () => {
  const hub = await SimCluster.start(["eu-1"]);
  await push(hub.at("eu-1"), "shop/app:v1", built("v1"));
  const { pass, holds } = await start(hub, { platforms: ["linux/amd64"], every: "1m" });
  await pass(10);

  for (const seed of ["arm", "pinned"]) await push(hub.at("eu-1"), "shop/app", built(seed));
  await pass(10);
  const entry = { ...descriptorOf(built("arm")[0]), platform: { os: "linux", architecture: "arm64" } };
  await push(hub.at("eu-1"), "shop/app:v2", [index([entry]), []]);
  await pass(60);

  expect([await holds(built("arm")), await holds(built("pinned"))]).toEqual([false, true]);
});

test("a 404 from a Meridian without versions deletes no signature whose delete it has not announced", async () => {
  const it = await Following.start();
  it.source.isMeridian = true;
  const signature = it.store("app", artifact(it.publish("app:v1"), "application/spdx+json"), [EMPTY]);
  await it.follow(policyOf([{ prune: true }]));

  it.source.isMeridian = false;
  it.source.withdraw("app", signature.bytes);
  it.source.isMeridian = true;
  await it.pass(ROUND_MS);

  expect(await it.holds(signature)).toBe(true);
});

test.for([
  [{}, true],
  [{ tags: "*" }, false],
] as const)("with %o, an image without a tag is copied: %s", async ([follow, isCopied]) => {
  const hub = await SimCluster.start(["eu-1"]);
  const pinned = await push(hub.at("eu-1"), "shop/app:stable", built("pinned"));
  await push(hub.at("eu-1"), "shop/app:stable", built("next"));
  const { pass, holds } = await start(hub, follow);
  await pass(5);
  expect(await holds(built("pinned"))).toBe(isCopied);

  await remove(hub.at("eu-1"), pinned);
  await pass(5);
  expect(await holds(built("pinned"))).toBe(false);
});

test("untagged images leave room for a release", async () => {
  const hub = await SimCluster.start(["eu-1"]);
  await push(hub.at("eu-1"), "shop/app:stable", built("old"));
  const { edge, pass, tags, holds } = await start(hub);
  await pass(30);
  edge.storageFaults.takenBytes += edge.disk.reserve.freeBytes() - UPLOAD_FREE_BYTES_MIN - 3_000_000;

  await push(hub.at("eu-1"), "shop/app", large("pinned"));
  await pass(15);
  const digest = await push(hub.at("eu-1"), "shop/app:stable", large("next"));
  await pass(15);

  expect([await tags(), await holds(large("pinned"))]).toEqual([{ stable: digest }, false]);
  expect((await statusAt(edge)).problems).toMatchObject([
    { kind: "disk", message: expect.stringContaining("follow.tags") },
  ]);
});

test("the newest image has the link to itself, also when it is pushed amid a backlog", async () => {
  const hub = await SimCluster.start(["eu-1"]);
  for (const tag of ["c", "d", "a", "b"]) await push(hub.at("eu-1"), `shop/app:${tag}`, large(tag));
  const { edge, pass, tags } = await start(hub);
  await pass(12);
  expect(Object.keys(await tags())).toEqual(["b"]);

  await pass(15);
  await push(hub.at("eu-1"), "shop/app:release", large("release"));
  await pass(13);
  expect(Object.keys(await tags()).toSorted()).toEqual(["b", "release"]);
  // Not enough to begin the three again.
  await pass(20);
  expect(await statusAt(edge)).toMatchObject({ state: "current", copied: 5 });
});

test("`newest` copies the highest versions, asks nothing about the others, and keeps what was copied or pulled", async () => {
  const it = await Following.start();
  for (const tag of ["v1.9", "v1.10-rc1", "v1.10", "1.10.1", "nightly"]) it.publish(`app:${tag}`);
  await it.follow(policyOf([{ newest: 2, prune: true }]));
  expect(it.asked("resolve").map(({ name }) => name)).toEqual(["1.10.1", "v1.10"]);

  it.publish("app:v2");
  const repo = parseRepositoryName("hub/app");
  await it.first.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference("v1.9")));
  await it.pass(5_000);

  expect(Object.keys(await it.tags()).toSorted()).toEqual(["1.10.1", "v1.10", "v1.9", "v2"]);
});

test("a rule whose `tags` match nothing is not current", async () => {
  const it = await Following.start();
  it.publish("app:1.0");

  await it.follow(policyOf([{ tags: "v*" }]));

  expect(await it.status()).toMatchObject({ state: "failing", problems: [{ kind: "missing" }] });
  it.publish("app:v2");
  await it.pass(ROUND_MS);
  expect(await it.status()).toMatchObject({ state: "current" });
});

test("an edge is not current while it lacks an image that was deleted there", async () => {
  const { edge, old, pass, tags } = await withRelease();
  await pass(10);

  await remove(edge, old);

  expect(await statusAt(edge)).toMatchObject({ state: "behind" });
  await pass(10);
  expect([(await statusAt(edge)).state, await tags()]).toEqual(["current", { stable: old }]);
});

test("an offline edge with `tags` knows that the former release has no referrers", async () => {
  const hub = await SimCluster.start(["eu-1"]);
  const subject = parseDigest(await push(hub.at("eu-1"), "shop/app:stable", built("old")));
  const { edge, link, pass } = await start(hub, { tags: "*" });
  await pass(5);
  await push(hub.at("eu-1"), "shop/app:stable", built("next"));
  await pass(5);
  link.balance(() => undefined);

  const request = { repo: APP, subject, artifactTypes: [], after: undefined, limit: 10 };
  expect(await edge.run(async ({ listReferrers }) => await listReferrers(request))).toMatchObject({ entries: [] });
});
