import { expect, test } from "vitest";
import type { RecordedLogin } from "../../../nodes/cluster/accounts/person-logins.ts";
import { confirmationId, SSO_LOGINS_MAX } from "../../../shared/auth/person.ts";
import { DAY_MS } from "../../../shared/units.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, credentialsOf } from "./secure-cluster.ts";

const HOUR_MS = 3_600_000;

async function start() {
  const cluster = await SimCluster.start(["eu-1", "ap-1"], { config: AUTH });
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const settle = async () => await cluster.world.runFor(4_000);
  const duringCut = async <Result>(act: () => Promise<Result>): Promise<Result> => {
    await settle();
    const heal = cluster.isolate(ap);
    const result = await act();
    heal();
    await cluster.world.runFor(15_000);
    return result;
  };
  return { cluster, eu, ap, settle, duringCut };
}

async function logIn(
  member: Member,
  {
    groups = ["team"],
    label = "alice",
    subject = "1",
    expiresMs = Number.MAX_SAFE_INTEGER,
    begunMs = Number.MAX_SAFE_INTEGER,
  } = {},
) {
  const vouched = { issuer: "http://127.0.0.1", subject, label, groups };
  const keyId = accountsOf(member).directory.current.keys[0]?.id ?? "";
  const terms = { begunMs, expiresMs, keyId };
  return await member.run(async ({ accounts }) => await accounts.personLogins.start(vouched, terms));
}

async function logOut(member: Member, login: RecordedLogin): Promise<boolean> {
  return await member.run(async ({ accounts: { personLogins } }) => {
    await personLogins.awaitArrival(login);
    return await personLogins.revoke(login.name, login.credentialId);
  });
}

async function remove(member: Member, { name }: RecordedLogin): Promise<void> {
  await member.run(async ({ manageAccounts }) => await manageAccounts.remove("admin", name, "user"));
}

function holding(member: Member, ...logins: readonly RecordedLogin[]): readonly boolean[] {
  return logins.map(({ name, credentialId }) => credentialsOf(member, name).some(({ id }) => id === credentialId));
}

test("logins and logouts at both sides of a cut all hold, with the groups of the latest login", async () => {
  const { eu, ap, settle, duringCut } = await start();
  const [first, second] = [await logIn(eu), await logIn(eu)];

  const added = await duringCut(async () => {
    const atAp = await logIn(ap);
    await settle();
    const atEu = await logIn(eu, { groups: ["latest"] });
    await logOut(eu, first);
    await settle();
    await logOut(ap, second);
    return [atAp, atEu];
  });

  for (const node of [eu, ap]) {
    expect(holding(node, first, second, ...added)).toEqual([false, false, true, true]);
    expect(accountsOf(node).directory.current.rights.groupsOf(first.name)).toEqual(["latest"]);
  }
});

test("a removal beats a concurrent login and grant, also if the person has logged in again", async () => {
  const { eu, ap, settle, duringCut } = await start();
  const first = await logIn(eu);
  const grant = { action: "grant", actor: "admin", who: first.name, match: "app" } as const;

  const later = await duringCut(async () => {
    await remove(eu, first);
    const again = await logIn(eu);
    await settle();
    await ap.run(async ({ changePermissions }) => await changePermissions({ ...grant, rights: ["pull"] }));
    return [await logIn(ap), again];
  });

  for (const node of [eu, ap]) {
    expect(holding(node, first, ...later)).toEqual([false, false, true]);
    expect(accountsOf(node).directory.current.rights.grantsOf(first.name)).toEqual([]);
  }
});

test("a person who got two names in a cut is removed under both", async () => {
  const { eu, ap, duringCut } = await start();
  const both = await duringCut(async () => [await logIn(eu), await logIn(ap, { label: "renamed" })] as const);
  expect(holding(eu, ...both)).toEqual([true, true]);

  await remove(eu, both[0]);

  expect(holding(eu, ...both)).toEqual([false, false]);
});

test("a node does not take a login that has not arrived for an ended one", async () => {
  const { eu, ap, duringCut } = await start();

  const login = await duringCut(async () => {
    const unknown = await logIn(eu);
    await expect(logOut(ap, unknown)).rejects.toThrow("this login has not reached ap-1 yet");
    return unknown;
  });

  expect([await logOut(ap, login), await logOut(ap, login)]).toEqual([true, false]);
});

test("an ended login that has made room for others does not come back from beyond a cut", async () => {
  const { eu, ap, duringCut } = await start();
  const first = await logIn(eu);

  await duringCut(async () => {
    await logOut(eu, first);
    for (let count = 0; count < SSO_LOGINS_MAX; count += 1) await logIn(eu);
    expect(accountsOf(eu).directory.current.people.get(first.name)?.logins).toHaveLength(SSO_LOGINS_MAX);
    await logIn(ap);
  });

  expect(holding(ap, first)).toEqual([false]);
});

test("a restart keeps valid logins and erases expired ones, and the groups with the last", async () => {
  const { eu, ap, settle } = await start();
  const lasting = await logIn(eu);
  const { name } = await logIn(eu, { subject: "2", expiresMs: lasting.write.atMs + 2_000 });
  await settle();

  await ap.stop();
  await ap.start();
  await settle();

  expect(holding(ap, lasting)).toEqual([true]);
  expect(accountsOf(eu).directory.current.people.get(name)).toMatchObject({ logins: [], groups: [] });
});

