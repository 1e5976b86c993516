import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createServer as createProxy, request } from "node:http";
import { createServer } from "node:https";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { afterAll, expect, test } from "vitest";
import { parseAllDocuments } from "yaml";
import { readCluster } from "../../../nodes/cli/commands/in-use/read-cluster.ts";
import { launchBrowser } from "../../support/clients/browser.ts";
import { type TypedIn, type } from "../../support/clients/cli-session.ts";
import { PROJECT } from "../../support/deploy/programs.ts";
import { artifact, EMPTY, image, index } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { AUDIENCE, startIssuer } from "../accounts/issuer.ts";
import { ADMIN_PASSWORD, startSecuredNode } from "../accounts/secured-node.ts";

const folder = await temporaryFolder();
const node = await startConfiguredNode({ data: join(folder.path, "data") });
const host = node.registry;
afterAll(async () => {
  await node.stop();
  await folder.remove();
});

async function meridian(line: string, options: TypedIn = {}) {
  return await type(line.split(" "), {
    environment: { MERIDIAN_SERVER: host, DOCKER_CONFIG: folder.path },
    ...options,
  });
}

/** Pushes `repo` with the tags v1 and v2, and reports v1 in a list of the same name. Returns the digest of v1. */
async function runFirstOf(repo: string): Promise<string> {
  const [first, second] = [image({ fields: { annotations: { repo } } }), image({})];
  await node.client.pushManifest(repo, "v1", first, [EMPTY]);
  await node.client.pushManifest(repo, "v2", second, [EMPTY]);
  const typed = await meridian(`in-use report ${repo} --region eu`, { input: `# a comment\n\n${host}/${repo}:v1\n` });
  expect(typed).toEqual({ exitCode: 0, out: `${repo} in eu: 1 ours, 0 missing, 0 foreign; updated\n`, err: "" });
  return first.digest;
}

test("a report of kubectl's JSON says what is ours, missing and foreign, and in-use shows it until it is removed", async () => {
  const digest = await runFirstOf("web");
  const containers = [`${host}/web:v1`, `${host}/web:gone`, "quay.io/a/b:1"].map((name) => ({ name, image: name }));
  const status = { containerStatuses: [{ name: `${host}/web:v1`, imageID: `${host}/web@${digest}` }] };
  const file = join(folder.path, "pods.json");
  await writeFile(file, JSON.stringify({ items: [{ spec: { containers }, status }] }));

  const { out, err } = await meridian(`in-use report web --region eu ${file}`);

  expect(out).toBe("web in eu: 1 ours, 1 missing, 1 foreign; updated\n");
  expect(err).toMatch(/^foreign: quay.io\nwarning: web:gone is missing/);
  expect((await meridian(`in-use report web --region eu ${file}`)).out).toContain("unchanged");
  expect((await meridian("in-use")).out).toMatch(/^web +eu +just now +1 +1 +1 +1 +no +-$/m);
  expect((await meridian("in-use web")).out).toMatch(
    new RegExp(`^web:gone +- +missing\nweb:v1 +${digest} +stored$`, "m"),
  );
  expect((await meridian("in-use rm web")).out).toBe("removed web\n");
  expect((await meridian("in-use web")).exitCode).toBe(3);
});

test("a report names each line that protects nothing, or perhaps too little", async () => {
  await runFirstOf("lines");
  const input = `${host}/lines:v1\nd720233ffcf5\n${host}/lines\n<none>:<none>\n`;

  const { exitCode, err } = await meridian("in-use report lines --region eu --quiet", { input });

  expect([exitCode, err.split("\n").slice(0, 3)]).toEqual([
    0,
    [
      'warning: not the name of an image: "<none>:<none>"',
      "warning: an image ID protects nothing, so report NAME@DIGEST in place of: d720233ffcf5",
      `warning: read as :latest, because they have no tag or digest: ${host}/lines`,
    ],
  ]);
});

