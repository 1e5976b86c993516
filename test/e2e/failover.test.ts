/** An operator's day on which eu fails. The tests share one lab and run in order. */
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { startControl } from "../../cluster-sim/lab/control.ts";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { Load } from "../../cluster-sim/lab/load.ts";
import { writeLabState } from "../../cluster-sim/lab/state-file.ts";
import { createLoadClient } from "../../nodes/cli/lab/load-client.ts";
import { POLICIES_API } from "../../shared/api/policies.ts";
import { type Typed, type } from "../support/clients/cli-session.ts";
import { pullWithContainerd, pullWithPodman } from "../support/clients/container-runtimes.ts";
import { needs } from "../support/runner/requirements.ts";

const cleanup = new AsyncDisposableStack();
let lab: Lab;
let environment: Record<string, string>;

beforeAll(async () => {
  lab = await startLab();
  cleanup.defer(async () => await lab.stop());
  const client = createLoadClient();
  const control = await startControl(lab.ports.control, { lab, load: new Load(lab, client), onDown: () => undefined });
  cleanup.defer(control.close);
  environment = { MERIDIAN_LAB_STATE: join(lab.dataDirectory, "lab.json") };
  await writeLabState(environment, { pid: process.pid, control: control.address, nodes: lab.nodes });
  const json = { text: 'replication: [{ match: single, minRegions: 1 }, { match: "**", regions: { "*": eager } }]' };
  await client.management(at("eu")).request(POLICIES_API.apply, { json }, AbortSignal.timeout(30_000));
});

afterAll(async () => await cleanup.disposeAsync());

function at(region: string): string {
  return lab.node(region).registry;
}

/** Runs a command that must succeed. */
async function meridian(line: string): Promise<Typed> {
  const typed = await type(line.split(" "), { environment });
  if (typed.exitCode !== 0) throw new Error(`${line}: ${typed.err}`);
  return typed;
}

async function healthOf(region: string): Promise<unknown> {
  const statusOf = async (path: string): Promise<number> =>
    (await fetch(`http://${lab.node(region).ops}/${path}`)).status;
  return { ready: await statusOf("readyz"), region: await statusOf("healthz/region") };
}

test("a drained node turns away load balancers, also after a restart, and keeps replicating", async () => {
  expect((await meridian("members drain us-1")).out).toBe("us-1 drained\n");
  expect(await healthOf("us")).toEqual({ ready: 200, region: 503 });
  expect((await meridian("status")).out).toContain("us-1 is drained");

  await meridian("lab restart us");
  await meridian("push sample:app app:v1");
  await meridian("wait app:v1 --level resident --timeout 30s");
  expect(await healthOf("us")).toEqual({ ready: 200, region: 503 });

  await meridian("members undrain us-1");
  expect(await healthOf("us")).toEqual({ ready: 200, region: 200 });
});

test("a mirror list is ordered by the distance from the clients' region", async () => {
  const { out } = await meridian("config client k3s --region us --registry registry.test");

  const endpoint = ["us", "eu", "ap"].map((region) => `http://${at(region)}`);
  expect(parse(out)).toEqual({ mirrors: { "registry.test": { endpoint } } });
  expect(await type(["config", "client", "k3s", "--region", "mars"], { environment })).toMatchObject({ exitCode: 3 });
});

describe("after eu is killed", () => {
  const files = new Map<string, string>();

  beforeAll(async () => {
    for (const name of ["containerd", "podman"]) {
      files.set(name, (await meridian(`config client ${name} --region eu`)).out);
    }
    await meridian("push sample:single single:v1");
    await meridian("wait single:v1 --level known --timeout 30s");
    await meridian("lab kill eu");
  });

  test("a command without a server asks a node that is up", async () => {
    expect((await meridian("status")).out).toContain("seen from us-1");
  });

  for (const [name, pull] of [
    ["containerd", pullWithContainerd],
    ["podman", pullWithPodman],
  ] as const) {
    test(`${name} pulls from the next region`, needs("mounts", name), async () => {
      await using folder = await mkdtempDisposable(join(tmpdir(), "meridian-"));

      const listed = await pull({ folder: folder.path, mirrors: files.get(name) ?? "", image: `${at("eu")}/app:v1` });

      expect(listed).toContain((await meridian("digest app:v1")).out.trim());
    });
  }

  test("evicting it names the images that lose their last copy", async () => {
    const { out, err } = await meridian("members evict eu-1 --format json");

    expect(JSON.parse(out)).toMatchObject({ status: "evicted", lastCopies: { count: 1, images: ["single:v1"] } });
    expect(err).toContain("single:v1");
  });

  test("it takes pushes when it restarts in isolation, lists them when it learns of its eviction, and is admitted", async () => {
    await meridian("lab cut eu us ap");
    await meridian("lab restart eu");
    expect(await healthOf("eu")).toEqual({ ready: 200, region: 200 });
    await meridian("push sample:isolated single:isolated");

    await meridian("lab heal");
    await expect.poll(async () => await healthOf("eu")).toEqual({ ready: 200, region: 503 });
    // A peer's call may bring the eviction before eu's own handshakes are answered. Until then, every image is stranded.
    await expect.poll(async () => (await meridian("status")).out).toContain("3 of 3 nodes reachable");
    const { out } = await meridian("status");
    expect(out).toContain("eu-1 refuses pushes: it was evicted");
    // Other alerts may follow, and name other images.
    expect(/! 1 image stranded on eu-1.*\n((?: +.*\n)*)/.exec(out)?.[1]?.trim(), out).toBe("single:isolated");

    await meridian(`members admit eu-1 --server ${at("us")}`);
    await meridian(`wait ${at("us")}/single:isolated --level pullable --timeout 30s`);
    await expect.poll(async () => await healthOf("eu")).toEqual({ ready: 200, region: 200 });
  });

  test("a destroyed node comes back without its layers", async () => {
    await meridian("push sample:doomed single:doomed");
    await meridian("wait single:doomed --level known --timeout 30s");
    await meridian("lab destroy eu");
    await meridian("lab restart eu");

    const copies = async (): Promise<unknown> =>
      JSON.parse((await meridian(`replication ${at("us")}/single:doomed --format json`)).out);
    await meridian(`wait ${at("us")}/app:v1 --level resident --timeout 30s`);
    expect(await copies()).toMatchObject({ copies: { state: "unavailable" } });
  });
});
