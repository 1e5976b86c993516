/** The `oidc` and `sso` sections at two nodes, of which one begins with the old keys. Each test goes on from the last. */
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Parse } from "typebox/value";
import { afterAll, expect, test } from "vitest";
import { stringify } from "yaml";
import { ACCESS_SECTIONS_API } from "../../../shared/api/access-sections.ts";
import { ACCOUNTS_API } from "../../../shared/api/accounts.ts";
import { type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { JOB_ISSUER, newJobKey } from "../../support/security/job-tokens.ts";
import { ADMIN_PASSWORD, basic, startSecuredNode } from "./secured-node.ts";

const stack = new AsyncDisposableStack();
afterAll(async () => await stack.disposeAsync());
const { path: folder } = stack.use(await mkdtempDisposable(join(tmpdir(), "meridian-sections-")));
const key = newJobKey("1");
const [jwks, jwksFile] = [{ keys: [{ ...key.jwk, use: "sig" }] }, join(folder, "jwks.json")];
await writeFile(jwksFile, JSON.stringify(jwks));
const named = (name: string) => ({ ...JOB_ISSUER, claims: { repo: name }, name });
const rule = (name: string) => ({ name, jwks, claims: { repo: name }, ...JOB_ISSUER });
const SSO = { issuer: "https://id.example.com", clientId: "meridian", require: { groups: ["staff"] } };

const oidc = ["api", "old"].map((name) => ({ ...named(name), jwksFile }));
const eu = stack.use(await startSecuredNode({ auth: { oidc, sso: SSO } }));
const ap = stack.use(await startSecuredNode({ seed: eu }));
const environment = { MERIDIAN_SERVER: `http://${eu.registry}`, DOCKER_CONFIG: join(folder, "docker") };
const meridian = async (line: string, input = "") => await type(line.split(" "), { environment, input });
await meridian("login -u admin --password-stdin", ADMIN_PASSWORD);

const apply = async (file: object, options = "") =>
  await meridian(`access apply -${options}`, stringify({ name: "ci", ...file }, { aliasDuplicateObjects: false }));
const tokenOf = (repo: string): string => key.token({ repo });
const statusesOf = async (password: string) =>
  await Promise.all([eu, ap].map(async (node) => (await node.as(basic("job", password)).api("GET", "whoami")).status));

async function sessionOf(repo: string): Promise<string> {
  const reply = await eu.admin.api("POST", ACCOUNTS_API.startSession.path.slice(1), { token: tokenOf(repo) });
  return Parse(ACCOUNTS_API.startSession.response, jsonOf(reply)).password;
}

await eventually(async () => (await statusesOf(tokenOf("api")))[1] === 200);
const [session, oldSession] = [await sessionOf("api"), await sessionOf("old")];
for (const name of ["api", "old"]) await meridian(`access grant ${name} pull ${name}`);

test("status asks for the move, and names the nodes that differ, although their regions do too", async () => {
  const { out } = await meridian("status");

  expect(out).toContain("auth.oidc is still set per node");
  expect(out).toMatch(/the nodes differ in auth\.oidc: ap-1 \(none\) against/);
  expect(out).toMatch(/the nodes differ in auth\.sso: ap-1 \(none\) against/);
});

test.for([
  [{ oidc: [{ ...rule("a"), issuer: "https://gitlab.com" }] }, /stdin:\d+: oidc\.0\.claims must name an owner/],
  [{ oidc: [{ ...rule("a"), jwks: { keys: [{ ...key.jwk, d: "hunter2" }] } }] }, "key 1 is secret"],
  [{ oidc: [{ ...named("a"), jwksFile }] }, "oidc.0.jwksFile is not a known key"],
  [{ oidc: [rule("admin")] }, "names admin, which is another kind of account"],
  [{ oidc: [rule("a")], robots: [{ name: "a" }] }, "which is an account but no robot"],
  [{ oidc: [rule("a")], sso: { ...SSO, clientSecret: "unset" } }, "sso.clientSecret names no secret"],
] as const)("a mistake changes nothing, even with --force: %#", async ([file, message]) => {
  const { exitCode, err } = await apply(file, " --force");

  expect(err).toMatch(message);
  expect(err).not.toContain("hunter2");
  expect(exitCode).not.toBe(0);
  expect((await meridian("access export")).out).not.toMatch(/oidc|sso/);
});

test("the first apply lists what it would drop, and needs --force for that only", async () => {
  const refused = await apply({ oidc: [rule("api")], sso: { ...SSO, require: { groups: ["all"] } } });

  expect(refused.err).toMatch(/it drops auth\.oidc of \S+ old for https:.*\n.*it drops auth\.sso of \S+ require/);
  expect(refused.err).not.toContain("api for");
  expect(refused.exitCode).toBe(5);
  expect((await eu.admin.api("PUT", "access/sections/oidc", { basedOn: "", rules: [] })).status).toBe(409);
  expect(await apply({ sso: SSO })).toMatchObject({ exitCode: 0, out: "1 change applied\n" });
});

test("a moved rule keeps its sessions and grants, a dropped one ends, and a new one can have grants at once", async () => {
  const file = { oidc: [rule("api"), rule("web")], sso: SSO, grants: [{ to: "web", allow: "pull", match: "web" }] };

  expect(await apply(file, " --force")).toMatchObject({ exitCode: 0 });

  expect(await Promise.all([session, tokenOf("web")].map(statusesOf))).toEqual([
    [200, 200],
    [200, 200],
  ]);
  expect(await Promise.all([oldSession, tokenOf("old")].map(statusesOf))).toEqual([
    [401, 401],
    [401, 401],
  ]);
  expect((await meridian("access test api pull api")).exitCode).toBe(0);
  expect((await meridian("audit --action access.oidc")).out).toContain("rules: 2; added: web; removed: old");
  const { out } = await meridian("status");
  expect(out).toContain("auth.oidc is ignored in the configuration of");
  expect(out).not.toMatch(/differ|still set/);
  expect((await apply(file)).out).toBe("0 changes applied\n");
  expect((await meridian("access plan -", (await meridian("access export")).out)).out).toBe("0 changes to apply\n");
});

test("another file leaves the sections alone, and takes one over only with --force", async () => {
  expect((await apply({ name: "team", grants: [] })).out).toBe("0 changes applied\n");

  const { exitCode, err } = await apply({ name: "team", oidc: [] });

  expect([exitCode, err]).toEqual([5, expect.stringContaining('it takes oidc over from the file "ci"')]);
  expect(await statusesOf(session)).toEqual([200, 200]);
});

test("a stale change, and one by a viewer, is refused", async () => {
  const viewer = await eu.robot("viewer", "view **");
  const change = { basedOn: "", rules: [], force: true };

  expect((await eu.admin.api("PUT", "access/sections/oidc", change)).status).toBe(409);
  expect((await viewer.api("PUT", "access/sections/oidc", change)).status).toBe(403);
  expect((await viewer.api("GET", "access/sections")).status).toBe(200);
});

test("a token that has logged in is judged anew by an earlier rule", async () => {
  const job = eu.as(basic("job", tokenOf("web")));
  expect(jsonOf(await job.api("GET", "whoami"))).toMatchObject({ name: "web" });

  await apply({ oidc: [rule("api"), { ...rule("web"), name: "guest" }, rule("web")], sso: SSO });

  expect(jsonOf(await job.api("GET", "whoami"))).toMatchObject({ name: "guest" });
});

test("the file that drops the keys empties the sections, and neither the old keys nor old sessions come back", async () => {
  expect((await apply({ grants: [] })).out).toContain("2 changes applied");
  expect(await statusesOf(tokenOf("api"))).toEqual([401, 401]);
  expect((await meridian("access export")).out).toContain("oidc: []\nsso: {}\n");

  await apply({ oidc: [rule("api")], grants: [{ to: "api", allow: "pull", match: "api" }] });

  expect(await Promise.all([tokenOf("api"), session].map(statusesOf))).toEqual([
    [200, 200],
    [401, 401],
  ]);
});

test("an earlier, stricter rule ends the sessions of a later one, and the plan and the apply say so", async () => {
  const apiSession = await sessionOf("api");
  const file = { name: "ci", oidc: [{ ...rule("api"), name: "held" }, rule("api")] };
  const text = stringify(file, { aliasDuplicateObjects: false });
  expect((await apply({ oidc: [rule("web"), rule("api")] })).out).not.toContain("sessions");
  expect(await statusesOf(apiSession)).toEqual([200, 200]);

  const outputs = [await meridian("access plan -", text), await apply(file)];

  for (const { out, err } of outputs) expect(out + err).toContain("ends the sessions of: web, api");
  expect(await statusesOf(apiSession)).toEqual([401, 401]);
});

const INFRA_IS_ADMIN = { to: "infra", allow: "admin", match: "**" };

/** Applies the rules and one more grant as the pipeline `infra`, which is an administrator by its rule. */
async function applyAsInfra(by: "token" | "session", rules: readonly object[], ...options: string[]) {
  await apply({ oidc: [rule("infra")], grants: [INFRA_IS_ADMIN] });
  const passwordFile = join(folder, "password");
  await writeFile(passwordFile, by === "token" ? key.token({ repo: "infra", ref: "main" }) : await sessionOf("infra"));
  const file = { name: "ci", oidc: rules, grants: [INFRA_IS_ADMIN, { to: "anonymous", allow: "pull", match: "pub" }] };
  return await type(["access", "apply", "-", ...options], {
    environment: { ...environment, MERIDIAN_USERNAME: "job", MERIDIAN_PASSWORD_FILE: passwordFile },
    input: stringify(file, { aliasDuplicateObjects: false }),
  });
}

const onRef = (ref: string) => ({ ...rule("infra"), claims: { repo: "infra", ref } });

test.for<[string, "token" | "session", object[]]>([
  ["a typo in its rule", "token", [onRef("mian")]],
  ["an earlier rule that captures its token", "token", [{ ...rule("infra"), name: "jobs" }, rule("infra")]],
  ["another key", "token", [{ ...rule("infra"), jwks: { keys: [newJobKey("1").jwk] } }]],
  ["a claim that its session has not recorded", "session", [onRef("main")]],
  ["an earlier rule that may capture its token", "session", [{ ...onRef("dev"), name: "jobs" }, rule("infra")]],
])("a pipeline needs --force for %s, and nothing is applied", async ([, by, rules]) => {
  const { exitCode, err } = await applyAsInfra(by, rules);

  expect([exitCode, err]).toEqual([5, expect.stringContaining("ends your own login")]);
  expect((await meridian("access export")).out).not.toMatch(/anonymous|jobs|ref:/);
});

test.for<[string, "token" | "session", object[], string[]]>([
  ["a claim that its token has", "token", [onRef("main")], []],
  ["an earlier rule that its token does not match", "token", [{ ...onRef("dev"), name: "jobs" }, rule("infra")], []],
  ["a rule for another repository", "session", [rule("web"), rule("infra")], []],
  ["a shorter session", "session", [{ ...rule("infra"), session: "10m" }], []],
  ["a typo with --force", "token", [onRef("mian")], ["--force"]],
])("a pipeline can apply %s", async ([, by, rules, options]) => {
  const { exitCode, out, err } = await applyAsInfra(by, rules, ...options, "--format", "json");

  expect(exitCode).toBe(0);
  expect(out + err).not.toContain("eyJ");
});

test("the node itself refuses a change that locks its caller out", async () => {
  await apply({ oidc: [rule("infra")], grants: [INFRA_IS_ADMIN] });
  const { revision } = Parse(
    ACCESS_SECTIONS_API.list.response,
    jsonOf(await eu.admin.api("GET", "access/sections")),
  ).oidc;

  const reply = await eu
    .as(basic("job", tokenOf("infra")))
    .api("PUT", "access/sections/oidc", { basedOn: revision, rules: [] });

  expect(reply.status).toBe(409);
});

test("a claim in a grant of the file is pointed to the grants of a rule", async () => {
  const { err } = await apply({ grants: [{ to: "infra", allow: "pull", match: "ci/{repository}" }] });

  expect(err).toContain("only the grants of an oidc rule can use a claim");
  expect(err).not.toContain("ci/repository");
});

test.for([1400, 2000])("%i rules are refused with the limit, before anything is applied", async (count) => {
  const rules = Array.from({ length: count }, (_, at) => ({
    ...named("infra"),
    claims: { repo: `acme/repository-${at}` },
  }));

  const { err } = await apply({ oidc: rules, grants: [{ to: "anonymous", allow: "pull", match: "large" }] });

  expect(err).toMatch(/oidc is too large: .* at most 256KiB/);
  expect((await meridian("access export")).out).not.toContain("large");
});
