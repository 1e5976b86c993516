import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../cluster-sim/world.ts";
import { Authenticator } from "../../../nodes/http/auth/authenticator.ts";
import { signSession, verifySession } from "../../../nodes/http/auth/session-password.ts";
import type { KeyFiles } from "../../../nodes/ports/key-files.ts";
import { secretAlerts } from "../../../nodes/registry/secrets/secret-alerts.ts";
import { SIGNING_KEY_NAME, SIGNING_KEYS } from "../../../shared/auth/account.ts";
import { PROTOCOL_VERSION_MIN } from "../../../shared/limits.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, addAlice, credentialsOf, startPair } from "./secure-cluster.ts";

const config = { ...AUTH, peers: { tls: { caFile: "ca", certFile: "cert", keyFile: "key" } } };
const DAY_MS = 86_400_000;

const read = ({ node }: Member, name = "hub") => node.operations.secrets.read(name);
const keysOf = (member: Member) => accountsOf(member).directory.current.keys;
const filesOf = ({ keyFiles }: Member) => [...keyFiles.image().keys()].toSorted();
const alertsOf = ({ node: { operations } }: Member) =>
  [...operations.secrets.alerts(), ...secretAlerts(operations.secrets.list(), true)].map(({ summary }) => summary);

async function set(at: Member, value: string, name = "hub"): Promise<readonly string[]> {
  return await at.run(async ({ manageSecrets }) => await manageSecrets.set({ actor: "admin", name, value }, SIGNAL));
}

async function leave(at: Member, { name: node }: Member): Promise<unknown> {
  return await at.run(async ({ changeMember }) => await changeMember.leave({ node, actor: "admin" }, SIGNAL));
}

async function evict(at: Member, { name: node }: Member, keepKey = false): Promise<unknown> {
  return await at.run(async ({ evictMember }) => await evictMember.run({ node, actor: "admin", keepKey }, SIGNAL));
}

async function startThree(settings: object = config) {
  const cluster = await SimCluster.start(["eu-1", "us-1", "ap-1"], { config: settings });
  return { cluster, eu: cluster.at("eu-1"), us: cluster.at("us-1"), ap: cluster.at("ap-1") };
}

function authenticatorOf({ node, clock, telemetry }: Member): Authenticator {
  const timers = new SimTimers(new World());
  return new Authenticator({ ...node.operations, clock, timers, telemetry, cluster: node.self.cluster });
}

/** Issues a session of alice. With `keys`, it is forged by somebody who has those. */
async function sessionFrom(member: Member, lastsMs: number, keys?: ReturnType<typeof keysOf>): Promise<string> {
  const own = authenticatorOf(member).tokenContext();
  const login = { name: "alice", credentialId: credentialsOf(member)[0]?.id ?? "", expiresMs: own.nowMs + lastsMs };
  return await signSession(login, keys === undefined ? own : { keys, cluster: own.cluster, nowMs: own.nowMs });
}

async function accepts(member: Member, password: string): Promise<boolean> {
  const authenticator = authenticatorOf(member);
  const login = await member.run(async () => await verifySession(password, authenticator.tokenContext()));
  return login !== undefined && authenticator.principalOf(login).isValid();
}

test.each([config, {}])(
  "a secret is in force everywhere when set returns, and its old key is erased, with %o",
  async (keys) => {
    const { cluster, eu, us } = await startThree(keys);
    await set(eu, "old");
    const before = filesOf(eu);

    expect(await set(us, "new")).toEqual([]);

    expect(cluster.members.map((member) => read(member))).toEqual(["new", "new", "new"]);
    expect(cluster.members.map(filesOf)).toEqual(cluster.members.map(() => filesOf(us)));
    expect(before.filter((id) => !filesOf(eu).includes(id))).toHaveLength(1);
  },
);

test("set names a member that is cut off, and a concurrent removal loses to it", async () => {
  const { cluster, eu, ap } = await startThree();
  await set(eu, "old");
  const heal = cluster.isolate(ap);

  expect(await set(eu, "new")).toEqual(["ap-1"]);
  await ap.run(async ({ manageSecrets }) => await manageSecrets.remove("admin", "hub"));
  heal();
  await cluster.world.runFor(5_000);

  expect(cluster.members.map((member) => read(member))).toEqual(["new", "new", "new"]);
});

test("a node fetches again a key whose file is damaged", async () => {
  const { cluster, eu, us } = await startThree();
  await set(eu, "value");
  const intact = us.keyFiles.image();
  await us.shutDown();
  us.keyFiles.restore(new Map(intact.keys().map((id) => [id, new Uint8Array(32)])));

  await us.start();
  await cluster.world.runFor(3_000);

  expect([read(us), us.keyFiles.image()]).toEqual(["value", intact]);
});

