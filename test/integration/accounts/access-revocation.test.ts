/** What is deleted from an access file is revoked. */
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Parse } from "typebox/schema";
import { afterAll, beforeEach, expect, test } from "vitest";
import { ACCESS_FILES_API } from "../../../shared/api/access-files.ts";
import { GrantsSchema } from "../../../shared/api/accounts.ts";
import { GROUPS_API } from "../../../shared/api/groups.ts";
import { type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { ADMIN_PASSWORD, basic, startSecuredNode } from "./secured-node.ts";

const node = await startSecuredNode();
afterAll(node.stop);

async function logIn(name: string, password: string) {
  const environment = { MERIDIAN_SERVER: `http://${node.registry}`, DOCKER_CONFIG: join(node.folder, name) };
  await type(["login", "-u", name, "--password-stdin"], { environment, input: password });
  return async (line: string, input = "") => await type(line.split(" "), { environment, input });
}

const admin = await logIn("admin", ADMIN_PASSWORD);
const annToken = (await admin("robot add ann")).out.trim();
const ann = await logIn("ann", annToken);
await admin("robot add bob");
await node.admin.api("POST", "robots", { name: "deploy", within: "a/**" });

/** `grants` are as on the command line: `ann pull,push a`. */
function fileOf(grants: readonly string[], rest: object = {}): string {
  const parsed = grants.map((line) => line.split(" ")).map(([to, allow, match]) => ({ to, allow, match }));
  return JSON.stringify({ ...rest, grants: parsed });
}

async function save(path: string, text: string): Promise<string> {
  const whole = join(node.folder, path);
  await mkdir(dirname(whole), { recursive: true });
  await writeFile(whole, text);
  return whole;
}

const applyNamed = async (name: string, grants: readonly string[], rest: object = {}, flags = "") =>
  await admin(`access apply -${flags}`, fileOf(grants, { name, ...rest }));
const applyAt = async (path: string, text: string, flags = "") =>
  await admin(`access apply ${await save(path, text)}${flags}`);
const records = async () =>
  Parse(ACCESS_FILES_API.list.response, jsonOf(await node.admin.api("GET", "access/files"))).files;

async function inForce(): Promise<readonly string[]> {
  const { groups } = Parse(GROUPS_API.list.response, jsonOf(await node.admin.api("GET", "groups")));
  const { grants } = Parse(GrantsSchema, jsonOf(await node.admin.api("GET", "access")));
  return [
    ...groups.map(({ name, kind, members }) => `${name}: ${kind === "local" ? members.join() : kind}`),
    ...grants.map(({ who, rights, match }) => `${who} ${rights.join()} ${match}`).toSorted(),
  ];
}

beforeEach(async () => {
  await admin("access apply - --prune", "grants: []");
  for (const { name } of await records()) await applyNamed(name, []);
  expect(await records()).toEqual([]);
});

test("a member, a grant and a permission that are deleted from the file are revoked, and nothing else is", async () => {
  await admin("access grant bob pull by-hand");
  const grants = ["group:team pull,push a/**", "anonymous pull a/**", "ann pull,delete b"];
  await applyAt("access.yaml", fileOf(grants, { groups: { team: ["ann", "bob"] } }));
  await admin("group add team admin");
  const before = await inForce();
  const path = await save(
    "access.yaml",
    fileOf(["group:team pull,push a/**", "ann pull b"], { groups: { team: ["ann"] } }),
  );

  expect((await admin(`access plan ${path}`)).out.split("\n").toSorted()).toEqual([
    "",
    "- grant ann delete b",
    "- grant anonymous pull a/**",
    "- members of team: bob",
    "3 changes to apply",
    "not in the file, and kept without --prune: 2 entries",
  ]);
  expect(await inForce()).toEqual(before);
  expect((await admin(`access apply ${path}`)).out).toBe("3 changes applied\n");

  expect(await inForce()).toEqual(["team: admin,ann", "ann pull b", "bob pull by-hand", "group:team pull,push a/**"]);
  const audit = await admin("audit");
  expect((await admin(`access apply ${path}`)).out).toBe("0 changes applied\n");
  expect(await admin("audit")).toEqual(audit);
});

test("a grant made by hand belongs to the file while it lists it, and not afterwards", async () => {
  await admin("access grant ann pull a");
  expect((await applyNamed("one", ["ann pull a"])).out).toBe("0 changes applied\n");

  await applyNamed("one", []);
  expect(await inForce()).toEqual([]);

  await admin("access grant ann pull a");
  await applyNamed("one", []);
  expect(await inForce()).toEqual(["ann pull a"]);
});

test("what another file lists too stays, until that one drops it as well", async () => {
  const groups = { team: ["ann"] };
  await applyNamed("one", ["ann pull a"], { groups });
  await applyNamed("two", ["ann pull a"], { groups }, " --new");

  const { err } = await applyNamed("one", []);
  expect(err).toContain('kept because the file "two" lists it too:\n');
  expect(err).toContain("    grant ann pull a\n");
  expect(await inForce()).toEqual(["team: ann", "ann pull a"]);

  await applyNamed("two", []);
  expect([await inForce(), await records()]).toEqual([[], []]);
});

test("--prune also removes what another file lists", async () => {
  await applyNamed("two", ["ann pull a"]);

  await applyAt("access.yaml", fileOf(["bob pull b"]), " --prune");

  expect(await inForce()).toEqual(["bob pull b"]);
});

test.for([
  ["nothing else uses it", "group list", [], []],
  ["it has a member from elsewhere", "group add team bob", [], ["team: bob"]],
  ["it has a grant from elsewhere", "access grant group:team pull b", [], ["team: ", "group:team pull b"]],
  ["the file still grants to it", "group list", ["group:team pull a"], ["team: ", "group:team pull a"]],
] as const)("a deleted group loses the file's members and grants, when %s", async ([, byHand, grants, left]) => {
  await applyNamed("one", ["group:team pull a"], { groups: { team: ["ann"] } });
  expect((await admin(byHand)).exitCode).toBe(0);

  await applyNamed("one", grants);

  expect(await inForce()).toEqual(left);
});

test("an account that was removed can be deleted from the file, and so can a grant that the node refused", async () => {
  await admin("robot add gone");
  await applyNamed("one", ["gone pull a"], { groups: { team: ["gone"] } });
  const refused = await applyNamed("two", [`ann pull {${"abcdefgh,".repeat(120)}a}`]);
  await admin("robot rm gone --yes");

  expect(refused.exitCode).not.toBe(0);
  expect([(await applyNamed("one", [])).exitCode, (await applyNamed("two", [])).exitCode]).toEqual([0, 0]);
  expect([await inForce(), await records()]).toEqual([[], []]);
});

test("teamRobots: keep spares a team's own grant, but not one that is deleted from the file", async () => {
  await admin("access grant deploy pull a/own");
  await applyNamed("one", ["deploy push a/app"], { teamRobots: "keep" });

  await admin("access apply - --prune", fileOf([], { name: "one", teamRobots: "keep" }));

  expect(await inForce()).toEqual(["deploy pull a/own"]);
});

test("a file without a name may remove half of what its base name gave, and more only with that name", async () => {
  const grants = ["ann pull a", "ann pull b", "ann pull c", "ann pull d"];
  await applyAt("a/access.yaml", fileOf(grants));

  const refused = await applyAt("b/access.yaml", fileOf(["ann pull a", "bob pull e"]));
  expect(refused).toMatchObject({ exitCode: 1, err: expect.stringContaining('with the line name: "access"') });
  expect(await inForce()).toEqual(grants);

  await applyAt("b/access.yaml", fileOf(["bob pull e"], { name: "team-b" }));
  await applyAt("a/access.yml", fileOf(grants.slice(2)));
  expect(await inForce()).toEqual(["ann pull c", "ann pull d", "bob pull e"]);

  await applyAt("a/access.yaml", fileOf([], { name: "access.yaml" }));
  expect(await inForce()).toEqual(["bob pull e"]);
});

test("a renamed file is refused until it names its former name, and then revokes what either has dropped", async () => {
  await applyAt("old.yaml", fileOf(["ann pull a", "ann pull b", "ann pull c"]));
  const renamed = fileOf(["ann pull a", "bob pull d"]);
  const refusal = { exitCode: 5, err: expect.stringMatching(/shares entries with "old".*--replaces "old".*--new/s) };

  expect(await applyAt("new.yaml", renamed)).toMatchObject(refusal);
  expect(await admin(`access plan ${await save("new.yaml", renamed)} --prune`)).toMatchObject(refusal);
  expect(await applyAt("new.yaml", renamed, " --replaces odl")).toMatchObject({ exitCode: 3 });
  expect(await applyAt("new.yaml", renamed, " --replaces new")).toMatchObject({ exitCode: 2 });
  expect(await applyAt("new.yaml", renamed, " --replaces old --new")).toMatchObject({ exitCode: 2 });
  expect(await inForce()).toEqual(["ann pull a", "ann pull b", "ann pull c"]);

  await applyAt("new.yaml", renamed, " --replaces teams/old.yaml");
  expect(await inForce()).toEqual(["ann pull a", "bob pull d"]);
  expect(await applyAt("old.yaml", renamed)).toMatchObject({ exitCode: 5 });

  await applyAt("new.yaml", fileOf(["bob pull d"]));
  expect(await inForce()).toEqual(["bob pull d"]);
  expect(await applyAt("new.yaml", fileOf(["bob pull d"]), " --replaces old")).toMatchObject({ exitCode: 0 });
});

test.for(["a", "no"])("--replaces that has found %s record spares a later file of that name", async (found) => {
  const [former, name] = [`${found}-former`, `${found}-current`];
  if (found === "a") await applyNamed(former, ["ann pull a"]);
  await applyNamed(name, ["ann pull a"], {}, ` --replaces ${former}`);
  await applyNamed(former, ["ann pull a", "bob pull b"], {}, " --new");

  const { err } = await applyNamed(name, ["ann pull a"], {}, ` --replaces ${former}`);

  expect(await inForce()).toEqual(["ann pull a", "bob pull b"]);
  expect(err).toContain("--replaces changes nothing");
});

test("a file can be renamed back and forth", async () => {
  await applyNamed("left", ["ann pull a", "ann pull b", "ann pull c", "ann pull d"]);
  await applyNamed("right", ["ann pull a", "ann pull b", "ann pull c"], {}, " --replaces left");
  await applyNamed("left", ["ann pull a", "ann pull b"], {}, " --replaces right");

  await applyNamed("right", ["ann pull a"], {}, " --replaces left");

  expect(await inForce()).toEqual(["ann pull a"]);
});

test("--replaces also mends a file that has a record under both names, and takes over its robots", async () => {
  const robots = [{ name: "bob" }];
  await applyNamed("first", ["ann pull a", "ann pull b"], { robots });
  expect(await applyNamed("second", [], { robots })).toMatchObject({ exitCode: 5 });
  await applyNamed("second", ["ann pull a"], {}, " --new");

  const { err } = await applyNamed("second", ["ann pull a"], {}, " --replaces first");

  expect(err).toContain("taken out of the file, but the account bob stays");
  expect(await inForce()).toEqual(["ann pull a"]);
  expect(jsonOf(await node.admin.api("GET", "access/files/robots"))).toEqual({ robots: [] });
});

test("standard input without a name only adds", async () => {
  await admin("access apply -", fileOf(["ann pull a"]));

  const { err } = await admin("access apply -", fileOf(["bob pull a"]));

  expect(err).toContain("standard input without `name` only adds");
  expect([await inForce(), await records()]).toEqual([["ann pull a", "bob pull a"], []]);
});

test.for(["", "# nothing\n", "name: one\n", 'name: ""\ngrants: []\n'])(
  "the file %j is refused, and revokes nothing",
  async (text) => {
    await applyNamed("one", ["ann pull a"]);

    expect((await applyAt("one.yaml", text)).exitCode).toBe(1);
    expect(await inForce()).toEqual(["ann pull a"]);
  },
);

test("deleting the last line under grants revokes it", async () => {
  await applyNamed("one", ["ann pull a"]);

  await applyAt("access.yaml", "name: one\ngrants:\n");

  expect(await inForce()).toEqual([]);
});

test("no apply takes admin on ** from its caller, who may have it from elsewhere", async () => {
  const opsFile = (members: readonly string[]) =>
    fileOf(["group:ops admin **"], { name: "one", groups: { ops: members } });
  await admin("access apply -", opsFile(["ann", "bob"]));

  for (const text of [opsFile(["bob"]), fileOf([], { name: "one", groups: { ops: ["ann"] } })]) {
    expect(await ann("access apply -", text)).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining("from you, ann"),
    });
  }
  expect(await inForce()).toEqual(["ops: ann,bob", "group:ops admin **"]);

  await admin("access grant ann admin **");
  await ann("access apply -", opsFile(["bob"]));
  expect(await inForce()).toEqual(["ops: bob", "ann admin **", "group:ops admin **"]);
});

test("only a cluster administrator reads or changes the records", async () => {
  await applyNamed("one", ["ann admin a/**"]);
  const teamAdmin = node.as(basic("ann", annToken));

  const read = await teamAdmin.api("GET", "access/files");
  const written = await teamAdmin.api("POST", "access/files", { name: "one", listed: [], dropped: [] });

  expect([read.status, written.status]).toEqual([403, 403]);
  expect(await records()).toEqual([
    { name: "one", listed: [{ who: "ann", right: "admin", match: "a/**" }], dropped: [] },
  ]);
});

test("a file with more entries than a request takes is revoked whole", async () => {
  const groups = Object.fromEntries(Array.from({ length: 140 }, (_, at) => [`g${at}`, ["ann", "bob"]]));
  await applyNamed("one", [], { groups });
  expect(await records()).toHaveProperty("0.listed.length", 420);

  await applyNamed("one", []);

  expect([await inForce(), await records()]).toEqual([[], []]);
});
