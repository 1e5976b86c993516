import { generateKeyPairSync, sign } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { type } from "../../support/clients/cli-session.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { basic, startSecuredNode, tokenIn } from "./secured-node.ts";

const NOW_SECONDS = Math.floor(Date.now() / 1000);
/** The claims of a release job. Source: GitLab's manual, "OpenID Connect (OIDC) Authentication Using ID Tokens". */
const RELEASE = {
  iss: "https://gitlab.com",
  aud: "registry.example.com",
  exp: NOW_SECONDS + 3_600,
  project_path: "acme/api",
  ref: "v1",
  ref_type: "tag",
  ref_protected: "true",
};
const encoded = (json: object): string => Buffer.from(JSON.stringify(json)).toString("base64url");
const [old, current, foreign] = [newKey("old"), newKey("current"), newKey("foreign")];

function newKey(kid: string) {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const token = (claims: object, header: object = {}): string => {
    const signed = `${encoded({ alg: "EdDSA", kid, ...header })}.${encoded({ ...RELEASE, ...claims })}`;
    return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
  };
  return { jwk: { ...publicKey.export({ format: "jwk" }), kid }, token };
}

const manual = await readFile(join(import.meta.dirname, "../../../docs/reference/pipelines.md"), "utf8");
const example: { oidc: [{ grants: unknown }] } = parse(/## GitLab[^]*?```yaml\n([^]*?)```/.exec(manual)?.[1] ?? "");
const [{ grants: _grants, ...manualRule }] = example.oidc;
const folder = await temporaryFolder();
// The file stands in for gitlab.com's keys, so that the node contacts nobody.
const jwksFile = join(folder.path, "jwks.json");
await writeFile(jwksFile, JSON.stringify({ keys: [old.jwk, current.jwk] }));
const otherRule = { ...manualRule, claims: { project_path: "acme/web", ref_protected: "true" }, name: "web" };
const node = await startSecuredNode({ auth: { oidc: [otherRule, manualRule].map((rule) => ({ ...rule, jwksFile })) } });
afterAll(async () => {
  await node.stop();
  await folder.remove();
});

let logins = 0;

/** Each login has its own user name, so that refusals do not slow each other. */
async function logIn(token: string) {
  const before = node.logged.length;
  logins += 1;
  const { status, body } = await node.as(basic(`job-${logins}`, token)).get("/token");
  const logged = node.logged.slice(before).filter((line) => !line.startsWith("request "));
  return { status, body: body.toString(), logged };
}

test.each([
  ["a protected tag", 200, {}],
  ["an unprotected tag", 401, { ref_protected: "false" }],
  ["a protected branch", 401, { ref_type: "branch" }],
  ["another project", 401, { project_path: "acme/api-fork" }],
])("the manual's GitLab rule answers the job of %s with %i", async (_, status, claims) => {
  expect((await logIn(current.token(claims))).status).toBe(status);
});

test.each([
  ['no rule has the issuer "https://gitlab.invalid"', current.token({ iss: "https://gitlab.invalid" })],
  ['the audience is "vault", not "registry.example.com" (rule app-release)', current.token({ aud: "vault" })],
  ['the claim ref_type is "branch", not "tag" (rule app-release)', current.token({ ref_type: "branch" })],
  ['the claim ref_type is missing, not "tag" (rule app-release)', current.token({ ref_type: undefined })],
  ["the token expired at 2001-09-09T01:46:40.000Z (rule app-release)", current.token({ exp: 1e9 })],
  ["the token expired at 2001-09-09T01:46:40.000Z (rule app-release)", old.token({ exp: 1e9 })],
  ["the token expired at ", current.token({ exp: NOW_SECONDS })],
  ["the token has no expiry (rule app-release)", current.token({ exp: undefined })],
  ["the token is not valid before 2096-10-02T07:06:40.000Z (rule app-release)", current.token({ nbf: 4e9 })],
  ['the issuer has no key "foreign" (rule app-release)', foreign.token({})],
  ["the signature is wrong (rule app-release)", foreign.token({}, { kid: "current" })],
  ["the token is malformed", "eyJh.bm90.aGluZw"],
])("the log alone says of a refused token: %s", async (reason, token) => {
  const { status, body, logged } = await logIn(token);

  expect([status, logged]).toEqual([401, [expect.stringContaining(reason)]]);
  expect(body).toContain("the name or the password is wrong, or has expired");
  expect(token.split(".").filter((part) => node.logged.some((line) => line.includes(part)))).toEqual([]);
});

test.each([
  ["iss", {}],
  ["aud", {}],
  ["ref_type", {}],
  ["unused", { kid: "k".repeat(4_000) }],
  ["unused", { kid: "current", crit: ["k".repeat(4_000)] }],
])("a stranger's long %s gives one short line", async (claim, header) => {
  const { logged } = await logIn(foreign.token({ [claim]: claim === "unused" ? "" : "a\n".repeat(2_000) }, header));

  expect(logged.map((line) => line.length < 400)).toEqual([true]);
});

describe("a valid token that matches no rule", () => {
  const unmatched = current.token({ ref_type: "branch" });
  const PULL = "repository:public/app:pull";
  const TAGS = "/v2/public/app/tags/list";
  const as = (token: string) => {
    logins += 1;
    return node.as(basic(`job-${logins}`, token));
  };

  beforeAll(async () => {
    await node.admin.access("grant anonymous pull public/**");
    await node.admin.access("grant app-release pull,push **");
  });

  test("gets the bearer token of an anonymous client for pulls", async () => {
    const scope = `${PULL}&scope=repository:private/app:pull`;
    const claimsOf = (token: string): unknown => {
      const { sub, cred, access } = JSON.parse(Buffer.from(token.split(".")[1] ?? "", "base64url").toString());
      return { sub, cred, access };
    };
    const form = new URLSearchParams({ grant_type: "password", username: "pod", password: unmatched, scope: PULL });

    const tokens = [
      await as(unmatched).token(scope),
      tokenIn(await node.client.send("POST", "/token", { body: form.toString() })),
    ];

    const anonymous = claimsOf(await node.as(basic("", "")).token(scope));
    expect(tokens.map(claimsOf)).toEqual([anonymous, anonymous]);
    expect(node.logged).toContainEqual(expect.stringMatching(/matches no rule[^]*the claim ref_type is "branch"/));
  });

  test("reads what anonymous may as a password too, and nothing else on the same connection", async () => {
    const pod = as(unmatched);
    const statuses = [];

    for (const path of [TAGS, "/v2/private/app/tags/list", "/v2/", "/v2/_catalog"]) {
      statuses.push((await pod.get(path)).status);
    }

    // The repository is empty.
    expect(statuses).toEqual([404, 401, 401, 401]);
  });

  test.each(["", `${PULL},push`, "repository:public/app:*", `${PULL}&scope=registry:catalog:*`])(
    "is refused for the scope '%s', also after a pull",
    async (scope) => {
      const pod = as(unmatched);
      await pod.token(PULL);

      expect((await pod.get(`/token?scope=${scope}`)).status).toBe(401);
    },
  );

  test("gets no session and no login", async () => {
    const login = await type(["login", `127.0.0.1:${node.client.port}`, "-u", "pod", "--password-stdin"], {
      input: unmatched,
      environment: { DOCKER_CONFIG: folder.path },
    });

    expect(login.err).toContain("refused the credentials of pod");
    expect((await as(unmatched).api("POST", "sessions", { token: unmatched })).status).toBe(401);
  });

  test.each([
    ["has expired", current, { exp: NOW_SECONDS }, {}],
    ["has no expiry", current, { exp: undefined }, {}],
    ["is not valid yet", current, { nbf: 4e9 }, {}],
    ["is for another audience", current, { aud: "vault" }, {}],
    ["is of another issuer", current, { iss: "https://gitlab.invalid" }, {}],
    ["has an unknown key", foreign, {}, {}],
    ["has a wrong signature", foreign, {}, { kid: "current" }],
  ])("is refused if it %s", async (_, key, claims, header) => {
    const pod = as(key.token({ ref_type: "branch", ...claims }, header));

    expect([(await pod.get(`/token?scope=${PULL}`)).status, (await pod.get(TAGS)).status]).toEqual([401, 401]);
  });
});
