/**
 * Real clients under one name, with TLS and accounts, behind the generated HAProxy, gdnsd and nginx, while their
 * nearest region fails. All serve the same name at once: each client has its own /etc/hosts and resolver.
 */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { issueNodeCertificate } from "../../nodes/platform/tls/ca.ts";
import { saveCertificate } from "../../nodes/platform/tls/certificate-directory.ts";
import { nginxMainFile } from "../support/deploy/nginx.ts";
import { type Daemon, PrivateMachine } from "../support/deploy/private-machine.ts";
import { eventually } from "../support/eventually.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const HOST = "registry.example.test";
const NAME = `${HOST}:5000`;
const PASSWORD = "a-long-admin-password";
const NODES = { eu: "127.0.1.1", us: "127.0.2.1" };
/** Where each listens. Their connections, like those of the clients, come from 127.0.0.1. */
const FRONTS = { haproxy: "127.0.0.10", nginx: "127.0.0.11", "haproxy-ops": "127.0.0.12", gdnsd: "127.0.0.53" };
const CHECKING = ["haproxy", "haproxy-ops", "gdnsd"] as const;
const ALL = [...CHECKING, "nginx"] as const;
/** nginx tries a node again 30 s after it has failed. */
const RETURN_MS_MAX = 60_000;

type Region = keyof typeof NODES;
type Front = keyof typeof FRONTS;

const cleanup = new AsyncDisposableStack();
const statedMs = new Map<Front, number>();
let machine: PrivateMachine;
let eu: Daemon;
let us: Daemon;
let images = 0;

async function write(name: string, text: string): Promise<void> {
  await writeFile(join(machine.folder, name), text);
}

async function meridian(line: string, region: Region = "us"): Promise<string> {
  const server = `https://${NODES[region]}:5000`;
  return await machine.shell(`meridian ${line}`, { MERIDIAN_CA_FILE: "certs/ca.crt", MERIDIAN_SERVER: server });
}

/** A node that `isCut` listens for peers, and calls them, at a port where the others are not. */
async function startNode(region: Region, { isCut = false, peerFiles = {} } = {}): Promise<Daemon> {
  const [own, other, peerPort] = [NODES[region], NODES[region === "eu" ? "us" : "eu"], isCut ? 7001 : 7000];
  const tls = { certFile: `certs/${region}-1.crt`, keyFile: `certs/${region}-1.key` };
  const config = {
    node: `${region}-1`,
    region,
    data: `${region}/data`,
    listen: { registry: `${own}:5000`, peer: `${own}:${peerPort}`, ops: `${own}:9000` },
    advertise: { shared: `https://${NAME}` },
    join: [`${other}:${peerPort}`],
    tls,
    peers: { tls: { ...tls, ...peerFiles, caFile: "certs/ca.crt" } },
    auth: { adminPasswordFile: "admin-password" },
    trustedProxies: ["127.0.0.1"],
  };
  await write(`${region}.yaml`, JSON.stringify(config));
  const node = machine.daemon(region, `meridian serve --config ${region}.yaml`);
  await eventually(async () => (await statusOf(region, "livez")) === "200");
  return node;
}

/** Restarts both nodes with peer certificates that last `days`. Their certificates for clients stay valid. */
async function restartWithPeerCertificates(days: number): Promise<void> {
  const read = async (name: string) => await readFile(join(machine.folder, "certs", name), "utf8");
  const ca = { cert: await read("ca.crt"), key: await read("ca.key") };
  const start = async (region: Region): Promise<Daemon> => {
    const node = `${region}-1`;
    const certificate = await issueNodeCertificate(ca, { node, hosts: [], days });
    return await startNode(region, {
      peerFiles: await saveCertificate(join(machine.folder, "peers"), node, certificate),
    });
  };
  await Promise.all([eu.kill(), us.kill()]);
  [eu, us] = await Promise.all([start("eu"), start("us")]);
}

async function statusOf(region: Region, path: string): Promise<string> {
  return await machine.shell(`curl -s -m 5 -o /dev/null -w '%{http_code}' ${NODES[region]}:9000/${path} || true`);
}

async function startFront(front: Front, options: string, command: string): Promise<void> {
  const program = front === "haproxy-ops" ? "haproxy" : front;
  const listen = `${FRONTS[front]}:${front === "gdnsd" ? 53 : 5000}`;
  const file: { movesWithinSeconds: number; content: string } = JSON.parse(
    await meridian(`config front ${program} --listen ${listen} ${options} --format json`),
  );
  statedMs.set(front, file.movesWithinSeconds * 1000);
  // Its sockets and state would otherwise be in the machine's own folders.
  const own = file.content.replace("options => {", `options => { run_dir => gdnsd, state_dir => gdnsd,`);
  await write(front === "gdnsd" ? "gdnsd/config" : `${front}.conf`, own);
  await write(`${front}.hosts`, front === "gdnsd" ? "" : `${FRONTS[front]} ${HOST}\n`);
  machine.daemon(front, command);
}

