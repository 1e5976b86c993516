import { expect, test } from "vitest";
import { sampleSeeds } from "../../support/runner/effort.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, change, mayPull, phaseOf } from "./secure-cluster.ts";

const NAMES = ["eu-1", "us-1", "ap-1"];
const SETTLE_MS = 30_000;

async function startWithAlice(): Promise<SimCluster> {
  const cluster = await SimCluster.start(NAMES, { config: AUTH });
  await cluster
    .at("eu-1")
    .run(async ({ manageAccounts }) => await manageAccounts.add("admin", "alice", { kind: "user", hash: "first" }));
  await cluster.world.runFor(1_000);
  return cluster;
}

const kindsOf = (member: Member, name: string) =>
  accountsOf(member)
    .directory.current.byName.get(name)
    ?.map(({ kind }) => kind);

/** A node that is not in the others' `join`. */
const newNode = (cluster: SimCluster, name: string): Member => new Member(cluster, name);

test("a revocation reaches the other regions within a second", async () => {
  const cluster = await startWithAlice();
  for (const action of ["grant", "revoke"] as const) {
    await change(cluster.at("eu-1"), action);
    await cluster.world.runFor(1_000);

    expect(cluster.members.map((member) => mayPull(member))).toEqual(NAMES.map(() => action === "grant"));
  }
});

test.each(sampleSeeds(1, 100))(
  "across cuts and restarts, a right holds only if no side's last word was a revocation (seed %i)",
  async (seed) => {
    const cluster = await startWithAlice();
    const chance = cluster.world.prngFor(`rights ${seed}`);
    const draw = (count: number): number => Math.floor(chance.fraction() * count);
    const repos = ["r0", "r1", "r2", "r3", "r4"];
    let granted = new Set<string>();

    for (let round = 0; round < 3; round += 1) {
      const heals = cluster.members.map((member) => cluster.isolate(member));
      const sides = cluster.members.map((member) => ({ member, last: new Map<string, boolean>() }));
      for (let step = 0; step < 12; step += 1) {
        const side = sides[draw(3)];
        const [repo, isGrant] = [`r${draw(5)}`, draw(3) > 0];
        if (side !== undefined) await change(side.member, isGrant ? "grant" : "revoke", repo);
        side?.last.set(repo, isGrant);
        await cluster.world.runFor(10);
      }
      const restarted = cluster.members[draw(3)];
      await restarted?.stop();
      await restarted?.start();
      const before = granted;
      for (const { member, last } of sides) {
        expect(phaseOf(member)).toBe("ready");
        expect(repos.filter((repo) => mayPull(member, repo))).toEqual(
          repos.filter((repo) => last.get(repo) ?? before.has(repo)),
        );
      }

      for (const heal of heals) heal();
      await cluster.world.runFor(SETTLE_MS);
      granted = new Set(
        repos.filter((repo) => {
          const words = sides.flatMap(({ last }) => last.get(repo) ?? []);
          return words.length === 0 ? before.has(repo) : !words.includes(false);
        }),
      );
      for (const member of cluster.members) expect(repos.filter((repo) => mayPull(member, repo))).toEqual([...granted]);
    }
  },
);

test("the removal of an account beats a later concurrent password change, and its successor inherits no grant", async () => {
  const cluster = await startWithAlice();
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const heal = cluster.isolate(ap);
  await eu.run(async ({ manageAccounts }) => await manageAccounts.remove("admin", "alice", "user"));
  await cluster.world.runFor(1_000);
  await ap.run(async ({ manageAccounts }) => await manageAccounts.setPassword("alice", "alice", "second"));
  await change(ap, "grant");
  heal();
  await cluster.world.runFor(SETTLE_MS);

  expect(cluster.members.map((member) => kindsOf(member, "alice"))).toEqual([undefined, undefined, undefined]);
  await eu.run(
    async ({ manageAccounts }) => await manageAccounts.add("admin", "alice", { kind: "user", hash: "third" }),
  );
  expect(mayPull(eu)).toBe(false);
});

test("new nodes that reach only each other never bring back the first password of admin", async () => {
  const cluster = await startWithAlice();
  await cluster
    .at("eu-1")
    .run(async ({ manageAccounts }) => await manageAccounts.setPassword("admin", "admin", "changed"));
  const added = ["sa-1", "sa-2"].map((name) => newNode(cluster, name));
  const heals = added.map((member) => cluster.isolate(member));
  const join = ["eu-1", "sa-1", "sa-2"].map((name) => `${name}.test:7000`);
  for (const member of added) await member.start({ config: { ...AUTH, join } });
  await cluster.world.runFor(SETTLE_MS);
  expect(added.map(phaseOf)).toEqual(["pending", "pending"]);

  await cluster.at("us-1").stop();
  for (const heal of heals) heal();
  for (let step = 0; step < SETTLE_MS; step += 20) {
    await cluster.world.runFor(20);
    for (const member of added.filter((one) => phaseOf(one) === "ready")) {
      expect(kindsOf(member, "admin")).toEqual(["user"]);
    }
  }
  expect(added.map(phaseOf)).toEqual(["ready", "ready"]);
});

test("a new node without auth closes before it receives anything, and stays closed after a restart", async () => {
  const cluster = await startWithAlice();
  const added = newNode(cluster, "sa-1");
  await added.start();
  for (let step = 0; step < 5_000 && phaseOf(added) === "off"; step += 1) await cluster.world.runFor(0.5);
  cluster.isolate(added);
  await cluster.world.runFor(1_000);
  await added.stop();
  await added.start();

  expect([phaseOf(added), accountsOf(added).directory.current.keys]).toEqual(["pending", []]);
});

test("one node turns accounts on for all", async () => {
  const cluster = await SimCluster.start(NAMES);
  const eu = cluster.at("eu-1");

  await eu.stop();
  await eu.start({ config: AUTH });
  await cluster.world.runFor(SETTLE_MS);

  expect(cluster.members.map(phaseOf)).toEqual(["ready", "ready", "ready"]);
});

test("a member whose peer listener is open to strangers refuses all calls once it learns of accounts", async () => {
  const cluster = await startWithAlice();
  const added = newNode(cluster, "sa-1");
  await added.start({
    config: { insecure: true, listen: { peer: "0.0.0.0:7000" }, advertise: { peer: "sa-1.test:7000" } },
  });
  await cluster.world.runFor(5_000);

  expect(() => added.node.peerService(cluster.at("eu-1").node.self)).toThrow("peers need peers.tls");
});

test("changes of the policy and of members are in every node's audit log", async () => {
  const cluster = await startWithAlice();
  await cluster.apply({ replication: [{ match: "**", minRegions: 1 }] });
  await cluster
    .at("eu-1")
    .run(async ({ changeMember }) => await changeMember.run(cluster.at("ap-1").name, "evict", SIGNAL, "alice"));
  await cluster.world.runFor(1_000);

  const entries = await cluster.at("us-1").run(async ({ accounts }) => await accounts.auditLog.list({ limit: 3 }));

  expect(entries.map(({ author, action, subject }) => `${author.actor} ${action} ${subject}`)).toEqual([
    "alice member.evict ap-1",
    "test policy.apply version 1",
    "admin user.add alice",
  ]);
});
