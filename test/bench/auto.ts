/**
 * Compares `lazy`, `auto` and `eager` on a synthetic month, with production nodes in simulated time. Nights are skipped.
 *
 * Five regions have one node each. CI pushes in eu, and `minRegions` is 1, so that only the mode moves layers. Each of six
 * services runs in another pair of the other four regions. On each of 22 working days a service gets two builds, and every
 * first, second or third day the last build is retagged as a release, which both regions then pull. An image has a base
 * layer that changes weekly, and a layer of its own of a quarter that size. The month begins with an empty registry.
 */
import { digestOf } from "../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName, type RepositoryName } from "../../shared/oci/reference.ts";
import { DAY_MS } from "../../shared/units.ts";
import { pushRequest } from "../support/simulated/exporting.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../support/simulated/sim-cluster.ts";
import { atMost, type Judgement } from "./harness/results.ts";

const PULLERS = ["us-1", "ap-1", "sa-1", "af-1"];
const PAIRS = PULLERS.flatMap((first, at) => PULLERS.slice(at + 1).map((second) => [first, second]));
const WORKING_DAYS = 22;
const LAYER_BYTES = 10_000;
/** The time between two builds, and from a release to its first pull. */
const STEP_MS = 2_000;

type Month = { readonly remotePercent: number; readonly bytes: number };

export async function judgeAuto(): Promise<readonly Judgement[]> {
  await playMonth("lazy");
  const [auto, eager] = [await playMonth("auto"), await playMonth("eager")];
  return [
    atMost("auto: first pulls that wait for another region, %", auto.remotePercent, 10),
    atMost("auto: bytes between regions, % of eager's", (100 * auto.bytes) / eager.bytes, 50),
  ];
}

async function playMonth(mode: "lazy" | "auto" | "eager"): Promise<Month> {
  const cluster = await SimCluster.start(["eu-1", ...PULLERS]);
  await cluster.apply({ replication: [{ match: "**", regions: { "*": mode }, minRegions: 1 }] });
  const pulls: boolean[] = [];
  for (let day = 0; day < WORKING_DAYS; day += 1) {
    pulls.push(...(await playDay(cluster, day)));
    for (const { clock } of cluster.members) clock.elapse((day % 5 === 4 ? 3 : 1) * DAY_MS);
    await cluster.world.runFor(5 * STEP_MS);
  }
  const regions = cluster.members.map(({ region }) => region);
  const bytes = regions
    .flatMap((from) => regions.map((to) => (from === to ? 0 : cluster.wanBytes(from, to))))
    .reduce((sum, one) => sum + one);
  const local = pulls.filter((isLocal) => isLocal).length;
  process.stdout.write(`${mode}: ${local} of ${pulls.length} first pulls local, ${bytes} bytes between regions\n`);
  return { remotePercent: 100 * (1 - local / pulls.length), bytes };
}

/** Returns for each first pull whether the region already had every layer. */
async function playDay(cluster: SimCluster, day: number): Promise<readonly boolean[]> {
  const eu = cluster.at("eu-1");
  const services = PAIRS.map((nodes, at) => ({
    repo: parseRepositoryName(`service-${at}`),
    nodes,
    period: 1 + (at % 3),
  }));
  const layersOf = (repo: string, build: number): readonly Buffer[] => [
    Buffer.alloc(4 * LAYER_BYTES, `${repo} week ${Math.floor(day / 5)} `),
    Buffer.alloc(LAYER_BYTES, `${repo} ${day} ${build} `),
  ];
  for (const build of [1, 2]) {
    for (const { repo } of services) {
      const layers = layersOf(repo, build);
      for (const layer of layers) await eu.upload(repo, layer);
      await tag(eu, repo, `sha-${digestOf(manifestOf(layers)).slice(-7)}`, manifestOf(layers));
    }
    await cluster.world.runFor(STEP_MS);
  }

  const released = services.filter(({ period }) => day % period === 0);
  for (const { repo } of released) await tag(eu, repo, `v1.${day}.0`, manifestOf(layersOf(repo, 2)));
  await cluster.world.runFor(STEP_MS);
  const pulls: boolean[] = [];
  for (const { repo, nodes } of released) {
    for (const member of nodes.map((name) => cluster.at(name))) {
      pulls.push(layersOf(repo, 2).every((layer) => cluster.holders(layer).includes(member.name)));
      await member.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference(`v1.${day}.0`)));
      for (const layer of layersOf(repo, 2)) await member.pull(repo, layer);
    }
  }
  return pulls;
}

async function tag(member: Member, repo: RepositoryName, name: string, bytes: Buffer): Promise<void> {
  await member.run(async ({ pushManifest }) => await pushManifest.run(pushRequest(repo, name, bytes), SIGNAL));
}
