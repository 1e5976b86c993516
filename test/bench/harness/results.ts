/**
 * Decides what the samples prove. Machines differ, and other programs disturb, so rates are not judged by themselves.
 * Instead, each round gives a ratio between two servers that ran under the same conditions. The median ratio counts,
 * and is shown with the smallest and the largest. The results also show how far our node differs from itself; no
 * smaller difference is claimed.
 */
import type { Cell } from "../cells.ts";
import { DOCKER_REGISTRY, isRival, OWN } from "./contestants.ts";
import type { Sample } from "./measure.ts";

/** Samples by contestant, in the order of the rounds. */
export type Samples = ReadonlyMap<string, readonly Sample[]>;

export type Spread = { readonly median: number; readonly min: number; readonly max: number };

export type Against = {
  readonly name: string;
  /** Our rate divided by that of the other. */
  readonly ratio: Spread;
  /** Our processor time divided by that of the other. */
  readonly cpuRatio: Spread;
};

export type Entry = {
  readonly name: string;
  readonly rate: number;
  readonly unit: Sample["unit"];
  readonly cpu: number;
  readonly cpuUnit: Sample["cpuUnit"];
  readonly loaderCores?: number;
  readonly p50Ms?: number;
  readonly p99Ms?: number;
  readonly firstByteMs?: number;
};

export type Judgement = {
  readonly name: string;
  readonly value: string;
  readonly target: string;
  readonly pass: boolean;
};

export type CellResult = {
  readonly cell: string;
  readonly entries: readonly Entry[];
  readonly against: readonly Against[];
  readonly judgements: readonly Judgement[];
};

/** The result of a replication cell or a rollout, which has times instead of rates. */
export type WanResult = {
  readonly cell: string;
  /** What was measured and compared. */
  readonly about: string;
  readonly rounds: number;
  /** Rows of a cell that measures several things. The first names the columns. */
  readonly table?: readonly (readonly string[])[];
  readonly figures: readonly { readonly name: string; readonly value: Spread }[];
  readonly against: readonly Pick<Against, "name" | "ratio">[];
  readonly judgements: readonly Judgement[];
};

const P99_MS_MAX = 10;
const FIRST_BYTE_MS_MAX = 5;

export function resultOf(cell: Cell, samples: Samples): CellResult {
  const own = samples.get(OWN) ?? [];
  const against = [...samples]
    .filter(([name]) => name !== OWN)
    .map(([name, theirs]) => ({
      name,
      ratio: spreadOf(own.map(({ rate }, round) => rate / (theirs[round]?.rate ?? Number.NaN))),
      cpuRatio: spreadOf(own.map(({ cpu }, round) => cpu / (theirs[round]?.cpu ?? Number.NaN))),
    }));
  const entries = [...samples].map(([name, ofOne]) => entryOf(name, ofOne));
  return { cell: cell.name, entries, against, judgements: judge(cell, entries, against) };
}

function entryOf(name: string, samples: readonly Sample[]): Entry {
  const [first] = samples;
  if (first === undefined) throw new Error(`${name} has no samples`);
  const middle = (read: (sample: Sample) => number | undefined): number =>
    medianOf(samples.map((sample) => read(sample) ?? Number.NaN));
  const told = (key: "loaderCores" | "p50Ms" | "p99Ms" | "firstByteMs"): Partial<Entry> => {
    const value = middle((sample) => sample[key]);
    return Number.isNaN(value) ? {} : { [key]: value };
  };
  return {
    name,
    rate: middle(({ rate }) => rate),
    unit: first.unit,
    cpu: middle(({ cpu }) => cpu),
    cpuUnit: first.cpuUnit,
    ...told("loaderCores"),
    ...told("p50Ms"),
    ...told("p99Ms"),
    ...told("firstByteMs"),
  };
}

function judge(cell: Cell, entries: readonly Entry[], against: readonly Against[]): readonly Judgement[] {
  const { ratio, dockerRatio, givenRatio, cpuRatio } = cell.target;
  const others = against.filter(isRival);
  const own = entries.find(({ name }) => name === OWN);
  const judgements: Judgement[] = [];
  const best = others.toSorted((left, right) => left.ratio.median - right.ratio.median)[0];
  if (ratio !== undefined && best !== undefined) {
    judgements.push(atLeast(`${cell.name} to ${best.name}`, best.ratio, ratio));
  }
  const docker = others.find(({ name }) => name === DOCKER_REGISTRY);
  if (dockerRatio !== undefined && docker !== undefined) {
    judgements.push(atLeast(`${cell.name} to ${docker.name}`, docker.ratio, dockerRatio));
  }
  if (givenRatio !== undefined) {
    const given = others.filter(({ name }) => name !== DOCKER_REGISTRY);
    judgements.push(...given.map((peer) => atLeast(`${cell.name} to ${peer.name}`, peer.ratio, givenRatio)));
  }
  const cheapest = others.toSorted((left, right) => right.cpuRatio.median - left.cpuRatio.median)[0];
  if (cpuRatio !== undefined && cheapest !== undefined) {
    judgements.push(atMost(`${cell.name} processor time to ${cheapest.name}`, cheapest.cpuRatio.median, cpuRatio));
  }
  if (cell.kind === "mixed" && own?.p99Ms !== undefined) {
    judgements.push(atMost(`${cell.name} p99 ms`, own.p99Ms, P99_MS_MAX));
  }
  if (cell.kind === "cold-pull" && own?.firstByteMs !== undefined) {
    judgements.push(atMost(`${cell.name} first byte ms`, own.firstByteMs, FIRST_BYTE_MS_MAX));
  }
  return judgements;
}