test("a login at a node that took itself for a new cluster needs admission, and replaces no groups", async () => {
  const { cluster, eu, settle } = await start();
  const own = await logIn(eu);
  const node = new Member(cluster, "sa-1");
  await node.start({ config: { ...AUTH, join: [] } });
  await settle();
  const foreign = await logIn(node, { groups: ["admins"] });
  await node.stop();
  await node.start({ config: { ...AUTH, join: ["eu-1.test:7000"] } });
  await settle();
  expect(accountsOf(eu).admission.unadmitted()).toMatchObject([{ node: "sa-1" }]);

  await eu.run(async ({ changeMember }) => await changeMember.run(node.name, "admit", SIGNAL, "admin"));
  await node.run(async ({ changeMember }) => await changeMember.run(eu.name, "admit", SIGNAL, "admin"));
  await cluster.world.runFor(15_000);

  expect(holding(node, own, foreign)).toEqual([true, false]);
  expect(accountsOf(node).directory.current.rights.groupsOf(own.name)).toEqual(["team"]);
});

test("a code that is collected at both sides of a cut gives one login, which a logout ends, and stays used", async () => {
  const { eu, ap, settle, duringCut } = await start();
  const keyId = accountsOf(eu).directory.current.keys[0]?.id ?? "";
  const vouched = { issuer: "http://127.0.0.1", subject: "1", label: "alice", groups: [] };
  const terms = { id: confirmationId("r"), begunMs: 0, expiresMs: Number.MAX_SAFE_INTEGER, keyId };
  const { name } = await eu.run(async ({ accounts }) => await accounts.personLogins.start(vouched, terms));
  const collect = async (member: Member) =>
    await member.run(async ({ accounts }) => await accounts.personLogins.redeem("r", { keyId, sessionMs: 3_600_000 }));
  const held = (member: Member) => credentialsOf(member, name).flatMap(({ id }) => (id === "" ? [] : id));

  await duringCut(async () => [await collect(eu), await collect(ap)]);
  expect([held(eu), held(ap)]).toEqual([["r"], ["r"]]);
  await ap.run(async ({ accounts }) => await accounts.personLogins.revoke(name, "r"));
  await settle();

  await expect(collect(eu)).rejects.toThrow("used already");
  expect([held(eu), held(ap)]).toEqual([[], []]);
});

test.for(["eu-1", "ap-1"])("a code that two people confirm in a cut is used once %s has collected it", async (name) => {
  const { cluster, eu, ap, duringCut } = await start();
  const keyId = accountsOf(eu).directory.current.keys[0]?.id ?? "";
  const terms = { id: confirmationId("r"), begunMs: 0, expiresMs: Number.MAX_SAFE_INTEGER, keyId };
  const confirm = async (member: Member, label: string) => {
    const vouched = { issuer: "http://127.0.0.1", subject: label, label, groups: [] };
    await member.run(async ({ accounts }) => await accounts.personLogins.start(vouched, terms));
  };
  const collect = async (member: Member) =>
    await member.run(async ({ accounts }) => await accounts.personLogins.redeem("r", { keyId, sessionMs: 3_600_000 }));

  await duringCut(async () => {
    await confirm(eu, "alice");
    await confirm(ap, "bob");
    await collect(cluster.at(name));
  });

  for (const member of [eu, ap]) await expect(collect(member)).rejects.toThrow("used already");
  await expect(confirm(eu, "alice")).rejects.toThrow("used already");
});

test("a node whose clock has long been ahead of the only other node's erases none of its logins", async () => {
  const { eu, ap, settle } = await start();
  ap.clock.shift(365 * DAY_MS);
  // The node notices the jump now, and believes it after the hours that follow.
  ap.parts.storage.ageClock.now();
  for (const { clock } of [eu, ap]) clock.elapse(2 * HOUR_MS);
  await settle();
  const login = await logIn(eu, { expiresMs: eu.clock.wallMs() + HOUR_MS });
  await settle();

  await ap.run(async ({ accounts }) => await accounts.personLogins.eraseExpired());
  await settle();

  expect(holding(eu, login)).toEqual([true]);
});

test("a removal by a clock that was ahead refuses a login that may have begun before it, but not the next", async () => {
  const { eu, ap, settle } = await start();
  const begunMs = ap.clock.wallMs();
  const first = await logIn(eu);
  eu.clock.shift(365 * DAY_MS);
  await remove(eu, first);
  eu.clock.shift(-365 * DAY_MS);
  await settle();

  await expect(logIn(ap, { begunMs })).rejects.toThrow("removed after this login began");
  expect(holding(ap, await logIn(ap, { begunMs: ap.clock.wallMs() }))).toEqual([true]);
});

test("a login at a clock that was ahead does not prolong the person's later sessions", async () => {
  const { eu, settle } = await start();
  eu.clock.shift(365 * DAY_MS);
  await logIn(eu);
  eu.clock.shift(-365 * DAY_MS);
  await settle();
  const keyId = accountsOf(eu).directory.current.keys[0]?.id ?? "";
  const terms = { id: confirmationId("r"), begunMs: 0, expiresMs: Number.MAX_SAFE_INTEGER, keyId };

  const login = await eu.run(async ({ accounts: { personLogins } }) => {
    await personLogins.start({ issuer: "http://127.0.0.1", subject: "1", label: "alice", groups: [] }, terms);
    return await personLogins.redeem("r", { keyId, sessionMs: HOUR_MS });
  });

  expect(login?.expiresMs).toBe(eu.clock.wallMs() + HOUR_MS);
});
