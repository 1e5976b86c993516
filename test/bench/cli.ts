/**
 * The command line beside crane, from the start of the process to its end. All tools use the same two nodes, each with
 * images of its own, so that none finds a layer there.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { run } from "../support/deploy/programs.ts";
import { eventually } from "../support/eventually.ts";
import { writeLayoutOf } from "../support/fixtures/oci-layout.ts";
import { OWN, OWN_VERSIONS, type ServerPool, withServerPool } from "./harness/contestants.ts";
import { atLeast, atMost, type Judgement, medianOf, spreadOf, textOf } from "./harness/results.ts";
import { positive } from "./harness/variables.ts";
import { uniqueBlob } from "./pushes.ts";

const ROUNDS = positive("ROUNDS", 5);
const CRANE = "crane";
const TOOLS = [...OWN_VERSIONS, CRANE];
const JOBS = ["push", "pull", "copy", "digest"] as const;
/** The time allowed for the start of Node, which crane does not need. */
const START_MS = 100;
const RATIO_MIN = 0.9;
const SHAPES = [
  { name: "1x16K", layers: 1, layerBytes: 16 * 1024, rounds: ROUNDS },
  { name: "40x256K", layers: 40, layerBytes: 256 * 1024, rounds: ROUNDS },
  { name: "3x128M", layers: 3, layerBytes: 128 * 2 ** 20, rounds: Math.ceil(ROUNDS / 2) },
] as const;

type Shape = (typeof SHAPES)[number];
type Job = (typeof JOBS)[number];
type Registries = { readonly source: string; readonly target: string };
type Timing = { readonly tool: string; readonly job: Job; readonly ms: number };

export async function judgeCli(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const registries = { source: await startRegistry(pool, "source"), target: await startRegistry(pool, "target") };
    // Fills the compile caches, and warms the nodes.
    for (const tool of TOOLS) await timeJobs(pool, tool, SHAPES[1], registries);
    const judgements: Judgement[] = [];
    for (const shape of SHAPES) {
      const timings: Timing[] = [];
      for (let round = 0; round < shape.rounds; round += 1) {
        for (const tool of round % 2 === 0 ? TOOLS : TOOLS.toReversed()) {
          timings.push(...(await timeJobs(pool, tool, shape, registries)));
        }
      }
      judgements.push(...JOBS.map((job) => judge(shape, job, timings)));
    }
    return judgements;
  });
}

function judge(shape: Shape, job: Job, timings: readonly Timing[]): Judgement {
  const name = `cli ${shape.name} ${job}`;
  const msOf = (tool: string): number[] =>
    timings.filter((timing) => timing.tool === tool && timing.job === job).map(({ ms }) => ms);
  console.log(`${name}, ms: ${TOOLS.map((tool) => `${tool} ${textOf(spreadOf(msOf(tool)))}`).join(", ")}`);
  if (job === "digest") return atMost(`${name}: ms`, medianOf(msOf(OWN)), START_MS);
  const ratios = msOf(OWN).map((ms, round) => (msOf(CRANE)[round] ?? 0) / Math.max(1, ms - START_MS));
  return atLeast(`${name}: speed after ${START_MS} ms / crane`, spreadOf(ratios), RATIO_MIN);
}

async function startRegistry(pool: ServerPool, name: string): Promise<string> {
  const { address, ops } = await pool.startNode(name);
  await eventually(async () => (await fetch(`http://${ops}/healthz/region`)).ok);
  return `${address.host}:${address.port}`;
}

/** Takes a new image through every job. */
async function timeJobs(pool: ServerPool, tool: string, shape: Shape, registries: Registries): Promise<Timing[]> {
  const folder = join(pool.folder, "images");
  const [pushed, pulled] = [join(folder, "pushed"), join(folder, "pulled")];
  const layers = Array.from({ length: shape.layers }, () => uniqueBlob(shape.layerBytes));
  const image = `${tool}:${(await writeLayoutOf(pushed, layers)).manifestDigest.slice(-12)}`;
  const [source, target] = [`${registries.source}/${image}`, `${registries.target}/${image}`];
  const isCrane = tool === CRANE;
  const program = isCrane ? CRANE : await pool.programOf(tool);
  const words = {
    push: isCrane ? [pushed, source] : ["-q", `oci:${pushed}`, source],
    pull: isCrane ? ["--format=oci", source, pulled] : ["-q", source, `oci:${pulled}`],
    copy: isCrane ? [source, target] : ["-q", source, target],
    digest: [source],
  };
  // Neither the user's logins nor a node of theirs may take part.
  const env = { DOCKER_CONFIG: join(pool.folder, "docker"), XDG_CONFIG_HOME: join(pool.folder, "config") };
  const timings: Timing[] = [];
  for (const job of JOBS) {
    // A job must not wait for the writes of the one before it.
    await run("sync", ["-f", pool.folder]);
    const startedMs = performance.now();
    await run(program, [job, ...words[job]], { env });
    timings.push({ tool, job, ms: performance.now() - startedMs });
  }
  await rm(folder, { recursive: true });
  return timings;
}
