import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { createCa, issueNodeCertificate } from "../../../../nodes/platform/tls/ca.ts";
import type { TlsMaterial } from "../../../../nodes/ports/tls.ts";
import { type TypedIn, type } from "../../../support/clients/cli-session.ts";
import { expectStatus, isRecord, jsonOf } from "../../../support/clients/registry-client.ts";
import { nginxMainFile } from "../../../support/deploy/nginx.ts";
import { eventually } from "../../../support/eventually.ts";
import { reservedPort } from "../../../support/reserved-port.ts";
import { needs } from "../../../support/runner/requirements.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";
import { type SecuredNode, startSecuredNode } from "../../accounts/secured-node.ts";
import { type Passing, probe, type Rule, startFront } from "./front.ts";

const PAGE = 'with the HTML page "Oops"';
const DROPPED =
  "failed: the proxy drops the Authorization header: the node saw no credentials, although they were sent";

let node: SecuredNode;
let port: number;
let folder: string;
let authority: TlsMaterial;
let certificate: TlsMaterial;
/** Of a robot that is no administrator. */
let auth: string;

beforeAll(async () => {
  const temporary = await temporaryFolder();
  folder = temporary.path;
  node = await startSecuredNode({ config: { trustedProxies: ["127.0.0.1"] } });
  port = node.client.port;
  auth = (await node.robot("ci", "pull,push,delete team/**", "pull,push kept")).authorization.replace("Basic ", "");
  const text = JSON.stringify({ immutable: [{ match: "team/frozen" }] });
  expectStatus(await node.admin.api("PUT", "policies", { text }), 200);
  authority = await createCa(30);
  certificate = await issueNodeCertificate(authority, { node: "front", hosts: ["127.0.0.1"], days: 1 });
  await writeFile(join(folder, "ca.crt"), authority.cert);
  return async () => {
    await node.stop();
    await temporary.remove();
  };
}, 60_000);

async function loggedIn(host: string): Promise<TypedIn> {
  const config = await mkdtemp(join(folder, "docker-"));
  await writeFile(join(config, "config.json"), JSON.stringify({ auths: { [host]: { auth } } }));
  return { environment: { DOCKER_CONFIG: config, MERIDIAN_CA_FILE: join(folder, "ca.crt") } };
}

async function probeThrough(rule: Rule, repo = "team/app", signal = new AbortController().signal) {
  await using front = await startFront(port, rule, certificate);
  return { ...(await probe([`${front.origin}/${repo}`], { ...(await loggedIn(front.host)), signal })), front };
}

async function tagsOf(repo: string): Promise<unknown> {
  const reply = await node.admin.get(`/v2/${repo}/tags/list`);
  const json = reply.status === 404 ? { tags: [] } : jsonOf(expectStatus(reply, 200));
  return isRecord(json) ? json["tags"] : json;
}

function changing(change: (passing: Passing) => unknown): Rule {
  return (passing) => void change(passing);
}

function isManifestPush({ method, path }: Passing): boolean {
  return method === "PUT" && path.includes("/manifests/");
}

