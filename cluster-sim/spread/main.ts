/**
 * Entry point of `make sim SCENARIO=spread`: measures how soon all nodes know an op, and at what cost, and compares
 * each figure with its target. `NODES=n,n` chooses the sizes of the clusters. Exits with 1 when a figure misses its
 * target.
 */
import process from "node:process";
import { measureSpread, type Spread, type SpreadFigures } from "./spread.ts";

const SIZES = (process.env["NODES"] ?? "30,100,300").split(",").map(Number);
/** Pushes in each weather and run. One percent of all foul ones is more than one, so the p99 is not the maximum. */
const PUSHES = { fair: 10, faulty: 40 } as const;
/** Each seed kills other nodes. */
const SEEDS = [2, 3, 4];
/** More nodes than this take minutes to meet: they do so once, and all pushes are made after that. */
const CROWD = 100;

const missed: string[] = [];

function tell(name: string, value: number, most: number): void {
  const pass = value <= most;
  if (!pass) missed.push(name);
  console.log(`${name} ${Number(value.toFixed(2))} at most ${Number(most.toFixed(2))} ${pass ? "pass" : "FAIL"}`);
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

function p99(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[Math.ceil(values.length * 0.99) - 1] ?? Number.NaN;
}

for (const nodes of SIZES) {
  const isCrowd = nodes >= CROWD;
  const seeds = isCrowd ? SEEDS.slice(0, 1) : SEEDS;
  const faulty = isCrowd ? PUSHES.faulty * SEEDS.length : PUSHES.faulty;
  const runs: SpreadFigures[] = [];
  for (const seed of seeds) runs.push(await measureSpread({ seed, nodes, fair: PUSHES.fair, faulty }));

  const knownMs = (of: (figures: SpreadFigures) => Spread): readonly number[] => runs.flatMap((run) => of(run).knownMs);
  const farthestMs = Math.max(...runs.map((run) => run.farthestMs));
  tell(`all-of-${nodes}-serve-after-ms`, mean(runs.map((run) => run.coldStart.servingMs)), 5_000);
  tell(`known-at-all-of-${nodes}-mean-ms`, mean(knownMs((run) => run.fair)), 1.15 * farthestMs);
  tell(`copies-per-node-of-${nodes}`, mean(runs.map((run) => run.fair.copies)), 1.4);
  tell(`idle-bytes-per-second-of-${nodes}`, mean(runs.map((run) => run.idleBytesPerSecond)), 400);
  tell(`known-at-all-of-${nodes}-foul-p99-ms`, p99(knownMs((run) => run.faulty)), 800);
  tell(`copies-per-node-of-${nodes}-foul`, mean(runs.map((run) => run.faulty.copies)), 1.4);
}
process.exitCode = missed.length > 0 ? 1 : 0;
