import { expect, test } from "vitest";
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import { RESERVE_BYTES } from "../../../shared/limits.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type Content, config, descriptorOf, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AVAILABLE } from "../placement/placing.ts";
import { named, Repository, signatureTag } from "./repository.ts";

const repo = parseRepositoryName("ci/app");
const [settings, blob] = [config("app"), layer("app")];
const nested = image({ config: settings, layers: [blob] });
const child = named("child", [nested]);
const root = named("root", [child]);
const referrer = named("referrer", [], { subject: descriptorOf(root) });
const signature = named("signature");
const MANIFESTS = { nested, child, root, referrer, signature };
const PARTS = { ...MANIFESTS, blob };
const GC = { enabled: true, grace: "1s", trash: "0s" };

/** Starts three regions with a signed image, and cuts the deleter off. */
async function startCut(policy: PolicyDocument = {}) {
  const cluster = await SimCluster.start(["eu-1", "us-1", "ap-1"], { config: { gc: GC } });
  await cluster.apply({ replication: [AVAILABLE], ...policy, immutable: [{ match: "ci/**", tags: "v*" }] });
  const at = (name: string): Repository => new Repository(cluster.at(name));
  const [tagger, third, deleter] = [at("eu-1"), at("us-1"), at("ap-1")];
  for (const { bytes } of [settings, blob]) await tagger.member.upload(repo, bytes);
  for (const manifest of [nested, child, root, referrer]) await tagger.push(manifest);
  await tagger.push(signature, signatureTag(root));
  const pass = async (ms = 8_000): Promise<void> => await cluster.world.runFor(ms);
  await pass(1_000);
  return { cluster, tagger, third, deleter, pass, heal: cluster.isolate(deleter.member) };
}

async function remove(at: Repository, part: Content): Promise<void> {
  const request = { repo, digest: parseDigest(part.digest), actor: "ada" };
  if (part === blob) await at.member.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));
  else await at.remove(part.digest);
}

async function overruled({ member }: Repository): Promise<readonly string[]> {
  const { entries } = await member.run(async ({ listConflicts }) => await listConflicts.listOverridden({ limit: 100 }));
  return entries.map(({ reference, deleted }) => `${reference} ${deleted.reference} ${deleted.node}`);
}

async function expectWhole(at: Repository, tag: string): Promise<void> {
  expect([await at.resolve(tag), await at.resolve(signatureTag(root))]).toEqual([root.digest, signature.digest]);
  expect(await at.present(MANIFESTS)).toEqual(Object.keys(MANIFESTS));
  await at.member.pull(repo, blob.bytes);
}

const CASES = [
  ...Object.entries(PARTS).map(([name, part]) => ({
    name,
    parts: [part],
    tag: [referrer, signature].includes(part) ? "v1" : "stable",
  })),
  { name: "whole image", parts: [signature, blob, root, child, nested, referrer], tag: "stable" },
].flatMap((one) => ["earlier", "later"].map((when) => ({ ...one, when })));

test.for(CASES)("a tag overrules an unseen $when delete of its $name", async ({ parts, tag, when }) => {
  const { tagger, third, deleter, heal, pass } = await startCut();
  if (when === "later") await tagger.push(root, tag);
  await pass(10);
  for (const part of parts) await remove(deleter, part);
  await pass(10);
  if (when === "earlier") await tagger.push(root, tag);
  heal();
  await pass();

  for (const at of [tagger, third, deleter]) await expectWhole(at, tag);
  expect(await overruled(third)).toEqual(expect.arrayContaining(parts.map(({ digest }) => `${tag} ${digest} ap-1`)));
  await third.push(root, tag);
  expect(await overruled(third)).toEqual([]);
});

test.for(
  (["child", "nested", "blob"] as const).flatMap((name) => ["earlier", "later"].map((when) => ({ name, when }))),
)("an untagged index overrules an unseen $when delete of its $name", async ({ name, when }) => {
  const { tagger, third, deleter, heal, pass } = await startCut();
  const untagged = named("untagged", [child]);
  if (when === "later") await tagger.push(untagged);
  await pass(10);
  await remove(deleter, PARTS[name]);
  await pass(10);
  if (when === "earlier") await tagger.push(untagged);
  heal();
  await pass();

  for (const at of [tagger, third, deleter]) {
    expect(await at.present({ untagged, child, nested })).toEqual(["untagged", "child", "nested"]);
    await at.member.pull(repo, blob.bytes);
  }
  expect(await overruled(third)).toEqual([`${untagged.digest} ${PARTS[name].digest} ap-1`]);
  await third.push(untagged);
  expect(await overruled(third)).toEqual([]);
});

test("an untagged index brings back neither a child whose deleter saw it, nor a revoked referrer that it lists", async () => {
  const { tagger, third, deleter, heal, pass } = await startCut();
  await tagger.push(named("untagged", [child]));
  await tagger.push(named("list of referrers", [referrer]));
  await pass(500);
  await remove(third, nested);
  await remove(deleter, referrer);
  heal();
  await pass();

  expect(await tagger.present(MANIFESTS)).toEqual(["child", "root", "signature"]);
  expect(await overruled(third)).toEqual([]);
});

