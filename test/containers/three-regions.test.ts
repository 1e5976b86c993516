/**
 * Regions as containers of the image, which is built once: on a network for each pair of nodes, from the Compose
 * file, and as the Helm chart describes them.
 *
 * Containers are stopped one at a time: Docker 20.10 can deadlock when several leave a network at once.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";

import { GenericContainer, type StartedTestContainer, Wait } from "testcontainers";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { isMeshedWithin, untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import { digestAfter, meridian } from "../support/clients/cli-workspace.ts";
import { RegionClient } from "../support/clients/region-client.ts";
import { renderChart, SECURE_VALUES } from "../support/deploy/chart.ts";
import { HOSTNAME_ANNOTATION, startPods, writeSecrets } from "../support/deploy/chart-containers.ts";
import { expectConsoleAt } from "../support/deploy/console-check.ts";
import { buildImage, IMAGE, NODE_IMAGE } from "../support/deploy/image.ts";
import { docker, run } from "../support/deploy/programs.ts";
import { eventually } from "../support/eventually.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const PAYLOAD = "meridian-payload:test";
const REGIONS = ["eu", "us", "ap"] as const;
type RegionName = (typeof REGIONS)[number];

/** Networks and volumes are named after this process, so that two runs on one daemon do not meet. */
const RUN = `meridian-test-${process.pid}`;
const CONVERGES_WITHIN_MS = 20_000;
const STARTS_WITHIN_MS = 180_000;

function pairs(): readonly (readonly [RegionName, RegionName])[] {
  return [
    ["eu", "us"],
    ["us", "ap"],
    ["eu", "ap"],
  ];
}

function networkOf(one: RegionName, other: RegionName): string {
  return `${RUN}-${[one, other].toSorted().join("-")}`;
}

/** Each peer is dialled by the name it has on the network that the two share. */
function peersOf(region: RegionName): string {
  return REGIONS.filter((other) => other !== region)
    .map((other) => `${other}:7000`)
    .join(",");
}

class Regions {
  readonly #containers = new Map<RegionName, StartedTestContainer>();

  async start(): Promise<void> {
    for (const [one, other] of pairs()) await docker("network", "create", networkOf(one, other));
    await Promise.all(
      REGIONS.map(async (region) => {
        const container = await new GenericContainer(IMAGE)
          .withName(`${RUN}-${region}`)
          .withEnvironment({
            MERIDIAN_NODE: `${region}-1`,
            MERIDIAN_REGION: region,
            MERIDIAN_INSECURE: "true",
            MERIDIAN_JOIN: peersOf(region),
            MERIDIAN_ADVERTISE_REGISTRY: `http://${region}:5000`,
            MERIDIAN_ADVERTISE_PEER: `${region}:7000`,
          })
          .withExposedPorts(5000, 9000)
          .withWaitStrategy(Wait.forHttp("/readyz", 9000))
          .start();
        this.#containers.set(region, container);
      }),
    );
    for (const [one, other] of pairs()) {
      await this.#join(one, other);
      await this.#join(other, one);
    }
  }

  async stop(): Promise<void> {
    for (const container of this.#containers.values()) await container.stop({ removeVolumes: true });
    for (const [one, other] of pairs()) await docker("network", "rm", networkOf(one, other));
  }

  registry(region: RegionName): string {
    return this.addresses(region).registry;
  }

  addresses(region: RegionName): { readonly registry: string; readonly ops: string } {
    const container = this.#containers.get(region);
    if (container === undefined) throw new Error(`${region} has not been started`);
    return {
      registry: `127.0.0.1:${container.getMappedPort(5000)}`,
      ops: `127.0.0.1:${container.getMappedPort(9000)}`,
    };
  }

  /** Waits for the direct links, which layers need and tags do not. */
  async meshed(): Promise<void> {
    const nodes = REGIONS.map((region) => this.addresses(region));
    expect(await isMeshedWithin(nodes, CONVERGES_WITHIN_MS)).toBe(true);
  }

  async #join(region: RegionName, other: RegionName): Promise<void> {
    await docker("network", "connect", "--alias", region, networkOf(region, other), `${RUN}-${region}`);
  }
}

/** The digest that a tag has in one region; `undefined` while it is not known there. */
async function digestOf(registry: string, repo: string, tag: string): Promise<string | undefined> {
  const response = await fetch(`http://${registry}/v2/${repo}/manifests/${tag}`, { method: "HEAD" });
  return response.ok ? (response.headers.get("docker-content-digest") ?? undefined) : undefined;
}

/** An image of three layers, the first of them Node itself, that says `word` when it is run. */
async function buildPayload(word: string): Promise<string> {
  const name = `${PAYLOAD}-${word}`;
  const write = (file: string): string =>
    `RUN ["node", "-e", "fs.writeFileSync('/${file}', crypto.randomBytes(1 << 20))"]`;
  const lines = [`FROM ${NODE_IMAGE}`, write("first"), write("second"), `CMD ["node", "-p", "'${word}'"]`];
  await run("docker", ["build", "--quiet", "--no-cache", "--tag", name, "-"], { input: lines.join("\n") });
  return name;
}

beforeAll(buildImage);

test("the image has root certificates where Trivy looks for them", needs("docker"), async () => {
  const script = "new crypto.X509Certificate(fs.readFileSync('/etc/ssl/certs/ca-certificates.crt')).ca";

  expect(await docker("run", "--rm", "--entrypoint=node", IMAGE, "-p", script)).toBe("true");
});