test.each(["an empty", "an older"])("a start on %s store erases no key that the real store needs", async (kind) => {
  const cluster = await SimCluster.start(["eu-1"], { config: { ...AUTH, join: [] } });
  const eu = cluster.at("eu-1");
  await set(eu, "old");
  const other = kind === "an empty" ? new SimKv() : await eu.backUp();
  await set(eu, "new");
  const [real, keys] = [eu.kv, keysOf(eu)];

  await eu.restartOn(other);
  await cluster.world.runFor(15_000);
  await eu.restartOn(real);

  expect(read(eu)).toBe("new");
  if (kind === "an empty") expect(keysOf(eu)).toEqual(keys);
  const before = filesOf(eu);
  await set(eu, "newer");
  await cluster.world.runFor(1_000);
  expect(before.filter((id) => !filesOf(eu).includes(id))).toHaveLength(1);
});

test("a node that cannot store a key sets no secret, but still evicts", async () => {
  const { cluster, eu, us, ap } = await startThree();
  await set(eu, "old");
  const keyFiles: KeyFiles = { ...eu.keyFiles.port(), write: async () => await Promise.reject(new Error("ENOSPC")) };
  await eu.shutDown();
  await eu.start({ config, ports: { keyFiles } });
  await cluster.world.runFor(5_000);
  const old = keysOf(us);

  await expect(set(eu, "new")).rejects.toThrow("ENOSPC");
  await evict(eu, ap);
  await cluster.world.runFor(1_000);

  expect([read(eu), read(us), keysOf(us)]).toEqual(["old", "old", keysOf(eu)]);
  expect(keysOf(us)).not.toEqual(old);
});

test("if no member has the signing key, one replaces it, and the status names the lost secrets", async () => {
  const { cluster, eu, us } = await startThree();
  await set(eu, "value");
  await cluster.stopAll();
  for (const member of cluster.members) {
    member.keyFiles.restore();
    await member.start();
  }
  await cluster.world.runFor(3_000);
  expect(keysOf(us)).toHaveLength(1);

  await cluster.world.runFor(15_000);

  expect(cluster.members.map(keysOf)).toEqual(cluster.members.map(() => keysOf(eu)));
  expect(alertsOf(us)).toEqual(["us-1 cannot read these secrets: hub"]);
  await set(eu, "again");
  expect(alertsOf(us)).toEqual([]);
});

test("a signing key without a secret verifies nothing", async () => {
  const { eu, write } = await startPair();
  await addAlice(eu, "hash");
  const blank = { id: "blank", secret: "" };

  await write(eu, SIGNING_KEYS, SIGNING_KEY_NAME, blank);

  expect(keysOf(eu).map(({ id }) => id)).not.toContain("blank");
  expect(await accepts(eu, await sessionFrom(eu, DAY_MS, [blank]))).toBe(false);
});

test("a rescue node takes the sessions that its snapshot knows, and the cluster takes none of its own", async () => {
  const { cluster, eu, us } = await startThree();
  await addAlice(eu, "hash");
  await set(eu, "value");
  const [session, keys] = [await sessionFrom(eu, DAY_MS), keysOf(eu)];
  await cluster.world.runFor(1_000);
  await eu.shutDown();

  await eu.start({ config: AUTH, isRescue: true });

  const [own, forged] = [await sessionFrom(eu, DAY_MS), await sessionFrom(eu, DAY_MS, keys)];
  expect([await accepts(eu, session), await accepts(eu, own), await accepts(eu, forged)]).toEqual([true, true, false]);
  expect([await accepts(us, own), read(eu)]).toEqual([false, undefined]);
});

test("keys stay plain, and secrets are refused, until the last member is upgraded, even one that is down", async () => {
  const cluster = SimCluster.unstarted(["eu-1", "us-1", "ap-1"]);
  const [eu, us, ap] = [cluster.at("eu-1"), cluster.at("us-1"), cluster.at("ap-1")];
  const released = { protocol: { min: PROTOCOL_VERSION_MIN, max: PROTOCOL_VERSION_MIN } };
  await cluster.startAll({ config, tunables: released });
  const upgrade = async (member: Member, tunables = {}): Promise<void> => {
    if (member.listening !== undefined) await member.shutDown();
    await member.start({ config, tunables });
    await cluster.world.runFor(8_000);
  };
  const secretsInRecords = () => accountsOf(eu).directory.current.keyRecords.map(({ secret }) => secret);
  await ap.shutDown();
  for (const member of [eu, us]) await upgrade(member);
  await eu.run(async ({ accounts }) => await accounts.rotateKey("admin"));

  expect(secretsInRecords()).toEqual([expect.any(String)]);
  await expect(set(eu, "value")).rejects.toThrow("ap-1 cannot read secrets yet");

  await upgrade(ap);
  expect([secretsInRecords(), keysOf(ap), await set(eu, "value")]).toEqual([[undefined], keysOf(eu), []]);
  await upgrade(ap, released);
  expect(eu.process.directory.reachable().map(({ nodeInfo }) => nodeInfo.node)).toEqual(["us-1"]);
});

