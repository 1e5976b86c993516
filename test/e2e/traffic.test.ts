/** `meridian traffic` after known pulls by real clients, compared with the bytes that the lab's links carried. */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import type { TrafficJson } from "../../shared/api/traffic.ts";
import { type } from "../support/clients/cli-session.ts";
import { podmanIn, startContainerd } from "../support/clients/container-runtimes.ts";
import { eventually, WAIT_MS_MAX } from "../support/eventually.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { needs } from "../support/runner/requirements.ts";
import { Signer } from "../support/security/signer.ts";

const run = promisify(execFile);
const LAYER_MIB = 16;
const POLICY = {
  replication: [{ match: "**", minRegions: 1, regions: { ap: "eager" } }],
  security: [{ match: "unsigned/*", signedBy: [new Signer().publicKey] }],
};

const CLIENTS = {
  docker: async (image: string) => {
    await run("docker", ["pull", image]);
    await run("docker", ["rmi", image]);
  },
  containerd: async (image: string) => {
    await using containerd = await startContainerd(await newDirectory());
    await containerd.ctr("images", "pull", "--snapshotter=native", "--plain-http", image);
  },
  podman: async (image: string) => await (await podmanIn(await newDirectory()))("pull", "--tls-verify=false", image),
  skopeo: async (image: string) => {
    const target = `dir:${await newDirectory()}`;
    await run("skopeo", ["--insecure-policy", "copy", "--src-tls-verify=false", `docker://${image}`, target]);
  },
};

let lab: Lab;
const at = (node: string): string => lab.node(node).registry;

async function newDirectory(): Promise<string> {
  return await mkdtemp(join(lab.dataDirectory, "c"));
}

async function meridian(...words: readonly string[]): Promise<string> {
  const { exitCode, out, err } = await type(words);
  expect(exitCode, err).toBe(0);
  return out;
}

async function traffic(repo: string): Promise<TrafficJson> {
  const report: TrafficJson = JSON.parse(await meridian("traffic", repo, "--server", at("eu"), "--format", "json"));
  return report;
}

function inLayers(bytes: number): number {
  return Number((bytes / (LAYER_MIB * 2 ** 20)).toFixed(1));
}

describe("real clients in three regions", needs("docker", "containerd", "podman", "skopeo", "mounts"), () => {
  beforeAll(async () => {
    lab = await startLab({ regions: ["eu", "us", "ap"], latencies: "none" });
    await isMeshedWithin(lab.nodes, WAIT_MS_MAX);
    await applyPolicy(at("eu"), JSON.stringify(POLICY));
  });
  afterAll(async () => await lab.stop());

  test("count once per pull, and the bytes agree with the links, also after a restart", async () => {
    const before = { us: lab.bytesInto("us"), ap: lab.bytesInto("ap") };
    // One image for each region, because Docker may still have the manifest of an image that was just removed.
    for (const tag of ["eu", "us", "ap"]) {
      await meridian("push", `sample:${randomUUID()}:${LAYER_MIB}MiB`, `${at("eu")}/app:${tag}`);
      await meridian("wait", `${at("eu")}/app:${tag}`, "--regions", "ap");
    }
    const digest = (await meridian("digest", `${at("eu")}/app:ap`)).trim();

    let pulls = 0;
    for (const [name, pull] of Object.entries(CLIENTS)) {
      for (const image of [`${at("us")}/app:us`, `${at("ap")}/app@${digest}`, `${at("eu")}/app:eu`]) {
        await pull(image);
        pulls += 1;
        expect((await traffic("app")).total.pulls, `${name} ${image}`).toBe(pulls);
      }
    }

    const report = await traffic("app");
    const [ap, , us] = report.rows;
    expect(
      report.rows.map((row) => [row.region, row.pulls, inLayers(row.servedBytes), inLayers(row.localBytes)]),
    ).toEqual([
      ["ap", 4, 4, 4],
      ["eu", 4, 4, 4],
      ["us", 4, 4, 3],
    ]);
    // To one digit means within 5 %.
    expect((ap?.inAdvanceBytes ?? 0) / (lab.bytesInto("ap") - before.ap)).toBeCloseTo(1, 1);
    expect((us?.onDemandBytes ?? 0) / (lab.bytesInto("us") - before.us)).toBeCloseTo(1, 1);
    expect([ap?.onDemandBytes, us?.inAdvanceBytes]).toEqual([0, 0]);

    await Promise.all(lab.nodes.map(async (node) => await node.stop()));
    await Promise.all(lab.nodes.map(async (node) => await node.restart()));
    await isMeshedWithin(lab.nodes, WAIT_MS_MAX);
    await eventually(async () => (await traffic("app")).unanswered.length === 0);
    expect((await traffic("app")).rows).toEqual(report.rows);
  }, 300_000);

  test.each(Object.entries(CLIENTS))("a refused pull by %s counts once", async (name, pull) => {
    const repo = `unsigned/${name}`;
    await meridian("push", `sample:${randomUUID()}:1KiB`, `${at("eu")}/${repo}:v1`);

    await expect(pull(`${at("eu")}/${repo}:v1`)).rejects.toThrow(/403|security policy/);

    expect((await traffic(repo)).total).toMatchObject({ pulls: 0, refusedPulls: 1 });
  });
});
