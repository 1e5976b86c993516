import { expect, test } from "vitest";
import type { SimUpstream } from "../../../cluster-sim/ports/sim-upstreams.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseReference } from "../../../shared/oci/reference.ts";
import { artifact, type Content, descriptorOf, EMPTY, index } from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { built, push } from "../../support/simulated/exporting.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { addScanner } from "../security/scanning-cluster.ts";
import { REPO } from "./caching-regions.ts";
import { Following, policyOf, ROUND_MS } from "./following.ts";

const DENIED = new UpstreamError("denied", "403");
const DOWN = new UpstreamError("unreachable", "500");

async function pruning(isMeridian = false) {
  const it = await Following.start();
  it.source.isMeridian = isMeridian;
  const images = ["v1", "v2", "v3"].map((tag) => it.publish(`app:${tag}`));
  await it.follow(policyOf([{ match: "**", prune: true }]));
  return { it, images, before: await it.tags() };
}

test.for([false, true])(
  "prune deletes what the upstream has deleted, and no more (Meridian: %s)",
  async (isMeridian) => {
    const it = await Following.start();
    it.source.isMeridian = isMeridian;
    const [shared, own] = [it.publish("app", "shared"), it.publish("app", "own")];
    const kept = it.store("app:v1", index([descriptorOf(shared)]));
    const deleted = it.store("app:v2", index([descriptorOf(shared), descriptorOf(own)]));
    const signature = it.store(`app:${signatureTag(deleted.digest)}`, ...new Signer().sign(deleted.digest));
    const withdrawn = it.store("app", artifact(kept, "application/spdx+json"), [EMPTY]);
    const untagged = it.publish("app:v3");
    await it.follow(policyOf([{ tags: "v*", prune: true }]));

    for (const tag of ["v2", "v3", signatureTag(deleted.digest)]) it.source.withdraw(`app:${tag}`);
    for (const { bytes } of [deleted, own, signature, withdrawn]) it.source.withdraw("app", bytes);
    await it.pass(isMeridian ? 2_000 : ROUND_MS);

    expect(await it.tags()).toEqual({ v1: kept.digest });
    for (const content of [kept, shared, untagged]) expect(await it.holds(content)).toBe(true);
    for (const content of [deleted, own, signature, withdrawn]) expect(await it.holds(content)).toBe(false);
    expect(await it.status()).toMatchObject({ state: "current", pruned: 7 });
  },
);

test.for([false, true])("prune spares an image in use until it is released (Meridian: %s)", async (isMeridian) => {
  const { it, images } = await pruning(isMeridian);
  const caller = { name: "ada", may: () => true, isClusterAdmin: () => true };
  const report = async (...names: readonly string[]) => {
    const references = names.map((name) => ({ reference: `registry.test/hub/app${name}` }));
    const request = { list: "prod", region: "eu", images: references, caller, hosts: ["registry.test"] } as const;
    await it.first.run(async ({ reportInUse }) => await reportInUse(request, SIGNAL));
  };
  const held = async () => await Array.fromAsync(images, async (image) => await it.holds(image));
  await report(":v1", `@${images[1]?.digest}`);
  it.publish("app:v4");
  await it.pass(ROUND_MS);

  for (const tag of ["v1", "v2", "v3"]) it.source.withdraw(`app:${tag}`);
  for (const { bytes } of images) it.source.withdraw("app", bytes);
  await it.pass(2 * ROUND_MS);
  expect([await held(), Object.keys(await it.tags())]).toEqual([
    [true, true, false],
    ["v1", "v2", "v4"],
  ]);

  await report(":v4");
  await it.pass(2 * ROUND_MS);
  expect([await held(), Object.keys(await it.tags())]).toEqual([[false, false, false], ["v4"]]);
});

test("prune spares what was pulled since a list's last report, until the next report", async () => {
  const { it, images } = await pruning();
  const caller = { name: "ada", may: () => true, isClusterAdmin: () => true };
  const references = [{ reference: "registry.test/hub/app:v3" }];
  const request = { list: "prod", region: "eu", images: references, caller, hosts: ["registry.test"] } as const;
  const report = async () => await it.first.run(async ({ reportInUse }) => await reportInUse(request, SIGNAL));
  const held = async () => await Array.fromAsync(images, async (image) => await it.holds(image));
  await report();
  await it.first.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference("v1")));

  for (const tag of ["v1", "v2"]) it.source.withdraw(`app:${tag}`);
  for (const { bytes } of images.slice(0, 2)) it.source.withdraw("app", bytes);
  await it.pass(2 * ROUND_MS);
  expect([await held(), Object.keys(await it.tags())]).toEqual([
    [true, false, true],
    ["v1", "v3"],
  ]);

  await report();
  await it.pass(2_000);
  expect([await held(), Object.keys(await it.tags())]).toEqual([[false, false, true], ["v3"]]);
});

