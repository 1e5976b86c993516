/** Turns the rounds of `rollout.ts` into figures, and judges our nodes by them. */
import type { RolloutOutcome } from "../support/rollout/hosts.ts";
import {
  atLeast,
  atMost,
  figure,
  type Judgement,
  medianAtMost,
  medianOf,
  spreadOf,
  type WanResult,
} from "./harness/results.ts";

export type RolloutSample = RolloutOutcome & {
  readonly cpuSeconds: number;
  readonly mainThreadSeconds: number;
  readonly peakMiB: number;
};

/** The rounds of one server. Only our nodes have a role. */
type Series = { readonly name: string; readonly role?: string; readonly samples: readonly RolloutSample[] };

const GIB = 1024 ** 3;
const MAIN_THREAD_PERCENT_MAX = 20;
const PEAK_MIB_MAX = 500;
const MANIFEST_MS_MAX = 1_000;

const FIGURES = {
  "failed hosts": ({ failedHosts }) => failedHosts,
  "median host s": ({ pullSeconds }) => medianOf(pullSeconds),
  "last host done after s": ({ seconds }) => seconds,
  "CPU s/GiB": ({ cpuSeconds, layerBytes }) => cpuSeconds / (layerBytes / GIB),
  "main thread %": ({ mainThreadSeconds, cpuSeconds }) => (100 * mainThreadSeconds) / cpuSeconds,
  "peak MiB": ({ peakMiB }) => peakMiB,
  "median manifest ms": ({ probeSeconds }) => 1000 * medianOf(probeSeconds),
  "worst manifest ms": ({ probeSeconds }) => 1000 * Math.max(...probeSeconds),
} satisfies Record<string, (sample: RolloutSample) => number>;

export function lineOfRollout(sample: RolloutSample): string {
  const figures = Object.entries(FIGURES).map(([name, read]) => `${name} ${figure(read(sample))}`);
  return `${figures.join(", ")}, failed requests ${JSON.stringify(sample.failedRequests)}`;
}

/** Each of our nodes is compared with the peers, and with its variants in the same role. */
export function resultsOfRollouts(all: readonly Series[], about: string): readonly WanResult[] {
  const peers = all.filter(({ role }) => role === undefined);
  return all.map((series) => {
    const { name, role, samples } = series;
    const result = { cell: `rollout ${name}`, about, rounds: samples.length, figures: figuresOf(samples) };
    if (role === undefined) return { ...result, against: [], judgements: [] };
    const variants = all.filter((other) => other !== series && other.role === role);
    const against = [...peers, ...variants].map((other) => compare(series, other));
    return { ...result, against, judgements: judge(series, peers) };
  });
}

function figuresOf(samples: readonly RolloutSample[]): WanResult["figures"] {
  const causes = new Set(samples.flatMap(({ failedRequests }) => Object.keys(failedRequests)));
  return [
    ...Object.entries(FIGURES).map(([name, read]) => ({ name, value: spreadOf(samples.map((one) => read(one))) })),
    ...[...causes].map((cause) => ({
      name: `failed ${cause}`,
      value: spreadOf(samples.map(({ failedRequests }) => failedRequests[cause] ?? 0)),
    })),
  ];
}

function compare(own: Series, other: Series): WanResult["against"][number] {
  const ratios = own.samples.map(({ seconds }, round) => (other.samples[round]?.seconds ?? Number.NaN) / seconds);
  return { name: failuresOf(other) > 0 ? `${other.name} (with failures)` : other.name, ratio: spreadOf(ratios) };
}

function judge(own: Series, peers: readonly Series[]): readonly Judgement[] {
  const cell = `rollout ${own.name}`;
  const valuesOf = (name: keyof typeof FIGURES): number[] => own.samples.map((sample) => FIGURES[name](sample));
  const failures = failuresOf(own);
  const speeds = peers.map((peer) => {
    const { name, ratio } = compare(own, peer);
    const speed = atLeast(`${cell} to ${name}`, ratio, 1);
    return { ...speed, pass: speed.pass && failures === 0 };
  });
  return [
    atMost(`${cell} failed requests in all rounds`, failures, 0),
    ...speeds,
    medianAtMost(`${cell} main thread %`, valuesOf("main thread %"), MAIN_THREAD_PERCENT_MAX),
    atMost(`${cell} peak MiB`, Math.max(...valuesOf("peak MiB")), PEAK_MIB_MAX),
    atMost(`${cell} worst manifest ms`, Math.max(...valuesOf("worst manifest ms")), MANIFEST_MS_MAX),
  ];
}

function failuresOf({ samples }: Series): number {
  return samples.flatMap(({ failedRequests }) => Object.values(failedRequests)).reduce((sum, count) => sum + count, 0);
}
