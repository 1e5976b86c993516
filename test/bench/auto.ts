/**
 * Compares `lazy`, `auto` and `eager` on a synthetic month, with production nodes in simulated time. Nights are skipped.
 *
 * Five regions have one node each. CI pushes in eu, and `minRegions` is 1, so that only the mode moves layers. Each of six
 * services runs in another pair of the other four regions. An image has a config, a base layer that changes weekly, and a
 * layer of its own of a quarter that size. The month has 22 working days, and begins with an empty registry. On each day a
 * service gets two builds. `WORKLOADS` says which of them both regions pull.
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

type Workload = {
  readonly name: string;
  /** Whether the day's last build is pulled. */
  readonly isDeployed: (service: number, day: number) => boolean;
  /** Whether it first gets a release tag. */
  readonly isRetagged?: boolean;
  /** Whether a bot in both regions reads the manifest and the config of every build. */
  readonly hasBot?: boolean;
};
type Month = { readonly remotePercent: number; readonly bytes: number };

const RELEASES: Workload = {
  name: "releases",
  isDeployed: (service, day) => day % (1 + (service % 3)) === 0,
  isRetagged: true,
};
const ONE_IN_TEN: Workload = { name: "one build in ten", isDeployed: (service, day) => (service + day) % 5 === 0 };
const WORKLOADS: readonly Workload[] = [RELEASES, ONE_IN_TEN, { ...ONE_IN_TEN, name: "polling bot", hasBot: true }];

export async function judgeAuto(): Promise<readonly Judgement[]> {
  const judgements: Judgement[] = [];
  for (const workload of WORKLOADS) {
    const lazy = await playMonth(workload, "lazy");
    const auto = await playMonth(workload, "auto");
    const eager = await playMonth(workload, "eager");
    const title = `auto, ${workload.name}`;
    if (workload === RELEASES) {
      judgements.push(
        atMost(`${title}: first pulls that wait for another region, %`, auto.remotePercent, 10),
        atMost(`${title}: bytes between regions, % of eager's`, (100 * auto.bytes) / eager.bytes, 50),
      );
    } else {
      judgements.push(atMost(`${title}: bytes between regions, % of lazy's`, (100 * auto.bytes) / lazy.bytes, 120));
    }
  }
  return judgements;
}

async function playMonth(workload: Workload, mode: "lazy" | "auto" | "eager"): Promise<Month> {
  const cluster = await SimCluster.start(["eu-1", ...PULLERS]);
  await cluster.apply({ replication: [{ match: "**", regions: { "*": mode }, minRegions: 1 }] });
  const pulls: boolean[] = [];
  for (let day = 0; day < WORKING_DAYS; day += 1) {
    pulls.push(...(await playDay(cluster, workload, day)));
    for (const { clock } of cluster.members) clock.elapse((day % 5 === 4 ? 3 : 1) * DAY_MS);
    await cluster.world.runFor(5 * STEP_MS);
  }
  const regions = cluster.members.map(({ region }) => region);
  const bytes = regions
    .flatMap((from) => regions.map((to) => (from === to ? 0 : cluster.wanBytes(from, to))))
    .reduce((sum, one) => sum + one);
  const local = pulls.filter((isLocal) => isLocal).length;
  process.stdout.write(
    `${workload.name}, ${mode}: ${local} of ${pulls.length} first pulls local, ${bytes} bytes between regions\n`,
  );
  return { remotePercent: 100 * (1 - local / pulls.length), bytes };
}

/** Returns for each first pull whether the region already had every layer. */
async function playDay(cluster: SimCluster, workload: Workload, day: number): Promise<readonly boolean[]> {
  const eu = cluster.at("eu-1");
  const services = PAIRS.map((nodes, at) => ({
    repo: parseRepositoryName(`service-${at}`),
    members: nodes.map((name) => cluster.at(name)),
  }));
  const blobsOf = (repo: string, build: number): readonly Buffer[] => [
    Buffer.from(`config ${repo} ${day} ${build}`),
    Buffer.alloc(4 * LAYER_BYTES, `${repo} week ${Math.floor(day / 5)} `),
    Buffer.alloc(LAYER_BYTES, `${repo} ${day} ${build} `),
  ];
  for (const build of [1, 2]) {
    for (const { repo } of services) {
      const blobs = blobsOf(repo, build);
      for (const blob of blobs) await eu.upload(repo, blob);
      await tag(eu, repo, commitTagOf(blobs), manifestOf(blobs));
    }
    await cluster.world.runFor(STEP_MS);
    for (const { repo, members } of workload.hasBot === true ? services : []) {
      const blobs = blobsOf(repo, build);
      for (const member of members) await read(member, repo, commitTagOf(blobs), blobs.slice(0, 1));
    }
  }

  const deployed = services.filter((_, at) => workload.isDeployed(at, day));
  const release = workload.isRetagged === true ? `v1.${day}.0` : undefined;
  if (release !== undefined) {
    for (const { repo } of deployed) await tag(eu, repo, release, manifestOf(blobsOf(repo, 2)));
  }
  await cluster.world.runFor(STEP_MS);
  const pulls: boolean[] = [];
  for (const { repo, members } of deployed) {
    const blobs = blobsOf(repo, 2);
    for (const member of members) {
      pulls.push(blobs.every((blob) => cluster.holders(blob).includes(member.name)));
      await read(member, repo, release ?? commitTagOf(blobs), blobs);
    }
  }
  return pulls;
}

function commitTagOf(blobs: readonly Buffer[]): string {
  return `sha-${digestOf(manifestOf(blobs)).slice(-7)}`;
}

async function read(member: Member, repo: RepositoryName, name: string, blobs: readonly Buffer[]): Promise<void> {
  await member.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference(name)));
  for (const blob of blobs) await member.pull(repo, blob);
}

async function tag(member: Member, repo: RepositoryName, name: string, bytes: Buffer): Promise<void> {
  await member.run(async ({ pushManifest }) => await pushManifest.run(pushRequest(repo, name, bytes), SIGNAL));
}
