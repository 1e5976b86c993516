/** Logging in: Docker's credentials, challenges, and where credentials may go. */
import { execFileSync } from "node:child_process";
import { readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { type } from "../../../support/clients/cli-session.ts";
import { needs } from "../../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../../support/servers/configured-node.ts";
import { startDockerRegistry } from "../../../support/servers/docker-registry.ts";
import { type Received, type Scripted, startScriptedServer } from "../../../support/servers/scripted-server.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

const PASSWORD = "pä:ss word";
const HTPASSWD = "ci:$2b$04$mjraEK58XNZukGO/lXc.2OsoUKtHPX1Hh2zw.zpb4rnrgv4TzlNuK\n";
const AUTH = Buffer.from(`ci:${PASSWORD}`).toString("base64");
const TAGS = { json: { tags: ["v1"], conflicts: [] } };

let folder: string;
let configFile: string;

beforeEach(async () => {
  const { path, remove } = await temporaryFolder();
  [folder, configFile] = [path, join(path, "config.json")];
  return remove;
});

async function run(line: string, input = `${PASSWORD}\r\n`, isTerminal = false) {
  return await type(line.split(" "), {
    environment: { DOCKER_CONFIG: folder, PATH: `${folder}:/usr/bin:/bin` },
    input,
    isTerminal,
  });
}

async function configure(config: object): Promise<void> {
  await writeFile(configFile, JSON.stringify(config));
}

function challenge(value: string): Scripted {
  return { status: 401, headers: { "www-authenticate": value } };
}

function basic({ headers }: Received): Scripted {
  return headers.authorization === `Basic ${AUTH}` ? TAGS : challenge('Basic realm="x"');
}

/** A registry that answers by `serve` to the newest token of its token service. */
async function startBearerRegistry(serve: (request: Received) => Scripted = () => TAGS) {
  let issued = 0;
  const server = await startScriptedServer((request) => {
    const { url, headers } = request;
    if (url.pathname === "/token") {
      issued += 1;
      return [undefined, `Basic ${AUTH}`].includes(headers.authorization)
        ? { json: { access_token: `t${issued}` } }
        : { status: 401 };
    }
    if (headers.authorization === `Bearer t${issued}`) return serve(request);
    return challenge(`Basic realm="a, b", Bearer realm="${url.origin}/token",service=reg`);
  });
  return { ...server, tokenRequests: () => server.received.filter(({ url }) => url.pathname === "/token") };
}

test("one login to docker-registry serves push and skopeo, until logout", needs("distribution", "skopeo"), async () => {
  await writeFile(join(folder, "htpasswd"), HTPASSWD);
  await using registry = await startDockerRegistry({
    auth: { htpasswd: { realm: "x", path: join(folder, "htpasswd") } },
  });
  const { host } = registry;
  const before = { auths: { "other.example": { auth: "eDp5" } }, psFormat: "table" };
  await configure(before);

  expect(await run(`tags ${host}/app`)).toMatchObject({
    exitCode: 4,
    err: expect.stringContaining(`meridian login ${host}\n`),
  });
  expect((await run(`login ${host} -u ci --password-stdin`, "wrong")).exitCode).toBe(4);
  expect(JSON.parse(await readFile(configFile, "utf8"))).toEqual(before);

  expect((await run(`login ${host} -u ci --password-stdin`)).out).toBe(`logged in to ${host} as ci\n`);
  expect((await stat(configFile)).mode & 0o777).toBe(0o600);
  expect((await run(`whoami ${host}`)).out).toBe("ci\n");
  expect((await run(`push sample:hello ${host}/app:v1`)).exitCode).toBe(0);
  expect(
    execFileSync("skopeo", [
      "list-tags",
      "--tls-verify=false",
      "--authfile",
      configFile,
      `docker://${host}/app`,
    ]).toString(),
  ).toContain('"v1"');

  await run(`logout ${host}`);
  expect(JSON.parse(await readFile(configFile, "utf8"))).toEqual(before);
  expect((await run(`whoami ${host}`)).exitCode).toBe(4);
});

describe("credentials", () => {
  test("are asked for on a terminal without an echo, and never in a script", async () => {
    await using server = await startScriptedServer(basic);

    expect((await run(`login -q ${server.host} -u ci`)).exitCode).toBe(2);
    expect(await run(`login -q ${server.host} -u ci`, `${PASSWORD}\r`, true)).toMatchObject({
      exitCode: 0,
      err: "Password: \n",
    });
  });

  test("are stored in, read from and erased from the helper for the host", async () => {
    await using server = await startScriptedServer(basic);
    const { host } = server;
    const script = `#!/bin/sh
case $1 in
  store) cat >"$0.json" ;;
  erase) rm "$0.json" ;;
  get) grep -F "$(cat)" "$0.json" || { echo credentials not found in native keychain; exit 1; } ;;
esac`;
    await writeFile(join(folder, "docker-credential-test"), script, { mode: 0o755 });
    await configure({ credsStore: "absent", credHelpers: { [host]: "test" } });

    await run(`login ${host} -u ci --password-stdin`);
    expect(await readFile(configFile, "utf8")).not.toContain(AUTH);
    expect((await run(`tags ${host}/app`)).out).toBe("v1\n");
    await run(`logout ${host}`);
    expect((await run(`tags ${host}/app`)).exitCode).toBe(4);
  });

  test.each([
    ['{"credsStore":"absent"}', "is not on PATH"],
    ["{", "is not a JSON object"],
  ])("in the unusable file %s do not stop anonymous use, and login leaves it alone", async (text, why) => {
    await using server = await startScriptedServer(() => TAGS);
    await writeFile(configFile, text);

    expect(await run(`tags ${server.host}/app`)).toEqual({
      exitCode: 0,
      out: "v1\n",
      err: expect.stringContaining(why),
    });
    expect((await run(`login ${server.host} -u ci --password-stdin`)).exitCode).toBe(1);
    expect(await readFile(configFile, "utf8")).toBe(text);
  });

  test("for Docker Hub are found under Docker's own key", async () => {
    await configure({ auths: { "https://index.docker.io/v1/": { auth: AUTH } } });

    expect((await run("logout docker.io")).out).toBe("logged out of registry-1.docker.io\n");
  });

  test("go neither to the host of a redirect, nor to a token service that it names", async () => {
    await using other = await startBearerRegistry();
    await using registry = await startBearerRegistry(() => ({
      status: 307,
      headers: { location: `http://${other.host}/x` },
    }));
    await configure({ auths: { [registry.host]: { auth: AUTH } } });

    expect((await run(`tags ${registry.host}/app`)).exitCode).toBe(4);
    expect(other.received.map(({ url, headers }) => [url.pathname, headers.authorization])).toEqual([
      ["/x", undefined],
    ]);
  });

  test("go to no token service on another host without TLS, and follow no redirect in a body", async () => {
    await using other = await startBearerRegistry();
    await using naming = await startScriptedServer(() =>
      challenge(`Bearer realm="http://${other.host.replace("127.0.0.1", "localhost")}/token"`),
    );
    await using redirecting = await startScriptedServer(({ method }) =>
      method === "POST"
        ? { status: 307, headers: { location: `http://${other.host}/token` } }
        : challenge('Bearer realm="/token"'),
    );
    await configure({ auths: { [naming.host]: { auth: AUTH }, [redirecting.host]: { identitytoken: "secret" } } });

    expect((await run(`tags ${naming.host}/app`)).err).toContain("without TLS");
    expect((await run(`tags ${redirecting.host}/app`)).err).toContain("where credentials are not sent");
    expect(other.received).toEqual([]);
  });
});

describe("a Bearer challenge", () => {
  test("is answered anonymously, with one token for all requests of a scope", async () => {
    await using registry = await startBearerRegistry(({ method }) => ({ status: method === "PUT" ? 201 : 200 }));

    expect((await run(`push sample:hello ${registry.host}/app:v1`)).exitCode).toBe(0);
    expect(registry.tokenRequests().map(({ url }) => decodeURIComponent(url.search))).toEqual([
      "?service=reg&scope=repository:app:pull,push",
    ]);
  });

  test("is answered before the first management call, which might show a stranger less", async () => {
    await using registry = await startBearerRegistry();
    await configure({ auths: { [`http://${registry.host}/v2/`]: { auth: AUTH } } });

    expect((await run(`conflicts --server ${registry.host}`)).exitCode).toBe(0);
    expect(registry.received.map(({ url, headers }) => [url.pathname, headers.authorization])).toEqual([
      ["/v2/", undefined],
      ["/token", `Basic ${AUTH}`],
      ["/api/v1/conflicts", "Bearer t1"],
    ]);
    expect((await run(`login ${registry.host} -u ci --password-stdin`, "wrong")).err).toContain(
      "refused the credentials of ci",
    );
  });

  test("to a token that has become invalid gets a new one, also from an identity token", async () => {
    await using registry = await startBearerRegistry(({ headers }) =>
      headers.authorization === "Bearer t1"
        ? challenge('Bearer realm="/token",scope="more",error="invalid_token"')
        : TAGS,
    );
    await configure({ auths: { [registry.host]: { identitytoken: "secret" } } });

    expect((await run(`tags ${registry.host}/app`)).out).toBe("v1\n");
    expect(Object.fromEntries(new URLSearchParams(registry.tokenRequests()[1]?.body))).toMatchObject({
      grant_type: "refresh_token",
      refresh_token: "secret",
      scope: "more repository:app:pull",
    });
  });
});

test("one login to a node with accounts serves image and management commands", async () => {
  const adminPasswordFile = join(folder, "password");
  await writeFile(adminPasswordFile, PASSWORD);
  await using node = await startConfiguredNode({ data: join(folder, "data"), auth: { adminPasswordFile } });
  const host = node.registry;

  expect((await run(`push sample:hello ${host}/app:1`)).exitCode).toBe(4);
  expect(await run(`login ${host} -u admin --password-stdin`)).toMatchObject({ exitCode: 0 });
  expect((await run(`whoami ${host}`)).out).toMatch(/^admin\n/);
  await run(`push sample:hello ${host}/app:1`);
  expect((await run(`copy ${host}/app:1 ${host}/prod:1`)).err.match(/ mounted /g)).toHaveLength(4);
  expect((await run(`history ${host}/prod:1`)).out).toContain(" admin ");
  expect((await run(`repos ${host}`)).out).toBe("app\nprod\n");
  expect((await run(`rm ${host}/prod:1`)).exitCode).toBe(0);
});

test("a login in the environment goes to MERIDIAN_SERVER alone, and outranks a stored one", async () => {
  await using server = await startScriptedServer(basic);
  await using other = await startScriptedServer(basic);
  await configure({ auths: { [server.host]: { auth: btoa("ci:old") } } });
  await writeFile(join(folder, "password"), `${PASSWORD}\n`);
  const login = { DOCKER_CONFIG: folder, MERIDIAN_USERNAME: "ci", MERIDIAN_PASSWORD_FILE: join(folder, "password") };
  const environment = { ...login, MERIDIAN_SERVER: `http://${server.host}` };

  expect(await type(["tags", `${server.host}/app`], { environment })).toMatchObject({ exitCode: 0, out: "v1\n" });
  expect(await type(["tags", `${other.host}/app`], { environment })).toMatchObject({ exitCode: 4 });
  expect(other.received.flatMap(({ headers }) => headers.authorization ?? [])).toEqual([]);
  const incomplete = await type(["tags", `${server.host}/app`], { environment: login });
  expect(incomplete.exitCode).toBe(2);
  expect(incomplete.err).toContain("needs MERIDIAN_USERNAME and MERIDIAN_SERVER");
});
