/** Robots that an access file declares. */
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { ADMIN_PASSWORD, basic, startSecuredNode } from "./secured-node.ts";

const node = await startSecuredNode();
afterAll(node.stop);

async function logIn(name: string, password: string) {
  const environment = { MERIDIAN_SERVER: `http://${node.registry}`, DOCKER_CONFIG: join(node.folder, name) };
  await type(["login", "-u", name, "--password-stdin"], { environment, input: password });
  return async (line: string, input = "") => await type(line.split(" "), { environment, input });
}

const admin = await logIn("admin", ADMIN_PASSWORD);
await admin("user add ann --password-stdin", ADMIN_PASSWORD);
await admin("access grant ann admin taken/**");
await admin("robot add confined --within taken/**");
await admin("robot add free");

const apply = async (file: string) => await admin("access apply - --yes", file);
const mayPull = async (name: string, repo: string) => (await admin(`access test ${name} pull ${repo}`)).exitCode === 0;
const logsIn = async (name: string, token: string) => (await node.as(basic(name, token)).get("/v2/")).status === 200;
const renew = async (name: string) => (await admin(`robot renew ${name}`)).out.trim();

/** The file `team`, with the robot `team` that may pull `team/**`. */
function fileOf(team: string, { isDeclared = true, isGranted = true } = {}): string {
  return JSON.stringify({
    name: team,
    robots: isDeclared ? [{ name: team, within: `${team}/**` }] : [],
    grants: isGranted ? [{ to: team, allow: ["pull"], match: `${team}/**` }] : [],
  });
}

test("apply creates a missing robot and shows no token, and robot renew issues one that later applies keep", async () => {
  const plan = await admin("access plan -", fileOf("red"));
  expect(plan.out).toContain("+ robot red within red/**\n+ grant red pull red/**\n");

  const applied = await admin("access apply - --yes --format json", fileOf("red"));

  expect(applied.out + applied.err).not.toContain("mrt_");
  expect(applied.err).toContain("meridian robot renew red");
  const token = await renew("red");
  expect((await apply(fileOf("red"))).out).toBe("0 changes applied\n");
  expect([await logsIn("red", token), await mayPull("red", "red/app")]).toEqual([true, true]);
  expect((await admin("access grant red pull blue/**")).err).toContain("only within red/**");
});

test.for([{ name: "teamless" }, { name: "teamed", within: "teamed/**" }])(
  "the new robot $name is listed without a token, and its first renewal speaks of no earlier one",
  async (robot) => {
    await apply(JSON.stringify({ name: robot.name, robots: [robot] }));
    const row = async () => (await admin("robot list")).out.split("\n").find((line) => line.startsWith(robot.name));
    expect(await row()).toMatch(/^\w+ +- +no token /);

    const first = await admin(`robot renew ${robot.name}`);

    expect(first.err).not.toContain("old token");
    expect(await row()).toContain(" valid ");
    expect((await admin(`robot renew ${robot.name}`)).err).toContain("the old token works until");
    expect(await logsIn(robot.name, first.out.trim())).toBe(true);
  },
);

test("a robot without within belongs to no team, and can be in a group", async () => {
  const file =
    "{ name: wide, robots: [{ name: wide }], groups: { jobs: [wide] }, grants: [{ to: group:jobs, allow: pull, match: '**' }] }";

  expect((await apply(file)).out).toBe("4 changes applied\n");

  expect(await mayPull("wide", "any/app")).toBe(true);
});

test("a robot that exists already keeps its token", async () => {
  const token = (await admin("robot add older --within older/**")).out.trim();

  expect((await apply(fileOf("older"))).out).toBe("1 change applied\n");

  expect(await logsIn("older", token)).toBe(true);
});