test("a list has the platforms of its last report: those given, and those of the nodes", async () => {
  await runFirstOf("mixed");
  const nodeInfo = { operatingSystem: "windows", architecture: "amd64" };
  const input = JSON.stringify({ items: [{ kind: "Node", status: { nodeInfo } }, { image: `${host}/mixed:v1` }] });
  const platformsAfter = async (flags: string) => {
    const { exitCode } = await meridian(`in-use report mixed --region eu${flags}`, { input });
    const { platforms }: { platforms: unknown } = JSON.parse((await meridian("in-use mixed --format json")).out);
    return [exitCode, platforms];
  };

  expect(await platformsAfter(" --platform linux/arm/v7 --platform linux/amd64")).toEqual([
    0,
    ["linux/amd64", "linux/arm/v7", "windows/amd64"],
  ]);
  expect(await platformsAfter("")).toEqual([0, ["windows/amd64"]]);
  expect(await platformsAfter(" --platform linux/")).toEqual([2, ["windows/amd64"]]);
});

const POD = JSON.stringify({ spec: { containers: [{ image: `${host}/kept:v2` }] } });

test.each([
  ["empty input", "", "names no image"],
  ["an empty list", '{"items": []}', "names no image"],
  ["truncated JSON", `{"items": [${POD}`, "is truncated"],
  ["one page", `{"metadata": {"continue": "x"}, "items": [${POD}]}`, "one page of a longer list"],
  ["a truncated line", `${host}/kept:v2\n${host}/kept:v`, "may be truncated"],
  ["UTF-16 without a byte order mark", Buffer.from(`${host}/kept:v2\n`, "utf16le").swap16().toString(), "zero bytes"],
  ["kubectl's table", `NAME  READY\n${host}/kept:v2\n`, "line 1 is not the name of an image"],
])("%s changes nothing, and says so", async (_, input, problem) => {
  await meridian("in-use rm kept");
  await runFirstOf("kept");

  const { exitCode, err } = await meridian("in-use report kept --region eu", { input });

  expect([exitCode, err]).toEqual([2, expect.stringMatching(`${problem}.*so the list was not changed`)]);
  expect((await meridian("in-use kept")).out).toMatch(/^IMAGE.*\nkept:v1 .*\n\n/);
});

test("an account reports with its OIDC token once it is allowed to", async () => {
  await using issuer = await startIssuer();
  const oidc = [{ issuer: issuer.url, audience: AUDIENCE, claims: { ref: "cron" }, name: "reporter" }];
  await using secured = await startSecuredNode({ auth: { oidc } });
  await secured.admin.pushManifest("app", "v1", image({}), [EMPTY]);
  await secured.admin.access("grant reporter pull app");
  const token = join(folder.path, "token");
  await writeFile(token, await issuer.token({ ref: "cron" }));
  const server = `--server ${secured.registry}`;
  const input = `${secured.registry}/app:v1\n${secured.registry}/private:v1\n`;
  const environment = {
    MERIDIAN_SERVER: secured.registry,
    MERIDIAN_USERNAME: "reporter",
    MERIDIAN_PASSWORD_FILE: token,
  };
  const report = async () => await meridian("in-use report prod --region eu", { input, environment });
  expect((await report()).exitCode).toBe(4);

  await meridian(`login ${secured.registry} -u admin --password-stdin`, { input: ADMIN_PASSWORD });
  expect((await meridian(`in-use allow prod reporter ${server}`)).out).toBe("reporter may report prod\n");

  expect(await report()).toMatchObject({
    out: expect.stringContaining("1 ours"),
    err: "warning: 1 image that this account may not pull could not be added\n",
  });
});

