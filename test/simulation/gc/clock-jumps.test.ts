/** Everything that goes by age, on whole simulated nodes whose wall clocks all jump. */
import { inspect } from "node:util";
import { expect, test } from "vitest";
import { registerAt } from "../../../cluster-sim/checkers/honesty.ts";
import { Overlay, StoredView } from "../../../nodes/storage/rows/view.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import { invariant } from "../../../shared/invariant.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, addAlice, change } from "../accounts/secure-cluster.ts";
import { named, Repository } from "../policy/repository.ts";
import { REPO as CACHED, HUB, pull } from "../upstreams/caching-regions.ts";

const repo = parseRepositoryName("ci/app");
const match = "ci/**";
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const [WEEK_MS, YEAR_MS] = [7 * DAY_MS, 365 * DAY_MS];
const LAYER = Buffer.from("a layer that no manifest names");
const RETENTION = [
  { match, tags: "for", keepFor: "5d" },
  { match, tags: "pulled", keepLast: 0, keepPulledFor: "5d" },
  { match, tags: "restored", keepLast: 0 },
  { match, tags: "*", keepTags: ["*"] },
  { match, untagged: "5d" },
];
const config = { ...AUTH, history: { deletedTags: "5d", auditLog: "5d" }, gc: { grace: "1h", trash: "0s" } };
const RETAINED = ["keepFor", "keepPulledFor", "undelete", "untagged", "unusedFor"];
const EVERYTHING = [...RETAINED, "garbage", "upload", "history", "audit log", "login"];

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}

/** Makes one of each thing that goes by age, on nodes that have run for a year. */
async function start(names: readonly string[]) {
  const cluster = await SimCluster.start(names, { config });
  const { world, members } = cluster;
  const member = cluster.at("eu-1");
  const eu = new Repository(member);
  const elapse = (forMs: number): void => {
    for (const { clock } of members) clock.elapse(forMs);
  };
  const shift = (byMs: number): void => {
    for (const { clock } of members) clock.shift(byMs);
  };
  const restart = async (meanwhile = (): void => {}): Promise<void> => {
    for (const one of members) await one.stop();
    meanwhile();
    for (const one of members) await one.start();
    await world.runFor(12_000);
  };
  elapse(YEAR_MS);
  await restart();

  await cluster.apply({ retention: RETENTION, upstreams: [{ ...HUB, unusedFor: "5d" }] });
  for (const tag of ["for", "pulled", "restored", "brief"]) await eu.push(named(tag), tag);
  await eu.push(named("brief"), "stays");
  await eu.push(named("untagged"));
  await eu.resolve("pulled");
  for (const reference of ["brief", named("restored").digest]) await eu.remove(reference);
  const reference = parseReference(named("restored").digest);
  await member.run(async ({ undelete }) => await undelete({ repo, reference, actor: "ada" }, SIGNAL));
  cluster.upstreams.at(HUB.url).publish("app:v1", named("cached").bytes, []);
  await pull(member);
  await member.upload(repo, LAYER);
  const { id } = await member.run(async ({ uploads }) => await uploads.start(repo, "ada"));
  await member.run(
    async ({ uploads }) => await uploads.append({ repo, id, body: once(LAYER), range: undefined, signal: SIGNAL }),
  );
  await addAlice(member, "hash");
  await change(member, "grant", "audited");
  const login = await logIn(member);

  const left = async (): Promise<readonly string[]> => {
    for (let round = 0; round < 2; round += 1) {
      for (const one of members) expect((await new Repository(one).runRetention()).waitingFor).toBeUndefined();
      for (const one of members) await one.run(async ({ gc }) => await gc.perform("run"));
    }
    await member.run(async ({ accounts }) => await accounts.personLogins.eraseExpired());
    await world.runFor(500);
    const tags = await eu.tags();
    const cached = await member.run(
      async () => await registerAt(member.node, { kind: "tag", repo: CACHED, tag: parseTag("v1") }),
    );
    const audited = await member.run(async () => await accountsOf(member).auditLog.list({ limit: 99 }));
    const found = {
      keepFor: tags.includes("for"),
      keepPulledFor: tags.includes("pulled"),
      undelete: tags.includes("restored"),
      untagged: await eu.has(named("untagged")),
      unusedFor: cached !== undefined && targetOf(winnerOf(cached)) !== undefined,
      garbage: cluster.holders(LAYER).length > 0,
      upload: await member.run(async ({ uploads }) => await uploads.status(repo, id).then(Boolean, () => false)),
      history: (await eu.history("brief")).length === 2,
      "audit log": inspect(audited, { depth: null }).includes("audited"),
      login: accountsOf(member).directory.current.people.get(login.name)?.logins.length === 1,
    };
    return Object.entries(found).flatMap(([name, isThere]) => (isThere ? name : []));
  };
  expect(await left()).toEqual(EVERYTHING);
  return { cluster, member, eu, elapse, shift, restart, left };
}