describe("three regions in containers", needs("docker"), () => {
  const regions = new Regions();

  beforeAll(async () => await regions.start());

  afterAll(async () => {
    await regions.stop();
    const images = await docker("images", "--quiet", "--filter", `reference=127.0.0.1:*/${RUN}/*`);
    for (const image of new Set(images.split("\n").filter((id) => id !== ""))) await docker("rmi", "--force", image);
  });

  /** Pushes `payload` to one region as `repo`:`tag`. */
  async function push(region: RegionName, payload: string, repo: string, tag: string): Promise<void> {
    const name = `${regions.registry(region)}/${repo}:${tag}`;
    await docker("tag", payload, name);
    await docker("push", "--quiet", name);
    await docker("rmi", name);
  }

  test("an image that docker pushes in one region runs from another, under the same digest", async () => {
    const repo = `${RUN}/hello`;
    const payload = await buildPayload("hello");
    await push("eu", payload, repo, "1");
    // Docker pulls no layer that it has.
    await docker("rmi", payload);
    const pushed = await digestOf(regions.registry("eu"), repo, "1");
    expect(pushed).toMatch(/^sha256:/);
    await eventually(async () => (await digestOf(regions.registry("ap"), repo, "1")) === pushed, CONVERGES_WITHIN_MS);

    await regions.meshed();
    const name = `${regions.registry("ap")}/${repo}:1`;
    await docker("pull", "--quiet", name);

    const ap = new RegionClient(regions.addresses("ap"));
    expect(await ap.metric("meridian_wan_bytes_total", { kind: "blob" })).toBeGreaterThan(2 * 1024 * 1024);
    expect(await docker("run", "--rm", name)).toBe("hello");
    expect(await docker("image", "inspect", "--format", "{{index .RepoDigests 0}}", name)).toContain(pushed);
  });
});

describe("the Compose file", needs("docker", "compose"), () => {
  async function compose(line: string): Promise<string> {
    const env = { IMAGE, EU_PORT: "0", US_PORT: "0", AP_PORT: "0", COMPOSE_PROJECT_NAME: `${RUN}-compose` };
    return (await run("docker-compose", ["--file=deploy/compose.yaml", ...line.split(" ")], { env })).stdout.trim();
  }

  test("runs three regions that replicate a docker push and serve the console", async () => {
    await using cleanUp = new AsyncDisposableStack();
    cleanUp.defer(async () => {
      await compose("down --volumes --timeout=0");
    });
    for (const region of REGIONS) {
      cleanUp.defer(async () => {
        await compose(`stop --timeout=0 ${region}`);
      });
    }
    await compose("up --wait --no-build --pull=never");
    const [eu = "", ...others] = await Promise.all(REGIONS.map(async (region) => await compose(`port ${region} 5000`)));

    await run("docker", ["build", "--tag", `${eu}/app:v1`, "--file=-", "proto"], { input: "FROM scratch\nCOPY . /" });
    const id = await docker("images", "--quiet", `${eu}/app:v1`);
    await docker("push", `${eu}/app:v1`);
    await docker("rmi", `${eu}/app:v1`);
    await meridian(`wait ${eu}/app:v1 --regions eu,us,ap`);

    for (const registry of others) {
      await docker("pull", `${registry}/app:v1`);
      expect(await docker("images", "--quiet", `${registry}/app:v1`)).toBe(id);
      await docker("rmi", `${registry}/app:v1`);
    }
    await expectConsoleAt(eu);
  });

  test("mounts only files that exist into Prometheus and Grafana", async () => {
    const mounted = (await compose("--profile=monitoring config")).match(/(?<=source: )\/.*/g) ?? [];

    expect(mounted).toHaveLength(5);
    expect(mounted.filter((file) => !existsSync(file))).toEqual([]);
  });
});

describe("the Helm chart", needs("docker", "helm"), () => {
  test("renders two releases whose nodes form one cluster, with TLS and accounts from Secrets", async () => {
    await using cleanUp = new AsyncDisposableStack();
    const { path: folder, remove } = await temporaryFolder();
    cleanUp.defer(remove);
    const network = await docker("network", "create", `${RUN}-chart`);
    cleanUp.defer(async () => {
      await docker("network", "rm", network);
    });
    const password = "a password for the test";
    await writeSecrets(folder, ["eu-0", "eu-1", "us-0"], password);
    const service = { annotations: { [HOSTNAME_ANNOTATION]: "{host}" } };
    const install = async (region: string, replicas: number, seeds: readonly string[]) => {
      const peers = { ...SECURE_VALUES.peers, hosts: "{node}.registry.test", service, join: seeds };
      const rendered = await renderChart(region, { ...SECURE_VALUES, replicas, peers });
      return await Array.fromAsync(startPods(rendered, { image: IMAGE, network, folder, cleanUp }));
    };

    const pods = [...(await install("eu", 2, [])), ...(await install("us", 1, ["eu-0.registry.test:7000"]))];

    expect(await isMeshedWithin(pods, STARTS_WITHIN_MS)).toBe(true);
    await untilCaughtUp(pods, CONVERGES_WITHIN_MS);
    for (const url of pods.flatMap(({ probes }) => probes)) {
      await expect.poll(async () => (await fetch(url)).status).toBe(200);
    }
    const [, eu, us] = pods.map(({ registry }) => registry);
    const environment = { MERIDIAN_CA_FILE: join(folder, "ca.crt"), DOCKER_CONFIG: folder };
    await expect(meridian(`push sample:hello ${eu}/app:v1`, { environment })).rejects.toThrow("login");
    for (const host of [eu, us]) {
      await meridian(`login ${host} -u admin --password-stdin`, { environment, input: password });
    }
    const pushed = await digestAfter(`push sample:hello ${eu}/app:v1`, { environment });
    await meridian(`wait ${eu}/app:v1 --regions us`, { environment });
    expect(await digestAfter(`pull ${us}/app:v1 oci:${folder}/pulled`, { environment })).toBe(pushed);
  });
});
