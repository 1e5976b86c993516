/** The real fronts before real nodes, on a machine where the name of eu-1 does not resolve at first. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { nginxMainFile } from "../../support/deploy/nginx.ts";
import { PrivateMachine } from "../../support/deploy/private-machine.ts";
import { eventually } from "../../support/eventually.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const NODES = { eu: "127.0.1.1", us: "192.0.2.2" };
const DNS = "127.0.0.53";

describe("a node whose name does not resolve", needs("mounts", "curl", "haproxy", "nginx", "gdnsd"), () => {
  const cleanup = new AsyncDisposableStack();
  let machine: PrivateMachine;
  const write = async (file: string, text: string) => await writeFile(join(machine.folder, file), text);
  const answering = async (address: string): Promise<string> =>
    await machine.shell(`curl -s -m 5 -o /dev/null -w '%header{meridian-node}' http://${address}/v2/ || true`);
  const generate = async (words: string, file: string): Promise<string> =>
    await machine.shell(`meridian config front ${words} --region eu --server ${NODES.eu}:5000 2>&1 > ${file}`);

  async function startNode(region: keyof typeof NODES): Promise<void> {
    const host = NODES[region];
    const config = {
      node: `${region}-1`,
      region,
      data: region,
      insecure: true,
      listen: { registry: `${host}:5000`, peer: `${host}:7000`, ops: `${host}:9000` },
      advertise: { registry: `http://${region}.nodes.test:5000`, shared: "http://registry.test:5000" },
      join: [`${NODES.eu}:7000`],
    };
    await write(`${region}.yaml`, JSON.stringify(config));
    machine.daemon(region, `meridian serve --config ${region}.yaml`);
    await eventually(async () => (await machine.shell(`curl -s ${host}:9000/healthz/serving || true`)) === "ok\n");
  }

  async function startGdnsd(name: string, config: string, zone: string, records: string): Promise<void> {
    await mkdir(join(machine.folder, name, "zones"), { recursive: true });
    const folder = join(machine.folder, name);
    await write(`${name}/config`, config.replace("options => {", `$& run_dir => ${folder}, state_dir => ${folder},`));
    await write(`${name}/zones/${zone}`, `@ SOA ns.test. a.test. 1 7200 1800 259200 1\n@ NS ns.test.\n${records}\n`);
    machine.daemon(name, `gdnsd -c ${folder} start`);
  }

  beforeAll(async () => {
    const { path, remove } = await temporaryFolder();
    cleanup.defer(remove);
    machine = cleanup.use(await PrivateMachine.start(path));
    // The command takes a loopback address in /etc/hosts for a mistake.
    await machine.shell(`ip address add ${NODES.us}/32 dev lo`);
    await write("hosts", `${NODES.us} us.nodes.test\n`);
    await write("resolv.conf", `nameserver ${DNS}\n`);
    await machine.shell("mount --bind hosts /etc/hosts; mount --bind resolv.conf /etc/resolv.conf");
    await startNode("eu");
    await generate("haproxy --listen 127.0.0.9:5000", "before-us.cfg");
    await startNode("us");
  });
  afterAll(async () => await cleanup.disposeAsync());

  test.for(["nginx", "nginx --addresses"])("is left out by %s, which starts", async (words) => {
    const listen = words === "nginx" ? "127.0.0.11:5000" : "127.0.0.12:5000";
    const said = await generate(`${words} --listen ${listen}`, `${listen}.conf`);
    await write(`${listen}.main`, nginxMainFile(`include ${listen}.conf;`));
    const nginx = `nginx -e stderr -p ${machine.folder} -c ${listen}.main`;

    // With addresses it needs no name at all.
    machine.daemon(
      listen,
      words === "nginx" ? nginx : `unshare -m sh -ec 'mount --bind /dev/null /etc/hosts; exec ${nginx}'`,
    );

    expect(said).toContain("eu.nodes.test of eu-1 does not resolve here, so it is left out");
    await expect.poll(async () => await answering(listen)).toBe("us-1");
  });

  test("is left out for gdnsd, which answers with the others", async () => {
    const said = await generate("gdnsd --listen 127.0.0.54:53", "gdnsd.conf");
    await startGdnsd("front", await machine.shell("cat gdnsd.conf"), "registry.test", "@ 5/5 DYNA geoip!meridian");

    expect(said).toContain("eu.nodes.test of eu-1 does not resolve here, so it is left out");
    const ask = `dns.setServers(["127.0.0.54"]); dns.resolve4("registry.test", (_, found) => console.log(found?.join()))`;
    await expect.poll(async () => await machine.shell(`${process.execPath} -e '${ask}'`)).toBe(`${NODES.us}\n`);
  });

  test("does not keep HAProxy from starting, and is used once it resolves", async () => {
    await generate("haproxy --listen 127.0.0.10:5000", "haproxy.cfg");
    machine.daemon("haproxy", "haproxy -f haproxy.cfg");
    await expect.poll(async () => await answering("127.0.0.10:5000")).toBe("us-1");

    await startGdnsd("dns", `options => { listen => ${DNS} }`, "nodes.test", `eu 5 A ${NODES.eu}`);

    await expect.poll(async () => await answering("127.0.0.10:5000")).toBe("eu-1");
    // Only /etc/hosts knows us-1, so HAProxy would give it up if it asked DNS.
    expect(await machine.shell("grep 'server us-1' haproxy.cfg")).not.toContain("resolvers");
  });

  test("`status` names the members that each running front lacks, also at a node that it does not talk to", async () => {
    machine.daemon("before-us", "haproxy -f before-us.cfg");
    const alerts = async (): Promise<readonly string[]> => {
      await answering("127.0.0.11:5000");
      const said = await machine.shell(`meridian status --server http://${NODES.us}:5000`);
      return (said.match(/the \w+ file in use for eu lacks [\w-]+/g) ?? []).toSorted();
    };

    await expect
      .poll(alerts)
      .toEqual([
        "the gdnsd file in use for eu lacks eu-1",
        "the haproxy file in use for eu lacks us-1",
        "the nginx file in use for eu lacks eu-1",
      ]);
  });
});