async function logIn(member: Member) {
  const vouched = { issuer: "http://127.0.0.1", subject: "1", label: "alice", groups: [] };
  const keyId = accountsOf(member).directory.current.keys[0]?.id ?? "";
  const terms = { begunMs: Number.MAX_SAFE_INTEGER, expiresMs: member.clock.wallMs() + 5 * DAY_MS, keyId };
  return await member.run(async ({ accounts }) => await accounts.personLogins.start(vouched, terms));
}

const LONE = ["eu-1"];
const TWO = ["eu-1", "us-1"];

test.for([
  { names: LONE, when: "while it runs" },
  { names: LONE, when: "while it is off" },
  { names: LONE, when: "after a crash" },
  { names: TWO, when: "while it runs" },
  { names: TWO, when: "while it is off" },
])("a clock that jumps a year ahead $when deletes nothing, and once corrected, ages go on ($names)", async (how) => {
  const { cluster, member, eu, elapse, shift, restart, left } = await start(how.names);

  if (how.when === "after a crash") {
    await member.crash();
    shift(YEAR_MS);
    await member.start();
  } else if (how.when === "while it is off") await restart(() => shift(YEAR_MS));
  else shift(YEAR_MS);
  await cluster.world.runFor(12_000);
  expect(await left()).toEqual(EVERYTHING);

  // A further restart must not settle the jump. Histories and the audit log are passed over eight times per age.
  elapse(0.7 * DAY_MS);
  await restart();
  expect(await left()).toEqual(EVERYTHING.filter((name) => name !== "garbage"));
  const plan = await member.run(
    async ({ retention, applyPolicy }) => await retention.plan(applyPolicy.current(), SIGNAL),
  );
  expect(plan).toMatchObject({ deletes: [], clockJump: { byMs: expect.closeTo(YEAR_MS, -6) } });

  shift(-YEAR_MS);
  await cluster.world.runFor(3_000);
  expect(await left()).toEqual(EVERYTHING.filter((name) => name !== "garbage"));
  elapse(4 * DAY_MS);
  await restart();
  expect(await eu.tags()).toEqual(["for", "pulled", "restored", "stays"]);
  elapse(2.5 * DAY_MS);
  await restart();
  expect(await left()).toEqual([]);
});

test.for([[LONE], [TWO]])("after a week switched off, all that is due goes within a day (%s)", async ([names = []]) => {
  const { elapse, shift, restart, left } = await start(names);

  await restart(() => shift(WEEK_MS));
  expect(await left()).toEqual(EVERYTHING);
  elapse(DAY_MS);
  await restart();

  expect(await left()).toEqual([]);
});

test.for(TWO)("%s, whose clock is a year ahead of the only other node's, expires no tag early", async (name) => {
  const cluster = await SimCluster.start(TWO);
  await cluster.apply({ retention: [{ match, keepFor: "2m" }] });
  const [ahead, right] = cluster.members.toSorted((one) => (one.name === name ? -1 : 1));
  invariant(ahead !== undefined && right !== undefined, "there are two nodes");
  ahead.clock.shift(YEAR_MS);
  await cluster.world.runFor(130_000);
  await new Repository(right).push(named("young"), "young");
  await cluster.world.runFor(1_000);

  expect(await new Repository(ahead).runRetention()).toMatchObject({ tags: 0 });
  const plan = await ahead.run(
    async ({ retention, applyPolicy }) => await retention.plan(applyPolicy.current(), SIGNAL),
  );
  expect(plan.waitingFor).toBe(`the clock differs from that of ${right.name}`);
});

