/** What `access plan`, `apply` and `grant` say about the effect of a change. */
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { expectStatus } from "../../support/clients/registry-client.ts";
import { EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { ADMIN_PASSWORD, startSecuredNode } from "./secured-node.ts";

const node = await startSecuredNode();
afterAll(node.stop);

const environment = { MERIDIAN_SERVER: `http://${node.registry}`, DOCKER_CONFIG: join(node.folder, "docker") };
const admin = async (line: string, input = "") => await type(line.split(" "), { environment, input });
await admin("login -u admin --password-stdin", ADMIN_PASSWORD);
await node.admin.pushManifest("payments/eu/app", "v1", image({}), [EMPTY]);
await node.robot("ci");
const upstreams = [{ prefix: "hub", url: `http://${node.registry}` }];
expectStatus(await node.admin.api("PUT", "policies", { text: JSON.stringify({ upstreams }) }), 200);

test("--prune names the team robots that it cuts off, and teamRobots: keep spares those that the file lacks", async () => {
  for (const name of ["deploy", "named"]) await node.admin.api("POST", "robots", { name, within: "a/**" });
  for (const name of ["deploy", "named", "ci"]) await node.admin.access(`grant ${name} pull,delete a/**`);
  const file = "grants: [{ to: named, allow: pull, match: a/** }]\n";
  const keeping = `${file}teamRobots: keep\n`;

  expect((await admin("access plan - --prune", file)).out).toContain("! team robots that lose grants: deploy, named\n");
  const { teamRobots } = JSON.parse((await admin("access plan - --prune --format json", keeping)).out);
  expect(teamRobots).toEqual({ spared: ["deploy"], cutOff: ["named"] });
  expect((await admin("access apply - --prune", "teamRobots: keep")).err).toContain("has neither groups nor grants");
  expect((await admin("access apply - --prune", `${file}teamRobots: kep`)).err).toContain("teamRobots must be keep");
  expect((await admin("access apply - --prune", keeping)).err).toContain("that keep their grants: deploy\n");

  const { grants } = JSON.parse((await admin("access export --format json")).out);
  expect(grants).toEqual([
    { to: "deploy", allow: ["pull", "delete"], match: "a/**" },
    { to: "named", allow: ["pull"], match: "a/**" },
  ]);
});

test.for([
  ["pull payments", '"payments" matches no repository; did you mean "payments/**"?'],
  ["pull payments/*", 'did you mean "payments/**"?'],
  ["pull paymnets/**", 'matches no repository yet; check its spelling, since "payments/**" exists'],
  ["pull 127.0.0.1/new/**", 'did you mean "new/**"?'],
  ["push payments/**", "ci may not pull there"],
  ["pull,push hub/**", "nobody can push to hub/**"],
  ["pull,push hubs/**", undefined],
  ["pull hub/**", undefined],
  ["pull,push payments/**", undefined],
  ["pull new-team/**", undefined],
] as const)("a file and access grant agree on whether %s can work", async ([grant, warning]) => {
  const [allow, match] = grant.split(" ");

  const planned = await admin("access plan -", `grants:\n- to: ci\n  allow: ${allow}\n  match: ${match}\n`);
  const granted = await admin(`access grant ci ${grant}`);
  await admin(`access revoke ci ${grant}`);

  const expected = { exitCode: 0, err: warning === undefined ? "" : expect.stringContaining(warning) };
  expect([planned, granted]).toMatchObject([expected, expected]);
  expect(planned.out).toContain(`+ grant ci ${grant}\n`);
});

test("pull may come from a group, or from a grant that stays in force", async () => {
  const push = "{ to: ci, allow: push, match: b/app }";
  const viaGroup = `groups: { ops: [ci] }\ngrants: [${push}, { to: "group:ops", allow: pull, match: b/** }]`;
  await node.admin.access("grant ci pull b/**");

  expect((await admin("access plan - --prune", viaGroup)).err).toBe("");
  expect((await admin("access plan -", `grants: [${push}]`)).err).toBe("");
  expect((await admin("access plan - --prune", `grants: [${push}]`)).err).toContain("stdin:1: grants.0 may not work");
});

test("a grant to a robot whose token has expired is warned of", async () => {
  expectStatus(await node.admin.api("POST", "robots", { name: "old", expiresInMs: 1_000 }), 200);

  const file = "grants: [{ to: old, allow: pull, match: a }]";
  await expect.poll(async () => (await admin("access plan -", file)).err).toContain("the token of old has expired");
  expect((await admin("access grant old pull a")).err).toContain("the token of old has expired");
});

test("apply shows the progress of many changes", async () => {
  const grants = Array.from({ length: 101 }, (_, at) => ({ to: "ci", allow: "pull", match: `many/${at}` }));

  expect(await admin("access apply -", JSON.stringify({ grants }))).toMatchObject({
    err: expect.stringMatching(/\n100 of 101 changes applied\n$/),
    out: "101 changes applied\n",
  });
});