/** Runs a script as a client for which the name leads to `front`. */
async function behind(front: Front, script: string): Promise<string> {
  const mounts = `mount --bind ${front}.hosts /etc/hosts; mount --bind resolv.conf /etc/resolv.conf`;
  const cache = "mount -t tmpfs none /var/lib";
  const environment = { SCRIPT: `${mounts}; ${cache}; ${script}`, SSL_CERT_FILE: join(machine.folder, "certs/ca.crt") };
  return await machine.shell('unshare --mount sh -ec "$SCRIPT"', environment);
}

async function regionBehind(front: Front): Promise<string> {
  // nginx notices a hung node only by a request that waits for it.
  const timeoutSeconds = front === "nginx" ? 30 : 10;
  return await behind(
    front,
    `curl -s -m ${timeoutSeconds} --cacert certs/ca.crt -o /dev/null -w '%header{meridian-region}' https://${NAME}/v2/ || true`,
  );
}

/** Each client pushes a new image and pulls the other's, at the first attempt. skopeo also pulls an earlier one. */
async function pushAndPull(front: Front): Promise<void> {
  images += 1;
  const [id, login] = [`image-${images}`, `admin:${PASSWORD}`];
  const ctr = `ctr --address containerd.sock --namespace ${id} images`;
  const digests = await behind(
    front,
    `head -c 2000000 /dev/urandom > ${id}; tar -czf ${id}.tar.gz ${id}
    skopeo copy -q --dest-creds ${login} --digestfile ${id}.digest tarball:${id}.tar.gz docker://${NAME}/${id}/skopeo:v1
    ${ctr} pull --snapshotter native --user ${login} ${NAME}/${id}/skopeo:v1 >/dev/null
    ${ctr} push --user ${login} ${NAME}/${id}/containerd:v1 ${NAME}/${id}/skopeo:v1 >/dev/null
    skopeo copy -q --src-creds ${login} docker://${NAME}/${id}/containerd:v1 dir:${id}-pulled
    skopeo copy -q --src-creds ${login} docker://${NAME}/earlier:v1 dir:${id}-earlier
    skopeo manifest-digest ${id}-pulled/manifest.json; cat ${id}.digest`,
  );
  const [pulled, pushed] = digests.split("\n");
  expect(pulled).toBe(pushed);
}

/** Waits only as long as each front states, because that time is the promise. */
async function expectMoved(fronts: readonly Front[], { isHung = false } = {}): Promise<void> {
  await Promise.all(
    fronts.map(async (front) => {
      // Without a check port, HAProxy takes longer only for a hung node. nginx notices nothing without a request.
      if (front !== "nginx") await sleep(statedMs.get(front === "haproxy" && !isHung ? "haproxy-ops" : front));
      expect({ front, region: await regionBehind(front) }).toEqual({ front, region: "us" });
    }),
  );
  for (const front of fronts) await pushAndPull(front);
}

async function untilAllLeadTo(region: Region): Promise<void> {
  for (const front of ALL) await eventually(async () => (await regionBehind(front)) === region, RETURN_MS_MAX);
}