test.for(["root", "nested", "blob"] as const)(
  "a delete of the %s by somebody who saw the tag outlasts the repair of another",
  async (name) => {
    const { cluster, tagger, third, deleter, heal, pass } = await startCut();
    await tagger.push(root, "stable");
    await pass(500);
    await remove(deleter, PARTS[name]);
    heal();
    const healThird = cluster.isolate(third.member);
    await remove(third, PARTS[name]);
    await pass();
    await expectWhole(tagger, "stable");
    healThird();
    await pass(15_000);

    if (name === "blob") {
      await expect(tagger.member.pull(repo, blob.bytes)).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
    } else expect(await tagger.has(PARTS[name])).toBe(false);
    for (const member of cluster.members) {
      expect(await member.run(async ({ addWins }) => await addWins.hasPending())).toBe(false);
    }
  },
);

test("a tag brings back neither what its node knew to be deleted, nor a signature that was revoked", async () => {
  const { tagger, third, deleter, heal, pass } = await startCut();
  await remove(third, nested);
  await pass(500);
  await tagger.push(root, "stable");
  await remove(deleter, referrer);
  heal();
  await pass();

  expect(await tagger.present(MANIFESTS)).toEqual(["child", "root", "signature"]);
});

test("a tag that lost a conflict keeps its image, also if the deleter restarts", async () => {
  const { tagger, deleter, heal, pass } = await startCut();
  await tagger.push(root, "stable");
  await pass(10);
  await remove(deleter, nested);
  await deleter.push(named("other"), "stable");
  await deleter.member.stop();
  heal();
  await deleter.member.start();
  await pass();

  expect([await tagger.conflicts(), await tagger.has(nested)]).toEqual([["stable"], true]);
});

test("between the merge and the repair, an immutable tag stays taken and a purge takes nothing", async () => {
  const { tagger, deleter, heal, pass } = await startCut();
  await tagger.push(root, "v1");
  await pass(10);
  for (const part of [root, child, nested]) await remove(deleter, part);
  heal();
  for (let step = 0; step < 1_000 && (await tagger.has(root)); step += 1) await pass(10);

  expect(await tagger.has(root)).toBe(false);
  await expect(tagger.push(named("other"), "v1")).rejects.toThrow("immutable");
  await tagger.member.run(async ({ purge }) => await purge({ target: "trash", actor: "ada" }, SIGNAL));
  await pass();
  await expectWhole(deleter, "v1");
});

test("an image whose layers are gone does not come back, and its tag becomes free", async () => {
  const { cluster, tagger, deleter, heal, pass } = await startCut();
  await tagger.push(root, "v1");
  await pass(10);
  for (const part of [root, child, nested]) await remove(deleter, part);
  for (const { disk } of cluster.members) await disk.remove(parseDigest(blob.digest));
  heal();
  await pass(20_000);

  expect(await tagger.resolve("v1")).toBeUndefined();
  await tagger.push(named("other"), "v1");
});

test.for([
  { tag: "v1", parts: [nested] },
  { tag: "stable", parts: [root, child, blob, signature, referrer] },
])("the others restore $tag when its deleter is gone", async ({ tag, parts }) => {
  const { cluster, tagger, third, deleter, heal, pass } = await startCut();
  heal();
  const healTagger = cluster.isolate(tagger.member);
  await tagger.push(root, tag);
  await pass(10);
  for (const part of parts) await remove(deleter, part);
  await pass(3_000);
  await deleter.member.stop();
  healTagger();
  await pass();
  await third.member.run(async ({ changeMember }) => await changeMember.run(deleter.member.name, "evict", SIGNAL));
  await pass();

  await expectWhole(third, tag);
});

test("a region that may not hold the layers repairs its own delete", async () => {
  const { cluster, tagger, deleter, heal, pass } = await startCut({
    replication: [{ match: "**", regions: { ap: "never" } }],
  });
  await tagger.push(root, "stable");
  await pass(10);
  await remove(deleter, nested);
  heal();
  await pass();

  await expectWhole(tagger, "stable");
  expect(cluster.holders(blob.bytes)).not.toContain("ap-1");
});

test("a deleter whose disk is full restores the image, and can then delete and purge the repository", async () => {
  const { tagger, deleter, heal, pass } = await startCut();
  const { member } = deleter;
  await pass(20_000);
  await tagger.push(root, "stable");
  await pass(10);
  member.storageFaults.takenBytes = 2 ** 40 - RESERVE_BYTES;
  await remove(deleter, nested);
  await pass(2_000);
  await expect(deleter.push(named("other"))).rejects.toThrow("its disk is full");
  heal();
  await pass(20_000);
  await expectWhole(tagger, "stable");

  await member.run(async ({ deleteRepository }) => await deleteRepository({ repo, actor: "ada" }, SIGNAL));
  const result = await member.run(async ({ purge }) => await purge({ target: "trash", actor: "ada" }, SIGNAL));
  expect(result).toMatchObject({ problems: [], purged: expect.arrayContaining([blob.digest]) });
});

test("a layer in a bucket that is down does not count as gone", async () => {
  const { cluster, tagger, deleter, heal, pass } = await startCut({ replication: [{ match: "**", minRegions: 1 }] });
  await remove(deleter, nested);
  await pass(10);
  await tagger.push(root, "stable");
  tagger.member.replaced.disk = { open: async () => await Promise.reject(new BlobStoreUnavailableError("no answer")) };
  expect(cluster.holders(blob.bytes)).toEqual(["eu-1"]);
  heal();
  await pass(20_000);
  tagger.member.replaced.disk = {};
  await pass();

  await expectWhole(tagger, "stable");
});