describe("meridian probe", () => {
  test("passes every step with an ordinary account, names the node, and leaves the other tags alone", async () => {
    await type(["push", "sample:mine", `${node.registry}/team/good:v1`], await loggedIn(node.registry));
    const { exitCode, passed, steps, front } = await probeThrough(() => undefined, "team/good");

    expect([exitCode, passed]).toEqual([0, true]);
    expect(steps.map(({ step, result, nodes }) => `${step} ${result} ${nodes.join(",")}`)).toEqual([
      "tls passed ",
      ..."node login chunked-upload whole-upload range manifest api regions pull health clean-up"
        .split(" ")
        .map((step) => `${step} passed eu-1`),
    ]);
    expect(await tagsOf("team/good")).toEqual(["v1"]);
    expect(front.counts.connections).toBe(front.counts.requests);
  });

  test("logs in with a job's variables", async () => {
    const [username = "", token = ""] = atob(auth).split(":");
    await writeFile(join(folder, "token"), token);
    await using front = await startFront(port, () => undefined, certificate);
    const environment = {
      DOCKER_CONFIG: await mkdtemp(join(folder, "docker-")),
      MERIDIAN_CA_FILE: join(folder, "ca.crt"),
      MERIDIAN_SERVER: front.origin,
      MERIDIAN_USERNAME: username,
      MERIDIAN_PASSWORD_FILE: join(folder, "token"),
    };

    const { exitCode, passed } = await probe([`${front.origin}/team/job`], { environment });

    expect([exitCode, passed]).toEqual([0, true]);
  });

  test("says which steps it could not examine, and goes on with the others", async () => {
    await using front = await startFront(port, ({ path }) => (path.startsWith("/token") ? 404 : undefined));
    const { exitCode, out, err } = await type(["probe", `${front.origin}/team/app`], await loggedIn(front.host));

    expect(exitCode).toBe(1);
    expect(out.replaceAll(/; [\d.]+m?s\]/g, "]").replaceAll(front.host, "HOST")).toMatchInlineSnapshot(`
      "not used      tls             HOST is asked in plain HTTP
      passed        node            eu-1 in region eu answers [eu-1]
      failed        login           /token is not forwarded to the nodes: 404, with the HTML page "Oops" [eu-1]
                                    where: GET http://HOST/token
                                    try:   let the proxy forward every path, not only /v2/; in nginx, location /
      not examined  chunked-upload  needs the step login
      not examined  whole-upload    needs the step login
      not examined  range           needs the step chunked-upload
      not examined  manifest        needs the step chunked-upload
      passed        api             /api/v1 is forwarded [eu-1]
      not examined  regions         needs the step manifest
      not examined  pull            needs the step manifest
      passed        health          /healthz/region is green [eu-1]
      not used      clean-up        nothing was stored
      "
    `);
    expect(err).toContain("meridian probe: the step login failed: /token is not forwarded");
  });

  test("refuses a tag, which it would have to touch", async () => {
    const { exitCode, err } = await type(["probe", `${node.registry}/team/app:v1`]);

    expect([exitCode, err]).toEqual([2, expect.stringContaining("takes no tag or digest")]);
  });
});

