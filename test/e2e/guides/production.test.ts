/**
 * Types "Production" on eight machines with a bucket in each region, and then "A stolen machine" for its first node. Each
 * test goes on from the one before. All machines share one working directory, which stands for copying files between them.
 */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { PrivateMachine } from "../../support/deploy/private-machine.ts";
import { PROJECT } from "../../support/deploy/programs.ts";
import { type ServiceMachine, startServiceMachine } from "../../support/deploy/service-machine.ts";
import { codeBlocks } from "../../support/manual/markdown.ts";
import { patternOf, stepsOf } from "../../support/manual/typed-page.ts";
import { listLayers, startBucket } from "../../support/region/region-bucket.ts";
import { needs } from "../../support/runner/requirements.ts";
import { S3_CREDENTIALS } from "../../support/servers/s3-server.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const SUBNETS = { eu: "10.1.0", us: "10.2.0" };
const LAST_BYTES = { 1: 1, 2: 2, 3: 3, proxy: 5, s3: 9 };
const NAME = "registry.example.com";
const IMAGE = `${NAME}/prod/app:v1`;
const NEW_PASSWORD = "a-new-password";
const RESTART_HAPROXY = "systemctl restart haproxy";
const SOON = { timeout: 60_000, interval: 500 };
const OPTIONS = { ...needs("linux", "root", "mounts", "curl", "skopeo", "haproxy", "seaweedfs"), timeout: 900_000 };

const stack = new AsyncDisposableStack();
const machines = new Map<string, ServiceMachine>();
const stores = new Map<string, PrivateMachine>();
const proxies = new Map<string, ReturnType<ServiceMachine["daemon"]>>();
let shared: string;
let password: string;
let pushed: string;

const readPage = async (name: string) => await readFile(join(PROJECT, `docs/${name}.md`), "utf8");
const machineOf = (name: string) => machines.get(name) ?? expect.unreachable(`there is no machine ${name}`);
const storeOf = (region: string) => stores.get(region) ?? expect.unreachable(`${region} has no bucket`);

/** Gives each region three nodes, a proxy and an S3 server, on one switch. */
async function startMachines(root: string): Promise<void> {
  const network = stack.use(await PrivateMachine.start(root));
  await network.shell("ip link add switch up type bridge");
  const hosts = Object.entries(SUBNETS).flatMap(([region, subnet]) =>
    Object.entries(LAST_BYTES).map(([role, byte]) => {
      const name = role === "s3" ? `s3.${region}` : `${region}-${role}`;
      return { region, role, name, address: `${subnet}.${byte}`, proxy: `${subnet}.${LAST_BYTES.proxy}` };
    }),
  );
  const names = ["127.0.0.1 localhost", ...hosts.map(({ name, address }) => `${address} ${name}.example.com`)];
  for (const { region, role, name, address, proxy } of hosts) {
    const folder = join(root, name);
    await mkdir(folder);
    if (role === "s3") stores.set(region, stack.use(await PrivateMachine.start(folder)));
    else machines.set(name, await startServiceMachine(folder, stack));
    const machine = role === "s3" ? storeOf(region) : machineOf(name);
    await network.shell(`ip link add ${name} up master switch type veth peer name lan netns ${machine.pid}`);
    await machine.shell(`ip address add ${address}/8 dev lan; ip link set lan up`);
    if (role === "s3") continue;
    await machine.shell(`umask 022; rm -f /etc/hosts /etc/resolv.conf; echo nameserver 127.0.0.53 > /etc/resolv.conf
      echo '${names.join("\n")}\n${proxy} ${NAME}' > /etc/hosts`);
  }
}

/** SeaweedFS listens only on loopback, so a relay leads the machine's port 80 to it. */
async function startStore(store: PrivateMachine): Promise<void> {
  await startBucket(store);
  await writeFile(join(store.folder, "relay.cfg"), "listen s3\n  bind :80\n  server weed 127.0.0.1:8333\n");
  store.daemon("relay", "haproxy -f relay.cfg");
}

