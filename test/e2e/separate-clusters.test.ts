/** Three releases of the chart, in clusters that reach each other only at port 443. ap is behind NAT. */
import { X509Certificate } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, beforeEach, describe, expect, test, vi } from "vitest";
import type { ClusterJson } from "../../shared/api/cluster.ts";
import {
  certificateOf,
  createSecret,
  expectRenewal,
  PATIENCE,
  replaceSecrets,
} from "../integration/deploy/secret-steps.ts";
import { renderChart } from "../support/deploy/chart.ts";
import type { Files } from "../support/deploy/chart-pods.ts";
import { type Cluster, hostOf, IDLE_SECONDS, startInternet } from "../support/deploy/separate-clusters.ts";
import { sample } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const OPTIONS = {
  ...needs("helm", "mounts", "packetlink", "nginx", "curl", "crane", "skopeo", "tinyproxy"),
  timeout: 600_000,
};
const PLANS = [
  { region: "eu", replicas: 2, isBehindNat: false },
  { region: "us", replicas: 1, isBehindNat: false },
  { region: "ap", replicas: 1, isBehindNat: true },
];
/** The private addresses of the third plan. */
const NAT = { gateway: "10.0.2.1", cluster: "10.0.2.2" };
const NODES = ["ap-0", "eu-0", "eu-1", "us-0"];
const SEEDS = ["eu", "us"].map((region) => `https://${hostOf(region)}`);
const ORDERS = ["eu us ap", "eu ap us", "us eu ap", "us ap eu", "ap eu us", "ap us eu"];
const POLICY = {
  replication: [
    { match: "safe/impatient", regions: { "*": "eager" }, writeConcern: { regions: 3, timeout: "1s" } },
    { match: "safe/**", regions: { "*": "eager" }, writeConcern: { regions: 3 } },
  ],
};

async function createWorld() {
  await using creating = new AsyncDisposableStack();
  const folder = await temporaryFolder();
  creating.defer(folder.remove);
  const { router, clusters, publicCa } = creating.use(await startInternet(folder.path, PLANS));
  const secretFile = (name: string) => join(folder.path, `${name}.yaml`);
  const first = await createSecret(secretFile("first"));
  const secrets: { cluster: Files; ca: Files } = { cluster: first, ca: { "ca.crt": publicCa } };
  const credentials = `admin:${first["password"]}`;
  for (const { machine, host } of clusters) {
    await mkdir(join(machine.folder, "docker"));
    const auths = { [host]: { auth: btoa(credentials) } };
    await writeFile(join(machine.folder, "docker/config.json"), JSON.stringify({ auths }));
  }

  const at = (region: string): Cluster => {
    const cluster = clusters.find((one) => one.region === region);
    if (cluster === undefined) throw new Error(`there is no region ${region}`);
    return cluster;
  };
  /** Runs a client in the region, where `$HOST` is the region's address. */
  const shell = async (region: string, script: string): Promise<string> => {
    const { machine, host } = at(region);
    const trust = { SSL_CERT_FILE: "public.crt", CURL_CA_BUNDLE: "public.crt", MERIDIAN_CA_FILE: "public.crt" };
    return await machine.shell(script, { ...trust, HOST: host, MERIDIAN_SERVER: `https://${host}` });
  };
  const reachedBy = async ({ machine }: Cluster, address: string): Promise<string[]> => {
    const curl = `curl -s -m 20 -u ${credentials} -H 'X-Forwarded-Proto: https'`;
    const { members = [] }: Partial<ClusterJson> = JSON.parse(
      await machine.shell(`${curl} ${address}:5000/api/v1/cluster || echo {}`),
    );
    return members
      .filter(({ status, reachability }) => status === "alive" && reachability === "reachable")
      .flatMap(({ node }) => node ?? [])
      .toSorted();
  };
  /** The layer is too large to travel with the metadata. Returns the checksum of its content. */
  const push = async (region: string, image: string): Promise<string> =>
    await shell(
      region,
      `head -c 3000000 /dev/urandom > content; tar -cf layer.tar content
      crane append -f layer.tar -t $HOST/${image} >&2; sha256sum < content`,
    );
  const pull = async (region: string, image: string): Promise<string> =>
    await shell(
      region,
      `rm -rf pulled; skopeo copy --quiet --insecure-policy --authfile docker/config.json docker://$HOST/${image} dir:pulled
      tar -xzOf "$(ls -S pulled/* | head -n 1)" | sha256sum`,
    );

  return Object.assign(creating.move(), {
    router,
    clusters,
    secrets,
    secretFile,
    at,
    shell,
    push,
    pull,
    install: async (region: string, values: object = {}) => {
      const plan = PLANS.find((one) => one.region === region);
      const rendered = await renderChart(region, {
        replicas: plan?.replicas,
        clusterSecret: "cluster",
        extraCaSecret: "ca",
        ingress: { enabled: true, host: hostOf(region), tlsSecret: "ingress" },
        trustedProxies: ["127.0.0.1"],
        peers: { [plan?.isBehindNat === true ? "dialOut" : "tunnel"]: true, join: SEEDS },
        ...values,
      });
      await at(region).install(rendered, secrets);
    },
    /** Each of `nodes` reaches exactly those. */
    expectLinked: async (nodes = NODES) => {
      for (const cluster of clusters.filter(({ region }) => nodes.includes(`${region}-0`))) {
        await cluster.awaitReady();
        for (const { address } of cluster.pods) {
          await vi.waitFor(async () => expect(await reachedBy(cluster, address)).toEqual(nodes), PATIENCE);
        }
      }
    },
    expectEveryDirection: async (repository: string, regions = ["eu", "us", "ap"]) => {
      for (const source of regions) {
        const pushed = await push(source, `${repository}:${source}`);
        for (const target of regions.filter((region) => region !== source)) {
          expect(await pull(target, `${repository}:${source}`), `from ${source} to ${target}`).toBe(pushed);
        }
      }
    },
  });
}

