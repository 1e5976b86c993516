import { expect, test } from "vitest";
import type { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { JOBS_ROBOT } from "../../../shared/auth/jobs-robot.ts";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { restore, snapshotOf } from "../../support/simulated/snapshots.ts";
import {
  AUTH,
  accountsOf,
  addAlice,
  applyRules,
  change,
  credentialsOf,
  grant,
  hashesOf,
  mayPull,
  phaseOf,
  removeAlice,
  ruleFor,
  setPassword,
} from "./secure-cluster.ts";

const NEVER_MS = 2e12;

const keyOf = (member: Member) => accountsOf(member).directory.current.keys.map(({ id }) => id);
const isWaiting = ({ node }: Member): boolean => node.operations.newNode.isWaiting;
const declareTotalLoss = ({ node }: Member): void => node.operations.restored.declareTotalLoss();

async function renew(at: Member, hash: string, overlapMs: number): Promise<void> {
  const renewal = { hash, expiresMs: NEVER_MS, overlapMs };
  await at.run(async ({ manageAccounts }) => await manageAccounts.renew("admin", "alice", renewal));
}

async function start(names: readonly string[], config: object = AUTH) {
  const cluster = await SimCluster.start(names, { config: names.length === 1 ? { ...config, join: [] } : config });
  const settle = async () => await cluster.world.runFor(10_000);
  await settle();
  const eu = cluster.at("eu-1");
  /** Restores eu-1 to its present state, with one later snapshot after each step. */
  const goBack = async (...steps: readonly (() => Promise<unknown>)[]): Promise<void> => {
    await settle();
    const [earlier, later] = [snapshotOf(eu), new Array<SimKv>()];
    for (const step of steps) {
      await step();
      await settle();
      later.push(snapshotOf(eu));
    }
    await restore(eu, earlier, later);
  };
  const resume = async (member = eu, settings?: object): Promise<void> => {
    await member.start(settings);
    await settle();
  };
  return { cluster, eu, settle, goBack, resume };
}

test.each([{}, { forceSolo: true }])("a restored node waits for a member through restarts, with %o", async (keys) => {
  const { cluster, eu, resume } = await start(["eu-1", "us-1"]);
  const us = cluster.at("us-1");
  await addAlice(eu, "secret");
  const [snapshot, key] = [snapshotOf(eu), keyOf(eu)];
  await removeAlice(eu);
  await us.runFor(3_000);
  await us.stop();
  await restore(eu, snapshot);

  await resume(eu, { config: { ...AUTH, ...keys } });
  await eu.stop();
  await resume();

  expect([isWaiting(eu), phaseOf(eu)]).toEqual([true, "pending"]);
  expect(() => accountsOf(eu).expectReady()).toThrow("meridian restore --total-loss");
  await resume(us);
  expect([isWaiting(eu), phaseOf(eu), hashesOf(eu), keyOf(eu)]).toEqual([false, "ready", [], key]);
});

test("a living cluster keeps a grant that a later snapshot shows as revoked", async () => {
  const { cluster, eu, goBack, resume } = await start(["eu-1", "us-1"]);
  await addAlice(eu, "secret");
  await change(eu, "grant");
  await goBack(async () => await change(eu, "revoke"));
  await change(cluster.at("us-1"), "grant");

  await resume();
  declareTotalLoss(eu);
  await eu.runFor(3_000);

  expect(cluster.members.map((member) => mayPull(member))).toEqual([true, true]);
});

test.each([
  ["restored too", AUTH],
  ["restored too", {}],
  ["empty", AUTH],
  ["empty", {}],
])("a restored node and a member that is %s wait for a declared total loss, with %o", async (state, config) => {
  const { cluster, eu, settle, goBack, resume } = await start(["eu-1", "us-1"], config);
  const us = cluster.at("us-1");
  await eu.push("app", Buffer.from("app"));
  await goBack();
  await restore(us, snapshotOf(us));
  if (state === "empty") us.kv.restore([]);
  await resume(us);
  await resume();
  expect([eu, us].map(isWaiting)).toEqual([true, true]);

  declareTotalLoss(eu);
  await settle();

  expect([eu, us].map(isWaiting)).toEqual([false, false]);
  expect([phaseOf(us), keyOf(us)]).toEqual([config === AUTH ? "ready" : "off", keyOf(eu)]);
});

test("a total loss applies later evictions, and the new key keeps the earlier exclusions", async () => {
  const { cluster, eu, settle, goBack, resume } = await start(["eu-1", "us-1", "ap-1"]);
  const evict = async (node: string) => {
    const member = cluster.at(node);
    await member.stop();
    const eviction = { node: member.name, actor: "admin", keepKey: false };
    await eu.run(async ({ evictMember }) => await evictMember.run(eviction, SIGNAL));
  };
  await evict("ap-1");
  const key = keyOf(eu);
  await goBack(async () => await evict("us-1"));
  await resume();
  await eu.stop();
  await resume();
  expect([isWaiting(eu), eu.node.isEvicted(cluster.at("us-1").name)]).toEqual([true, true]);

  declareTotalLoss(eu);
  await settle();
  await eu.stop();
  await resume();

  expect(isWaiting(eu)).toBe(false);
  expect(accountsOf(eu).directory.current.keys).toMatchObject([{ excludes: { evictions: { "ap-1": 1, "us-1": 1 } } }]);
  expect(keyOf(eu)).not.toEqual(key);
});

test.each([AUTH, {}])("a node that is restored to a time before its first member finds it, with %o", async (keys) => {
  const cluster = SimCluster.unstarted(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const run = async (member: Member, join: readonly string[]): Promise<void> => {
    await member.start({ config: { ...keys, join } });
    await cluster.world.runFor(10_000);
  };
  await run(eu, []);
  const alone = snapshotOf(eu);
  await run(us, ["eu-1.test:7000"]);
  await eu.push("app", Buffer.from("app"));
  await cluster.world.runFor(10_000);
  await us.stop();
  await restore(eu, alone, [snapshotOf(eu)]);

  await run(eu, []);

  expect(eu.node.operations.newNode.waitingReason()).toContain("waits to catch up with us-1;");
  await run(us, []);
  expect([isWaiting(eu), cluster.isLevel()]).toEqual([false, true]);
});

test.each(["is alive", "is lost"])(
  "a node that was readmitted later is awaited, and stays a member unless lost: it %s",
  async (fate) => {
    const { cluster, eu, settle, goBack, resume } = await start(["eu-1", "us-1"]);
    const us = cluster.at("us-1");
    const decide = async (action: "evict" | "admit") =>
      await eu.run(async ({ changeMember }) => await changeMember.run(us.name, action, SIGNAL, "admin"));
    await decide("evict");
    await goBack(async () => await decide("admit"));
    await us.stop();
    await resume();
    expect(isWaiting(eu)).toBe(true);

    if (fate === "is lost") declareTotalLoss(eu);
    else await resume(us);
    await settle();

    expect([isWaiting(eu), eu.node.isEvicted(us.name)]).toEqual([false, fate === "is lost"]);
  },
);

test("a lone node applies what any later snapshot has revoked, and nothing that one has added", async () => {
  const { eu, goBack, resume } = await start(["eu-1"]);
  await addAlice(eu, "secret");
  for (const repo of ["app", "kept"]) await change(eu, "grant", repo);
  await goBack(
    async () => await change(eu, "revoke"),
    async () => await Promise.all(["app", "added"].map(async (repo) => await change(eu, "grant", repo))),
  );

  await resume();

  expect(["app", "kept", "added"].filter((repo) => mayPull(eu, repo))).toEqual(["kept"]);
  expect([phaseOf(eu), hashesOf(eu)]).toEqual(["ready", ["secret"]]);
});

test("a removed account stays removed although its name was used again, and a namesake inherits nothing", async () => {
  const { eu, goBack, resume } = await start(["eu-1"]);
  await addAlice(eu, "secret");
  await eu.run(async ({ manageGroups }) => await manageGroups.add("admin", "team", ["alice"]));
  await grant(eu, "group:team", "app");
  await goBack(async () => {
    await removeAlice(eu);
    await addAlice(eu, "the intruder's");
  });

  await resume();

  expect([hashesOf(eu), mayPull(eu)]).toEqual([[], false]);
  await addAlice(eu, "new");
  expect([hashesOf(eu), mayPull(eu)]).toEqual([["new"], false]);
});

test.each(["remove", "removeMembers"] as const)("what a group's %s has withdrawn stays withdrawn", async (method) => {
  const { eu, goBack, resume } = await start(["eu-1"]);
  await addAlice(eu, "secret");
  for (const group of ["app", "kept"]) {
    await eu.run(async ({ manageGroups }) => await manageGroups.add("admin", group, ["alice"]));
    await grant(eu, `group:${group}`, group);
  }
  await goBack(
    async () => await eu.run(async ({ manageGroups }) => await manageGroups[method]("admin", "app", ["alice"])),
  );

  await resume();

  expect(["app", "kept"].filter((repo) => mayPull(eu, repo))).toEqual(["kept"]);
});

test("a changed password is replaced by none, also admin's first, and the user keeps its groups", async () => {
  const { eu, goBack, resume } = await start(["eu-1"]);
  await addAlice(eu, "old");
  await eu.run(async ({ manageGroups }) => await manageGroups.add("admin", "team", ["alice"]));
  await grant(eu, "group:team", "app");
  await goBack(async () => {
    for (const name of ["alice", "admin"]) await setPassword(eu, name, "later");
  });

  await resume();

  const unknowable = [{ kind: "user", hash: expect.stringMatching(/^[\w-]{43}$/) }];
  expect([credentialsOf(eu), credentialsOf(eu, "admin")]).toMatchObject([unknowable, unknowable]);
  await setPassword(eu, "alice", "reset");
  expect([hashesOf(eu), mayPull(eu)]).toEqual([["reset"], true]);
});

test.each([0, 3_600_000])("a robot's token ends with the overlap of %i ms of a later renewal", async (overlapMs) => {
  const { eu, goBack, resume } = await start(["eu-1"]);
  await addAlice(eu, "old", "robot");
  await change(eu, "grant");
  let later: unknown[] = [];
  const known = () => credentialsOf(eu).filter(({ hash }) => hash === "old" || hash === "renewed");
  await goBack(async () => {
    await renew(eu, "renewed", overlapMs);
    later = known().filter(({ hash }) => hash === "old");
  });

  await resume();

  expect(later).toHaveLength(overlapMs === 0 ? 0 : 1);
  expect([known(), mayPull(eu)]).toEqual([later, true]);
});

test.each(["renew", "remove"] as const)("the token of a team's robot stays revoked after %s", async (method) => {
  const { eu, goBack, resume } = await start(["eu-1"]);
  await eu.run(async ({ manageAccounts }) => await manageAccounts.add("admin", "lead", { kind: "user", hash: "x" }));
  await grant(eu, "lead", "team/**", "admin");
  for (const name of ["alice", "kept"]) {
    await eu.run(
      async ({ manageTeamRobots }) => await manageTeamRobots.add("lead", name, { kind: "robot", hash: "old" }),
    );
  }
  const renewal = { hash: "renewed", expiresMs: NEVER_MS, overlapMs: 0 };
  await goBack(
    async () => await eu.run(async ({ manageTeamRobots }) => await manageTeamRobots[method]("lead", "alice", renewal)),
  );

  await resume();

  expect(hashesOf(eu).filter((hash) => hash === "old" || hash === "renewed")).toEqual([]);
  expect(hashesOf(eu, "kept")).toEqual(["old"]);
});

test("a user that a lost member has dropped from its htpasswd file stays out", async () => {
  const { cluster, eu, settle, goBack, resume } = await start(["eu-1", "us-1"]);
  const us = cluster.at("us-1");
  const list = async (...hashes: string[]) => {
    const htpasswd = hashes.map((hash) => ({ name: "alice", hash }));
    accountsOf(us).directory.setFiles({ adminPassword: undefined, htpasswd });
  };
  await list("dropped", "kept");
  await goBack(async () => await list("kept", "added"));
  await us.stop();

  await resume();
  declareTotalLoss(eu);
  await settle();

  expect(hashesOf(eu)).toEqual(["kept"]);
});

test.each([
  ["kept", ["first"]],
  ["revoked", []],
  ["replaced", []],
])("a token of the Jobs that a lost member had, and that was %s later, leaves %j valid", async (fate, valid) => {
  const { cluster, eu, settle, goBack, resume } = await start(["eu-1", "us-1"]);
  const us = cluster.at("us-1");
  accountsOf(us).directory.setJobsToken("first");
  await goBack(async () => {
    if (fate === "replaced") accountsOf(us).directory.setJobsToken("second");
    if (fate === "revoked") await us.run(async (one) => await one.manageAccounts.remove("admin", JOBS_ROBOT, "robot"));
  });
  await us.stop();

  await resume();
  declareTotalLoss(eu);
  await settle();

  expect(hashesOf(eu, JOBS_ROBOT)).toEqual(valid.map((token) => hashSecret(token)));
});

test("a later snapshot revokes nothing that it has never seen", async () => {
  const { eu, resume } = await start(["eu-1"]);
  const unaware = snapshotOf(eu);
  await addAlice(eu, "secret");
  await change(eu, "grant");
  const snapshot = snapshotOf(eu);
  await eu.stop();
  eu.kv.restore([]);
  await resume();
  await setPassword(eu, "admin", "of another cluster");

  await restore(eu, snapshot, [unaware, snapshotOf(eu)]);
  await resume();

  expect([hashesOf(eu), mayPull(eu)]).toEqual([["secret"], true]);
  expect(credentialsOf(eu, "admin")).toMatchObject([{ kind: "password-file" }]);
});

test("a rescue node neither waits nor revokes, and a later start still does", async () => {
  const { cluster, eu, settle, goBack, resume } = await start(["eu-1", "us-1"]);
  await addAlice(eu, "secret");
  const key = keyOf(eu);
  await goBack(async () => await removeAlice(eu));
  await cluster.at("us-1").stop();

  await resume(eu, { config: AUTH, isRescue: true });
  declareTotalLoss(eu);
  await settle();
  expect([isWaiting(eu), phaseOf(eu), hashesOf(eu)]).toEqual([false, "ready", ["secret"]]);
  expect(keyOf(eu)).toEqual([expect.not.stringContaining(key.join())]);

  await eu.stop();
  await resume(eu, { config: AUTH });
  expect(isWaiting(eu)).toBe(true);
  declareTotalLoss(eu);
  await settle();
  expect([isWaiting(eu), hashesOf(eu)]).toEqual([false, []]);
});

test("an evicted node's backup can still revive a cluster that is lost", async () => {
  const { cluster, eu, settle, goBack, resume } = await start(["eu-1", "us-1"]);
  const us = cluster.at("us-1");
  await us.run(async ({ changeMember }) => await changeMember.run(eu.name, "evict", SIGNAL, "admin"));
  const key = keyOf(eu);
  await goBack();
  await us.stop();
  await resume();
  expect(phaseOf(eu)).toBe("pending");

  declareTotalLoss(eu);
  expect([phaseOf(eu), eu.node.operations.whyNotMember()]).toEqual(["ready", expect.stringMatching("evicted")]);
  await eu.run(async ({ changeMember }) => await changeMember.run(us.name, "evict", SIGNAL, "admin"));
  await settle();

  expect([phaseOf(eu), eu.node.operations.restored.pending]).toEqual(["ready", undefined]);
  expect(keyOf(eu)).not.toEqual(key);
});

test("a node that had left needs a member's admission after a restore too", async () => {
  const { cluster, eu, goBack, resume } = await start(["eu-1", "us-1"]);
  const admitAt = async (at: Member) =>
    await at.run(async ({ changeMember }) => await changeMember.run(eu.name, "admit", SIGNAL, "admin"));
  await eu.run(async ({ changeMember }) => await changeMember.run(eu.name, "leave", SIGNAL, "admin"));
  await goBack();
  await resume();

  await expect(admitAt(eu)).rejects.toThrow("ask another node");
  expect(await admitAt(cluster.at("us-1"))).toBe("alive");

  expect(phaseOf(eu)).toBe("pending");
  await cluster.world.runFor(10_000);
  expect([phaseOf(eu), keyOf(eu)]).toEqual(["ready", keyOf(cluster.at("us-1"))]);
});

test.each(["the section", "the node's key"])(
  "rules restored from %s admit only whom later sections do",
  async (from) => {
    const config = { auth: { oidc: [ruleFor("kept"), ruleFor("removed")] } };
    const { eu, goBack, resume } = await start(["eu-1"], config);
    if (from === "the section") await applyRules(eu, "kept", "removed");
    await goBack(
      async () => await applyRules(eu, "kept", "added"),
      async () => await applyRules(eu, "kept", "added", "removed"),
    );

    await resume();

    expect(["kept", "removed", "added"].map((name) => credentialsOf(eu, name).length)).toEqual([1, 0, 0]);
  },
);
