/**
 * An edge and containerd in a network namespace that has only loopback, so that nothing can dial them. Their way out is
 * an HTTP proxy. The hub, two regions with TLS and accounts, is in another namespace.
 */
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFailed, test } from "vitest";
import { type Daemon, PrivateMachine } from "../support/deploy/private-machine.ts";
import { eventually } from "../support/eventually.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const HOST = "registry.example.test";
const HUB = `${HOST}:5000`;
const EDGE = "127.0.0.1:5000";
const PASSWORD = "a-long-admin-password";
const NODES = { eu: "127.0.1.1", us: "127.0.2.1" };
const PROXY = `${process.execPath} ${join(import.meta.dirname, "../support/upstreams/site-proxy.ts")}`;
const WAIT_MS = 90_000;

async function statusOf(machine: PrivateMachine, url: string): Promise<string> {
  return await machine.shell(`curl -s -m 10 -o /dev/null -w '%{http_code}' '${url}' || true`);
}

async function startRegion(hub: PrivateMachine, region: keyof typeof NODES): Promise<Daemon> {
  const own = NODES[region];
  const tls = { certFile: `certs/${region}-1.crt`, keyFile: `certs/${region}-1.key` };
  const config = {
    node: `${region}-1`,
    region,
    data: `data/${region}`,
    listen: { registry: `${own}:5000`, peer: `${own}:7000`, ops: `${own}:9000` },
    advertise: { shared: `https://${HUB}` },
    join: Object.values(NODES).map((address) => `${address}:7000`),
    tls,
    peers: { tls: { ...tls, caFile: "certs/ca.crt" } },
    auth: { adminPasswordFile: "admin-password" },
  };
  await writeFile(join(hub.folder, `${region}.yaml`), JSON.stringify(config));
  await hub.shell(`meridian cert create-node ${region}-1 --dir certs --host ${own} --host ${HOST}`);
  const node = hub.daemon(region, `meridian serve --config ${region}.yaml`);
  await eventually(async () => (await statusOf(hub, `${own}:9000/healthz/region`)) === "200", WAIT_MS);
  return node;
}

async function startEdge(site: PrivateMachine): Promise<Daemon> {
  const variables = "HTTPS_PROXY=http://127.0.0.1:3128 NO_PROXY=other.test SSL_CERT_FILE=../hub/certs/ca.crt";
  const serve = `meridian serve --follow https://${HUB} --match 'shop/**'`;
  const edge = site.daemon("edge", `env no_proxy= ${variables} MERIDIAN_UPSTREAM_AUTH_FILE=hub.json ${serve}`);
  await eventually(async () => (await statusOf(site, `${EDGE}/readyz`)) === "200", WAIT_MS);
  return edge;
}

async function textBelow(folder: string): Promise<string> {
  const files = (await readdir(folder, { recursive: true, withFileTypes: true })).filter((entry) => entry.isFile());
  const texts = await Promise.all(
    files.map(async (file) => await readFile(join(file.parentPath, file.name), "latin1")),
  );
  return texts.join("\n");
}