test("rm refuses an image in use without --force, and --dry-run says the same and removes nothing", async () => {
  const digest = await runFirstOf("api");

  for (const name of ["api:v1", `api@${digest}`, "api --all"]) {
    for (const flag of ["--yes", "--dry-run"]) {
      const refusal = { exitCode: 5, err: expect.stringMatching(/in use in api \(eu\)[^]*--force/) };
      expect(await meridian(`rm ${host}/${name} ${flag}`), name).toMatchObject(refusal);
    }
    const planned = await meridian(`rm ${host}/${name} --dry-run --force --format json`);
    expect(JSON.parse(planned.out), name).toMatchObject({ dryRun: true, inUse: ["api"] });
  }
  expect(await meridian(`rm ${host}/api:absent --dry-run`)).toMatchObject({ exitCode: 3 });
  const bulk = await fetch(`http://${host}/api/v1/repositories/api/deletes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ images: [{ tag: "v1", digest }] }),
  });
  expect(await bulk.json()).toMatchObject({ deleted: [], refused: [{ reason: expect.stringContaining("in use") }] });
  expect((await meridian(`rm ${host}/api:v2`)).err).toBe("tag removed\n");
  const { out, err } = await meridian(`rm ${host}/api:v1 --force --format json`);

  expect(JSON.parse(out)).toEqual({ removed: `${host}/api:v1`, inUse: ["api"] });
  expect(err).toContain(`it is in use in api (eu); to undo it: meridian undelete ${host}/api:v1`);
  expect(await meridian(`rm ${host}/api --all --yes`)).toMatchObject({ exitCode: 0 });
});

test("rm spares what retention spares: the signatures of an image in use, and the index of a listed platform", async () => {
  const named = (name: string) => image({ fields: { annotations: { name } } });
  const [running, sibling, idle, legacy] = [named("running"), named("sibling"), named("idle"), named("legacy")];
  const [above, unrelated] = [index([running, sibling]), index([idle])];
  const signatures = [running, above, idle].map((subject) => artifact(subject, "application/vnd.test.signature"));
  for (const one of [running, sibling, idle, above, unrelated, ...signatures]) {
    await node.client.pushManifest("signed", one.digest, one, [EMPTY]);
  }
  const tag = `${running.digest.replace(":", "-")}.sig`;
  await node.client.pushManifest("signed", tag, legacy, [EMPTY]);
  await node.client.pushManifest("signed", "amd64", running, [EMPTY]);
  await meridian("in-use report signed --region eu", { input: `${host}/signed@${running.digest}\n` });

  const names = [`:${tag}`, ...[above, sibling, ...signatures, unrelated].map(({ digest }) => `@${digest}`)];
  const exitCodes = await Array.fromAsync(
    names,
    async (name) => (await meridian(`rm ${host}/signed${name} --dry-run`)).exitCode,
  );

  expect(exitCodes).toEqual([5, 5, 5, 5, 5, 0, 0]);
});

test("rm goes by the lists if the node does not check them itself, and refuses if it cannot read them", async () => {
  await runFirstOf("old");
  let unknown = /delete-plan/;
  await using proxy = createProxy(({ method, url = "", headers }, response) => {
    delete headers["meridian-in-use"];
    const path = unknown.test(url) ? "/api/v1/unknown" : url.replace(/\/images$/, "/images?force=true");
    request(`http://${host}${path}`, { method, headers }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)),
    ).end();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const address = proxy.address();
  const old = `127.0.0.1:${typeof address === "object" && address?.port}`;
  const rm = async (rest: string) =>
    await meridian(`rm ${old}/${rest} --yes`, { environment: { DOCKER_CONFIG: folder.path } });

  for (const name of ["old:v1", "old --all"]) {
    expect(await rm(name), name).toMatchObject({ exitCode: 5, err: expect.stringMatching(/old \(eu\)[^]*--force/) });
  }
  expect(await rm("old:v2")).toMatchObject({ exitCode: 0 });

  unknown = /delete-plan|in-use/;
  for (const name of ["old:v1", "old --all"]) {
    expect(await rm(name), name).toMatchObject({ exitCode: 1, err: expect.stringMatching(/cannot tell[^]*--force/) });
  }
  expect(await rm("old:v1 --force")).toMatchObject({ exitCode: 0 });
});

test("a report lists our images in containers' variables and arguments, and ignores the other names there", async () => {
  await runFirstOf("operator");
  for (const name of ["solver", "exporter"]) await meridian(`push sample:${name} ${host}/${name}:v1`);
  const container = {
    image: `${host}/operator:v1`,
    args: [`--solver-image=${host}/solver:v1`, `--optional=${host}/absent:v1`],
    env: [{ name: "IMAGES", value: `1.0=${host}/exporter:v1,2.0=other.test/foreign:v1` }],
  };
  const input = JSON.stringify({ kind: "Pod", spec: { containers: [container] } });

  const { out } = await meridian("in-use report operator --region eu", { input });

  expect(out).toContain("3 ours, 0 missing, 0 foreign");
});