export function atLeast(name: string, spread: Spread, target: number): Judgement {
  return { name, value: textOf(spread), target: `>= ${target}`, pass: spread.median >= target };
}

export function atMost(name: string, value: number, target: number): Judgement {
  return { name, value: figure(value), target: `<= ${target}`, pass: value <= target };
}

export function notBelow(name: string, value: number, target: number): Judgement {
  return { name, value: figure(value), target: `>= ${target}`, pass: value >= target };
}

export function medianAtMost(name: string, values: readonly number[], target: number): Judgement {
  const spread = spreadOf(values);
  return { ...atMost(name, spread.median, target), value: textOf(spread) };
}

export function textOf({ median, min, max }: Spread): string {
  return `${figure(median)} (${figure(min)}..${figure(max)})`;
}

export function figure(value: number): string {
  return value >= 100 ? value.toFixed(0) : value.toPrecision(3);
}

export function spreadOf(values: readonly number[]): Spread {
  const sorted = values.filter((value) => Number.isFinite(value)).toSorted((left, right) => left - right);
  return { median: medianOf(sorted), min: sorted[0] ?? Number.NaN, max: sorted.at(-1) ?? Number.NaN };
}

export function medianOf(values: readonly number[]): number {
  const sorted = values.toSorted((left, right) => left - right);
  const upper = sorted[Math.floor(sorted.length / 2)] ?? Number.NaN;
  const lower = sorted[Math.ceil(sorted.length / 2) - 1] ?? Number.NaN;
  return (lower + upper) / 2;
}

/** Returns lines for people: every contestant of a cell, then the judgements. */
export function linesOf({ cell, entries, against, judgements }: CellResult): readonly string[] {
  const rows = entries.map((entry) => {
    const ratio = against.find(({ name }) => name === entry.name)?.ratio;
    const beside = [
      entry.p50Ms === undefined ? "" : `p50 ${figure(entry.p50Ms)} ms`,
      entry.p99Ms === undefined ? "" : `p99 ${figure(entry.p99Ms)} ms`,
      entry.firstByteMs === undefined ? "" : `first byte ${figure(entry.firstByteMs)} ms`,
      entry.loaderCores === undefined ? "" : `loader ${entry.loaderCores.toFixed(2)} cores`,
    ];
    const words = [
      entry.name.padEnd(22),
      `${figure(entry.rate)} ${entry.unit}`.padEnd(18),
      `${figure(entry.cpu)} ${entry.cpuUnit}`.padEnd(19),
      (ratio === undefined ? "" : `meridian ${textOf(ratio)} times`).padEnd(38),
      beside.filter((text) => text !== "").join(", "),
    ];
    return `  ${words.join("").trimEnd()}`;
  });
  return [cell, ...rows, ...judgements.map(lineOf)];
}

export function linesOfWan({
  cell,
  about,
  rounds,
  table = [],
  figures,
  against,
  judgements,
}: WanResult): readonly string[] {
  const ratios = against.map(({ name, ratio }) => ({ name: `times as fast as ${name}`, value: ratio }));
  return [
    `${cell}: ${about}; rounds: ${rounds}`,
    ...linesOfTable(table),
    ...[...figures, ...ratios].map(({ name, value }) => `  ${name.padEnd(52)}${textOf(value)}`),
    ...judgements.map(lineOf),
  ];
}

function linesOfTable(rows: readonly (readonly string[])[]): readonly string[] {
  const widthOf = (column: number): number => Math.max(...rows.map((row) => row[column]?.length ?? 0));
  return rows.map((row) => `  ${row.map((text, column) => text.padEnd(widthOf(column))).join("  ")}`.trimEnd());
}

/** `name value target pass`, tab-separated. */
export function lineOf({ name, value, target, pass }: Judgement): string {
  return `${name}\t${value}\t${target}\t${pass ? "pass" : "MISSED"}`;
}