test("an edge behind a proxy follows a secure hub, and serves containerd after a restart without it", {
  ...needs("mounts", "curl", "containerd", "skopeo"),
  timeout: 600_000,
}, async () => {
  await using cleanup = new AsyncDisposableStack();
  const { path, remove } = await temporaryFolder();
  cleanup.defer(remove);
  const start = async (name: string): Promise<PrivateMachine> => {
    await mkdir(join(path, name));
    return cleanup.use(await PrivateMachine.start(join(path, name)));
  };
  const [hub, site] = [await start("hub"), await start("site")];
  let log = "";
  cleanup.defer(async () => void (log = await readFile(join(site.folder, "edge.log"), "utf8").catch(String)));
  onTestFailed(() => console.error(log.slice(-4000)));
  const environment = { MERIDIAN_CA_FILE: "certs/ca.crt", MERIDIAN_SERVER: `https://${NODES.eu}:5000` };
  const atHub = async (script: string): Promise<string> => await hub.shell(script, environment);
  // Releases are pushed in the region that the edge does not read.
  const release = async (name: string): Promise<string> =>
    await atHub(`head -c 2000000 /dev/urandom > file; tar -czf layer.tar.gz file
      mount -t tmpfs none /var/lib; SSL_CERT_FILE=certs/ca.crt skopeo copy -q --dest-creds admin:${PASSWORD} \\
        --digestfile digest tarball:layer.tar.gz docker://${NODES.us}:5000/${name}; cat digest`);
  // Unlike a pull, this fetches nothing.
  const isResident = async (name: string): Promise<boolean> => {
    const script = `meridian wait ${EDGE}/${name} --level resident --timeout 5s >/dev/null 2>&1 && echo yes || true`;
    return (await site.shell(script)).includes("yes");
  };

  await hub.shell(`umask 077; printf ${PASSWORD} > admin-password; meridian cert create-ca --dir certs`);
  const regions = await Promise.all([startRegion(hub, "eu"), startRegion(hub, "us")]);
  const token = await atHub(`meridian login ${NODES.eu}:5000 -u admin --password-stdin < admin-password >&2
    meridian user add alice --password-stdin < admin-password >&2
    meridian robot add shop-17; meridian access grant shop-17 pull 'shop/**' >&2`);
  await release("shop/app:v1");
  await release("private/app:v1");
  hub.daemon("proxy", `${PROXY} proxy ${path}/proxy.sock ${NODES.eu}`);
  site.daemon("door", `${PROXY} door ${path}/proxy.sock 3128`);
  await eventually(async () => (await statusOf(site, "127.0.0.1:3128")) === "405", WAIT_MS);
  const auths = { [HUB]: { username: "shop-17", password: token.trim() } };
  await writeFile(join(site.folder, "hub.json"), JSON.stringify({ auths }), { mode: 0o600 });

  const edge = await startEdge(site);
  await eventually(async () => await isResident("shop/app:v1"), WAIT_MS);
  const newest = await release("shop/app:v2");
  await eventually(async () => await isResident("shop/app:v2"), WAIT_MS);
  await site.shell(
    `mkdir -p hosts/${HUB}; meridian config client containerd --server ${EDGE} > hosts/${HUB}/hosts.toml`,
  );

  await atHub("meridian robot rm shop-17");
  await release("shop/app:v3");
  expect(await statusOf(site, `${EDGE}/v2/shop/app/manifests/v3`)).toBe("503");
  expect(await statusOf(site, `${EDGE}/v2/private/app/manifests/v1`)).toBe("403");
  for (const daemon of [...regions, edge]) await daemon.kill();
  const restarted = await startEdge(site);
  const plugins = 'disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]';
  await writeFile(join(site.folder, "containerd.toml"), `version = 2\n${plugins}\n`);
  const state = `--root ${site.folder}/containerd --state ${site.folder}/containerd-state`;
  site.daemon("containerd", `containerd --config containerd.toml --address ${site.folder}/containerd.sock ${state}`);
  await eventually(async () => (await readdir(site.folder)).includes("containerd.sock"), WAIT_MS);
  const ctr = "ctr --address containerd.sock images";
  const pulled = await site.shell(
    `${ctr} pull --snapshotter native --hosts-dir hosts ${HUB}/shop/app:v2 >&2; ${ctr} list`,
  );

  expect(pulled).toContain(newest.trim());
  expect(new Set((await readFile(join(hub.folder, "proxy.log"), "utf8")).trim().split("\n"))).toEqual(new Set([HUB]));
  // Nothing answers at the port for peers.
  expect(await site.shell("curl -s -m 10 127.0.0.1:7000 || echo $?")).toMatch(/^7\s*$/);
  await restarted.kill();
  const [hubDisk, edgeDisk] = [await textBelow(join(hub.folder, "data")), await textBelow(join(site.folder, "data"))];
  const found = (pattern: RegExp): readonly string[] => hubDisk.match(pattern) ?? expect.unreachable(pattern.source);
  // The ID of the key that signs tokens, a user's hash, and the hashes of all accounts.
  const secrets = [/(?<="clusterKey":")[^"]{20,}/g, /\$argon2id\$[^"]{20,}/g, /(?<="hash":")[^"]{20,}/g].flatMap(found);
  expect([...secrets, PASSWORD, token.trim(), "PRIVATE KEY"].filter((secret) => edgeDisk.includes(secret))).toEqual([]);
  expect(await readdir(join(site.folder, "data"))).not.toContain("keys");
  // The search does see the edge's metadata.
  expect([edgeDisk.includes("shop/app"), edgeDisk.includes("private/app")]).toEqual([true, false]);
});