test.for([
  ["[{ name: confined, within: other/** }]", "robots.0.within cannot change: confined is within taken/**"],
  ["[{ name: confined, within: taken/app }]", "robots.0.within cannot change"],
  ["[{ name: confined }]", "robots.0 cannot change: confined is within taken/**"],
  ["[{ name: free, within: other/** }]", "robots.0.within cannot change: free belongs to no team"],
  ["[{ name: ann }]", "robots.0.name names ann, which is an account but no robot"],
  ["[{ name: admin }]", "robots.0.name names admin, which is an account but no robot"],
  ["[{ name: anonymous }]", "robots.0.name must"],
  ["[{ name: No Name }]", "robots.0.name must"],
  ["[{ name: new, within: 'a/**b' }]", "robots.0.within "],
  ["[{ name: new, token: mine }]", "robots.0.token is not a known key"],
  ["[{ name: new }, { name: new }]", "robots.1.name is declared twice"],
  ["[{ name: new, within: a/** }]\ngrants: [{ to: new, allow: pull, match: b }]", "grants.0.match must be within a/**"],
  ["[{ name: new, within: a/** }]\ngrants: [{ to: new, allow: admin, match: a/b }]", "grants.0.allow cannot be admin"],
  ["[{ name: new, within: a/** }]\ngroups: { b: [new] }", "groups.b.0 names new, a team's robot"],
])("robots: %s is refused, and changes nothing", async ([robots, message]) => {
  const before = await admin("audit");

  const refused = await apply(`name: refused\nrobots: ${robots}`);

  expect(refused).toMatchObject({ exitCode: 1, err: expect.stringContaining(`${message}`) });
  expect(await admin("audit")).toEqual(before);
});

test("a robot that is taken out of the file loses the file's grants, and keeps its token and its other grants", async () => {
  await apply(fileOf("leaving"));
  await admin("access grant leaving push leaving/app");
  const token = await renew("leaving");
  const without = fileOf("leaving", { isDeclared: false, isGranted: false });

  const plan = await admin("access plan -", without);
  await apply(without);

  expect(plan.out).toContain("- grant leaving pull leaving/**\n");
  expect(plan.out).toContain("the account leaving stays; meridian robot rm leaving removes it");
  expect([await mayPull("leaving", "leaving/app"), await logsIn("leaving", token)]).toEqual([false, true]);
  expect((await admin("access test leaving push leaving/app")).exitCode).toBe(0);
  expect((await admin("access plan -", without)).out).not.toContain("leaving");
});

test("a grant that is left behind when its robot is taken out is refused, unless another file declares the robot", async () => {
  await apply(fileOf("half"));
  const halfRemoved = fileOf("half", { isDeclared: false });

  expect((await apply(halfRemoved)).err).toContain("grants.0.to names half, which was taken out of robots");

  await admin("access apply - --yes --new", "{ name: heir, robots: [{ name: half, within: half/** }] }");
  expect((await apply(halfRemoved)).exitCode).toBe(0);
  expect(await mayPull("half", "half/app")).toBe(true);
});

test("a removed robot that the file still lists comes back with the file's grants, but without its token", async () => {
  await apply(fileOf("back"));
  const token = await renew("back");
  await admin("robot rm back --yes");

  expect((await apply(fileOf("back"))).out).toBe("2 changes applied\n");

  expect([await mayPull("back", "back/app"), await logsIn("back", token)]).toEqual([true, false]);
});

test("two applies at once both succeed", async () => {
  const results = await Promise.all([apply(fileOf("twice")), apply(fileOf("twice"))]);

  expect(results.map(({ exitCode }) => exitCode)).toEqual([0, 0]);
  expect((await admin("access plan - --exit-code", fileOf("twice"))).exitCode).toBe(0);
});

test("a team's administrator cannot apply a file, even one within the team's glob", async () => {
  const ann = await logIn("ann", ADMIN_PASSWORD);

  expect((await ann("access apply - --yes", fileOf("taken"))).exitCode).toBe(4);

  expect((await admin("robot list")).out).not.toMatch(/^taken /m);
});

test("an export declares the robots, and sets them up in another cluster", async () => {
  await using other = await startSecuredNode();
  await other.admin.api("POST", "users", { name: "ann", password: ADMIN_PASSWORD });
  await admin(`login ${other.registry} -u admin --password-stdin`, ADMIN_PASSWORD);
  const { out: exported } = await admin("access export");

  await admin(`access apply - --yes --server ${other.registry}`, exported);

  expect(exported).toContain("robots:\n  - name: ");
  expect(exported).toContain("  - name: confined\n    within: taken/**\n");
  expect((await admin(`access export --server ${other.registry}`)).out).toBe(exported);
});

test("plan --exit-code exits with 1 for changes, with 0 for none, and with more for an invalid file", async () => {
  const codeOf = async (file: string) => (await admin("access plan - --exit-code", file)).exitCode;

  expect(await admin("access plan - --exit-code", fileOf("drift"))).toMatchObject({ exitCode: 1, err: "" });
  await apply(fileOf("drift"));
  expect(await codeOf(fileOf("drift"))).toBe(0);
  await admin("access revoke drift pull drift/**");
  expect(await codeOf(fileOf("drift"))).toBe(1);
  expect(await codeOf("robots: 7")).toBeGreaterThan(1);
});
