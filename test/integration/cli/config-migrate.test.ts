import { generateKeyPairSync } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { parse } from "yaml";

import { type } from "../../support/clients/cli-session.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const { path: folder, remove } = await temporaryFolder();
afterAll(remove);

const rule = (name: string) => ({ issuer: "https://ci.test", audience: "registry", claims: { job: name }, name });
const sso = { issuer: "https://id.test", clientId: "0123", require: { groups: ["a", "b"] } };
const HOOK = "https://hooks.test/services/it's-secret";

/** Takes the keys of each node, by its name. */
async function migrate(nodes: Readonly<Record<string, object>>, ...flags: readonly string[]) {
  const files = await Array.fromAsync(Object.entries(nodes), async ([node, keys]) => {
    await writeFile(join(folder, node), JSON.stringify({ node, ...keys }));
    return join(folder, node);
  });
  const typed = await type(["config", "migrate", ...files, ...flags]);
  return { ...typed, out: typed.out.replaceAll(`${folder}/`, ""), err: typed.err.replaceAll(`${folder}/`, "") };
}

test("equal nodes give each section once, and commands for the secrets, none of which is in a section", async () => {
  const key = generateKeyPairSync("ed25519").publicKey.export({ format: "jwk" });
  await writeFile(join(folder, "jwks"), JSON.stringify({ keys: [key] }));
  const keys = {
    auth: {
      oidc: [{ ...rule("ci"), jwksFile: join(folder, "jwks") }],
      sso: { ...sso, clientSecretFile: "/etc/a secret" },
    },
    webhooks: [
      { url: HOOK, secretFile: "/etc/key", events: ["tag.moved"] },
      { url: "https://hooks.test", authorizationFile: "/etc/token", rejectOn: [400] },
    ],
  };
  const part = async (name: string) => (await migrate({ eu: keys, us: keys }, "--only", name)).out;

  expect(parse(await part("access"))).toEqual({
    oidc: [{ ...rule("ci"), jwks: { keys: [key] } }],
    sso: { ...sso, clientSecret: "sso-client" },
  });
  expect(parse(await part("policy"))).toEqual({
    webhooks: [
      { name: "hooks-test", urlSecret: "hooks-test-url", signingSecret: "hooks-test-key", events: ["tag.moved"] },
      {
        name: "hooks-test-2",
        url: "https://hooks.test",
        authorizationSecret: "hooks-test-2-authorization",
        rejectOn: [400],
      },
    ],
  });
  expect((await part("secrets")).split("\n")).toEqual([
    `meridian secret set sso-client < '/etc/a secret' # on the machine of "eu"`,
    String.raw`printf %s 'https://hooks.test/services/it'\''s-secret' | meridian secret set hooks-test-url`,
    `meridian secret set hooks-test-key < /etc/key # on the machine of "eu"`,
    `meridian secret set hooks-test-2-authorization < /etc/token # on the machine of "eu"`,
    "",
  ]);
  expect(await migrate({ eu: keys, us: keys })).toMatchObject({ exitCode: 0, err: "" });
});

test("rules keep the cluster's order, and what only some nodes have is flagged", async () => {
  const us = { auth: { oidc: [rule("wide"), rule("narrow")], sso }, webhooks: [{ url: HOOK }] };

  const { exitCode, out, err } = await migrate({ us, eu: { auth: { oidc: [rule("narrow")] } } }, "--format", "json");

  expect([exitCode, JSON.parse(out)]).toMatchObject([0, { access: { oidc: [rule("narrow"), rule("wide")], sso } }]);
  expect(err.match(/(?<=warning: ).*(?= is only in us, and not in eu)/g)).toEqual([
    "the OIDC rule wide for https://ci.test",
    "auth.sso",
    "the webhook hooks-test to https://hooks.test",
  ]);
  expect(err).not.toContain("it's-secret");
});

test("it chooses between no differing settings, and prints the rest", async () => {
  const eu = { auth: { oidc: [rule("ci")], sso }, webhooks: [{ url: HOOK, match: "prod/**" }] };
  const ap = { auth: { ...eu.auth, sso: { ...sso, require: { groups: "a" } } }, webhooks: [{ url: HOOK }] };

  const { exitCode, out, err } = await migrate({ ap, eu, us: eu });

  expect([exitCode, parse(out)]).toEqual([5, { oidc: [rule("ci")] }]);
  expect(err).toContain("auth.sso differs from that of ap in require at eu, us");
  expect(err).toContain("the webhook hooks-test to https://hooks.test differs from that of ap in match at eu, us");
});

test("the same sign-on, written otherwise and with each region's console, is no difference", async () => {
  const eu = { auth: { sso: { ...sso, consoleUrls: ["https://eu.test"] } } };
  const same = { ...sso, session: "480m", require: { groups: ["b", "a"] } };
  const us = { auth: { sso: same }, advertise: { registry: "https://us.test" } };

  const { exitCode, out } = await migrate({ eu, us });

  const consoleUrls = ["https://eu.test", "https://us.test"];
  expect([exitCode, parse(out)]).toEqual([0, { sso: { ...sso, consoleUrls } }]);
});

test("a rule that would admit any customer of its issuer is left out", async () => {
  const open = { ...rule("open"), issuer: "https://token.actions.githubusercontent.com" };

  const { out, err } = await migrate({ eu: { auth: { oidc: [open, rule("ci")] } } });

  expect([parse(out), err]).toEqual([{ oidc: [rule("ci")] }, expect.stringMatching(/rule open .* is left out/)]);
});

test("a key set that is not on this machine is an error, and files without such keys give no section", async () => {
  const missing = await migrate({ eu: { auth: { oidc: [{ ...rule("ci"), jwksFile: join(folder, "none") }] } } });

  expect(missing).toMatchObject({ exitCode: 1, out: "", err: expect.stringContaining("no such file: none") });
  expect(await migrate({ eu: {} })).toMatchObject({ exitCode: 0, out: "", err: expect.stringContaining("nothing") });
});