describe("the probe names the mistake of a proxy that", () => {
  const realm = (wrong: string) => ({
    login: expect.stringContaining(`the authentication realm has the wrong ${wrong}: it is`),
  });
  const location = expect.stringContaining(
    "Location has the wrong scheme, host and port: it names http://localhost:1,",
  );
  const mistakes: readonly (readonly [string, Rule, number, object])[] = [
    [
      "forwards only /v2/",
      ({ path }) => (path.startsWith("/v2/") ? undefined : 404),
      1,
      {
        login: `failed: /token is not forwarded to the nodes: 404, ${PAGE}`,
        api: `failed: /api/v1 is not forwarded to the nodes: 404, ${PAGE}`,
        health: `failed: /healthz/region is not forwarded to the nodes: 404, ${PAGE}`,
      },
    ],
    [
      "answers the health check itself",
      ({ path }) => (path === "/healthz/region" ? 200 : undefined),
      1,
      { health: `failed: /healthz/region is not forwarded to the nodes: 200, ${PAGE}` },
    ],
    ["sets no X-Forwarded-Proto", changing(({ headers }) => delete headers["x-forwarded-proto"]), 1, realm("scheme")],
    [
      "drops the port of Host",
      changing(({ headers }) => Object.assign(headers, { host: "127.0.0.1" })),
      1,
      realm("port"),
    ],
    [
      "sends another Host",
      changing(({ headers }) => Object.assign(headers, { host: headers.host?.replace("127.0.0.1", "localhost") })),
      1,
      realm("host"),
    ],
    [
      "rewrites Location",
      changing((passing) => Object.assign(passing, { location: (path: string) => `http://localhost:1${path}` })),
      1,
      { "chunked-upload": location, "whole-upload": location },
    ],
    [
      "limits bodies to 1 MiB",
      ({ bytes }) => (bytes > 2 ** 20 ? 413 : undefined),
      1,
      { "whole-upload": `failed: the proxy limits bodies, and refuses 2MiB: 413, ${PAGE}` },
    ],
    [
      "closes the connection for a large body",
      ({ bytes }) => (bytes > 2 ** 20 ? "reset" : undefined),
      1,
      { "whole-upload": expect.stringContaining("the proxy probably limits bodies") },
    ],
    ["drops Authorization", changing(({ headers }) => delete headers.authorization), 1, { login: DROPPED }],
    [
      "drops Authorization for /token",
      changing(({ path, headers }) => path.startsWith("/token") && delete headers.authorization),
      1,
      { login: DROPPED },
    ],
    [
      "drops Range",
      changing(({ headers }) => delete headers.range),
      1,
      { range: expect.stringContaining("the proxy drops the Range header") },
    ],
    [
      "refuses PATCH",
      ({ method }) => (method === "PATCH" ? 405 : undefined),
      1,
      { "chunked-upload": `failed: the proxy answers in place of a node: 405, ${PAGE}` },
    ],
    ["reaches no node", () => 502, 8, { node: `failed: the proxy got no answer from a node: 502, ${PAGE}` }],
    ["serves a web site", () => 200, 1, { node: expect.stringContaining(`is not Meridian: 200, ${PAGE}`) }],
  ];

  test.each(mistakes)("%s", async (_, rule, code, expected) => {
    const { exitCode, passed, findings } = await probeThrough(rule);

    expect({ exitCode, passed, findings }).toEqual({ exitCode: code, passed: false, findings: expected });
    expect(await tagsOf("team/app")).toEqual([]);
  });

  test("is nginx with distribution's recipe, or with its default limit on bodies", needs("nginx"), async () => {
    const [recipe, limited] = [await reservedPort(), await reservedPort()];
    const pass = `proxy_pass http://${node.registry}; proxy_set_header Host $http_host; proxy_set_header X-Forwarded-Proto $scheme;`;
    await writeFile(
      join(folder, "nginx.conf"),
      nginxMainFile(`root empty;
        server { listen 127.0.0.1:${recipe}; client_max_body_size 0; location /v2/ { ${pass} } }
        server { listen 127.0.0.1:${limited}; location / { ${pass} } }`),
    );
    const nginx = spawn("nginx", ["-p", folder, "-c", "nginx.conf", "-e", "nginx.log"], { stdio: "ignore" });
    const ended = once(nginx, "exit");
    await using stack = new AsyncDisposableStack();
    stack.defer(async () => {
      nginx.kill();
      await ended;
    });
    await eventually(
      async () => (await fetch(`http://127.0.0.1:${limited}/livez`).catch(() => undefined))?.ok === true,
    );
    const findingsAt = async (host: string) =>
      (await probe([`http://${host}/team/app`], await loggedIn(host))).findings;

    expect(await findingsAt(`127.0.0.1:${recipe}`)).toEqual({
      login: expect.stringContaining("/token is not forwarded to the nodes: 404 from nginx"),
      api: expect.stringContaining("/api/v1 is not forwarded"),
      health: expect.stringContaining("/healthz/region is not forwarded"),
    });
    expect(await findingsAt(`127.0.0.1:${limited}`)).toEqual({
      "whole-upload": expect.stringMatching(/the proxy (?:probably )?limits bodies/),
    });
  });
});

describe("the probe names", () => {
  test.each([
    ["an unknown authority", { isStranger: true, hosts: ["127.0.0.1"], days: 1 }, "is not trusted"],
    ["a missing name", { isStranger: false, hosts: ["eu.example.com"], days: 1 }, "lacks the name 127.0.0.1"],
    ["an expired certificate", { isStranger: false, hosts: ["127.0.0.1"], days: -0.5 }, "certificate that has expired"],
  ])("%s, and sends nothing", async (_, { isStranger, ...subject }, cause) => {
    const issued = await issueNodeCertificate(isStranger ? await createCa(1) : authority, {
      node: "front",
      ...subject,
    });
    await using front = await startFront(port, undefined, issued);
    const { exitCode, findings } = await probe([`${front.origin}/team/app`], await loggedIn(front.host));

    expect([exitCode, findings, front.counts.requests]).toEqual([8, { tls: expect.stringContaining(cause) }, 0]);
  });

  test("plain HTTP on a TLS port, the reverse, and the ops port", async () => {
    await using front = await startFront(port, undefined, certificate);

    expect((await probe([`http://${front.host}/app`])).findings).toEqual({
      node: "failed: plain HTTP was sent to a TLS port",
    });
    expect((await probe([`https://${node.registry}/app`])).findings).toEqual({
      tls: `failed: ${node.registry} does not speak TLS`,
    });
    expect((await probe([`${node.ops}/app`])).findings).toEqual({
      node: `failed: ${node.ops} is the ops port of eu-1`,
    });
  });
});