/** Returns what the commands print. HAProxy starts with the options that Debian's service gives it. */
async function typeOn(name: string, commands: string): Promise<string> {
  const machine = machineOf(name);
  const printed = await machine.shell(`cd ${shared}; ${commands.replace(RESTART_HAPROXY, "")}`);
  if (!commands.includes(RESTART_HAPROXY)) return printed;
  await proxies.get(name)?.kill();
  proxies.set(name, machine.daemon("haproxy", "sh -ec '. /etc/default/haproxy; exec haproxy $EXTRAOPTS'"));
  const check = `curl -sS --cacert /etc/meridian/ca.crt https://${NAME}/livez 2>&1 || cat haproxy.log`;
  await expect.poll(async () => await machine.shell(check), SOON).toBe("ok\n");
  return printed;
}

/** Copies an image with skopeo through the proxy of `region`, and returns its digest. */
async function copyIn(region: string, from: string, to: string): Promise<string> {
  return await typeOn(
    `${region}-proxy`,
    `export SSL_CERT_FILE=$PWD/ca.crt REGISTRY_AUTH_FILE=$HOME/auth.json; rm -rf pulled
    skopeo login -u admin -p ${password} ${NAME} >&2
    skopeo --insecure-policy copy -q --digestfile digest ${from} ${to}; cat digest`,
  );
}

const pullIn = async (region: string) => await copyIn(region, `docker://${IMAGE}`, "dir:pulled");

/** The page's cluster has only us-1 and ap-1 left. This one has more nodes, so it needs more certificates. */
function forRemainingNodes(commands: string, nodes: readonly string[]): string {
  return commands
    .replace(/^meridian cert create-node ap-1.*\n/m, "")
    .replace(/^meridian cert create-node us-1.*\n/m, (line) =>
      nodes.map((node) => line.replace("us-1", node).replace("us.example", `${node}.example`)).join(""),
    );
}