test.each(["eu-1", "ap-1"])("after a leave that %s took, the old key signs nothing, and logins go on", async (at) => {
  const { cluster, eu, us, ap } = await startThree();
  await addAlice(eu, "hash");
  await set(ap, "value");
  const old = keysOf(ap);
  const issued = await Array.fromAsync(
    [ap, us].flatMap((member) => [DAY_MS, DAY_MS, 600_000].map((lastsMs) => ({ member, lastsMs }))),
    async ({ member, lastsMs }) => {
      await cluster.world.runFor(100);
      return await sessionFrom(member, lastsMs);
    },
  );

  await leave(cluster.at(at), ap);

  expect([filesOf(ap), read(ap), read(eu), alertsOf(eu)]).toEqual([[], undefined, "value", []]);
  expect(await accepts(eu, await sessionFrom(eu, DAY_MS, old))).toBe(false);
  await cluster.stopAll();
  await eu.start();
  expect(await Array.fromAsync(issued, async (session) => await accepts(eu, session))).toEqual(issued.map(() => true));
  await eu.run(async ({ accounts }) => await accounts.rotateKey("admin"));
  expect(await Array.fromAsync(issued, async (session) => await accepts(eu, session))).toEqual(issued.map(() => false));
});

test.each([config, AUTH, {}])("a name that has left gets no key until it is admitted, with %o", async (keys) => {
  const { cluster, eu, ap } = await startThree(keys);
  const statusOfAp = () => eu.node.operations.changeMember.find(ap.name).status;
  await leave(eu, ap);
  await set(eu, "value");

  await ap.restartOn(new SimKv());
  await cluster.world.runFor(20_000);
  expect([["left", "evicted"].includes(statusOfAp()), read(ap)]).toEqual([true, undefined]);
  expect(filesOf(ap).filter((id) => filesOf(eu).includes(id))).toEqual([]);

  await eu.run(async ({ changeMember }) => await changeMember.run(ap.name, "admit", SIGNAL, "admin"));
  await cluster.world.runFor(20_000);
  expect([statusOfAp(), read(ap)]).toEqual(["alive", "value"]);
});

test("a name that has left is admitted before any member has heard from its new, empty disk", async () => {
  const { cluster, eu, ap } = await startThree();
  await leave(eu, ap);
  const heal = cluster.isolate(ap);
  await ap.restartOn(new SimKv());
  await cluster.world.runFor(3_000);
  new SimTimers(cluster.world).after(1_000, heal);

  await eu.run(async ({ changeMember }) => await changeMember.run(ap.name, "admit", SIGNAL, "admin"));

  await cluster.world.runFor(10_000);
  expect(eu.node.operations.changeMember.find(ap.name).status).toBe("alive");
});

test("a node leaves only when another has stored its keys, and says if it cannot erase them", async () => {
  const cluster = SimCluster.unstarted(["eu-1", "us-1"]);
  const failing = new Set<string>();
  const portsOf = (member: Member) => ({
    keyFiles: member.keyFiles.port(async () => {
      if (failing.has(member.name)) throw new Error("EIO");
    }),
  });
  await cluster.startAll({ config, portsOf });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  failing.add(eu.name);
  expect(await set(us, "value")).toEqual(["eu-1"]);

  await expect(leave(us, us)).rejects.toThrow("no other node has stored the keys");
  failing.delete(eu.name);
  failing.add(us.name);
  await expect(leave(us, us)).rejects.toThrow("its disk still has the keys");
  failing.clear();
  await leave(us, us);
  await expect(us.run(async ({ accounts }) => await accounts.rotateKey("admin"))).rejects.toThrow("has left");
  await cluster.world.runFor(15_000);

  expect([filesOf(us), read(eu)]).toEqual([[], "value"]);
});

test.each([config, {}])(
  "after an eviction, the status lists each secret until it is changed, with %o",
  async (keys) => {
    const { cluster, eu, us, ap } = await startThree(keys);
    for (const name of ["hub", "mirror"]) await set(eu, "old", name);

    await evict(eu, ap);
    expect(alertsOf(us)).toEqual(["these secrets must be changed: hub, mirror"]);
    await set(us, "new");
    await cluster.world.runFor(5_000);
    expect([alertsOf(eu), read(ap) === "new"]).toEqual([["these secrets must be changed: mirror"], false]);

    await evict(eu, us, true);
    expect(alertsOf(eu)).toEqual(["these secrets must be changed: mirror"]);
  },
);

test("an export waits for its secret, which the status names, and which cannot be removed while in use", async () => {
  const cluster = await SimCluster.start(["eu-1"], { config: { join: [] } });
  const eu = cluster.at("eu-1");
  await cluster.apply({ exports: [{ match: "**", to: "https://mirror.test", credentialsSecret: "hub" }] });
  await eu.push("app", Buffer.from("app"));
  const report = () => eu.parts.sync.reports()[0];
  await cluster.world.runFor(60_000);
  expect(alertsOf(eu)).toEqual(["the secret hub is in use, but is not set"]);
  expect([report()?.copied, JSON.stringify(report())]).toEqual([
    0,
    expect.stringContaining("the secret hub is missing"),
  ]);

  await set(eu, "ci:password");
  await cluster.world.runFor(2_000);

  expect([report()?.copied, alertsOf(eu)]).toEqual([1, []]);
  const removal = eu.run(async ({ manageSecrets }) => await manageSecrets.remove("admin", "hub"));
  await expect(removal).rejects.toThrow("in use: export to https://mirror.test");
});
