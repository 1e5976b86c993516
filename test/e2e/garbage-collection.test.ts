/** Collection on real processes, while clients reuse what it is about to remove. */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { expect, test } from "vitest";
import type { LabNode } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import { Prng } from "../../cluster-sim/prng.ts";
import { sha256 } from "../support/clients/region-client.ts";
import { eventually } from "../support/eventually.ts";
import { effort, SAMPLE } from "../support/runner/effort.ts";
import { manifestOf } from "../support/simulated/sim-cluster.ts";
import { LAYER_BYTES, startCollectingLab, WITHIN_MS } from "./collecting-lab.ts";

const PUSHES = effort(100, 2_000);
const FAULTS = effort(2, 12);
const FAULT_MS = effort(1_000, 4_000);
const CLIENTS = 4;

const { lab, meridian, filesOf, expectPulledEverywhere } = await startCollectingLab();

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