const DOUBTS: Readonly<Record<string, readonly [kind: string, (source: SimUpstream) => void]>> = {
  "the list of tags fails": [
    "unreachable",
    (source) => (source.fault = ({ call }) => (call === "tags" ? DOWN : undefined)),
  ],
  "the catalogue fails": [
    "unreachable",
    (source) => (source.fault = ({ call }) => (call === "catalog" ? DOWN : undefined)),
  ],
  "the list is partial": ["unpruned", (source) => source.unlisted.add("v2")],
  "the list is empty": ["unpruned", (source) => source.unlisted.add("v2").add("v3")],
  "the repository is gone": ["unpruned", (source) => source.withdraw("app")],
  "the right is lost": [
    "denied",
    (source) => {
      source.unlisted.add("app");
      source.fault = ({ remote }) => (remote === "app" ? DENIED : undefined);
    },
  ],
};

test.for(Object.entries(DOUBTS))("nothing is pruned, and that is reported, when %s", async ([, [kind, doubt]]) => {
  const { it, before } = await pruning();

  it.source.withdraw("app:v1");
  doubt(it.source);
  await it.pass(2 * ROUND_MS);

  expect(await it.tags()).toEqual(before);
  expect(await it.status()).toMatchObject({ state: "failing", pruned: 0, problems: [{ kind }] });
});

test("a repository is emptied when a Meridian has deleted its tags, but not when it has lost them", async () => {
  const { it, images, before } = await pruning(true);

  it.source.withdraw("app");
  await it.pass(ROUND_MS);
  expect(await it.tags()).toEqual(before);

  for (const tag of Object.keys(before)) it.source.withdraw(`app:${tag}`);
  await it.pass(ROUND_MS);
  for (const content of images) expect(await it.holds(content)).toBe(false);
  expect(await it.status()).toMatchObject({
    pruned: 6,
    problems: [{ message: expect.stringContaining("lists no repository that matches") }],
  });
});

test.for([false, true])(
  "pushes to an upstream that has lost its storage delete nothing, also after a restart (Meridian: %s)",
  async (isMeridian) => {
    const { it, images, before } = await pruning(isMeridian);
    const signature = it.store("app", artifact(it.publish("app:v1"), "application/spdx+json"), [EMPTY]);
    await it.pass(ROUND_MS);

    it.source.withdraw("app");
    const again = it.publish("app:v3", "built again");
    await it.pass(2 * ROUND_MS);
    await it.first.stop();
    await it.first.start();
    await it.pass(ROUND_MS);
    for (const tag of ["v4", "v5", "v6"]) it.publish(`app:${tag}`);
    await it.pass(ROUND_MS);
    it.source.withdraw("app:v4");
    await it.pass(ROUND_MS);

    expect(Object.keys(await it.tags()).toSorted()).toEqual(["v1", "v2", "v3", "v5", "v6"]);
    expect(await it.tags()).toMatchObject({ ...before, v3: again.digest });
    for (const content of [...images, signature]) expect(await it.holds(content)).toBe(true);
    expect(await it.status()).toMatchObject({
      state: "failing",
      problems: [{ kind: "unpruned", message: expect.stringContaining("may have lost 2 tags, such as v1") }],
    });
  },
);

test("lost tags stay whichever node follows next, until the upstream has had them again", async () => {
  const it = await Following.start(["eu-1", "us-1"]);
  for (const tag of ["v1", "v2", "v3"]) it.publish(`app:${tag}`);
  await it.follow(policyOf([{ prune: true }]));
  it.source.withdraw("app");
  await it.pass(ROUND_MS);
  for (const tag of ["v4", "v5", "v6"]) it.publish(`app:${tag}`);
  await it.pass(ROUND_MS);

  for (const member of it.cluster.members) {
    await member.stop();
    await it.pass(2 * ROUND_MS);
    await member.start();
    await it.pass(2 * ROUND_MS);
  }
  expect(Object.keys(await it.tags()).toSorted()).toEqual(["v1", "v2", "v3", "v4", "v5", "v6"]);

  for (const tag of ["v1", "v2", "v3"]) it.publish(`app:${tag}`);
  await it.pass(ROUND_MS);
  it.source.withdraw("app:v1");
  await it.pass(ROUND_MS);
  expect(Object.keys(await it.tags()).toSorted()).toEqual(["v2", "v3", "v4", "v5", "v6"]);
  expect(await it.status()).toMatchObject({ state: "current" });
});

