import { describe, expect, test } from "vitest";
import { parseHtpasswd } from "../../../shared/auth/htpasswd.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, addAlice, credentialsOf, grant, hashesOf, mayPull, startPair } from "./secure-cluster.ts";

const RULE = { name: "job", issuer: "https://issuer.test", audience: "registry", claims: { "a.b": "c" } };
const key = (kid: string, bytes = 400) => ({ kid, n: "n".repeat(bytes) });
const files = (...hashes: string[]) => ({
  adminPassword: undefined,
  htpasswd: hashes.map((hash) => ({ name: "alice", hash })),
});

/** Only `eu` is given files, and `ap` shows what has replicated. */
async function start(oidc: readonly object[]) {
  const cluster = await SimCluster.start(["eu-1", "ap-1"], { config: { auth: { ...AUTH.auth, oidc } } });
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const replicated = async () => {
    await cluster.world.runFor(4_000);
    return {
      kids: credentialsOf(ap, "job").flatMap((one) => one.oidc?.keys?.[0]?.["kid"] ?? []),
      hashes: hashesOf(ap),
    };
  };
  return { directory: accountsOf(eu).directory, replicated };
}

test.each([{ claims: { a: { b: "c" } } }, { jwksFile: "empty" }])(
  "older releases see no rule of an issuer from one with %j on, and the others as written",
  async (keys) => {
    const other = { ...RULE, issuer: "https://other.test" };
    const { directory } = await start([RULE, { ...RULE, ...keys }, { ...RULE, name: "broad" }, other]);
    directory.setFiles(files("new"));

    const seen = directory.unpublishedProviders()?.oidc.filter(({ issuer }) => issuer !== "");

    expect(JSON.stringify(seen)).toBe(JSON.stringify([RULE, other]));
  },
);

test("150 rules share four keys, and lose them at once", async () => {
  const names = ["job", ...Array.from({ length: 149 }, (_, index) => `team${index}`)];
  const { directory, replicated } = await start(names.map((name) => ({ ...RULE, name, jwksFile: "keys" })));

  directory.setIssuerKeys("keys", [key("1"), key("2"), key("3"), key("4")]);
  expect((await replicated()).kids).toEqual(["1", "2", "3", "4"]);
  directory.setIssuerKeys("keys", []);
  expect((await replicated()).kids).toEqual([]);
});

test("while the files are too large, removals replicate and additions hold only at their node", async () => {
  const { directory, replicated } = await start([{ ...RULE, jwksFile: "keys" }]);
  directory.setIssuerKeys("keys", [key("removed"), key("kept")]);
  directory.setFiles(files("removed", "kept"));
  await replicated();

  directory.setIssuerKeys("keys", [key("huge", 300_000), key("kept")]);
  directory.setFiles(files("kept", "added"));
  expect(await replicated()).toEqual({ kids: ["kept"], hashes: ["kept"] });
  expect(directory.current.byName.get("alice")?.map(({ hash }) => hash)).toEqual(["kept", "added"]);

  directory.setIssuerKeys("keys", [key("kept")]);
  expect(await replicated()).toEqual({ kids: ["kept"], hashes: ["kept", "added"] });
});

