import { expect, test, vi } from "vitest";
import { Inspector } from "../../../nodes/cluster/admission/inspector.ts";
import { Principal } from "../../../nodes/http/auth/principal.ts";
import { bytesOf, registerRow, TRUST_DOMAIN } from "../../../nodes/storage/schema/keys.ts";
import { ACCOUNTS, GRANTS } from "../../../shared/auth/account.ts";
import { ANONYMOUS } from "../../../shared/auth/caller.ts";
import { DOMAIN_NAME, DOMAINS, NO_DOMAIN } from "../../../shared/auth/trust-domain.ts";
import { documentKey } from "../../../shared/crdt/document.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { DEFAULT_POLICY } from "../../../shared/policy/policy.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import {
  AUTH,
  accountsOf,
  addAlice,
  change,
  credentialsOf,
  hashesOf,
  phaseOf,
  reposOf,
  setPassword,
} from "./secure-cluster.ts";

const ALONE = { config: { ...AUTH, join: [] } };
const joining = (...names: string[]) => ({ config: { join: names.map((name) => `${name}.test:7000`) } });
const keysOf = (member: Member) => accountsOf(member).directory.current.keys;
const unadmittedAt = (member: Member) =>
  accountsOf(member)
    .admission.unadmitted()
    .map(({ node }) => node);
const push = async (member: Member, repo: string) => await member.push(repo, Buffer.from(repo));

async function decide(at: Member, action: "admit" | "evict", { name }: Member): Promise<void> {
  await at.run(async ({ changeMember }) => await changeMember.run(name, action, SIGNAL, "admin"));
}

async function review(at: Member, { name }: Member) {
  return (await at.run(async ({ accounts }) => await accounts.admission.review(name, SIGNAL))).changes;
}

async function start(config: object = AUTH, hasPassword = config === AUTH) {
  const cluster = await SimCluster.start(["eu-1", "us-1"], { config });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const settle = async () => await cluster.world.runFor(6_000);
  await push(eu, "genuine");
  if (hasPassword) await setPassword(eu, "admin", "second");
  await settle();
  /** Starts a node with an empty disk that cannot reach the cluster until `meet`. */
  const startApart = async (name: string, settings = {}) => {
    const node = new Member(cluster, name);
    const heal = cluster.isolate(node);
    await node.start(settings);
    await settle();
    const meet = async () => {
      heal();
      await settle();
    };
    return { node, meet };
  };
  const restart = async (member: Member, settings?: object) => {
    await member.stop();
    await member.start(settings);
    await settle();
  };
  return { cluster, eu, us, settle, startApart, restart };
}

test("what an open node accepted stays out, across restarts, until it is admitted", async () => {
  const { eu, us, settle, startApart, restart } = await start();
  const { node, meet } = await startApart("sa-1");
  const digest = await push(node, "stranger");
  await restart(node);

  await meet();
  await restart(node);
  await restart(eu);

  expect([await reposOf(eu), await reposOf(node)]).toEqual([["genuine"], ["stranger"]]);
  expect([eu, us].map(unadmittedAt)).toEqual([["sa-1"], ["sa-1"]]);
  expect(() => accountsOf(node).expectReady()).toThrow("meridian members admit sa-1");
  await expect(push(node, "later")).rejects.toMatchObject({ code: "UNAVAILABLE" });
  expect(await review(us, node)).toMatchObject([{ action: "manifest.push", subject: `stranger@${digest}` }]);

  await decide(us, "admit", node);
  await settle();
  for (const member of [eu, us, node]) {
    expect([phaseOf(member), await reposOf(member), unadmittedAt(member)]).toEqual([
      "ready",
      ["genuine", "stranger"],
      [],
    ]);
  }
});

test("a member finds a waiting node whose seed it reaches only through a detour", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1", "ap-1"], { config: AUTH });
  const [eu, us, ap] = [cluster.at("eu-1"), cluster.at("us-1"), cluster.at("ap-1")];
  const node = new Member(cluster, "sa-1");
  await node.start({ config: { join: [] } });
  await push(node, "stranger");
  await node.stop();
  cluster.network.cut(ap.name, eu.name);

  await node.start(joining("eu-1"));
  await cluster.world.runFor(15_000);

  expect([eu, us, ap].map(unadmittedAt)).toEqual([["sa-1"], [], []]);
  expect(await review(ap, node)).toMatchObject([{ action: "manifest.push" }]);
});