test("a Meridian's node that is behind undoes no release and prunes no signature, but a rollback is followed", async () => {
  const it = await Following.start();
  it.source.isMeridian = true;
  const old = it.publish("app:stable", "old");
  await it.follow(policyOf([{ prune: true }]));
  const release = it.publish("app:stable", "release");
  const signature = it.store("app", artifact(release, "application/spdx+json"), [EMPTY]);
  await it.pass(10_000);

  it.source.forgetMove("app:stable");
  for (const { bytes } of [release, signature]) it.source.withdraw("app", bytes);
  await it.pass(ROUND_MS);
  expect(await it.tags()).toEqual({ stable: release.digest });
  for (const content of [release, signature]) expect(await it.holds(content)).toBe(true);
  expect(await it.status()).toMatchObject({ state: "failing", problems: [{ reference: "stable", kind: "outdated" }] });

  it.publish("app:stable", "release");
  it.publish("app:stable", "old");
  await it.pass(10_000);
  expect(await it.tags()).toEqual({ stable: old.digest });
  expect(await it.status()).toMatchObject({ state: "current" });
});

test("a push at a Meridian's node that is behind is followed", async () => {
  const it = await Following.start();
  it.source.isMeridian = true;
  it.publish("app:stable", "release");
  await it.follow(policyOf([{ prune: true }]));

  it.source.forgetMove("app:stable");
  const fix = it.publish("app:stable", "fix");
  await it.pass(10_000);

  expect(await it.tags()).toEqual({ stable: fix.digest });
});

test("an immutable tag stays, and so does an image of a rule without prune, with its signature", async () => {
  const it = await Following.start();
  const [, locked, archived] = [it.publish("app:v1"), it.publish("app:v2"), it.publish("app:archive")];
  const tag = signatureTag(archived.digest);
  const signature = it.store(`app:${tag}`, ...new Signer().sign(archived.digest));
  const immutable = [{ match: "hub/app", tags: "v2" }];
  await it.follow({ ...policyOf([{ tags: "v*", prune: true }, { tags: "archive" }]), immutable });
  const before = await it.tags();

  for (const name of ["v2", "archive", tag]) it.source.withdraw(`app:${name}`);
  for (const { bytes } of [locked, archived, signature]) it.source.withdraw("app", bytes);
  await it.pass(ROUND_MS);

  expect(await it.tags()).toEqual(before);
  expect(await it.status()).toMatchObject({ pruned: 0, problems: [{ kind: "unpruned" }] });
});

test("what a region has pushed while it was cut off from the new policy is never pruned", async () => {
  const it = await Following.start(["eu-1", "us-1"]);
  const followed = it.publish("app:v1");
  const us = it.cluster.at("us-1");
  const heal = it.cluster.isolate(us);
  const pushed = await us.push("hub/app", Buffer.from("config"), Buffer.from("layer"));
  const own = await push(us, "hub/app:own", built("own"));
  await it.follow(policyOf([{ prune: true }]));

  heal();
  await it.pass(2 * ROUND_MS);

  const reference = { kind: "digest", digest: pushed } as const;
  expect(await us.run(async ({ pullManifest }) => await pullManifest.resolve(REPO, reference))).toBe(pushed);
  expect(await it.tags()).toEqual({ v1: followed.digest, own });
  expect(await it.status()).toMatchObject({ state: "current", copied: 1, pruned: 0 });
});

test("an untagged image stays while a gate at the upstream holds it back", async () => {
  const { it } = await pruning();
  const blocked = it.publish("app:v1");

  it.source.withdraw("app:v1");
  it.source.fault = ({ name }) => (name === blocked.digest ? DENIED : undefined);
  await it.pass(ROUND_MS);

  expect([Object.keys(await it.tags()).toSorted(), await it.holds(blocked)]).toEqual([["v2", "v3"], true]);
});

test("an index that stays keeps a platform that the upstream has deleted", async () => {
  const { it } = await pruning();
  const platform = it.publish("app", "platform");
  it.store("app:list", index([descriptorOf(platform)]));
  await it.pass(ROUND_MS);

  it.source.withdraw("app:list");
  it.source.withdraw("app", platform.bytes);
  await it.pass(ROUND_MS);

  expect(await it.holds(platform)).toBe(true);
  expect(await it.status()).toMatchObject({ pruned: 1 });
});

test("an empty list deletes no image that was pulled by digest", async () => {
  const it = await Following.start();
  const pulled = it.publish("app");
  await it.follow(policyOf([{ prune: true }]));
  await it.first.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(pulled.digest)));
  await it.pass(10_000);

  it.source.withdraw("app", pulled.bytes);
  await it.pass(ROUND_MS);

  expect(await it.holds(pulled)).toBe(true);
});