describe("a name of an htpasswd file", () => {
  const AFTER_GRACE_MS = 16_000;
  const HASH = `$2y$05$${"a".repeat(53)}`;
  const write = (member: Member, text: string): void => {
    const { users: htpasswd, isBroken } = parseHtpasswd(text);
    accountsOf(member).directory.setFiles({ adminPassword: undefined, htpasswd, isBroken });
  };
  const join = async (at: Member, group: string) => {
    await at.run(async ({ manageGroups }) => await manageGroups.add("admin", group, ["alice"]));
    await grant(at, `group:${group}`, group);
  };
  const accessAt = (member: Member, repos = ["own", "team"]) => repos.filter((repo) => mayPull(member, repo));

  /** alice is in the file of eu, and may pull `own` by a grant and `team` by a group. */
  async function withAlice() {
    const pair = await startPair();
    await pair.listAlice(pair.eu, "first");
    await grant(pair.eu, "alice", "own");
    await join(pair.eu, "team");
    await pair.settle();
    return { ...pair, wait: async (ms = AFTER_GRACE_MS) => await pair.cluster.world.runFor(ms) };
  }

  test("loses its grants and groups once no member has it, and its next user can get them anew", async () => {
    const { eu, ap, listAlice, wait } = await withAlice();
    await listAlice(ap, "first");
    await listAlice(eu);
    await wait();
    expect(accessAt(eu)).toEqual(["own", "team"]);

    await listAlice(ap);
    await wait();
    await listAlice(ap, "second");
    expect([accessAt(eu), accessAt(ap)]).toEqual([[], []]);

    await grant(eu, "alice", "own");
    await join(eu, "team");
    await wait();
    expect(accessAt(ap)).toEqual(["own", "team"]);
  });

  test.each([
    ["a new password", `alice:${HASH}`],
    ["a hash that is not bcrypt", `bob:${HASH}\nalice:$apr1$abc`],
    ["a file of which nothing can be read", "\u0000\u0001"],
  ])("keeps them through %s, until its line is deleted", async (_, text) => {
    const { eu, ap, wait } = await withAlice();

    write(eu, text);
    await wait();
    expect(accessAt(ap)).toEqual(["own", "team"]);

    write(eu, `bob:${HASH}`);
    await wait();
    expect(accessAt(ap)).toEqual([]);
  });

  test.each([
    ["keeps them if a file of several users becomes empty", `alice:${HASH}\nbob:${HASH}`, "", ["own", "team"]],
    ["loses them if that file has only a comment left", `alice:${HASH}\nbob:${HASH}`, "# nobody\n", []],
    ["loses them if its line was the last", `alice:${HASH}`, "", []],
  ])("%s", async (_, before, after, access) => {
    const { eu, ap, wait } = await withAlice();
    write(eu, before);
    await wait(2_000);

    write(eu, after);
    await wait();
    expect(accountsOf(ap).directory.current.byName.has("alice")).toBe(false);
    write(eu, before);
    await wait(2_000);

    expect(accessAt(ap)).toEqual(access);
  });

  test("keeps them if it returns within ten seconds, at any member and however often", async () => {
    const { eu, ap, listAlice, wait } = await withAlice();

    for (const [from, to] of [
      [eu, ap],
      [ap, eu],
    ] as const) {
      await listAlice(from);
      await wait(4_000);
      await listAlice(to, "first");
    }
    await wait();

    expect(accessAt(eu)).toEqual(["own", "team"]);
  });

  test("keeps them while an OIDC rule has the name", async () => {
    const config = { auth: { ...AUTH.auth, oidc: [{ ...RULE, name: "alice" }] } };
    const cluster = await SimCluster.start(["eu-1"], { config });
    const eu = cluster.at(0);
    write(eu, `alice:${HASH}`);
    await grant(eu, "alice", "own");
    await cluster.world.runFor(2_000);

    write(eu, "");
    await cluster.world.runFor(AFTER_GRACE_MS);

    expect(accessAt(eu)).toEqual(["own"]);
  });

  test("loses them if two members drop it at once, and one of them stops", async () => {
    const { eu, ap, listAlice, wait } = await withAlice();
    await listAlice(ap, "first");

    write(eu, "");
    await listAlice(ap);
    await ap.crash();
    await wait();

    expect(accessAt(eu)).toEqual([]);
  });

  test("loses them with the eviction of the last member that has it, but not while that one is down", async () => {
    const { eu, ap, wait } = await withAlice();
    await eu.crash();
    await wait();
    expect(accessAt(ap)).toEqual(["own", "team"]);

    await ap.run(async ({ changeMember }) => await changeMember.run(eu.name, "evict", SIGNAL));
    await wait();

    expect(accessAt(ap)).toEqual([]);
  });

  test("keeps the last member that has it from leaving", async () => {
    const { eu, ap, listAlice } = await withAlice();
    const check = async () =>
      await ap.run(
        async ({ changeMember }) => await changeMember.leave({ node: eu.name, actor: "admin", isDryRun: true }, SIGNAL),
      );

    await expect(check()).rejects.toThrow("the logins that only its htpasswd file or OIDC rules have: alice");
    await listAlice(ap, "first");
    expect(await check()).toEqual({ status: "alive" });
  });

  test("also loses what it was given beyond a cut", async () => {
    const { eu, ap, listAlice, duringCut, wait } = await withAlice();

    await duringCut(async () => {
      await listAlice(eu);
      await wait();
      await listAlice(eu, "second");
      await grant(ap, "alice", "late");
      await ap.run(async ({ manageGroups }) => await manageGroups.add("admin", "later", ["alice"]));
    });
    await wait();

    const { rights } = accountsOf(ap).directory.current;
    expect([rights.hasGrants("alice"), rights.groupsOf("alice")]).toEqual([false, []]);
  });

  test("takes nothing from a user who got the name beyond a cut", async () => {
    const { eu, ap, listAlice, duringCut, wait } = await withAlice();
    await listAlice(eu);

    await duringCut(async () => {
      await addAlice(eu, "stored");
      await grant(eu, "alice", "new");
      await wait();
    });
    await wait();

    expect([hashesOf(ap), accessAt(ap, ["own", "team", "new"])]).toEqual([["stored"], ["new"]]);
  });
});