describe("the recommended set-up", OPTIONS, () => {
  beforeAll(async () => {
    const { path, remove } = await temporaryFolder();
    stack.defer(remove);
    shared = join(path, "shared");
    await mkdir(shared);
    await startMachines(path);
    await Promise.all(stores.values().map(startStore));
  }, 300_000);
  afterAll(async () => await stack.disposeAsync());

  test("follows from the guide, and takes a push at one proxy that the other serves", async () => {
    const page = (await readPage("production")).replaceAll("https://s3.", "http://s3.");
    const environment = (codeBlocks(page).find(({ language }) => language === "ini")?.text ?? "")
      .replace("=KEY_ID", `=${S3_CREDENTIALS.accessKeyId}`)
      .replace("=SECRET", `=${S3_CREDENTIALS.secretAccessKey}`);
    for (const region of stores.keys()) await writeFile(join(shared, `${region}.env`), environment);

    for (const { commands, shown } of stepsOf(page)) {
      let printed = "";
      // A step that saves a file names no machine.
      for (const part of commands.split(/^(?=# on )/m)) {
        const token = printed.match(/mjoin1_\S+/g)?.at(-1) ?? "";
        printed += await typeOn(/^# on (\S+)/.exec(part)?.[1] ?? "eu-1", part.replace("TOKEN", token));
      }
      expect(printed).toMatch(patternOf(shown));
    }
    password = (await typeOn("eu-1", "cat /etc/meridian/admin-password")).trim();
    await typeOn("eu-proxy", "head -c 1M /dev/urandom | gzip -1 > layer.tar.gz");
    pushed = await copyIn("eu", "tarball:layer.tar.gz", `docker://${IMAGE}`);

    expect(await pullIn("us")).toBe(pushed);
    for (const [region, store] of stores) {
      expect(new Set((await listLayers(store)).map(({ node }) => node.slice(0, 2)))).toEqual(new Set([region]));
    }
    await expect.poll(async () => await typeOn("eu-1", "meridian status"), SOON).not.toMatch(/^!/m);
  });

  test("can repeat init with the same settings, but refuses others", async () => {
    const init = "meridian init --region eu --host eu-1.example.com --settings";
    const before = await typeOn("eu-1", "cat /etc/meridian/config.yaml");

    const same = await typeOn("eu-1", `${init} eu.yaml --systemd 2>&1`);
    const other = await typeOn("eu-1", `${init} us.yaml --systemd 2>&1 || echo "exit $?"`);

    expect(same).toContain("node eu-1 in region eu is running");
    expect(other).toMatch(/the configuration differs from us\.yaml.*exit 5$/ms);
    expect(await typeOn("eu-1", "cat /etc/meridian/config.yaml")).toBe(before);
  });

  test("accepts the policy that the guide shows for Kubernetes", async () => {
    const values = codeBlocks(await readPage("production")).find(({ text }) => text.startsWith("policy:"));
    const { policy }: { policy: unknown } = parse(values?.text ?? "");
    await writeFile(join(shared, "chart-policy.json"), JSON.stringify(policy));

    const rulesOf = async (tag: string) =>
      await typeOn("eu-1", `meridian policy test prod/app:${tag} chart-policy.json`);

    expect(await rulesOf("v2")).toMatch(/^write concern +2 regions/m);
    expect(await rulesOf("2027.01")).toMatch(/^write concern +2 regions/m);
    expect(await rulesOf("stable")).not.toMatch(/^write concern +2 regions/m);
  });

  test("serves a release through the proxy after a node that stores its layer is killed", async () => {
    await typeOn("eu-1", `meridian wait ${IMAGE} --regions all --level resident`);
    const { node = "" } = (await listLayers(storeOf("eu"))).find(({ size }) => size > 2 ** 20) ?? {};

    await typeOn(node, "systemctl kill --signal KILL meridian");

    expect(await pullIn("eu")).toBe(pushed);
    const answering = `curl -s -o /dev/null -w '%header{meridian-node}' --cacert ca.crt https://${NAME}/v2/`;
    expect(await typeOn("eu-proxy", answering)).toMatch(/^eu-/);
    await typeOn(node, "systemctl restart meridian");
  });

  test("keeps its images through the guide for a stolen machine", async () => {
    const remaining = ["us-1", "us-2", "us-3", "eu-2", "eu-3"];
    const places: Readonly<Record<string, readonly string[]>> = {
      "us-1": ["us-1"],
      "each node with that bucket": ["eu-2", "eu-3"],
      "every node": remaining,
      "each proxy": ["eu-proxy", "us-proxy"],
      "two nodes": ["us-1", "eu-2"],
    };
    await typeOn("eu-1", "systemctl kill --signal KILL meridian");

    for (const { text } of codeBlocks(await readPage("stolen-machine"))) {
      for (const name of places[/^# on (.*)/.exec(text)?.[1] ?? ""] ?? expect.unreachable(text)) {
        const commands = forRemainingNodes(text, remaining)
          .replace("node=us-1", `node=${name}`)
          .replace("644 eu.cfg", `644 ${name.slice(0, 2)}.cfg`)
          .replace("meridian login -u admin", `echo ${password} | $& --password-stdin`)
          .replace("meridian user passwd admin", `echo ${NEW_PASSWORD} | $& --password-stdin`);
        await typeOn(name, commands);
      }
      if (text.includes("user passwd admin")) password = NEW_PASSWORD;
    }

    expect([await pullIn("eu"), await pullIn("us")]).toEqual([pushed, pushed]);
    const holders = (await listLayers(storeOf("eu"))).map(({ node }) => node);
    expect(holders).not.toEqual([]);
    expect(holders).not.toContain("eu-1");
    expect((await typeOn("us-1", "meridian members")).match(/^(?!eu-1).* ca-key /gm)).toHaveLength(2);
  });
});