test.each([
  ["stays listed when it changes its trust domain", { domain: NO_DOMAIN }, ["sa-1"]],
  ["is not listed for what an earlier process held", { nonce: "restarted" }, []],
])("until its next inspection, a waiting node %s", async (_, changed, listed) => {
  const { eu, startApart } = await start();
  const { node, meet } = await startApart("sa-1");
  await push(node, "stranger");
  await meet();

  eu.parts.access.untrustedNodes.checkPeer({ ...node.parts.ownInfo(), ...changed });

  expect(unadmittedAt(eu)).toEqual(listed);
});

test("the review lists groups and teams' robots, but no failed logins or backups", async () => {
  const { eu, startApart } = await start();
  const { node, meet } = await startApart("sa-1", ALONE);
  await node.run(async ({ accounts, manageGroups, manageTeamRobots }) => {
    await manageGroups.add("admin", "team", ["admin"]);
    await manageTeamRobots.add("admin", "ci", { kind: "robot", hash: "hash" }, "a/**");
    await accounts.auditLog.recordRead("admin", { action: "backup.start", subject: "sa-1" });
    accounts.failedLogins.count(undefined);
  });
  await node.stop();
  await node.start({ config: AUTH });

  await meet();

  expect(await review(eu, node)).toMatchObject([
    { action: "group.add", subject: "team", detail: "admin" },
    { action: "robot.add", subject: "ci", detail: "within a/**" },
  ]);
});

test("the review lists accounts and grants whose audit entries have expired", async () => {
  const { cluster, eu, startApart } = await start();
  const config = { ...AUTH, history: { auditLog: "20s" } };
  const { node, meet } = await startApart("sa-1", { config: { ...config, join: [] }, tunables: { opLogOpsMax: 5 } });
  await addAlice(node, "hash");
  await change(node, "grant");
  await cluster.world.runFor(30_000);
  for (let number = 0; number < 300; number += 1) await push(node, `trims-the-log-${number}`);
  await node.stop();
  await node.start({ config });

  await meet();

  const actions = new Set((await review(eu, node)).map(({ action }) => action));
  expect(actions).toEqual(new Set([`${ACCOUNTS.name}.set`, `${GRANTS.name}.set`, "manifest.push"]));
});

test("a third new node does not carry it in, and admitting that node covers nothing later", async () => {
  const { cluster, eu, settle, startApart } = await start();
  const { node: writer } = await startApart("sa-1", joining());
  const { node: relay, meet } = await startApart("sa-2", joining("sa-1", "eu-1"));
  await push(writer, "relayed");
  await settle();
  cluster.network.cut(writer.name, relay.name);

  await meet();
  expect(await reposOf(eu)).toEqual(["genuine"]);

  await decide(eu, "admit", relay);
  await push(writer, "later");
  await settle();
  cluster.network.heal(writer.name, relay.name);
  await settle();
  expect([await reposOf(eu), await reposOf(writer)]).toEqual([
    ["genuine", "relayed"],
    ["later", "relayed"],
  ]);
});

test("an eviction that an open node accepted stays out", async () => {
  const { cluster, eu, us, settle, startApart } = await start();
  await us.stop();
  const { node: wiped } = await startApart("us-1", joining());
  const { node, meet } = await startApart("sa-1");
  cluster.network.heal(node.name, wiped.name);
  await settle();
  await decide(node, "evict", wiped);

  await meet();

  expect(eu.node.isEvicted(us.name)).toBe(false);
  expect(await review(eu, node)).toEqual([{ action: "member.evict", subject: "us-1" }]);
});

