/** Collection on real processes, with the shortest periods and next to no pause between cycles. */
import { randomBytes } from "node:crypto";
import { readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type Lab, type LabNode, startLab } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import { Prng } from "../../cluster-sim/prng.ts";
import { type } from "../support/clients/cli-session.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { eventually } from "../support/eventually.ts";
import { effort, SAMPLE } from "../support/runner/effort.ts";
import { manifestOf } from "../support/simulated/sim-cluster.ts";

const PUSHES = effort(100, 2_000);
const FAULTS = effort(2, 12);
const FAULT_MS = effort(1_000, 4_000);
const CLIENTS = 4;
const WITHIN_MS = 90_000;
/** Large enough to be a file. */
const LAYER_BYTES = 20_000;

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ latencies: "none", configuration: { gc: { grace: "1s", trash: "500ms", interval: "50ms" } } });
  await isMeshedWithin(lab.nodes, WITHIN_MS);
});

afterAll(async () => await lab.stop());

async function meridian(...words: readonly string[]): Promise<string> {
  const { exitCode, out, err } = await type([...words, "--server", `http://${lab.node("eu").registry}`]);
  expect(exitCode, out + err).toBe(0);
  return out;
}

/** Counts the files of these layers on all disks. */
async function filesOf(layers: readonly Buffer[]): Promise<number> {
  const listing = lab.nodes.map(
    async ({ name }) => await readdir(join(lab.dataDirectory, name, "blobs"), { recursive: true }),
  );
  const endings = new Set(layers.map((layer) => sha256(layer).slice(-32)));
  return (await Promise.all(listing)).flat().filter((path) => endings.has(path.slice(-32))).length;
}

async function expectPulledEverywhere(repo: string, reference: string, layers: readonly Buffer[]): Promise<void> {
  for (const client of lab.nodes.map((node) => new RegionClient(node))) {
    expect(await client.digestOf(repo, reference)).toBeDefined();
    for (const layer of layers) expect((await client.pullBlob(repo, sha256(layer))).isIntact).toBe(true);
  }
}

test("a retention rule frees the disks of all three regions, and the kept image is pulled whole", async () => {
  const [base, old, latest] = [randomBytes(LAYER_BYTES), randomBytes(LAYER_BYTES), randomBytes(LAYER_BYTES)];
  const eu = new RegionClient(lab.node("eu"));
  for (const [tag, layer] of Object.entries({ old, latest })) {
    // On a busy machine a push may outlast this grace period, and is then refused.
    await vi.waitFor(async () => await eu.pushImage("ci/app", [tag], [base, layer]), WITHIN_MS);
  }
  await expectPulledEverywhere("ci/app", "old", [base, old]);
  // A pull ends before its copy is stored.
  await eventually(async () => (await filesOf([old])) === 3);
  const policy = join(lab.dataDirectory, "policy.yaml");
  await writeFile(policy, 'retention: [{ match: "ci/**", keepLast: 1, untagged: 1s }]');
  await meridian("policy", "apply", policy);

  expect(await meridian("gc", "run")).toContain("deleted by retention: tags 1,");
  await eventually(async () => {
    await meridian("gc", "run");
    return (await filesOf([old])) === 0;
  }, WITHIN_MS);

  await expectPulledEverywhere("ci/app", "latest", [base, latest]);
  expect(await meridian("gc", "why", sha256(base))).toMatch(/needed by:\n {2}ci\/app@sha256:/);
  expect(await meridian("gc", "why", sha256(old))).toContain("not stored\nno manifest names it");
  expect(await meridian("gc", "status")).toMatch(/ap-1 +on .*KiB/);
  expect(await meridian("gc", "plan")).toContain("WOULD REMOVE");
  expect(await meridian("status")).toContain("garbage collection: on");
});

test(`no acknowledged image breaks in ${PUSHES} pushes that reuse deleted layers, amid cuts and kills`, {
  timeout: effort(240_000, 1_800_000),
}, async () => {
  const churn = new Churn();
  const clients = Array.from({ length: CLIENTS }, async () => await churn.run());
  try {
    for (let fault = 0; fault < FAULTS; fault += 1) {
      // Every fault strikes while garbage is being removed.
      const { collected } = churn;
      await eventually(
        async () => churn.collected > collected && churn.acknowledged >= (fault * PUSHES) / FAULTS,
        3 * WITHIN_MS,
      );
      await injectFault(fault % 2 === 0 ? "cut" : "kill");
    }
    await eventually(async () => churn.acknowledged >= PUSHES, 3 * WITHIN_MS);
  } finally {
    churn.isOver = true;
    await Promise.all(clients);
  }
  await meridian("verify");

  for (const layers of churn.kept) await expectPulledEverywhere("churn", sha256(manifestOf(layers)), layers);
  expect(Math.min(churn.kept.length, churn.reused)).toBeGreaterThan(PUSHES / 10);
});

const choices = new Prng(SAMPLE);
/** Apart from the clients' choices, whose number depends on timing. */
const victims = choices.branch("victims");

async function injectFault(kind: "cut" | "kill"): Promise<void> {
  const victim = victims.pick(lab.nodes);
  if (kind === "kill") await victim.kill();
  else for (const other of lab.nodes) if (other !== victim) await lab.cut(victim.name, other.name);
  await delay(FAULT_MS);
  await (kind === "kill" ? victim.restart() : lab.heal());
  await isMeshedWithin(lab.nodes, WITHIN_MS);
}

/** Pushes images of one new and one deleted layer, and deletes most again. Nobody sends a kept image's layers twice. */
class Churn {
  readonly kept: (readonly Buffer[])[] = [];
  acknowledged = 0;
  /** Deleted layers that were still there, and those that no disk had any more. */
  reused = 0;
  collected = 0;
  isOver = false;
  readonly #deleted: Buffer[] = [];

  async run(): Promise<void> {
    while (!this.isOver) {
      // A refusal or a dead node acknowledges nothing.
      await this.#pushOnce(choices.pick(lab.nodes)).catch(async () => await delay(50));
    }
  }

  async #pushOnce(node: LabNode): Promise<void> {
    const fresh = randomBytes(LAYER_BYTES);
    const recent = Math.min(this.#deleted.length, 200);
    const old = this.#deleted.splice(-1 - choices.integer(0, recent), 1);
    const missing: Buffer[] = [fresh];
    for (const layer of old) {
      if (await succeeds(node, `blobs/${sha256(layer)}`, { method: "HEAD" })) this.reused += 1;
      else missing.push(layer);
    }
    if (missing.length > 1 && (await filesOf(old)) === 0) this.collected += 1;
    for (const layer of missing) {
      await succeeds(node, `blobs/uploads/?digest=${sha256(layer)}`, { method: "POST", body: Buffer.from(layer) });
    }

    const layers = [fresh, ...old];
    const path = `manifests/${sha256(manifestOf(layers))}`;
    if (!(await succeeds(node, path, { method: "PUT", body: Buffer.from(manifestOf(layers)) }))) return;
    this.acknowledged += 1;
    if (this.acknowledged % 4 === 0) this.kept.push(layers);
    else if (await succeeds(node, path, { method: "DELETE" })) this.#deleted.push(...layers);
  }
}

async function succeeds({ registry }: LabNode, path: string, request: RequestInit): Promise<boolean> {
  const response = await fetch(`http://${registry}/v2/churn/${path}`, request);
  await response.body?.cancel();
  return response.ok;
}
