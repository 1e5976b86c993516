import { expect, test } from "vitest";
import type { Member } from "../../support/simulated/sim-cluster.ts";
import { accountsOf, addAlice, grant, hashesOf, mayPull, removeAlice, startPair } from "./secure-cluster.ts";

const RENEWAL = { hash: "renewed", expiresMs: 2e12, overlapMs: 0 };

/** Each team's administrator is called as its team, and the robot is always alice. */
async function add(at: Member, team: string): Promise<void> {
  await at.run(
    async ({ manageTeamRobots }) => await manageTeamRobots.add(team, "alice", { kind: "robot", hash: team }),
  );
  await grant(at, "alice", `${team}/app`);
}
const remove = async (at: Member, team: string) =>
  await at.run(async ({ manageTeamRobots }) => await manageTeamRobots.remove(team, "alice"));
const renew = async (at: Member, team: string) =>
  await at.run(async ({ manageTeamRobots }) => await manageTeamRobots.renew(team, "alice", RENEWAL));
const stateAt = (at: Member) => [hashesOf(at), ["a/app", "b/app"].filter((repo) => mayPull(at, repo))];

async function start() {
  const pair = await startPair();
  for (const team of ["a", "b"]) {
    await pair.eu.run(
      async ({ manageAccounts }) => await manageAccounts.add("admin", team, { kind: "user", hash: "x" }),
    );
    await grant(pair.eu, team, `${team}/**`, "admin");
  }
  return pair;
}

test.each(["cluster", "team"])("a robot that is added beyond a cut takes nothing from the %s's", async (owner) => {
  const { eu, ap, settle, duringCut } = await start();

  await duringCut(async () => {
    await (owner === "team" ? add(eu, "b") : addAlice(eu, "b", "robot"));
    await grant(eu, "alice", "b/app");
    await settle();
    await add(ap, "a");
  });
  expect(stateAt(ap)).toEqual([["b"], ["b/app"]]);
  await expect(renew(ap, "a")).rejects.toThrow("another account has the name");

  await remove(ap, "a");
  await settle();
  expect(stateAt(eu)).toEqual([["b"], ["b/app"]]);
});

test("removing an account does not uncover the team's robot that it hid", async () => {
  const { eu, ap, duringCut } = await start();
  await duringCut(async () => {
    await addAlice(eu, "user");
    await add(ap, "a");
  });

  await removeAlice(eu);

  expect(stateAt(eu)).toEqual([[], []]);
});

test("a robot gets nothing of an htpasswd name that appears later, and cannot take a name that has grants", async () => {
  const { eu, listAlice } = await start();
  await add(eu, "a");

  await listAlice(eu, "line");
  await grant(eu, "alice", "b/app");
  expect(stateAt(eu)).toEqual([["line"], ["b/app"]]);
  await eu.run(async ({ manageGroups }) => await manageGroups.add("admin", "all", ["alice"]));

  await listAlice(eu);
  expect(stateAt(eu)).toEqual([["a"], ["a/app"]]);
  expect(accountsOf(eu).directory.current.rights.groupsOf("alice")).toEqual([]);

  await remove(eu, "a");
  await expect(add(eu, "a")).rejects.toThrow("the name alice is taken");
});

test("a removal beats a renewal and a grant beyond a cut, and the next robot of the name inherits neither", async () => {
  const { eu, ap, settle, duringCut } = await start();
  await add(eu, "a");

  await duringCut(async () => {
    await remove(eu, "a");
    await add(eu, "b");
    await settle();
    await renew(ap, "a");
    await grant(ap, "alice", "a/**");
  });

  expect(stateAt(ap)).toEqual([["b"], ["b/app"]]);
});
