/** Retention spares running images that a list names under another host, or that it cannot name yet. */
import { describe, expect, test } from "vitest";
import { whyText } from "../../../nodes/cli/commands/gc/gc-text.ts";
import { retentionText } from "../../../nodes/cli/commands/policy/retention.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import type { Content } from "../../support/fixtures/oci-fixtures.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { named, type Repository, signatureTag, startRegions } from "./repository.ts";

const MINUTE_MS = 60_000;
const caller = { name: "ada", may: () => true, isClusterAdmin: () => true };
const KEEP_ONE = { retention: [{ match: "**", keepLast: 1, untagged: "1s" }] };

async function report({ member }: Repository, list: string, ...references: readonly string[]) {
  const images = references.map((name) => ({ reference: name.replace(/^:/, "registry.test/ci/app:") }));
  const request = { list, region: "us", images, caller, hosts: ["registry.test"] } as const;
  return await member.run(async ({ reportInUse }) => await reportInUse(request, SIGNAL));
}

async function pushTags(repository: Repository, ...tags: readonly string[]): Promise<void> {
  for (const tag of tags) await repository.push(named(tag), tag);
}

async function listsKeeping({ member }: Repository, { digest }: Content) {
  const { inUse = [] } = await member.run(async ({ gc }) => await gc.why(parseDigest(digest), SIGNAL));
  return inUse.map(({ list, reason }) => `${list}: ${reason}`);
}

describe("under another host name", () => {
  test("a tag or digest of ours is spared, also if the report has nothing else", async () => {
    const { cluster, owner } = await startRegions({});
    await pushTags(owner, "v1", "v2", "v3", "v4", "v5");
    await report(owner, "prod", ":v3");
    const aliased = ["alias.test/ci/app:v1", `edge.test:5000/ci/app@${named("v2").digest}`];
    const nearMisses = ["alias.test/ci/other:v3", `quay.io/ci/app:v4@${named("theirs").digest}`];

    const reported = await report(owner, "prod", ...aliased, ...nearMisses);
    await cluster.apply(KEEP_ONE);
    await owner.runRetention();

    expect(await owner.tags()).toEqual(["v1", "v2", "v5"]);
    expect(reported).toMatchObject({
      counts: { ours: 2, missing: 0, foreign: 2 },
      foreignHosts: ["alias.test", "quay.io"],
    });
  });

  test("an image is spared although that host is mirrored too", async () => {
    const { owner } = await startRegions({ ...KEEP_ONE, upstreams: [{ prefix: "hub", url: "https://hub.test" }] });
    await pushTags(owner, "v1", "v2", "v3");

    await report(owner, "prod", "hub.test/ci/app:v1");
    await owner.runRetention();

    expect(await owner.tags()).toEqual(["v1", "v3"]);
  });
});