test("the retired password at a wiped node gives nothing, even after its pushes are admitted", async () => {
  const { eu, us, settle, startApart } = await start();
  const keys = keysOf(us);
  await eu.stop();
  const { node, meet } = await startApart("eu-1", ALONE);
  await setPassword(node, "admin", "third");
  await push(node, "stranger");
  const login = {
    name: "admin",
    credentialId: credentialsOf(node, "admin")[0]?.id ?? "",
    expiresMs: Number.POSITIVE_INFINITY,
  };
  const loggedIn = new Principal(
    { accounts: accountsOf(node), clock: node.clock, policy: { current: () => DEFAULT_POLICY } },
    login,
  );
  expect(loggedIn.isClusterAdmin()).toBe(true);

  await meet();
  expect(loggedIn.isClusterAdmin()).toBe(false);
  expect([hashesOf(us, "admin"), keysOf(us), phaseOf(node)]).toEqual([["second"], keys, "pending"]);
  expect(await review(us, node)).toMatchObject([
    { action: "user.passwd", subject: "admin" },
    { action: "manifest.push" },
  ]);

  await decide(us, "admit", node);
  await settle();
  for (const member of [us, node]) {
    expect([hashesOf(member, "admin"), keysOf(member), await reposOf(member)]).toEqual([
      ["second"],
      keys,
      ["genuine", "stranger"],
    ]);
  }
});

test.each([
  ["auth and no join", ALONE],
  ["auth and join", { config: AUTH }],
  ["neither", joining()],
  ["forceSolo", { config: { ...AUTH, forceSolo: true } }],
])("a wiped node with %s that accepted nothing joins by itself, without its own key", async (_, settings) => {
  const { eu, us, startApart } = await start();
  const keys = keysOf(us);
  await eu.stop();
  const { node, meet } = await startApart("eu-1", settings);

  await meet();

  expect([phaseOf(node), await reposOf(node), keysOf(node), keysOf(us)]).toEqual(["ready", ["genuine"], keys, keys]);
});

test("wiping a node that waits discards what it accepted", async () => {
  const { eu, startApart } = await start();
  const first = await startApart("sa-1");
  await push(first.node, "stranger");
  await first.meet();

  await first.node.stop();
  const { node, meet } = await startApart("sa-1");
  await meet();

  expect([await reposOf(node), phaseOf(node), unadmittedAt(eu)]).toEqual([["genuine"], "ready", []]);
});

test.each(["older", "younger"])(
  "two clusters with accounts merge only when both admit, the %s first",
  async (first) => {
    const { eu, settle, startApart, restart } = await start();
    const { node, meet } = await startApart("sa-1", ALONE);
    await push(node, "other");
    await restart(node, joining("eu-1"));
    await meet();
    const [one, other] = first === "older" ? [eu, node] : [node, eu];

    expect([await reposOf(eu), await reposOf(node)]).toEqual([["genuine"], ["other"]]);
    await expect(review(node, eu)).rejects.toMatchObject({ code: "DENIED" });
    await decide(one, "admit", other);
    await settle();
    expect([await reposOf(eu), await reposOf(node), phaseOf(eu), phaseOf(node)]).toEqual([
      ["genuine"],
      ["other"],
      "ready",
      "ready",
    ]);

    await decide(other, "admit", one);
    await settle();
    for (const member of [eu, node]) expect(await reposOf(member)).toEqual(["genuine", "other"]);
  },
);

test("members whose data names no trust domain find the same one, even when upgraded during a cut", async () => {
  const { cluster, eu, us, settle } = await start();
  const rows = [TRUST_DOMAIN, registerRow(documentKey(DOMAINS, DOMAIN_NAME))];
  const heal = cluster.isolate(us);
  for (const member of [eu, us]) {
    await member.stop();
    await cluster.world.run(member.kv.commit(rows.map((row) => ({ kind: "delete", key: bytesOf(row) }))));
    await member.start();
    await push(member, member.region);
  }

  heal();
  await settle();

  for (const member of [eu, us]) expect(await reposOf(member)).toEqual(["eu", "genuine", "us"]);
});

test("turning accounts on keeps what every member had, without an admission", async () => {
  const { eu, us, settle } = await start({});
  await eu.stop();
  await push(us, "meanwhile");

  await eu.start(ALONE);
  await settle();

  for (const member of [eu, us]) {
    expect([phaseOf(member), await reposOf(member)]).toEqual(["ready", ["genuine", "meanwhile"]]);
  }
});

