import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { parse } from "yaml";
import { API_PREFIX } from "../../../shared/api/endpoint.ts";
import { IMAGES_API } from "../../../shared/api/images.ts";
import { REPLICATION_API } from "../../../shared/api/replication.ts";
import { SCANS_API } from "../../../shared/api/scans.ts";
import { parseNodeConfig } from "../../../shared/config/config.ts";
import { type Typed, type } from "../../support/clients/cli-session.ts";
import {
  expectStatus,
  headersOf,
  jsonOf,
  nextPageOf,
  RegistryClient,
  type Reply,
} from "../../support/clients/registry-client.ts";
import { requestWith } from "../../support/fixtures/certificates.ts";
import { descriptorOf, EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { CERTIFICATE, SELF_SIGNED } from "../../support/fixtures/tls-server.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { startHttpUpstream } from "../../support/upstreams/http-upstream.ts";
import { ADMIN_PASSWORD, basic, startSecuredNode, tokenIn } from "../accounts/secured-node.ts";

const ANY = "127.0.0.1:0";
const listen = { registry: ANY, peer: ANY, ops: ANY, mirror: ANY };
const cleanup = new AsyncDisposableStack();
afterAll(async () => await cleanup.disposeAsync());

const hub = cleanup.use(await startHttpUpstream());
const quay = cleanup.use(await startHttpUpstream());
const node = cleanup.use(
  await startSecuredNode({ config: { listen, mirrorHosts: ["hub.test"], trustedProxies: ["127.0.0.1"] } }),
);
const mirror = cleanup.adopt(new RegistryClient("127.0.0.1", node.mirrorPort ?? 0), (client) => client.close());
const { admin } = node;
const AS_ADMIN = { authorization: admin.authorization };

const upstreams = [
  { prefix: "docker.io", url: hub.url, default: true },
  { prefix: "quay", url: quay.url },
];
expectStatus(await admin.api("PUT", "policies", { text: JSON.stringify({ upstreams }) }), 200);
const PUBLIC = hub.publish("library/app", "v1").manifest.digest;
const PRIVATE = image({});
for (const repo of ["library/app", "team/secret"]) await admin.pushManifest(repo, "v1", PRIVATE, [EMPTY]);
const APP = "/v2/library/app/manifests/v1";

function outcomeOf({ status, headers }: Reply): string | number {
  return headers["docker-content-digest"] ?? status;
}

test("ns: it selects an upstream by prefix, alias or address; any other is ignored, and not dialled", async () => {
  await using stranger = await startHttpUpstream();
  const atQuay = quay.publish("library/app", "v1", "at quay").manifest.digest;
  const expected = {
    "docker.io": PUBLIC,
    "Registry-1.docker.io:443": PUBLIC,
    quay: atQuay,
    [quay.host]: atQuay,
    "docker.io:5000": PRIVATE.digest,
    [stranger.host]: PRIVATE.digest,
  };

  // The later answers come from the fast path.
  for (const [ns, digest] of [expected, expected, expected].flatMap((round) => Object.entries(round))) {
    const reply = await admin.get(`${APP}?ns=${encodeURIComponent(ns)}`);
    expect(headersOf(reply, "oci-namespace", "docker-content-digest")).toEqual({
      "oci-namespace": ns,
      "docker-content-digest": digest,
    });
  }
  expect(stranger.received).toEqual([]);
  expect((await admin.post("/v2/team/secret/blobs/uploads/?ns=docker.io")).status).toBe(403);
});

test("library/: it is added for Docker Hub only", async () => {
  const bare = quay.publish("bare", "v1").manifest.digest;

  for (const path of [
    "docker.io/app/manifests/v1",
    "app/manifests/v1?ns=docker.io",
    "docker.io/app/manifests/v1?ns=docker.io",
  ]) {
    expect(outcomeOf(await admin.get(`/v2/${path}`))).toBe(PUBLIC);
  }
  expect(outcomeOf(await admin.get("/v2/quay/bare/manifests/v1"))).toBe(bare);
  expect(jsonOf(await admin.get("/api/v1/repositories/docker.io/app/tags"))).toMatchObject({
    tags: [{ digest: PUBLIC }],
  });
});

test.for(["docker.io/library/app:v1", "docker.io/app:v1", "localhost/docker.io/app:v1"])(
  "the API takes %s for the cached image, not for a pushed one",
  async (name) => {
    expectStatus(await admin.get(`${APP}?ns=docker.io`), 200);
    const { authorization } = await node.robot(`insider-${name.length}`, "pull library/**");

    for (const { path } of [SCANS_API.result, REPLICATION_API.status, IMAGES_API.details]) {
      const target = `${API_PREFIX}${path}?image=${name}`;
      expect(jsonOf(await admin.get(target))).toMatchObject({ digest: PUBLIC });
      expect((await node.client.get(target, { authorization })).status).toBe(403);
    }
  },
);

test("the urls of a descriptor are not dialled", async () => {
  await using stranger = await startHttpUpstream();
  const foreign = { ...descriptorOf(layer("foreign")), urls: [`${stranger.url}/layer`] };
  quay.store("foreign", "v1", image({ layers: [foreign] }), [EMPTY]);

  expectStatus(await admin.getManifest("quay/foreign", "v1"), 200);
  await admin.getBlob("quay/foreign", foreign.digest);

  expect(stranger.received).toEqual([]);
});

test.for([
  { at: "port", client: mirror, headers: AS_ADMIN },
  { at: "host name", client: admin, headers: { host: "Hub.test.:443" } },
  { at: "host name behind a proxy", client: admin, headers: { "x-forwarded-host": "hub.test" } },
])("the mirror's $at serves pulls from upstreams, and nothing else", async ({ client, headers }) => {
  const paths = [APP, "/v2/team/secret/manifests/v1", `${APP}?ns=registry.test`, "/v2/_catalog", "/api/v1/cluster"];

  const replies = await Promise.all(paths.map(async (path) => await client.get(path, headers)));

  expect(replies.map(outcomeOf)).toEqual([PUBLIC, 404, 404, 404, 404]);
  expect((await client.delete(APP, headers)).status).toBe(405);
});

test("a name without a prefix never reaches the default upstream from the registry's own address", async () => {
  hub.publish("team/unborn", "v1");

  expect((await admin.getManifest("team/unborn", "v1")).status).toBe(404);
  expect(hub.takeRequests().filter((line) => line.includes("unborn"))).toEqual([]);
});

test("rights, challenges and tokens go by the name in the cluster", async () => {
  const insider = await node.robot("insider", "pull library/**");
  const reader = await node.robot("reader", "pull docker.io/library/**");
  const pull = async (client: RegistryClient, authorization: string, name: string): Promise<string | number> => {
    const token = tokenIn(await client.get(`/token?scope=repository:${name}:pull`, { authorization }));
    return outcomeOf(await client.get(`/v2/${name}/manifests/v1`, { authorization: `Bearer ${token}` }));
  };

  expect((await node.client.get(`${APP}?ns=docker.io`)).headers["www-authenticate"]).toContain(
    'scope="repository:docker.io/library/app:pull"',
  );
  expect((await insider.get(`${APP}?ns=docker.io`)).status).toBe(403);
  expect(await pull(mirror, insider.authorization, "library/app")).toBe(403);
  expect(await pull(mirror, reader.authorization, "library/app")).toBe(PUBLIC);
  expect(await pull(node.client, reader.authorization, "docker.io/app")).toBe(PUBLIC);
  expect(await pull(node.client, reader.authorization, "library/app")).toBe(403);
});

test("a login for Docker Hub counts as none at the mirror", async () => {
  await admin.access("grant anonymous pull docker.io/open/**");
  const path = "/token?scope=repository:open/app:pull&scope=repository:library/app:pull";
  const headers = { authorization: basic("somebody", "a password for Docker Hub") };

  expect(jsonOf(await mirror.get(path, headers))).toMatchObject({ scope: "repository:docker.io/open/app:pull" });
  expect((await node.client.get(path, headers)).status).toBe(401);
});

test("links keep the name that the client used", async () => {
  const [, { digest }] = hub.publish("library/paged", "a").blobs;
  hub.publish("library/paged", "b");
  const [list, blob] = ["/v2/paged/tags/list?n=1", `/v2/paged/blobs/${digest}`];
  await mirror.get("/v2/paged/manifests/a", AS_ADMIN);

  expect(nextPageOf(await mirror.get(list, AS_ADMIN))).toBe(`${list}&last=a`);
  expect(nextPageOf(await admin.get(`${list}&ns=docker.io`))).toBe(`${list}&last=a&ns=docker.io`);
  expect((await mirror.get(blob, { ...AS_ADMIN, "user-agent": "ollama/1" })).headers["location"]).toBe(
    `http://127.0.0.1:${mirror.port}${blob}`,
  );
});

test("the mirror's port has the registry's certificate, and serves nothing without a default upstream", async () => {
  const tls = { certFile: join(node.folder, "crt"), keyFile: join(node.folder, "key") };
  await writeFile(tls.certFile, CERTIFICATE);
  await writeFile(tls.keyFile, SELF_SIGNED.current().key);
  await using other = await startConfiguredNode({ data: join(node.folder, "other"), listen, tls });

  const { body } = await requestWith({ ca: CERTIFICATE }, `https://127.0.0.1:${other.mirrorPort}${APP}`);

  expect(body.toString()).toContain("the policy has no upstream with default: true");
});

test.for([
  [{ listen: { mirror: "0.0.0.0:5001" } }, "can be reached from other machines"],
  [{ listen: { mirror: "127.0.0.2:5000" } }, "has the same port as listen.registry"],
  [{ mirrorHosts: ["a.test"], advertise: { registry: "https://a.test" } }, "needs a name of its own"],
  [{ mirrorHosts: ["a.test"], advertise: { shared: "https://a.test" } }, "needs a name of its own"],
  [{ mirrorHosts: ["a.test:443"] }, "without scheme or port"],
] as const)("the configuration %j is refused", ([keys, problem]) => {
  expect(JSON.stringify(parseNodeConfig(keys))).toContain(problem);
});

test("config client writes each runtime's file for the upstreams", async () => {
  const environment = { MERIDIAN_SERVER: node.registry, DOCKER_CONFIG: node.folder };
  await type(["login", node.registry, "-u", "admin", "--password-stdin"], { environment, input: ADMIN_PASSWORD });
  const print = async (line: string): Promise<Typed> => await type(`config client ${line}`.split(" "), { environment });
  const here = { endpoint: [`http://${node.registry}`] };

  expect(parse((await print("k3s")).out)).toEqual({
    mirrors: { [node.registry]: here, "docker.io": here, [quay.host]: here },
  });
  expect((await print("podman")).out).toContain(`prefix = "${quay.host}"\nlocation = "${node.registry}/quay"`);
  expect((await print("containerd")).err).toContain(`--registry docker.io, --registry ${quay.host}`);
  expect((await print(`containerd --registry ${quay.host}`)).out).not.toContain(quay.url);
  expect(JSON.parse((await print(`docker --mirror https://hub.test,${mirror.port}`)).out)).toEqual({
    "registry-mirrors": ["https://hub.test", `http://127.0.0.1:${mirror.port}`],
  });
  for (const line of ["docker", `docker --mirror ${admin.port}`, "docker --mirror hub.test", "k3s --mirror 1"]) {
    expect(await print(line)).toMatchObject({ exitCode: 2, out: "" });
  }
});
