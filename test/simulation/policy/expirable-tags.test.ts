/** Immutable tags that retention may delete, and whose names stay bound. */
import { describe, expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { mergeConflicting, type PolicyDocument, parsePolicy } from "../../../shared/policy/policy.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AVAILABLE, THREE } from "../placement/placing.ts";
import { named, Repository, signatureTag, startRegions } from "./repository.ts";

const match = "ci/**";
const repo = parseRepositoryName("ci/app");
const [OLD, NEW, OTHER] = [named("old"), named("new"), named("other")];
const EXPIRABLE = { match, expirable: true };
const RETENTION = [{ match, keepImages: 1, untagged: "1h" }];
const POLICY = { immutable: [EXPIRABLE], retention: RETENTION };
const BOUND = {
  status: 403,
  message: `tag ci/app:sha-1 is immutable by rule 1 (ci/**): it has expired, and its name stays bound to ${OLD.digest}`,
};
const VIEWER = { caller: { name: "ada", may: () => true, isClusterAdmin: () => true }, host: "registry.test" };
const QUICK_GC = { gc: { enabled: true, grace: "1s", trash: "0s", interval: "1s", absentAfter: "2s" } };

async function start(policy: PolicyDocument, config: object = {}) {
  const cluster = await SimCluster.start(THREE, { config });
  await cluster.apply(policy);
  const [eu, us, ap] = [cluster.at(0), cluster.at(1), cluster.at(2)];
  return { cluster, eu: new Repository(eu), us: new Repository(us), ap: new Repository(ap) };
}

async function pushBuilds(at: Repository): Promise<void> {
  await at.push(OLD, "sha-1");
  await at.push(NEW, "sha-2");
  await at.member.runFor(1_000);
}

async function runRetention(...nodes: readonly Repository[]): Promise<void> {
  for (const node of nodes) await node.runRetention();
  await nodes[0]?.member.runFor(1_000);
}

async function undelete({ member }: Repository, reference: string) {
  const request = { repo, reference: parseReference(reference), actor: "ada" };
  return await member.run(async (operations) => await operations.undelete(request, SIGNAL));
}

describe("an expirable tag", () => {
  test("is deleted by retention and not by a client, and then takes only its own image, in every region", async () => {
    const { owner, all } = await startRegions(POLICY);
    await pushBuilds(owner);
    await expect(owner.remove("sha-1")).rejects.toMatchObject({ status: 403 });
    await expect(owner.remove(OLD.digest)).rejects.toMatchObject({ status: 403 });

    await runRetention(owner);

    for (const region of all) {
      expect(await region.tags()).toEqual(["sha-2"]);
      await expect(region.push(OTHER, "sha-1")).rejects.toMatchObject(BOUND);
      await expect(region.remove("sha-1")).rejects.toMatchObject({ status: 404 });
    }
    await owner.push(OLD, "sha-1");
    expect(await owner.resolve("sha-1")).toBe(OLD.digest);
  });

  test("can be undeleted, but not onto an image that it had before it was immutable", async () => {
    const { cluster, owner } = await startRegions({});
    await owner.push(OTHER, "sha-1");
    await owner.remove(OTHER.digest);
    await pushBuilds(owner);
    await cluster.apply(POLICY);
    await runRetention(owner);

    expect(await undelete(owner, OTHER.digest)).toMatchObject({
      tags: [],
      skippedTags: [{ tag: "sha-1", reason: BOUND.message }],
    });
    expect(await undelete(owner, "sha-1")).toMatchObject({ tags: [{ tag: "sha-1", digest: OLD.digest }] });
  });

  test("is free again while no rule makes it immutable", async () => {
    const { cluster, owner } = await startRegions(POLICY);
    await pushBuilds(owner);
    await runRetention(owner);
    await cluster.apply({});

    await owner.push(OTHER, "sha-1");

    expect(await owner.resolve("sha-1")).toBe(OTHER.digest);
  });

  test("goes with its image and signature, under a rule with a long name and a digest of SHA-512", async () => {
    const retention = [{ match: `{ci/app,${"x".repeat(120)}}`, keepImages: 1, untagged: "0s" }];
    const { owner, other } = await startRegions({ immutable: [EXPIRABLE], retention });
    const long = { repo, reference: parseReference(digestOf(OLD.bytes, "sha512")), tags: [parseTag("long")] };
    const request = { ...long, bytes: OLD.bytes, contentType: undefined, actor: "ada" };
    const precondition = { oneOf: undefined, noneOf: undefined };
    const pushLong = async () =>
      await other.member.run(async ({ pushManifest }) => await pushManifest.run({ ...request, precondition }, SIGNAL));
    await pushLong();
    await owner.push(named("signature"), signatureTag(OLD));
    await pushBuilds(owner);

    await runRetention(owner, owner);

    expect([await other.tags(), await other.present({ OLD, NEW })]).toEqual([["sha-2"], ["NEW"]]);
    for (const tag of ["long", signatureTag(OLD)]) {
      await expect(other.push(OTHER, tag)).rejects.toMatchObject({ status: 403 });
    }
    await expect(pushLong()).resolves.toMatchObject({ tags: ["long"] });
  });

  test("stays while a list of images in use names it", async () => {
    const { owner } = await startRegions(POLICY);
    await pushBuilds(owner);
    const images = [{ reference: "eu-1.test:5000/ci/app:sha-1" }];
    const report = { list: "prod", region: "eu", images, caller: VIEWER.caller, hosts: [VIEWER.host] } as const;
    await owner.member.run(async ({ reportInUse }) => await reportInUse(report, SIGNAL));

    await runRetention(owner);

    expect(await owner.tags()).toEqual(["sha-1", "sha-2"]);
  });
});

describe("every matching rule must allow the expiry", () => {
  test.for([
    { immutable: [EXPIRABLE, { match, tags: "sha-1" }], rule: 2 },
    { immutable: [{ match, tags: "sha-1", expirable: false }, EXPIRABLE], rule: 1 },
  ])("and the plan names rule $rule, which does not", async ({ immutable, rule }) => {
    const { owner } = await startRegions({ immutable, retention: RETENTION });
    await owner.push(OTHER, "sha-0");
    await pushBuilds(owner);

    const plan = await owner.member.run(
      async ({ retention, policy }) => await retention.plan(policy.current(), SIGNAL),
    );
    await runRetention(owner);

    expect(plan.rules).toMatchObject([{ tags: 1, immutable: { tags: 1, rule: { number: rule } } }]);
    expect(await owner.tags()).toEqual(["sha-1", "sha-2"]);
  });

  test("in both of two conflicting edits", async () => {
    const { owner } = await startRegions({});
    await pushBuilds(owner);
    const planUnder = async (loser: PolicyDocument) => {
      const policy = mergeConflicting(parsePolicy(POLICY), [parsePolicy(loser)]);
      return (await owner.member.run(async ({ retention }) => await retention.plan(policy, SIGNAL))).deletes;
    };

    expect(await planUnder({ immutable: [{ match }] })).toEqual([]);
    expect(await planUnder({ immutable: [EXPIRABLE] })).toMatchObject([{ tag: "sha-1" }]);
  });
});

describe("an expired name stays bound", () => {
  test("after deletes are forgotten, at a node that joins, and in a snapshot", async () => {
    const retention = [{ match, keepImages: 1, untagged: "0s" }];
    const immutable = [{ ...EXPIRABLE, tags: "sha-*" }];
    const { cluster, eu, us, ap } = await start({ immutable, retention, forgetDeletesAfter: "1s" }, QUICK_GC);
    await eu.push(OLD, "mutable");
    await pushBuilds(eu);
    await runRetention(eu, us, ap);
    await cluster.world.runFor(15_000);
    const snapshot = await us.member.backUp();

    expect(await eu.history("mutable").catch(() => [])).toEqual([]);
    await expect(eu.push(OTHER, "sha-1")).rejects.toMatchObject({ status: 403 });

    await ap.member.restartOn(new SimKv());
    await cluster.world.runFor(10_000);
    await cluster.stopAll();
    await ap.member.start({ config: { forceSolo: true } });
    await expect(ap.push(OTHER, "sha-1")).rejects.toMatchObject({ status: 403 });
    await ap.member.shutDown();
    us.member.configure({ config: { forceSolo: true } });
    await us.member.restartOn(snapshot);
    await expect(us.push(OTHER, "sha-1")).rejects.toMatchObject({ status: 403 });
  });

  test("at a node that has missed both the tag and its delete", async () => {
    const { cluster, eu, us, ap } = await start(POLICY);
    const before = await ap.member.backUp();
    await pushBuilds(eu);
    await runRetention(eu, us, ap);
    await ap.member.restartOn(before);

    await expect(ap.push(OTHER, "sha-1")).rejects.toMatchObject({ status: expect.toBeOneOf([403, 503]) });
    await cluster.world.runFor(10_000);

    expect(await eu.resolve("sha-1")).toBeUndefined();
  });

  test("against a push at a new node that had not joined yet", async () => {
    const { cluster, eu, us, ap } = await start(POLICY);
    await pushBuilds(eu);
    await runRetention(eu, us, ap);
    const solo = new Repository(new Member(cluster, "sa-1"));
    const heal = cluster.isolate(solo.member);
    await solo.member.start({ config: { forceSolo: true } });
    await cluster.world.runFor(3_000);
    await solo.push(OTHER, "sha-1");

    heal();
    await cluster.world.runFor(20_000);

    for (const node of [eu, solo]) {
      expect([await node.tags(), await node.conflicts()]).toEqual([["sha-2"], []]);
      await expect(node.push(OTHER, "sha-1")).rejects.toMatchObject(BOUND);
    }
  });

  test("because nothing immutable expires while a member, which may have a rival, is absent", async () => {
    const { cluster, eu, us, ap } = await start({ ...POLICY, replication: [AVAILABLE] }, QUICK_GC);
    const heal = cluster.isolate(ap.member);
    await cluster.world.runFor(30_000);
    await ap.push(OTHER, "sha-1");
    await pushBuilds(eu);

    await runRetention(eu, us);
    const plan = await eu.member.run(async ({ retention, policy }) => await retention.plan(policy.current(), SIGNAL));
    heal();
    await cluster.world.runFor(20_000);

    expect(plan.deletes).toMatchObject([{ tag: "sha-1", isFrozen: true }]);
    expect(await ap.resolve("sha-1")).toBe(OLD.digest);
  });
});