test("the console says where an image runs, and deletes it only after saying so", needs("chromium"), async () => {
  await runFirstOf("shop");
  await using browser = await launchBrowser();
  const page = await browser.newPage({ baseURL: `http://${host}/`, reducedMotion: "reduce" });
  const press = async (name: string) => await page.getByRole("button", { name, exact: true }).click();
  const dialog = page.getByRole("dialog");

  await page.goto("#/repositories/shop");
  await page.getByRole("checkbox", { name: "Select v1" }).check();
  await page.getByRole("button", { name: /^Delete (1|selected)/ }).click();
  await dialog.getByText("in use in shop (eu)").waitFor();
  await press("Cancel");
  await page.goto("#/repositories/shop:v1");
  await page.getByText("In use in shop (eu).").waitFor();
  await press("Delete");
  expect(await dialog.textContent()).toContain("The image is in use in shop (eu).");
  await press("Cancel");

  await page.route("**/api/v1/in-use*", async (route) => await route.fulfill({ status: 404 }));
  await press("Delete");
  await press("Delete tag");
  await page.getByText("the image is in use in shop (eu)").waitFor();
  await page.unrouteAll();
  await press("Delete");
  await press("Delete tag anyway");
  await page.getByText("The tag v1 was deleted").waitFor();
});

test("in a pod, every page of each kind that the ClusterRole allows is read, and a refusal ends the report unless it is of the nodes", async () => {
  await meridian(`cert create-ca --dir ${folder.path}`);
  await meridian(`cert create-server api --host 127.0.0.1 --dir ${folder.path}`);
  await writeFile(join(folder.path, "token"), "secret");
  const manifest = parseAllDocuments(await readFile(join(PROJECT, "deploy/in-use.yaml"), "utf8"));
  const { rules }: { rules: { resources: string[] }[] } = (
    manifest.find((one) => one.has("rules")) ?? expect.unreachable()
  ).toJS();
  const allowed = new Set(rules.flatMap(({ resources }) => resources));
  const [cert, key] = await Promise.all(
    ["crt", "key"].map(async (kind) => await readFile(join(folder.path, `api.${kind}`))),
  );
  await using api = createServer({ cert, key }, ({ url = "", headers }, response) => {
    const [, kind = "", next] = /(\w+)\?limit=\d+(?:&continue=(\w+))?$/.exec(url) ?? [];
    const nodeInfo = { operatingSystem: "linux", architecture: "arm64" };
    const items = [kind === "nodes" ? { status: { nodeInfo } } : { spec: { containers: [{ image: next ?? kind }] } }];
    response.writeHead(allowed.has(kind) && headers.authorization === "Bearer secret" ? 200 : 403, {
      connection: "close",
    });
    response.end(
      JSON.stringify({ items, metadata: kind === "pods" && next === undefined ? { continue: "more" } : {} }),
    );
  });
  await once(api.listen(0, "127.0.0.1"), "listening");
  const { port }: { port: number } = Object(api.address());
  const environment = { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: `${port}` };
  const written: unknown[] = [];
  const sink = { write: (text: unknown) => void written.push(text), isTerminal: false, columns: 80 };
  const session = { out: sink, err: sink, input: new PassThrough(), environment, signal: new AbortController().signal };
  const read = async () => await readCluster({ timeout: 30_000 }, session, folder.path);

  const all = await read();
  allowed.delete("nodes");
  const withoutNodes = await read();

  expect(new Set(all.images().map(({ reference }) => reference))).toEqual(new Set([...allowed, "more"]));
  expect([[...all.platforms], [...withoutNodes.platforms]]).toEqual([["linux/arm64"], []]);
  expect([withoutNodes.images(), written]).toEqual([
    all.images(),
    [expect.stringContaining("403 instead of a list of nodes")],
  ]);
  allowed.delete("cronjobs");
  await expect(read()).rejects.toThrow("403 instead of a list of apis/batch/v1/cronjobs");
});
