import { glob, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { Parse } from "typebox/schema";
import { afterAll, expect, test } from "vitest";
import { ROUTES } from "../../../nodes/http/routes.ts";
import { keyFilesIn } from "../../../nodes/platform/data-directory/key-files.ts";
import { BackupSchema } from "../../../shared/api/backups.ts";
import { type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { startHttpUpstream } from "../../support/upstreams/http-upstream.ts";
import { startSecuredNode } from "./secured-node.ts";

const MARK = "m4rk3r-0f-th3-s3cr3t";
const LOGIN = `ci:${MARK}`;
const READING_COMMANDS = `digest IMAGE, inspect IMAGE, scan IMAGE, history IMAGE, replication IMAGE, policy test IMAGE,
  tags REPOSITORY, status, members, verify, lag, copies, conflicts, usage, traffic, edges, repos, vulnerabilities, audit,
  whoami, secret list, user list, robot list, group list, access list, access export, policy show, policy history,
  policy plan -, retention plan, in-use show, upstream status, sync status, gc status, gc plan, events --since 1h`.split(
  /,\s+/,
);

const stack = new AsyncDisposableStack();
afterAll(async () => await stack.disposeAsync());
const node = stack.use(await startSecuredNode());
const { admin, folder, registry } = node;
/** Refuses every login, and quotes it as some registries do. */
const echoing = stack.use(
  await startScriptedServer(({ headers: { authorization } }) => ({
    status: 401,
    headers: { "WWW-Authenticate": 'Basic realm="test"' },
    json: { errors: [{ code: "UNAUTHORIZED", message: `${authorization} ${LOGIN}` }] },
  })),
);

async function meridian(line: string, input: string | Uint8Array = "") {
  const login = { MERIDIAN_USERNAME: "admin", MERIDIAN_PASSWORD_FILE: join(folder, "password") };
  return await type(line.split(" "), {
    environment: { ...login, MERIDIAN_SERVER: registry, DOCKER_CONFIG: folder },
    input,
  });
}

async function succeeds(line: string, input = ""): Promise<string> {
  const { exitCode, out, err } = await meridian(line, input);
  expect(exitCode, `${line}: ${err}`).toBe(0);
  return out;
}

test("an upstream uses its secret from the moment that it is set or changed, and nothing without it", async () => {
  await using upstream = await startHttpUpstream({ isPublic: false });
  upstream.publish("app", "v1");
  const pull = async () => await admin.get("/v2/up/app/manifests/v1");
  const rule = { prefix: "up", url: upstream.url, credentialsSecret: "hub" };
  await succeeds("policy apply -", JSON.stringify({ upstreams: [rule] }));
  expect((await meridian("status")).out).toContain("the secret hub is in use, but is not set");
  expect(await succeeds("secret list")).toMatch(/^hub +missing +- +- +upstream up$/m);
  expect(String((await pull()).body)).toContain("the secret hub is missing");

  for (const [value, problem] of [
    ["token", "does not have the form USER:PASSWORD"],
    ["ci:wrong", "cannot fetch from the upstream"],
  ] as const) {
    await succeeds("secret set hub", value);
    expect(String((await pull()).body)).toContain(problem);
  }
  await succeeds("secret set hub", "ci:secret\r\n");

  expect((await pull()).status).toBe(200);
  expect(await succeeds("upstream status")).toContain("credentials from the secret hub");
  expect(await succeeds("secret list")).toMatch(/^hub +ok +\d{4}-.+ admin +upstream up$/m);
  expect(await meridian("secret rm hub")).toMatchObject({ exitCode: 5, err: expect.stringContaining("upstream up") });
  await succeeds("policy apply -", "{}");
  await succeeds("secret rm hub");
  expect((await meridian("secret rm hub")).exitCode).toBe(3);
  expect((await succeeds("audit --action secret")).match(/secret\.\w+/g)).toEqual([
    "secret.remove",
    ...Array.from({ length: 3 }, () => "secret.set"),
  ]);
});

test.for([
  ["hub", "", "no value was given"],
  ["hub", "\n", "no value was given"],
  ["hub", Uint8Array.of(0xc3, 0x28), "neither UTF-8 nor UTF-16"],
  ["hub", "x".repeat(65_537), "at most 64"],
  [LOGIN, "value", "the name of a secret"],
] as const)("secret set refuses bad input %#, and does not quote it", async ([name, input, problem]) => {
  const { exitCode, err } = await meridian(`secret set ${name}`, input);

  expect([exitCode, err.includes(MARK), err]).toEqual([2, false, expect.stringContaining(problem)]);
});

test("secret set --file reads that file in place of the input, and names what is wrong with it", async () => {
  const setFrom = async (file: string) => await meridian(`secret set filed --file ${file}`);

  expect(await setFrom(join(folder, "none"))).toMatchObject({ exitCode: 2, err: expect.stringContaining("no such") });
  expect(await setFrom("/dev/zero")).toMatchObject({ exitCode: 2, err: expect.stringContaining("at most 64") });
  expect(await setFrom(join(folder, "password"))).toMatchObject({ exitCode: 0 });
  await succeeds("secret rm filed");
});

test("the API takes 64 KiB, however JSON writes them, and only from a cluster administrator", async () => {
  const put = async (value: string, client = admin) => (await client.api("PUT", "secrets/large", { value })).status;
  const viewer = await node.robot("viewer", "view **", "admin team/**");

  expect([await put("\u0001".repeat(65_536)), await put("é".repeat(32_769)), await put("")]).toEqual([200, 413, 400]);
  expect([await put("value", viewer), (await viewer.api("GET", "secrets")).status]).toEqual([403, 403]);
});

test("no snapshot, command, route or log has a secret or the signing key", async () => {
  const image = `${registry}/team/app:v1`;
  const use = { credentialsSecret: "marked" };
  const policy = JSON.stringify({
    upstreams: [{ prefix: "up", url: `http://${echoing.host}`, ...use, follow: [{ match: "app" }] }],
    exports: [{ match: "team/**", to: `http://${echoing.host}/copy`, ...use }],
  });
  const seen = [await succeeds("secret set marked", LOGIN), await succeeds("policy apply -", policy)];
  await succeeds(`push sample:app ${image}`);
  const paths = () =>
    echoing.received.flatMap(({ url, headers }) => (headers.authorization === undefined ? [] : url.pathname));
  await eventually(async () =>
    ["/v2/copy/", "/v2/app/"].every((start) => paths().some((one) => one.startsWith(start))),
  );
  expect(new Set(echoing.received.flatMap(({ headers }) => headers.authorization ?? []))).toEqual(
    new Set([`Basic ${btoa(LOGIN)}`]),
  );
  // The second snapshot is made from a patch.
  for (const line of [`backup ${folder}/backups`, "secret set later", `backup ${folder}/backups`]) {
    seen.push(await succeeds(line, LOGIN));
  }

  for (const line of READING_COMMANDS.flatMap((one) => [one, `${one} --format json`])) {
    const words = line.replace("IMAGE", image).replace("REPOSITORY", `${registry}/team/app`);
    const { exitCode, out, err } = await meridian(words, policy);
    expect(exitCode, `${line}: ${err}`).not.toBe(2);
    seen.push(out, err);
  }
  const { id } = Parse(BackupSchema, jsonOf(await admin.api("POST", "backups")));
  const parameters: Record<string, string> = { name: "team/app", reference: "v1", tag: "v1", id };
  const query = "image=team/app:v1&repository=team/app&who=admin&follow=false&since=1d&region=eu&version=1";
  for (const { path } of ROUTES.filter(({ method }) => method === "GET")) {
    const target = path.replaceAll(/<(\w+)>/g, (_, name: string) => parameters[name] ?? "marked");
    for (const { body, headers } of [
      await admin.get(`${target}?${query}`),
      await admin.get(`${target}?follow=false`),
    ]) {
      seen.push(body.toString("latin1"), JSON.stringify(headers));
    }
  }
  seen.push(String((await admin.get("/v2/up/app/manifests/v1")).body), ...node.logged);
  const files = await Array.fromAsync(glob([`${folder}/backups/**`, `${folder}/data/{meta,journal}/*`]));
  for (const file of files) if ((await stat(file)).isFile()) seen.push(await readFile(file, "latin1"));

  const keys = Array.from((await keyFilesIn(join(folder, "data")).readAll()).values(), (key) => Buffer.from(key));
  const encodings = ["latin1", "hex", "base64", "base64url"] as const;
  const forms = [Buffer.from(LOGIN), Buffer.from(MARK), ...keys].flatMap((bytes) =>
    encodings.map((encoding) => bytes.toString(encoding)),
  );
  const everything = seen.join("\n");
  // The signing key, and those of the two secrets.
  expect(keys.length).toBeGreaterThanOrEqual(3);
  expect([files.filter((file) => file.endsWith(".metadata")).length, everything.includes('"encrypted":')]).toEqual([
    2,
    true,
  ]);
  expect(forms.filter((form) => everything.includes(form))).toEqual([]);
});