describe("the probe's clean-up", () => {
  test.each([
    ["kept", "ci lacks the delete permission on kept"],
    ["team/frozen", "is immutable"],
  ])("says what it has to leave in %s, and that is no failure", async (repo, cause) => {
    const { exitCode, tag, findings, err } = await probeThrough(() => undefined, repo);

    expect([exitCode, findings]).toEqual([
      0,
      { "clean-up": expect.stringMatching(`^left: .*/${repo}:${tag}: .*${cause}`) },
    ]);
    expect(err).toContain("warning: the probe had to leave");
    expect(await tagsOf(repo)).toEqual([tag]);
  });

  test("keeps a tag that somebody else has given the probe's image", async () => {
    let pushed = "";
    const { exitCode, findings } = await probeThrough(async (passing) => {
      if (isManifestPush(passing)) pushed = passing.path.replace(/.*\//, "");
      if (passing.path !== "/healthz/region") return;
      await type(["tag", `${node.registry}/team/promoted:${pushed}`, "latest"], await loggedIn(node.registry));
    }, "team/promoted");

    expect([exitCode, findings]).toEqual([
      0,
      { "clean-up": expect.stringMatching(/^left: .*without the probe's tag/) },
    ]);
    expect(await tagsOf("team/promoted")).toEqual(["latest"]);
  });

  test("fails when it cannot reach a node to remove the image", async () => {
    const rule: Rule = ({ method, path }) => (method === "DELETE" || path.endsWith("/delete") ? 502 : undefined);
    const { exitCode, tag, findings } = await probeThrough(rule, "team/stuck");

    expect([exitCode, findings]).toEqual([
      8,
      { "clean-up": expect.stringMatching(`^failed: left .*/team/stuck:${tag}`) },
    ]);
  });

  test("removes a manifest whose push Ctrl-C has met", async () => {
    const interrupt = new AbortController();
    const rule = changing((passing) => isManifestPush(passing) && interrupt.abort());
    const { exitCode, passed, steps } = await probeThrough(rule, "team/app", interrupt.signal);

    expect([exitCode, passed]).toEqual([130, false]);
    expect(steps.slice(-7).map(({ step, result }) => `${step} ${result}`)).toEqual([
      "range passed",
      "manifest passed",
      ...["api", "regions", "pull", "health"].map((step) => `${step} not examined`),
      "clean-up passed",
    ]);
    expect(await tagsOf("team/app")).toEqual([]);
  });

  test("cancels the upload and deletes the blobs of a push that has failed", async () => {
    const written: string[] = [];
    await probeThrough(({ method, path, bytes }) => {
      if (method === "PUT") written.push(path);
      return bytes > 2 ** 20 ? 413 : undefined;
    });
    const [small = "", config = "", large = ""] = written;
    const blobs = [small, config].map((path) => `/v2/team/app/blobs/${decodeURIComponent(path.replace(/.*=/, ""))}`);
    const robot = node.as(`Basic ${auth}`);
    const replies = await Promise.all([...blobs, large.replace(/\?.*/, "")].map(async (path) => await robot.get(path)));

    expect(replies.map(({ body }) => /"code":"(\w+)"/.exec(body.toString())?.[1])).toEqual([
      "BLOB_UNKNOWN",
      "BLOB_UNKNOWN",
      "BLOB_UPLOAD_UNKNOWN",
    ]);
  });
});