describe("one name", needs("mounts", "curl", "containerd", "skopeo", "haproxy", "gdnsd", "nginx"), () => {
  beforeAll(async () => {
    const { path, remove } = await temporaryFolder();
    cleanup.defer(remove);
    machine = cleanup.use(await PrivateMachine.start(path));
    await write("admin-password", PASSWORD);
    await write("resolv.conf", `nameserver ${FRONTS.gdnsd}\n`);
    await machine.shell(`
      mkdir -p eu gdnsd/zones; mount -t tmpfs -o size=400m none eu; chmod 600 admin-password
      mount -t tmpfs none /var/lib
      meridian cert create-ca --dir certs
      meridian cert create-node eu-1 --dir certs --host ${NODES.eu} --host ${HOST}
      meridian cert create-node us-1 --dir certs --host ${NODES.us} --host ${HOST}
      meridian cert create-node front --dir certs --host ${HOST}
      cat certs/front.crt certs/front.key > front.pem`);
    [eu, us] = await Promise.all([startNode("eu"), startNode("us")]);
    for (const region of ["eu", "us"] as const) {
      await eventually(async () => (await statusOf(region, "healthz/region")) === "200");
      await meridian(`login ${NODES[region]}:5000 -u admin --password-stdin < admin-password`);
    }
    await meridian(`push sample:earlier ${NODES.eu}:5000/earlier:v1`);
    await meridian(`wait ${NODES.eu}:5000/earlier:v1 --regions all --level resident`);

    const proxy = `--region eu --cert ${path}/front.pem --registry-ca ${path}/certs/ca.crt`;
    await write("nginx.main", nginxMainFile("include nginx.conf;"));
    await write(`gdnsd/zones/${HOST}`, await meridian("config front gdnsd --zone ns.example.test"));
    await startFront("haproxy", proxy, "haproxy -f haproxy.conf");
    await startFront("haproxy-ops", `${proxy} --check-port 9000`, "haproxy -f haproxy-ops.conf");
    await startFront("nginx", proxy, `nginx -p ${path} -e stderr -c nginx.main`);
    await startFront("gdnsd", "--region us --clients eu=127.0.0.0/24", "gdnsd -c gdnsd start");
    await write(
      "containerd.toml",
      'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n',
    );
    const state = `--root ${path}/containerd --state ${path}/containerd-state`;
    machine.daemon("containerd", `containerd --config containerd.toml --address ${path}/containerd.sock ${state}`);
    await untilAllLeadTo("eu");
  });

  afterEach(async ({ task }) => {
    if (task.result?.state !== "fail") return await untilAllLeadTo("eu");
    for (const name of [...ALL, "eu", "us"]) {
      console.error((await readFile(join(machine.folder, `${name}.log`), "utf8")).slice(-3000));
    }
  });

  afterAll(async () => await cleanup.disposeAsync());

  test.for(ALL)("clients push and pull behind %s, and the probe finds no mistake", async (front) => {
    await pushAndPull(front);

    const probed = await behind(
      front,
      `export MERIDIAN_CA_FILE=certs/ca.crt; meridian login ${NAME} -u admin --password-stdin < admin-password
      meridian probe ${NAME}/probe`,
    );
    expect(probed).toContain("eu-1");
  });

  test("they move when the nearest region is killed", async () => {
    await eu.kill();
    await expectMoved(ALL);
    eu = await startNode("eu");
  });

  test("they move when it hangs", async () => {
    eu.signal("SIGSTOP");
    await expectMoved(ALL, { isHung: true });
    eu.signal("SIGCONT");
  });

  test("they move when its disk fills", async () => {
    await machine.shell("dd if=/dev/zero of=eu/ballast bs=1M count=400 2>/dev/null || true");
    await expect.poll(async () => await statusOf("eu", "healthz/region")).toBe("503");
    await expectMoved(CHECKING);
    await machine.shell("rm eu/ballast");
  });

  test("they stay away while it has an empty disk and cannot catch up", async () => {
    await eu.kill();
    await machine.shell("rm -r eu/data");
    eu = await startNode("eu", { isCut: true });
    await expectMoved(CHECKING);
    await eu.kill();
    eu = await startNode("eu");
  });

  test("a drain fails no request", async () => {
    const moved = new Set<Front>();
    const clients = CHECKING.map(async (front) => {
      while (!moved.has(front)) {
        if ((await regionBehind(front)) === "us") moved.add(front);
        await pushAndPull(front);
      }
    });
    await Promise.all([...clients, meridian("members drain eu-1")]);

    expect([...moved].toSorted()).toEqual(CHECKING.toSorted());
    await meridian("members undrain eu-1");
  });

  test("clients still pull when the peer certificates of all nodes have expired", async () => {
    // Nodes without a valid certificate cannot fetch layers from each other.
    await meridian(`wait ${NODES.us}:5000/earlier:v1 --regions all --level resident`);
    await restartWithPeerCertificates(-0.5);
    for (const region of ["eu", "us"] as const) {
      await eventually(async () => (await statusOf(region, "healthz/serving")) === "200");
      expect([await statusOf(region, "healthz/region"), await statusOf(region, "readyz")]).toEqual(["503", "200"]);
    }
    await untilAllLeadTo("eu");

    for (const front of ALL) {
      const [image, login] = [`${NAME}/earlier:v1`, `admin:${PASSWORD}`];
      const digest = await behind(
        front,
        `ctr --address containerd.sock --namespace expired-${front} content fetch --user ${login} ${image} >/dev/null
        skopeo copy -q --all --src-creds ${login} docker://${image} dir:expired-${front}
        skopeo manifest-digest expired-${front}/manifest.json`,
      );
      expect(digest).toBe(await meridian(`digest ${NODES.eu}:5000/earlier:v1`, "eu"));
    }

    await restartWithPeerCertificates(1);
    for (const region of ["eu", "us"] as const) {
      await eventually(async () => (await statusOf(region, "healthz/region")) === "200");
    }
  });

  test("the nearest region serves when every check is red", async () => {
    await meridian("members drain eu-1");
    for (const front of CHECKING) await expect.poll(async () => await regionBehind(front)).toBe("us");
    await meridian("members drain us-1");
    await untilAllLeadTo("eu");

    await eu.kill();
    await expectMoved(CHECKING);
    eu = await startNode("eu");
  });
});
