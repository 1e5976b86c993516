/**
 * Applies the simulator's checkers to real processes, over some cycles of cuts and heals. `make sim SCENARIO=lab
 * COUNT=100` runs 100 cycles.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { RegionClient } from "../support/clients/region-client.ts";
import { holdLabDrill, untilEqual } from "../support/lab-drill.ts";
import { effort } from "../support/runner/effort.ts";

const CYCLES = Number(process.env["LAB_CYCLES"] ?? effort(4, 12));
const SEED = Number(process.env["LAB_SEED"] ?? 1);
/** Number of times that healing is measured; the 99th percentile must stay within `HEAL_MS_MAX`. */
const ROUNDS = Math.max(effort(1, 3), Math.ceil(CYCLES / 4));
const DIVERGENT_TAGS = 1_000;
const PUSHES_AT_ONCE = 16;
const CYCLE_MS_MAX = 40_000;
/** Only `make sim` runs this file alone. Beside other tests, a round says nothing about speed and only has to converge. */
const HEAL_MS_MAX = "LAB_CYCLES" in process.env ? 5_000 : CYCLE_MS_MAX;

async function labThatKeeps(): Promise<Lab> {
  const dataDirectory = await mkdtemp(join(tmpdir(), "meridian-drill-"));
  const lab = await startLab({ latencies: "wan", dataDirectory });
  onTestFinished(async () => {
    await lab.stop();
    await rm(dataDirectory, { recursive: true, force: true });
  });
  return lab;
}

function percentile(sorted: readonly number[], share: number): number {
  return Math.round(sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? 0);
}

test(
  `real processes that are partitioned and healed ${CYCLES} times, and killed, keep every promise that a client can observe`,
  async () => {
    const lab = await labThatKeeps();

    const { findings, cycles, kills, answered, ops, agreedMs } = await holdLabDrill(lab, CYCLES, SEED);

    console.log(`lab_cycles ${cycles} ${CYCLES} ${cycles === CYCLES}`);
    console.log(
      `lab_violations ${findings.all.length} 0 ${findings.all.length === 0} (${kills} kills, ${answered} answers, ${ops} ops)`,
    );
    console.log(`lab_heal_to_equal_ms_p99 ${percentile(agreedMs, 0.99)} - -`);
    expect(findings.all).toEqual([]);
    expect(cycles).toBe(CYCLES);
    expect(kills).toBeGreaterThan(0);
    expect(Math.min(ops, answered)).toBeGreaterThan(CYCLES);
  },
  60_000 + CYCLES * CYCLE_MS_MAX,
);

test(
  `${DIVERGENT_TAGS} tags that were moved on both sides of a partition converge soon after it heals`,
  async () => {
    const lab = await labThatKeeps();
    const [eu, us] = [new RegionClient(lab.node("eu")), new RegionClient(lab.node("us"))];
    const layers = [Buffer.from("a layer")];
    const tookMs: number[] = [];
    for (let round = 0; round < ROUNDS; round += 1) {
      await lab.cut("eu", "us");
      await lab.cut("eu", "ap");
      const tags = Array.from({ length: DIVERGENT_TAGS }, (_, index) => `t${index}`);
      await Promise.all([
        moveAll(eu, tags, [...layers, Buffer.from(`eu ${round}`)]),
        moveAll(us, tags, [...layers, Buffer.from(`us ${round}`)]),
      ]);
      await lab.heal();
      tookMs.push((await untilEqual(lab, CYCLE_MS_MAX)) ?? Number.POSITIVE_INFINITY);
    }

    tookMs.sort((left, right) => left - right);
    const p99 = percentile(tookMs, 0.99);
    console.log(`heal_to_equal_1000_tags_ms_p99 ${p99} ${HEAL_MS_MAX} ${p99 <= HEAL_MS_MAX} (${ROUNDS} rounds)`);
    expect(p99).toBeLessThanOrEqual(HEAL_MS_MAX);
  },
  60_000 + ROUNDS * 2 * CYCLE_MS_MAX,
);

/** Pushes one image under all of `tags`, with `PUSHES_AT_ONCE` requests at a time. */
async function moveAll(region: RegionClient, tags: readonly string[], layers: readonly Buffer[]): Promise<void> {
  const chunk = Math.ceil(tags.length / PUSHES_AT_ONCE);
  const chunks = Array.from({ length: PUSHES_AT_ONCE }, (_, index) => tags.slice(index * chunk, (index + 1) * chunk));
  await Promise.all(chunks.map(async (some) => await region.pushImage("shop/many", some, layers)));
}
