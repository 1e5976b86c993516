/** The GitHub rules of docs/pipelines.md in two regions. Inline keys stand in for GitHub's, so nobody is contacted. */
import { generateKeyPairSync, sign } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { parse } from "yaml";
import type { SectionsJson } from "../../../shared/api/access-sections.ts";
import type { SessionJson } from "../../../shared/api/accounts.ts";
import { ENDED_TOKENS_MAX } from "../../../shared/auth/ended-tokens.ts";
import { type } from "../../support/clients/cli-session.ts";
import { expectStatus, jsonOf, locationOf, type Reply } from "../../support/clients/registry-client.ts";
import { PROJECT, run } from "../../support/deploy/programs.ts";
import { EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { type AccountClient, basic, startSecuredNode } from "./secured-node.ts";

const { publicKey, privateKey } = generateKeyPairSync("ed25519");
const jwks = { keys: [{ ...publicKey.export({ format: "jwk" }), kid: "key" }] };
const manual = await readFile(join(PROJECT, "docs/pipelines.md"), "utf8");
const example: { oidc: [object, object] } = parse(/```yaml\n(oidc:[^]*?)```/.exec(manual)?.[1] ?? "");
const [release, organization] = example.oidc;

const stack = new AsyncDisposableStack();
afterAll(async () => await stack.disposeAsync());
const eu = stack.use(await startSecuredNode());
const ap = stack.use(await startSecuredNode({ seed: eu }));
expectStatus(await apply(release, organization), 200);

async function apply(...rules: readonly object[]): Promise<Reply> {
  const { oidc }: SectionsJson = JSON.parse((await eu.admin.api("GET", "access/sections")).body.toString());
  const change = { basedOn: oidc.revision, rules: rules.map((rule) => ({ ...rule, jwks })) };
  return await eu.admin.api("PUT", "access/sections/oidc", change);
}

function tokenOf(repository: string, others: object = {}): string {
  const claims = {
    iss: "https://token.actions.githubusercontent.com",
    aud: "registry.example.com",
    exp: Math.floor(Date.now() / 1000) + 300,
    sub: `repo:${repository.replace("/", "@4711/")}@815:ref:refs/heads/main`,
    repository,
    repository_owner_id: "4711",
    ref: "refs/heads/main",
    ...others,
  };
  const parts = [{ alg: "EdDSA", kid: "key" }, claims];
  const signed = parts.map((json) => Buffer.from(JSON.stringify(json)).toString("base64url")).join(".");
  return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
}

const jobOf = (repository: string, node = eu): AccountClient => node.as(basic("job", tokenOf(repository)));

async function sessionOf(repository: string): Promise<string> {
  const reply = await eu.client.post("/api/v1/sessions", { body: JSON.stringify({ token: tokenOf(repository) }) });
  const { password }: SessionJson = JSON.parse(expectStatus(reply, 200).body.toString());
  return password;
}

async function uploadStatus(client: AccountClient, repo: string): Promise<number> {
  return (await client.post(`/v2/${repo}/blobs/uploads/`)).status;
}

test.each([
  ["the token", async () => basic("job", tokenOf("Acme/API"))],
  ["a bearer token", async () => `Bearer ${await jobOf("Acme/API").token()}`],
  ["a scoped token", async () => `Bearer ${await jobOf("Acme/API").token("repository:ci/acme/api:pull,push")}`],
  ["a session", async () => basic("job", await sessionOf("Acme/API"))],
  ["a session's token", async () => `Bearer ${await eu.as(basic("job", await sessionOf("Acme/API"))).token()}`],
])("with %s, a job pushes to its own repository in every region, and to no other", async (_, logIn) => {
  const authorization = await logIn();

  for (const client of [eu.as(authorization), ap.as(authorization)]) {
    const repos = ["ci/acme/api", "ci/acme/api-admin", "ci/acme/web", "ci/acme", "prod/api"];
    const statuses = await Promise.all(repos.map(async (repo) => await uploadStatus(client, repo)));
    expect(statuses).toEqual([202, 403, 403, 403, 403]);
  }
});

test("a claim that is a glob logs in, and has only the account's permissions", async () => {
  await eu.admin.access("grant github push scratch");
  const job = jobOf("acme/*");

  expect([await uploadStatus(job, "ci/acme/api"), await uploadStatus(job, "scratch")]).toEqual([403, 202]);
  expect(await uploadStatus(jobOf("acme/api"), "scratch")).toBe(202);
});

test("jobs of one account see nothing of each other", async () => {
  const [one, two] = [jobOf("acme/one"), jobOf("acme/two")];
  const stream = await fetch(`http://${eu.registry}/api/v1/events`, { headers: { authorization: two.authorization } });
  await one.pushManifest("ci/acme/one", "v1", image({}), [EMPTY]);
  const layer = await one.pushBlob("ci/acme/one", "a private layer");
  const mount = async (job: AccountClient, repo: string, from: string): Promise<number> =>
    (await job.post(`/v2/${repo}/blobs/uploads/?mount=${layer}${from}`)).status;
  const usageOf = async (job: AccountClient): Promise<unknown> => jsonOf(await job.api("GET", "usage?match=ci/**"));

  // The second pull is answered from memory.
  const pulls = [];
  for (const job of [one, one, two]) pulls.push((await job.getManifest("ci/acme/one", "v1")).status);
  expect(pulls).toEqual([200, 200, 403]);
  expect(await mount(two, "ci/acme/two", "&from=ci/acme/one")).toBe(202);
  expect(await mount(two, "ci/acme/two", "")).toBe(202);
  expect(await mount(one, "ci/acme/one/copy", "&from=ci/acme/one")).toBe(201);
  expect(await usageOf(two)).toMatchObject({ matched: { repositories: 0 } });
  expect(await usageOf(one)).toMatchObject({ matched: { repositories: 1 } });

  await two.pushManifest("ci/acme/two", "v1", image({}), [EMPTY]);
  expect(jsonOf(await two.get("/v2/_catalog"))).toEqual({ repositories: ["ci/acme/two"] });
  let events = "";
  for await (const chunk of stream.body ?? []) {
    events += Buffer.from(chunk).toString();
    if (events.includes("ci/acme/two")) break;
  }
  expect(events).not.toContain("acme/one");
  expect(events).toContain('"actor":"github","tokenSubject":"repo:acme@4711/two@815:ref:refs/heads/main"');
});

test("an upload goes on through another node, but not for another repository's job", async () => {
  const location = locationOf(await jobOf("acme/api").post("/v2/ci/acme/api/blobs/uploads/"));

  expect((await jobOf("acme/web", ap).get(location)).status).toBe(403);
  expect((await jobOf("acme/web", ap).get(location.replace("acme/api", "acme/web"))).status).toBe(404);
  expect((await jobOf("acme/api", ap).get(location)).status).toBe(204);
});

test("whoami and access test show a job its own grants", async () => {
  const job = jobOf("acme/api");
  const grant = { who: "github", rights: ["pull", "push"], match: "ci/acme/api/**" };
  const path = "access/test?who=github&repository=ci/acme/api";
  const allowing = (...allowed: boolean[]) => ({ rights: allowed.map((one) => ({ allowed: one })) });

  expect(jsonOf(await job.api("GET", "whoami"))).toMatchObject({ grants: expect.arrayContaining([grant]) });
  expect(jsonOf(await job.api("GET", path))).toMatchObject(allowing(true, true, false, false));
  expect(jsonOf(await jobOf("acme/web").api("GET", path))).toMatchObject(allowing(false, false, false, false));
});

test("a job's logouts end only its own tokens, and use up only its own limit", async () => {
  const logOut = async (secret: string): Promise<number> =>
    (await eu.client.post("/api/v1/sso/logout", { body: JSON.stringify({ secret }) })).status;
  const [busy, ended, kept] = [jobOf("acme/busy"), await sessionOf("acme/api"), await sessionOf("acme/api")];
  const tokens = await Promise.all(Array.from({ length: ENDED_TOKENS_MAX }, async () => await busy.token()));
  for (const batch of Map.groupBy(tokens, (_, at) => at % 10).values()) await Promise.all(batch.map(logOut));

  expect([await logOut(await busy.token()), await logOut(ended)]).toEqual([409, 200]);
  expect(await uploadStatus(ap.as(basic("job", ended)), "ci/acme/api")).toBe(401);
  expect(await uploadStatus(ap.as(basic("job", kept)), "ci/acme/api")).toBe(202);
});

test(
  "skopeo copies within a job's repositories, and the other region records which job it was",
  needs("skopeo"),
  async () => {
    const environment = { DOCKER_CONFIG: join(eu.folder, "docker") };
    const meridian = async (line: string, input = "") => (await type(line.split(" "), { environment, input })).out;
    const copyTo = async (repo: string) => {
      const names = ["ci/acme/tool", repo].map((name) => `docker://${eu.registry}/${name}:v1`);
      const flags = ["--insecure-policy", "--src-tls-verify=false", "--dest-tls-verify=false"];
      return await run("skopeo", ["copy", ...flags, ...names], { env: environment });
    };
    const login = `login ${eu.registry} -u job --password-stdin --also ${ap.registry}`;
    expect(await meridian(login, tokenOf("acme/tool"))).toBe(`logged in to ${eu.registry} as github\n`);
    await meridian(`push sample:hello ${eu.registry}/ci/acme/tool:v1`);

    await copyTo("ci/acme/tool/copy");

    await expect(copyTo("ci/acme/toolbox")).rejects.toThrow(/denied|lacks/);
    await expect
      .poll(async () => await meridian(`history ${ap.registry}/ci/acme/tool/copy:v1`))
      .toMatch(/TOKEN SUBJECT\n.* github .* repo:acme@4711\/tool@815:ref:refs\/heads\/main\n/);
  },
);

test.each([
  [{ allow: ["push"], match: "{repository}" }, "could then choose any repository"],
  [{ allow: ["admin"], match: "ci/{repository}" }, "allow"],
])("the grant %j is refused", async (grant, problem) => {
  const { status, body } = await apply({ ...organization, grants: [grant] });

  expect([status, body.toString()]).toEqual([400, expect.stringContaining(problem)]);
});

test("a live session gains what its rule gains, and cannot use what it loses", async () => {
  const job = ap.as(basic("job", await sessionOf("acme/api")));
  const [own, cache] = ["ci/{repository}/**", "cache/{repository}"].map((match) => ({
    allow: ["pull", "push"],
    match,
  }));
  expect(await uploadStatus(job, "cache/acme/api")).toBe(403);

  expectStatus(await apply({ ...organization, grants: [own, cache] }), 200);
  expect(await uploadStatus(job, "cache/acme/api")).toBe(202);

  expectStatus(await apply({ ...organization, grants: [own] }), 200);
  expect(await uploadStatus(job, "cache/acme/api")).toBe(401);
  expect(await uploadStatus(jobOf("acme/api", ap), "cache/acme/api")).toBe(403);
});

test("the log explains a rule that misses a subject only for its IDs", async () => {
  expectStatus(await apply({ ...organization, claims: { sub: "repo:acme/*" } }), 200);
  const hints = (): number => eu.logged.filter((line) => line.includes("this subject has IDs")).length;

  expect([(await jobOf("other/api").get("/token")).status, hints()]).toEqual([401, 0]);
  expect([(await jobOf("acme/api").get("/token")).status, hints()]).toEqual([401, 1]);
});
