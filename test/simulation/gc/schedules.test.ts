/** When retention, collection, eviction and the audit read the registry, and when they do not. */
import { expect, test } from "vitest";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named, Repository, startRegions } from "../policy/repository.ts";

const match = "ci/**";
const PASS_MS = 32_000;
const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;
const [a, b] = [named("a"), named("b")];

async function restart(member: Member, clockShiftMs = 0): Promise<void> {
  await member.stop();
  member.clock.shift(clockShiftMs);
  await member.start();
}

async function alone() {
  const cluster = await SimCluster.start(["eu-1"]);
  const member = cluster.at("eu-1");
  return { cluster, member, repository: new Repository(member) };
}

test("after a clean restart and a comment in the policy, no pass reads tags or blobs, and audits go on", async () => {
  const policy = { retention: [{ match, keepLast: 5, keepFor: "1h" }] };
  const cluster = await SimCluster.start(["eu-1", "us-1"], { config: { storage: { cacheSize: 1_000 } } });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply(policy);
  // Neither belongs to an image, so only these passes read them.
  await new Repository(eu).push(a, "deleted");
  await new Repository(eu).remove("deleted");
  await eu.upload("ci/app", Buffer.from("unused"));
  await cluster.world.runFor(3 * PASS_MS);
  await eu.run(async ({ gc }) => await gc.perform("run"));
  const audits = (): number => eu.telemetry.read("meridian_audits_total", { result: "equal" });
  const auditsBefore = audits();

  await restart(eu);
  for (const { rowsRead } of cluster.members) rowsRead.take();
  await cluster.world.runFor(5_000);
  await eu.run(
    async ({ applyPolicy }) => await applyPolicy.run({ text: `${JSON.stringify(policy)} # why`, actor: "ada" }),
  );
  await cluster.world.runFor(4 * PASS_MS);

  const read = [eu, us].map(({ rowsRead }) => Object.keys(rowsRead.take().byLetter));
  expect(read.map((letters) => letters.filter((letter) => "tb*".includes(letter)))).toEqual([[], []]);
  expect(audits()).toBeGreaterThan(auditsBefore);
});

test.for([
  { clock: "has hardly moved", shiftMs: 0, forMs: 6 * 60_000, isDue: false },
  { clock: "is past their time", shiftMs: 7 * HOUR_MS, forMs: 3 * PASS_MS, isDue: true },
  { clock: "was set back", shiftMs: -YEAR_MS, forMs: 3 * PASS_MS, isDue: true },
])(
  "collection and the audit's scan run after a restart when the clock $clock: $isDue",
  async ({ shiftMs, forMs, isDue }) => {
    const { cluster, member, repository } = await alone();
    await repository.push(a, "deleted");
    await repository.remove("deleted");
    await cluster.world.runFor(3 * PASS_MS);
    await member.run(async ({ gc }) => await gc.perform("run"));

    await restart(member, shiftMs);
    member.rowsRead.take();
    await cluster.world.runFor(forMs);

    expect(member.telemetry.read("meridian_gc_cycles_total", { result: "complete" })).toBe(isDue ? 2 : 1);
    expect("t" in member.rowsRead.take().byLetter).toBe(isDue);
  },
);

test.for([{ keepFor: "1h" }, { keepLast: 0, keepPulledFor: "1h" }, { keepLast: 0, untagged: "1h" }])(
  "retention comes back to an unchanged repository when %j runs out, also after a restart",
  async (rule) => {
    const { cluster, member, repository } = await alone();
    await cluster.apply({ retention: [{ match, untagged: "0s", ...rule }] });
    await repository.push(a, "old");
    await repository.resolve("old");
    await cluster.world.runFor(2 * PASS_MS);
    expect(await repository.has(a)).toBe(true);

    member.clock.elapse(HOUR_MS);
    await restart(member);
    await cluster.world.runFor(2 * PASS_MS);

    expect(await repository.has(a)).toBe(false);
  },
);

test("retention comes back when a rule has changed, and after a push just before a restart", async () => {
  const { cluster, member, repository } = await alone();
  const retention = [{ match, keepLast: 1 }];
  await cluster.apply({ retention, immutable: [{ match, tags: "v*" }] });
  for (const tag of ["v1", "v2"]) await repository.push(a, tag);
  await cluster.world.runFor(PASS_MS);

  await cluster.apply({ retention });
  await cluster.world.runFor(2 * PASS_MS);
  expect(await repository.tags()).toEqual(["v2"]);

  await repository.push(b, "v3");
  await restart(member);
  await cluster.world.runFor(PASS_MS);
  expect(await repository.tags()).toEqual(["v3"]);
});

test("the next owner deletes what expired while an evicted member owned the repository", async () => {
  const { cluster, owner, other } = await startRegions({ retention: [{ match, keepLast: 1 }] });
  for (const tag of ["v1", "v2"]) await other.push(a, tag);
  // The restart delays its pass until the others have had theirs.
  await cluster.world.runFor(10_000);
  await restart(owner.member);
  await cluster.world.runFor(20_000);
  await owner.member.stop();
  await cluster.world.runFor(PASS_MS);
  expect(await other.tags()).toEqual(["v1", "v2"]);

  await other.member.run(async ({ changeMember }) => await changeMember.run(owner.member.name, "evict", SIGNAL));
  await cluster.world.runFor(PASS_MS);

  expect(await other.tags()).toEqual(["v2"]);
});