test("a member that stayed open while accounts were turned on needs an admission", async () => {
  const { cluster, eu, us, settle, restart } = await start({});
  const heal = cluster.isolate(us);
  await restart(eu, { config: { ...AUTH, forceSolo: true } });
  await push(us, "stranger");

  heal();
  await settle();

  expect([await reposOf(eu), phaseOf(us)]).toEqual([["genuine"], "pending"]);
});

/** Two members that turned accounts on beyond a cut, eu first. */
async function startDivided() {
  const started = await start({});
  const { cluster, eu, us, restart } = started;
  const heal = cluster.isolate(us);
  for (const member of [eu, us]) await restart(member, { config: { ...AUTH, forceSolo: true } });
  return { ...started, heal };
}

test("a member that turned accounts on first and was never used joins those that went on without it", async () => {
  const { eu, us, settle, heal } = await startDivided();
  await setPassword(us, "admin", "second");

  heal();
  await settle();

  for (const member of [eu, us]) expect([phaseOf(member), hashesOf(member, "admin")]).toEqual(["ready", ["second"]]);
});

test("a push to such a member does not stop the others", async () => {
  const { eu, us, settle, heal } = await startDivided();
  await setPassword(us, "admin", "second");
  await push(eu, "stranger");

  heal();
  await settle();

  expect([phaseOf(us), await reposOf(us), unadmittedAt(us)]).toEqual(["ready", ["genuine"], ["eu-1"]]);
});

test("a node that is changed while it inspects another does not give way as if it were unused", async () => {
  const { eu, us, settle, heal } = await startDivided();
  const compare = Reflect.get(Inspector.prototype, "compare");
  // oxlint-disable-next-line vitest/no-restricted-vi-methods -- acts right after the comparison, to force the race
  using _ = vi.spyOn(Inspector.prototype, "compare").mockImplementation(async function (this: Inspector, sides) {
    const met = await compare.call(this, sides);
    if (sides.own.nodeInfo.node === us.name && !met.own.hasChanges) {
      await us.node.operations.manageAccounts.setPassword("admin", "admin", "second");
    }
    return met;
  });

  heal();
  await settle();
  await settle();

  for (const member of [eu, us]) expect([phaseOf(member), hashesOf(member, "admin")]).toEqual(["ready", ["second"]]);
});

test("an admission does not hand over an admin that has only the password file", async () => {
  const { eu, us, settle, startApart } = await start(AUTH, false);
  await eu.stop();
  const { node, meet } = await startApart("eu-1", ALONE);
  await setPassword(node, "admin", "third");
  await meet();

  await expect(decide(us, "admit", node)).rejects.toThrow("meridian user passwd admin");
  await setPassword(us, "admin", "second");
  await decide(us, "admit", node);
  await settle();

  for (const member of [us, node]) expect(hashesOf(member, "admin")).toEqual(["second"]);
});

test("a layer that an open node accepted is not served once the node has joined", async () => {
  const { eu, startApart } = await start();
  const { node, meet } = await startApart("sa-1");
  const layer = Buffer.from("stranger");
  await node.upload("genuine", layer);
  await node.pull("genuine", layer);

  await meet();

  expect(phaseOf(node)).toBe("ready");
  for (const member of [eu, node]) {
    await expect(member.pull("genuine", layer)).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
  }
});

test("an anonymous upload that ends after the node has joined is refused", async () => {
  const { cluster, startApart } = await start();
  const { node, meet } = await startApart("sa-1");
  const layer = Buffer.from("stranger");
  const rest = Promise.withResolvers<Buffer>();
  async function* body() {
    yield await rest.promise;
  }
  const request = { repo: parseRepositoryName("genuine"), digest: digestOf(layer), body: body(), actor: ANONYMOUS };
  const uploading = node.node.operations.pushBlob(request, SIGNAL);

  await meet();
  rest.resolve(layer);

  await expect(cluster.world.run(uploading)).rejects.toMatchObject({ code: "UNAVAILABLE" });
});
