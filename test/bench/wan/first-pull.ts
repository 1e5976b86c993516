/** A client beside the near node pulls an image that only the far node has: there, straight, and through a cache. */
import { type LinkShape, settledBytes } from "../../support/wan/wan-link.ts";
import { DOCKER_REGISTRY } from "../harness/contestants.ts";
import { atLeast, medianAtMost, spreadOf, type WanResult } from "../harness/results.ts";
import { pullWithCurl } from "./curl-pull.ts";
import { bytesOf, type Image, pushLikeDocker, uniqueImage } from "./images.ts";
import { BYTES_PER_BYTE_MAX, describeLink, longLink, MIB, scaled } from "./link.ts";
import { figuresOf, inRounds } from "./rounds.ts";
import { expectLocal, inTwoRegions, type TwoRegions } from "./two-regions.ts";

type Pull = {
  readonly cell: string;
  readonly layers: number;
  readonly layerMiB: number;
  /** How many blobs the client fetches at a time; by default all. */
  readonly connections?: number;
  readonly shape: LinkShape;
  /** How many times as fast as the straight pull the first one should be. */
  readonly aim: number;
};

export const PULLS = [
  { cell: "wan-pull-layers", layers: 6, layerMiB: 16, shape: longLink(200, 0), aim: 1.2 },
  { cell: "wan-pull-large", layers: 1, layerMiB: 192, shape: longLink(200, 0), aim: 2.3 },
  { cell: "wan-pull-low-loss", layers: 6, layerMiB: 16, shape: longLink(150, 0.01), aim: 1.5 },
  { cell: "wan-pull-high-loss", layers: 6, layerMiB: 6, shape: longLink(150, 0.1), aim: 2 },
] as const;

/** The chart leaves these out. */
export const SMALL_PULLS: readonly Pull[] = [
  { cell: "wan-small-layers", layers: 40, layerMiB: 0.25, shape: longLink(150, 0.1), aim: 1.2 },
  { cell: "wan-dozen-layers", layers: 12, layerMiB: 1, connections: 6, shape: longLink(200, 0.3), aim: 1.2 },
];

/** Names of the figures that the chart shows. */
export const WAYS = {
  first: "first pull at the near node, s",
  second: "second pull at the near node, s",
  straight: "straight from the far node, s",
  cache: "first pull at docker-registry's cache, s",
} as const;

export async function measureFirstPull({ cell, layers, layerMiB, connections, shape, aim }: Pull): Promise<WanResult> {
  const layerBytes = layerMiB < 1 ? layerMiB * MIB : scaled(layerMiB * MIB);
  const sizes = Array.from({ length: layers }, () => layerBytes);
  return await inTwoRegions({ far: "ap", shape }, async (regions) => {
    const { link, cluster, source } = regions;
    const far = await link.expose(link.source, source.port);
    await warmUp(regions);
    // The order is fixed: during the other two pulls the node replaces its idle connections, which begin in slow start.
    const rounds = await inRounds(async (round) => {
      const image = await pushLazily(regions, sizes);
      const pull = async (registry: string): Promise<number> =>
        await pullWithCurl(link.target, registry, image, connections);
      const straightMs = await pull(far);
      const cacheMs = await pullThroughCache(regions, `cache-${round}`, far, pull);
      const first = await pullAtNearNode(regions, image, connections);
      const secondMs = await pull(cluster.node("ap").registry);
      return { ...first, secondMs, straightMs, cacheMs };
    });

    const toStraight = spreadOf(rounds.map(({ straightMs, firstMs }) => straightMs / firstMs));
    const carried = rounds.map(({ bytesPerByte }) => bytesPerByte);
    return {
      cell,
      about: `${layers} × ${layerBytes / MIB} MiB, ${describeLink(link)}`,
      rounds: rounds.length,
      figures: figuresOf(rounds, {
        [WAYS.first]: ({ firstMs }) => firstMs / 1000,
        [WAYS.second]: ({ secondMs }) => secondMs / 1000,
        [WAYS.straight]: ({ straightMs }) => straightMs / 1000,
        [WAYS.cache]: ({ cacheMs }) => cacheMs / 1000,
      }),
      against: [
        { name: "straight pull", ratio: toStraight },
        { name: DOCKER_REGISTRY, ratio: spreadOf(rounds.map(({ cacheMs, firstMs }) => cacheMs / firstMs)) },
      ],
      judgements: [
        atLeast(`${cell} to the straight pull`, toStraight, aim),
        medianAtMost(`${cell}, bytes on the link per byte`, carried, BYTES_PER_BYTE_MAX),
      ],
    };
  });
}

/** Starts the nodes' threads, and uses the connection that they keep: under loss, a new one is faster than a used one. */
export async function warmUp(regions: TwoRegions): Promise<void> {
  await pullAtNearNode(regions, await pushLazily(regions, [4 * MIB]));
}

export async function pushLazily({ source, watch }: TwoRegions, layerSizes: readonly number[]): Promise<Image> {
  const image = uniqueImage("lazy/app", layerSizes);
  await pushLikeDocker(source, image);
  await watch.untilKnown([image]);
  return image;
}

export async function pullAtNearNode(
  regions: TwoRegions,
  image: Image,
  connections?: number,
): Promise<{ readonly firstMs: number; readonly bytesPerByte: number }> {
  const { link, target, watch } = regions;
  const before = await settledBytes(link);
  await watch.expectNotStored(image);
  const firstMs = await pullWithCurl(link.target, `${target.host}:${target.port}`, image, connections);
  await watch.untilStored([image]);
  await expectLocal(regions, [image]);
  return { firstMs, bytesPerByte: ((await settledBytes(link)) - before) / bytesOf([image]) };
}

/** The cache is stopped afterwards, because it may go on downloading after its client has finished. */
async function pullThroughCache(
  { pool, link }: TwoRegions,
  name: string,
  far: string,
  pull: (registry: string) => Promise<number>,
): Promise<number> {
  const { address, pid } = await pool.startDockerRegistry(name, `http://${far}`, undefined, { site: link.target });
  const tookMs = await pull(`${address.host}:${address.port}`);
  await pool.stop(pid);
  return tookMs;
}
