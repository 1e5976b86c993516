/** A policy that names regions without members, on whole simulated nodes. */
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named } from "./repository.ts";

const BAR = { match: "private/**", regions: { us: "never", "*": "eager" } } as const;
const QUOTAS = [{ match: "**", size: "1GiB" }];
const [PRIVATE, PUBLIC] = [Buffer.from("private layer"), Buffer.from("public layer")];
const JOIN_EU = { config: { join: ["eu-1.test:7000"] } };

async function loseUs(policy: PolicyDocument): Promise<SimCluster> {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  await cluster.apply(policy);
  await cluster.at("us-1").stop();
  await cluster.world.runFor(30_000);
  const { name } = cluster.at("us-1");
  await cluster.at("eu-1").run(async ({ changeMember }) => await changeMember.run(name, "evict", SIGNAL));
  return cluster;
}

/** What every request for a repository does first. */
async function awaitCatchUp(member: Member): Promise<void> {
  await member.run(async ({ newNode }) => await newNode.awaitCatchUp(SIGNAL));
}

async function applyAt(member: Member, policy: PolicyDocument) {
  const text = JSON.stringify(policy);
  return await member.run(async ({ applyPolicy }) => {
    const applied = await applyPolicy.run({ text, actor: "ada" });
    const [warnings, removed] = [applyPolicy.warningsOf(applied.policy), applied.removed];
    return { warnings: warnings.map(({ message }) => message), removed: removed.map(({ message }) => message) };
  });
}

test("after a region is evicted, an edit keeps every rule that names it or needs it", async () => {
  const replication = [
    BAR,
    { match: "us-only/**", regions: { us: "eager", "*": "never" } } as const,
    { match: "prod/**", writeConcern: { regions: 2 } },
  ];
  const policy = { replication, bandwidth: [{ from: "eu", to: "us", limit: "1MB/s" }] };
  const eu = (await loseUs(policy)).at("eu-1");

  expect(await applyAt(eu, { ...policy, quotas: QUOTAS })).toEqual({
    removed: [],
    warnings: [
      "replication names us, which has no members; its rules apply when a node of that region joins",
      "bandwidth names us, which has no members; its rules apply when a node of that region joins",
      "replication rule 2 (us-only/**) needs a region, but none can hold its images",
      "replication rule 3 (prod/**) has a write concern of 2 regions, but only eu can hold its images",
    ],
  });
  await expect(applyAt(eu, { replication: [{ match: "new", writeConcern: { regions: 2 } }] })).rejects.toThrow(
    "only eu may hold",
  );
  expect((await applyAt(eu, {})).removed).toContain("replication rule 1 (private/**): its layers may go to us");
});

test("a node that joined after the eviction knows the former region, and catches a typing error in it", async () => {
  const cluster = await loseUs({});
  const late = new Member(cluster, "eu-2");
  await late.start(JOIN_EU);
  await cluster.world.runFor(10_000);

  await expect(applyAt(late, { replication: [{ match: "a", regions: { uss: "never" } }] })).rejects.toThrow(
    "did you mean us?",
  );
  expect((await applyAt(late, { bandwidth: [{ from: "us", to: "*", limit: "1MB/s" }] })).removed).toEqual([]);
});

test("a region that is barred before it joins neither copies nor takes a layer, from its first moment", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await eu.push("private/app", PRIVATE);
  await eu.push("public/app", PUBLIC);
  await cluster.apply({ replication: [BAR] });
  const us = new Member(cluster, "us-1");
  cluster.network.set(eu.name, us.name, { latencyMs: 50 });
  cluster.network.set(us.name, eu.name, { latencyMs: 50 });
  await us.start(JOIN_EU);

  await awaitCatchUp(us);
  await expect(us.upload("private/app", Buffer.from("new layer"))).rejects.toMatchObject({ code: "DENIED" });
  await cluster.world.runFor(60_000);
  expect([...us.disk.image().keys()]).toEqual([digestOf(PUBLIC)]);
});

test("a new node refuses clients for as long as it is fetching the metadata, and when nobody answers", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  for (let index = 0; index < 50; index += 1) await eu.putManifest("app", named("x".repeat(4_000 + index)).bytes);
  await cluster.apply({ replication: [BAR] });
  const [slow, alone] = [new Member(cluster, "us-1"), new Member(cluster, "ap-1")];
  cluster.network.set(eu.name, slow.name, { latencyMs: 50, bytesPerSecond: 10_000 });
  await slow.start(JOIN_EU);
  await alone.start({ config: { join: ["absent.test:7000"] } });

  await expect(awaitCatchUp(slow)).rejects.toMatchObject({
    status: 503,
    message: expect.stringContaining("is catching up"),
  });
  await expect(awaitCatchUp(alone)).rejects.toMatchObject({
    status: 503,
    message: expect.stringContaining("waits for absent.test:7000"),
  });
});