test.for(TWO)("%s, whose clock is behind the only other node's, does not lose its latest push", async (name) => {
  const cluster = await SimCluster.start(TWO);
  await cluster.apply({ retention: [{ match, keepLast: 1 }] });
  const [behind, right] = cluster.members.toSorted((one) => (one.name === name ? -1 : 1));
  invariant(behind !== undefined && right !== undefined, "there are two nodes");
  behind.clock.shift(-DAY_MS);
  await cluster.world.runFor(10_000);
  for (const tag of ["first", "second"]) await new Repository(right).push(named(tag), tag);
  await cluster.world.runFor(1_000);
  await new Repository(behind).push(named("latest"), "latest");
  await cluster.world.runFor(1_000);

  for (const member of cluster.members) await new Repository(member).runRetention();

  expect(await new Repository(behind).tags()).toContain("latest");
});

test("a jump during the upgrade from a release that noted none deletes nothing", async () => {
  const { cluster, member, shift, left } = await start(LONE);
  await member.stop();
  const rows = new Overlay(new StoredView(member.kv));
  rows.delete(keys.CLOCK_JUMPS);
  await member.kv.commit(rows.checksummedWrites());

  shift(YEAR_MS);
  await member.start();
  await cluster.world.runFor(12_000);

  expect(await left()).toEqual(EVERYTHING);
});

test("a crash while the clock is a year ahead pauses keepPulledFor for one period, not for a year", async () => {
  const { cluster, member, elapse, shift, restart, left } = await start(LONE);
  await member.crash();
  shift(YEAR_MS);
  await member.start();
  await cluster.world.runFor(1_000);

  shift(-YEAR_MS);
  expect(await left()).toContain("keepPulledFor");
  elapse(5 * DAY_MS);
  await restart();

  expect(await left()).not.toContain("keepPulledFor");
});

test("background retention comes back by itself when the clock is believed", async () => {
  const { cluster, eu, elapse, shift, restart } = await start(LONE);
  await restart(() => shift(WEEK_MS));
  elapse(DAY_MS - HOUR_MS);
  await cluster.world.runFor(35_000);
  expect(await eu.tags()).toContain("for");

  elapse(HOUR_MS);
  await cluster.world.runFor(35_000);

  expect(await eu.tags()).toEqual(["stays"]);
});

test.for(TWO)("a pull at %s while its clock was a year behind keeps the image after the correction", async (name) => {
  const { cluster, elapse, restart, left } = await start(TWO);
  const behind = cluster.at(name);
  elapse(4 * DAY_MS);
  await restart();

  behind.clock.shift(-YEAR_MS);
  await new Repository(behind).resolve("pulled");
  behind.clock.shift(YEAR_MS);
  elapse(2 * DAY_MS);
  await restart();

  expect(await left()).toContain("keepPulledFor");
});

test("a node that joins a cluster whose clocks have jumped deletes nothing by age in its first day", async () => {
  const cluster = await SimCluster.start(TWO);
  const [owner, other] = cluster.at("eu-1").node.operations.placement.map.ring.regionsFor(repo);
  const [old, kept] = [cluster.at(`${owner}-1`), new Repository(cluster.at(`${other}-1`))];
  await cluster.apply({ retention: RETENTION });
  await kept.push(named("for"), "for");
  await old.stop();
  const fresh = new Member(cluster, old.name);
  for (const { clock } of [fresh, kept.member]) clock.shift(WEEK_MS);
  await fresh.start();
  await cluster.world.runFor(15_000);

  expect(await new Repository(fresh).runRetention()).toEqual({ tags: 0, manifests: 0 });
  for (const { clock } of [fresh, kept.member]) clock.elapse(DAY_MS);
  await cluster.world.runFor(15_000);
  await new Repository(fresh).runRetention();
  expect(await new Repository(fresh).tags()).toEqual([]);
});