test.for(sample(ORDERS, 2))("regions that are installed in the order %s form one cluster", OPTIONS, async (order) => {
  await using world = await createWorld();

  for (const region of order.split(" ")) {
    await world.install(region);
    for (const pod of world.at(region).pods) {
      await expect.poll(() => pod.log(), PATIENCE).toContain("the node is ready");
    }
  }

  await world.expectLinked();
  await world.expectEveryDirection("app");
});

test("a region that can reach only a forward proxy is a full member", OPTIONS, async () => {
  await using world = await createWorld();
  const { router } = world;
  await writeFile(
    join(router.folder, "proxy.conf"),
    `Listen ${NAT.gateway}\nPort 3128\nTimeout ${IDLE_SECONDS}\nMaxClients 200\n`,
  );
  router.daemon("proxy", "tinyproxy -d -c proxy.conf");
  await world.shell("ap", "ip route delete default");

  await world.install("ap", { extraEnv: [{ name: "HTTPS_PROXY", value: `http://${NAT.gateway}:3128` }] });
  for (const region of ["eu", "us"]) await world.install(region);

  await world.expectLinked();
  await world.expectEveryDirection("app");
});

describe("three regions with one HTTPS address each, or none", OPTIONS, () => {
  const running = new AsyncDisposableStack();
  let world: Awaited<ReturnType<typeof createWorld>>;

  beforeAll(async () => {
    world = running.use(await createWorld());
    await Promise.all(PLANS.map(async ({ region }) => await world.install(region)));
    await world.expectLinked();
    await world.shell("ap", `echo '${JSON.stringify(POLICY)}' > policy.yaml; meridian policy apply policy.yaml --yes`);
  }, OPTIONS.timeout);
  beforeEach(async () => await world.expectLinked(), OPTIONS.timeout);
  afterAll(async () => await running.disposeAsync());

  test("reach no peer port of each other, and nothing behind the NAT", async () => {
    const connects = async (region: string, address: string): Promise<boolean> =>
      (await world.shell(region, `curl -so /dev/null -m 2 -w '%{num_connects}' ${address} || true`)) === "1";

    expect(await connects("us", `${hostOf("eu")}:443`)).toBe(true);
    expect(await connects("ap", `${NAT.cluster}:443`)).toBe(true);
    expect(await connects("us", `${hostOf("eu")}:7000`)).toBe(false);
    expect(await connects("eu", `${hostOf("us")}:7000`)).toBe(false);
    expect(await connects("eu", `${NAT.cluster}:443`)).toBe(false);
  });

  test("serve the pushes of each other, and report no problem", async () => {
    await world.expectEveryDirection("app");

    for (const { region } of PLANS) {
      await expect.poll(() => world.shell(region, "meridian status"), PATIENCE).not.toMatch(/^!/m);
    }
  });

  test("meet a write concern of three, so that each serves the image when the others are cut off", async () => {
    const pushed = await Array.fromAsync(PLANS, async ({ region }) => await world.push(region, `safe/app:${region}`));

    await world.shell("ap", "ip route replace unreachable default");
    try {
      expect(await Array.fromAsync(PLANS, async ({ region }) => await world.pull("ap", `safe/app:${region}`))).toEqual(
        pushed,
      );
      await expect(world.push("us", "safe/impatient:v1")).rejects.toThrow(/regions/);
    } finally {
      await world.shell("ap", `ip route replace default via ${NAT.gateway}`);
    }
  });

  test("purge an image from every node", async () => {
    await world.push("ap", "safe/leaked:v1");
    const digest = (await world.shell("ap", "crane digest $HOST/safe/leaked:v1")).trim();
    const manifest: { layers: [{ digest: string }] } = JSON.parse(
      await world.shell("ap", "crane manifest $HOST/safe/leaked:v1"),
    );
    const find = `find */data -type f -name '*${manifest.layers[0].digest.slice(-40)}*' | head -n 1 | wc -l`;
    const stored = async () =>
      await Array.fromAsync(PLANS, async ({ region }) => Number(await world.shell(region, find)));
    expect(await stored()).toEqual([1, 1, 1]);

    await world.shell("us", `crane delete $HOST/safe/leaked@${digest}; meridian gc purge safe/leaked@${digest} --yes`);

    expect(await stored()).toEqual([0, 0, 0]);
  });

  test.for([
    ["eu", "ap-0"],
    ["ap", "eu-1"],
  ] as const)("forward a command from %s to %s", async ([region, node]) => {
    const { node: responder }: ClusterJson = JSON.parse(
      await world.shell(region, `meridian status --node ${node} --format json`),
    );

    expect(responder).toBe(node);
  });

  test("keep their links while the ingresses close idle connections", async () => {
    const countProblems = async () => {
      const pods = world.clusters.flatMap((cluster) => cluster.pods);
      const logs = [...world.clusters.map((cluster) => cluster.ingressLog()), ...pods.map((pod) => pod.log())];
      return (await Promise.all(logs)).map((log) => log.match(/timed out|"unreachable"/g)?.length ?? 0);
    };
    const before = await countProblems();

    await sleep(1_500 * IDLE_SECONDS);
    await world.expectEveryDirection("after-a-pause");

    expect(await countProblems()).toEqual(before);
  });

  test("recover from a restart of the ingresses", async () => {
    for (const cluster of world.clusters) await cluster.killIngress();
    await world.expectLinked(["ap-0"]);
    await world.at("ap").startIngress();
    await expect.poll(() => world.shell("ap", "crane catalog $HOST"), PATIENCE).toBeDefined();
    const stranded = await world.push("ap", "stranded:v1");

    for (const region of ["eu", "us"]) await world.at(region).startIngress();

    await world.expectLinked();
    expect(await world.pull("us", "stranded:v1")).toBe(stranded);
    await world.expectEveryDirection("after-a-restart");
  });

  test.for(["eu", "ap"])("take %s back after it has lost its volumes", async (region) => {
    const pushed = await world.push(region, `safe/kept:${region}`);

    await world.at(region).deletePodsAndVolumes();
    await world.install(region);

    await world.at(region).awaitReady();
    expect(await world.shell(region, "crane ls $HOST/safe/kept")).toContain(region);
    await world.expectLinked();
    expect(await world.pull(region, `safe/kept:${region}`)).toBe(pushed);
    await world.expectEveryDirection(`safe/without-${region}`);
  });

  test("renew their certificates, and stay linked when the old ones expire", async () => {
    const renewals = world.clusters.flatMap(({ region, pods }) =>
      pods.map(async (pod, index) => await expectRenewal(pod, `${region}-${index}`, world.secrets.cluster)),
    );
    await sleep(Math.max(...(await Promise.all(renewals)).map(Number)) - Date.now());

    await world.expectLinked();
    await world.expectEveryDirection("renewed");
  });

  test.for(["us", "ap"])("shut %s out after an eviction, until it is admitted", async (region) => {
    const others = ["eu", "us", "ap"].filter((other) => other !== region);

    await world.shell("eu", `meridian members evict ${region}-0`);

    await world.expectLinked(NODES.filter((node) => node !== `${region}-0`));
    await world.expectEveryDirection(`unseen-by-${region}`, others);
    await expect(world.shell(region, `crane digest $HOST/unseen-by-${region}:eu`)).rejects.toThrow(
      /UNKNOWN|UNAVAILABLE/,
    );

    await world.shell("eu", `meridian members admit ${region}-0`);

    await world.expectLinked();
    await world.expectEveryDirection(`with-${region}`);
  });

  test("move to a new Secret", async () => {
    const pods = world.clusters.flatMap((cluster) => cluster.pods);
    let from = "first";

    for (const step of ["trust", "switch", "drop"]) {
      world.secrets.cluster = await createSecret(world.secretFile(step), [
        "--from",
        world.secretFile(from),
        "--step",
        step,
      ]);
      from = step;
      await Promise.all(pods.map(async (pod) => await replaceSecrets(pod, world.secrets)));
      await world.expectLinked();
      await world.expectEveryDirection(step);
    }

    const { subject } = new X509Certificate(world.secrets.cluster["ca.crt"] ?? "");
    for (const pod of pods) expect((await certificateOf(pod)).issuer).toBe(subject);
  });
});