describe("an image that was pulled since a list's last report", () => {
  test("stays until the next report, also if a clock that was ahead has dated the last", async () => {
    const { cluster, owner, other } = await startRegions({});
    await pushTags(other, "deployed", "newest");
    other.member.clock.shift(120 * MINUTE_MS);
    await report(other, "prod", ":newest");
    other.member.clock.shift(-120 * MINUTE_MS);
    await cluster.world.runFor(5_000);
    await other.resolve("deployed");

    await cluster.apply(KEEP_ONE);
    await owner.runRetention();
    expect(await owner.tags()).toEqual(["deployed", "newest"]);

    await report(owner, "prod", ":newest");
    await owner.runRetention();
    expect(await owner.tags()).toEqual(["newest"]);
  });

  test("stays with its platforms and signature until that list is reported or removed", async () => {
    const { cluster, owner, other } = await startRegions({});
    const [platform, signature] = [named("platform"), named("signature")];
    const deployed = named("deployed", [platform]);
    await other.push(platform);
    await other.push(deployed, "deployed");
    await other.push(signature, signatureTag(deployed));
    await pushTags(other, "earlier", "later", "listed", "never-pulled", "newest");
    await other.resolve("earlier");
    await cluster.world.runFor(1_000);
    await report(owner, "silent", ":listed");
    await other.resolve(platform.digest);
    await cluster.world.runFor(2 * MINUTE_MS);
    await report(owner, "prod", ":listed");
    await other.resolve("later");

    await cluster.apply(KEEP_ONE);
    await cluster.world.runFor(3 * MINUTE_MS);
    expect(await owner.tags()).toEqual(["deployed", "later", "listed", "newest", signatureTag(deployed)]);
    const images = [deployed, signature, named("later"), named("listed"), named("newest")];
    expect(await Array.fromAsync(images, async (one) => await listsKeeping(owner, one))).toEqual([
      ["silent: pulled"],
      ["silent: pulled"],
      ["prod: pulled", "silent: pulled"],
      ["prod: listed", "silent: listed"],
      [],
    ]);

    await other.member.run(async ({ manageLists }) => await manageLists.remove("ada", "silent"));
    await cluster.world.runFor(2 * MINUTE_MS);
    expect(await owner.tags()).toEqual(["later", "listed", "newest"]);

    await report(other, "prod", ":listed");
    await cluster.world.runFor(2 * MINUTE_MS);
    expect(await owner.tags()).toEqual(["listed", "newest"]);
  });

  test("is in the plan, which says that its delete awaits the next report", async () => {
    const { cluster, owner } = await startRegions({});
    await pushTags(owner, "listed", "never-pulled", "pulled", "newest");
    await report(owner, "prod", ":listed");
    await owner.resolve("pulled");
    await cluster.apply(KEEP_ONE);
    const { retention, applyPolicy } = owner.member.node.operations;

    const plan = await cluster.world.run(retention.plan(applyPolicy.current(), SIGNAL));

    expect(plan.deletes.map(({ tag, awaitsReport }) => [tag, awaitsReport])).toEqual([
      ["pulled", true],
      ["never-pulled", undefined],
    ]);
    expect(plan.rules).toMatchObject([{ tags: 2, manifestsLater: 2, awaitingReport: { tags: 1, manifests: 0 } }]);
    expect(retentionText(plan, 10)).toMatch(/tag \(after report\) +ci\/app:pulled .*! of these, 1 tag may be running/s);
    await cluster.world.runFor(MINUTE_MS);
    await report(owner, "prod", ":listed");
    await owner.runRetention();
    expect(await owner.tags()).toEqual(["listed", "newest"]);
  });

  test("stays if it is pulled while retention works through its repository", async () => {
    const { cluster, owner } = await startRegions({});
    for (let build = 0; build < 200; build += 1) await owner.push(named(`b${build}`), `b${build}`);
    await report(owner, "prod", ":other");
    await cluster.apply({ retention: [{ match: "**", keepLast: 0 }] });

    const running = owner.member.node.operations.retention.run(SIGNAL);
    while ((await owner.tags()).length === 200) await cluster.world.runFor(10);
    await owner.resolve("b0");
    await cluster.world.run(running);

    expect(await owner.tags()).toEqual(["b0"]);
  });

  test("stays in an upstream's cache", async () => {
    const url = "https://hub.test";
    const { cluster, owner, other } = await startRegions({ upstreams: [{ prefix: "ci", url, unusedFor: "8s" }] });
    const [earlier, deployed] = [named("earlier"), named("deployed")];
    cluster.upstreams.at(url).publish("app:earlier", earlier.bytes, []);
    cluster.upstreams.at(url).publish("app:deployed", deployed.bytes, []);
    await other.resolve("earlier");
    await cluster.world.runFor(1_000);
    await report(other, "prod", ":other");
    await other.resolve("deployed");

    await cluster.world.runFor(3 * MINUTE_MS);

    expect([await owner.has(earlier), await owner.has(deployed)]).toEqual([false, true]);
    const { retention, applyPolicy } = owner.member.node.operations;
    const { rules } = await cluster.world.run(retention.plan(applyPolicy.current(), SIGNAL));
    expect(rules).toMatchObject([{ tags: 1, manifests: 1, awaitingReport: { tags: 1, manifests: 1 } }]);
  });

  test("may be any image once records of pulls are lost, and the status names the silent list", async () => {
    const { cluster, owner, other } = await startRegions({});
    await pushTags(owner, "v1", "v2", "v3");
    await report(owner, "prod", ":v2");
    await cluster.world.runFor(31 * MINUTE_MS);
    await other.member.crash();
    await other.member.start();
    const { retention, applyPolicy } = owner.member.node.operations;

    await cluster.apply(KEEP_ONE);
    await cluster.world.runFor(2 * MINUTE_MS);
    expect(await owner.tags()).toEqual(["v1", "v2", "v3"]);
    expect(retention.pauses.list()).toMatchObject([{ advice: expect.stringContaining("meridian in-use rm prod") }]);
    const why = await owner.member.run(async ({ gc }) => await gc.why(parseDigest(named("v1").digest), SIGNAL));
    expect(whyText(why)).toMatch(/lost since the last report of the list prod\n.*meridian in-use rm prod\n/);
    const plan = await cluster.world.run(retention.plan(applyPolicy.current(), SIGNAL));
    expect(plan).toMatchObject({
      rules: [{ tags: 1, awaitingReport: { tags: 1, manifests: 0 } }],
      waitingFor: expect.stringContaining("the list prod"),
    });

    await report(owner, "prod", ":v2");
    await cluster.world.runFor(2 * MINUTE_MS);
    expect([await owner.tags(), retention.pauses.list()]).toEqual([["v2", "v3"], []]);
  });
});
