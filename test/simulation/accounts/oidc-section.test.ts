import { expect, test } from "vitest";
import { distinctContents } from "../../../shared/auth/sections.ts";
import { PROTOCOL_VERSION_MIN } from "../../../shared/limits.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, addAlice, applyRules, credentialsOf, grant, ruleFor, startPair } from "./secure-cluster.ts";

const idsOf = (member: Member, name: string) => credentialsOf(member, name).map(({ id }) => id);

test("a moved rule keeps its name's grants, also once the nodes' keys are deleted, and a dropped one loses them", async () => {
  const config = { auth: { oidc: [ruleFor("moved"), ruleFor("dropped")] } };
  const cluster = await SimCluster.start(["eu-1", "ap-1"], { config });
  const eu = cluster.at("eu-1");
  for (const name of ["moved", "dropped"]) await grant(eu, name, "app");
  const ids = idsOf(eu, "moved");

  await applyRules(eu, "moved");
  for (const member of cluster.members) {
    await member.shutDown();
    await member.start({ config: {} });
  }
  await cluster.world.runFor(20_000);

  for (const member of cluster.members) {
    const { phase, directory } = accountsOf(member);
    expect([phase, idsOf(member, "moved")]).toEqual(["ready", ids]);
    expect(directory.current.rights.grants.map(({ who }) => who)).toEqual(["moved"]);
  }
});

test("in a partition a removal wins over a later apply, and the same file on both sides is no conflict", async () => {
  const { eu, ap, duringCut } = await startPair();
  await applyRules(eu, "kept", "removed");
  const ids = idsOf(eu, "kept");

  await duringCut(async () => {
    await applyRules(eu, "kept");
    await applyRules(ap, "kept", "removed", "added");
  });
  for (const member of [eu, ap]) {
    expect(["kept", "removed", "added"].map((name) => idsOf(member, name))).toEqual([ids, [], []]);
    expect(distinctContents(accountsOf(member).directory.section("oidc"))).toHaveLength(2);
  }

  await applyRules(eu, "kept");
  await duringCut(async () => {
    for (const member of [eu, ap]) await applyRules(member, "kept", "added");
  });
  expect(idsOf(ap, "added")).toHaveLength(1);
  expect(distinctContents(accountsOf(ap).directory.section("oidc"))).toHaveLength(1);
});

test("a rule does not get the name of a user, even of one that is added concurrently", async () => {
  const { eu, ap, duringCut } = await startPair();

  await duringCut(async () => {
    await addAlice(eu, "hash");
    await expect(applyRules(eu, "alice")).rejects.toThrow("another account's");
    await applyRules(ap, "alice");
  });

  expect(credentialsOf(ap).map(({ kind }) => kind)).toEqual(["user"]);
});

test("a section is refused while a member is older, even one that is down, and then keeps such a node out", async () => {
  const cluster = SimCluster.unstarted(["eu-1", "ap-1"]);
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const released = { protocol: { min: PROTOCOL_VERSION_MIN, max: PROTOCOL_VERSION_MIN } };
  await cluster.startAll({ config: AUTH, tunables: released });
  const restart = async (member: Member, tunables = {}): Promise<void> => {
    if (member.listening !== undefined) await member.shutDown();
    await member.start({ config: AUTH, tunables });
    await cluster.world.runFor(8_000);
  };
  await ap.shutDown();
  await restart(eu);

  await expect(applyRules(eu, "job")).rejects.toThrow("ap-1 cannot read it yet");
  const emptySso = eu.run(async ({ accessSections }) => await accessSections.setSso("admin", { basedOn: "" }));
  await expect(emptySso).rejects.toThrow("ap-1 cannot read it yet");

  await restart(ap);
  await applyRules(eu, "job");
  await restart(ap, released);
  expect(eu.process.directory.reachable()).toEqual([]);
});
