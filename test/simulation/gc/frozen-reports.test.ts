/** What the commands say while a member is unreachable, before and after the others have frozen for it. */
import { expect, test } from "vitest";
import { statusText } from "../../../nodes/cli/commands/cluster/status.ts";
import { clusterText, whyText } from "../../../nodes/cli/commands/gc/gc-text.ts";
import { retentionText } from "../../../nodes/cli/commands/policy/retention.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { alertsOf } from "../../../shared/status/alerts.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named, Repository } from "../policy/repository.ts";

const ABSENT_AFTER_MS = 60_000;
/** Cycles run only on request. */
const GC = { grace: "1s", trash: "1s", interval: "1h", absentAfter: "1m" };
const RETENTION_PASS_MS = 35_000;
const FROZEN = "frozen for the absent member ap-1 since 20";
const LAYER = Buffer.alloc(1_000, "layer");

async function startRegions(gc = {}) {
  const cluster = await SimCluster.start(["eu-1", "us-1", "ap-1"], { config: { gc: { ...GC, ...gc } } });
  return { cluster, world: cluster.world, eu: cluster.at("eu-1"), us: cluster.at("us-1"), ap: cluster.at("ap-1") };
}

async function runGc(member: Member) {
  return await member.run(async ({ collectEverywhere }) => await collectEverywhere.run(SIGNAL));
}

function statusOf(member: Member) {
  const { gc, retention } = member.node.operations;
  const { name: node, region } = member;
  const cluster = {
    cluster: "test",
    node,
    region,
    members: [],
    gc: gc.state(),
    retentionPauses: retention.pauses.list(),
  };
  const facts = { cluster, lag: [], conflicts: undefined };
  const alerts = alertsOf(facts).filter(({ kind }) => ["collection-stalled", "retention-paused"].includes(kind));
  return { text: statusText(facts), alerts };
}

async function why(member: Member, digest: Digest) {
  return await member.run(async ({ gc }) => await gc.why(digest, SIGNAL));
}

test("status, gc status and usage say what is frozen for whom, until the member is back", async () => {
  const { world, eu, ap } = await startRegions();
  await eu.push("app", LAYER);
  await ap.stop();
  await world.runFor(ABSENT_AFTER_MS + 10_000);

  const bytes = LAYER.length + manifestOf([LAYER]).length;
  const line = `eu-1 keeps 1.2KiB ${FROZEN}`;
  const report = await eu.run(async ({ collectEverywhere }) => await collectEverywhere.perform("status", SIGNAL));
  const usage = await eu.run(async ({ collectEverywhere }) => await collectEverywhere.usage(SIGNAL));
  expect(statusOf(eu).text).toContain(line);
  expect(clusterText(report, "status")).toContain(line);
  expect(usage.find(({ node }) => node === "eu-1")?.frozen).toMatchObject({ members: ["ap-1"], bytes });
  expect(eu.telemetry.read("meridian_gc_frozen_bytes", {})).toBe(bytes);

  await ap.start();
  await world.runFor(20_000);
  expect(statusOf(eu).text).not.toContain("frozen");
  expect(eu.telemetry.read("meridian_gc_frozen_bytes", {})).toBe(0);
});

test.for([
  { absentAfter: "1m", advice: /for that long$/, alertsLater: 0 },
  { absentAfter: 0, advice: /meridian members evict$/, alertsLater: 2 },
])(
  "with absentAfter $absentAfter, $alertsLater alerts about clean-up outlast the wait, although no cycle has run since",
  async ({ absentAfter, advice, alertsLater }) => {
    const { cluster, world, eu, ap } = await startRegions({ absentAfter });
    await cluster.apply({ retention: [{ match: "ci/**", keepLast: 1 }] });
    await ap.stop();
    await new Repository(eu).push(named("a"), "a");
    await runGc(eu);
    const { alerts } = statusOf(eu);
    expect(alerts.map((alert) => alert.advice)).toEqual([expect.stringMatching(advice), expect.stringMatching(advice)]);

    await world.runFor(ABSENT_AFTER_MS + RETENTION_PASS_MS);

    expect(statusOf(eu).alerts).toHaveLength(alertsLater);
  },
);

test("gc why promises no removal of what this node or only another has frozen, but does for later garbage", async () => {
  const { world, eu, us, ap } = await startRegions();
  const later = Buffer.from("later");
  await ap.stop();
  await us.upload("app", LAYER);
  await world.runFor(10_000);
  expect(whyText(await why(us, digestOf(LAYER)))).toContain("not removed until every member is back or evicted");

  await world.runFor(ABSENT_AFTER_MS);
  for (const blob of [LAYER, later]) await eu.upload("app", blob);

  for (const member of [us, eu]) {
    const frozen = await why(member, digestOf(LAYER));
    expect([frozen.isFrozen, frozen.removableInMs]).toEqual([true, undefined]);
    expect(whyText(frozen)).toContain(FROZEN);
  }
  expect(whyText(await why(eu, digestOf(later)))).toContain("at the earliest");
});

test("the plan marks what is frozen, and retention deletes only the rest", async () => {
  const { cluster, world, eu, ap } = await startRegions();
  const repository = new Repository(eu);
  await repository.push(named("old"), "old");
  await ap.stop();
  await world.runFor(ABSENT_AFTER_MS + 10_000);
  for (const tag of ["later", "latest"]) await repository.push(named(tag), tag);
  await cluster.apply({ retention: [{ match: "ci/**", keepLast: 1 }] });

  const plan = await eu.run(async ({ retention, policy }) => await retention.plan(policy.current(), SIGNAL));
  await runGc(eu);

  expect(Object.fromEntries(plan.deletes.map(({ tag, isFrozen }) => [tag, isFrozen ?? false]))).toEqual({
    old: true,
    later: false,
  });
  expect(plan.rules).toMatchObject([{ tags: 1, frozen: { tags: 1, manifests: 0 } }]);
  expect(retentionText(plan, 10)).toMatch(/tag \(frozen\) +ci\/app:old/);
  expect(retentionText(plan, 10)).toContain(`retention spares 1 expired tag, ${FROZEN}`);
  expect(await repository.tags()).toEqual(["latest", "old"]);
});

test("a full quota says that frozen images count against it", async () => {
  const { cluster, world, eu, ap } = await startRegions();
  await cluster.apply({ retention: [{ match: "ci/**", keepLast: 1 }], quotas: [{ match: "ci/**", size: 1_500 }] });
  await eu.push("ci/app", LAYER);
  await ap.stop();
  await world.runFor(ABSENT_AFTER_MS + RETENTION_PASS_MS);

  await expect(eu.push("ci/app", Buffer.alloc(1_000, "more"))).rejects.toThrow(
    `retention spares the images that are ${FROZEN}`,
  );
});