test("a tag that is pushed again while its delete is being confirmed is not pruned", async () => {
  const it = await Following.start();
  it.source.isMeridian = true;
  // One more than are confirmed at once, so that the last answer can be late.
  const deleted = ["v1", "v2", "v3", "v4", "v5"];
  for (const tag of [...deleted, "v6"]) it.publish(`app:${tag}`);
  await it.follow(policyOf([{ prune: true }]));
  const { roundTripMs } = it.source;
  it.source.fault = ({ call }) => {
    if (call === "resolve") it.source.roundTripMs = 10_000;
    return undefined;
  };
  for (const tag of deleted) it.source.withdraw(`app:${tag}`);
  await it.pass(2_000);

  it.source.mend();
  it.source.roundTripMs = roundTripMs;
  const again = it.publish("app:v1", "again");
  await it.pass(30_000);

  expect(await it.tags()).toMatchObject({ v1: again.digest });
  expect(await it.status()).toMatchObject({ pruned: 4 });
});

test("nothing is pruned while concurrent edits of the policy conflict", async () => {
  const it = await Following.start(["eu-1", "us-1"]);
  for (const tag of ["v1", "v2"]) it.publish(`app:${tag}`);
  const heal = it.cluster.isolate(it.first);
  const text = JSON.stringify(policyOf([{ prune: true, tags: "v*" }]));
  await it.cluster.at("us-1").run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "test" }));
  await it.follow(policyOf([{ prune: true }]));
  heal();
  await it.pass(ROUND_MS);

  it.source.withdraw("app:v1");
  await it.pass(ROUND_MS);

  expect(Object.keys(await it.tags()).toSorted()).toEqual(["v1", "v2"]);
  expect(await it.status()).toMatchObject({ problems: [{ message: expect.stringContaining("policy conflict") }] });
});

test("the only tag of a repository stays when the list is suddenly empty", async () => {
  const it = await Following.start();
  const only = it.publish("app:v1");
  await it.follow(policyOf([{ prune: true }]));

  it.source.withdraw("app:v1");
  await it.pass(ROUND_MS);

  expect(await it.tags()).toEqual({ v1: only.digest });
});

test("an immutable image keeps its signature", async () => {
  const it = await Following.start();
  it.publish("app:v1");
  const signature = it.store("app", artifact(it.publish("app:v2"), "application/spdx+json"), [EMPTY]);
  await it.follow({ ...policyOf([{ prune: true }]), immutable: [{ match: "hub/app", tags: "v2" }] });

  it.source.withdraw("app", signature.bytes);
  await it.pass(ROUND_MS);

  expect(await it.holds(signature)).toBe(true);
  expect(await it.status()).toMatchObject({ state: "current", pruned: 0 });
});

test.each(["tag", "digest"])(
  "a manifest that is pushed by %s while its delete is being confirmed stays",
  async (by) => {
    const it = await Following.start(["eu-1", "us-1"]);
    const [us, image] = [it.cluster.at("us-1"), built("old")];
    it.publish("app:v2");
    const { digest, bytes } = it.store("app:v1", ...image);
    const heal = it.cluster.isolate(us);
    await push(us, by === "tag" ? "hub/app:own" : "hub/app", image);
    await it.follow(policyOf([{ prune: true }]));
    await it.pass(ROUND_MS);

    // The manifest's delete is confirmed right after the tag's. The push arrives during that slow request.
    it.source.fault = ({ call, name }) => {
      if (call !== "resolve" || name !== "v1") return undefined;
      it.source.roundTripMs = 10_000;
      heal();
      return undefined;
    };
    it.source.withdraw("app:v1");
    it.source.withdraw("app", bytes);
    await it.pass(2 * ROUND_MS);

    expect(await it.tags()).toEqual({ own: by === "tag" ? digest : undefined, v2: expect.any(String) });
    expect(await it.holds(image[0])).toBe(true);
  },
);

test("scan reports, which the upstream never had, stay as long as their image", async () => {
  const it = await Following.start();
  await addScanner(it.cluster, "eu-1");
  const [kept, deleted] = [it.store("app:v1", ...alpineWithMusl("1")), it.store("app:v2", ...alpineWithMusl("2"))];
  const countReports = async ({ digest }: Content): Promise<number> => {
    const request = { repo: REPO, subject: parseDigest(digest), artifactTypes: [], after: undefined, limit: 10 };
    return (await it.first.run(async ({ listReferrers }) => await listReferrers(request))).entries.length;
  };
  await it.follow(policyOf([{ prune: true }]));
  await it.pass(ROUND_MS);
  expect([await countReports(kept), await countReports(deleted)]).toEqual([2, 2]);
  expect(await it.status()).toMatchObject({ pruned: 0 });

  it.source.withdraw("app:v2");
  it.source.withdraw("app", deleted.bytes);
  await it.pass(ROUND_MS);

  expect([await countReports(kept), await countReports(deleted)]).toEqual([2, 0]);
});
