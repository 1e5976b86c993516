/** The pull-through cache, in front of a docker-registry. Every miss is of an image that nobody has pulled. */
import { OCI_IMAGE_MANIFEST } from "../../shared/oci/media-types.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { type BenchServer, OWN, type ServerPool, withServerPool } from "./harness/contestants.ts";
import { type Address, type Exchange, expectStatus, requestHead } from "./harness/exchange.ts";
import { growthMiB } from "./harness/processes.ts";
import { atMost, type Judgement, medianAtMost } from "./harness/results.ts";
import { positive } from "./harness/variables.ts";
import { type Blob, pushAll, uniqueConfig, uniqueManifest } from "./pushes.ts";
import { type Image, pushLikeDocker, uniqueImage } from "./wan/images.ts";
import { MIB, openLink } from "./wan/link.ts";
import { timed } from "./wan/rounds.ts";
import { inTwoRegions } from "./wan/two-regions.ts";

const PREFIX = "hub";
const REMOTE = "bench/app";
const CACHED = `${PREFIX}/${REMOTE}`;
const ROUND_TRIP_MS = 40;
const IMAGE_MIB = positive("UPSTREAM_MIB", 100);
const LAYER_SHARES = [0.3, 0.15, 0.5, 0.04, 0.01];
/** dockerd's default for `max-concurrent-downloads`. */
const DOWNLOADS = 3;
const MISS_ROUNDS = Math.min(3, positive("ROUNDS", 3));
const HIT_ROUNDS = 5 * positive("ROUNDS", 5);
const MANIFEST_READS = 1_000;
const MISS_TIMES_MAX = 1.15;
/** As fast, but for the noise. */
const HIT_TIMES_MAX = 1.1;
const GROWTH_MIB_MAX = 64;

export async function judgeUpstreamMiss(): Promise<readonly Judgement[]> {
  return await inTwoRegions({ far: "us", isOnLoopback: true }, async ({ pool, source, target }) => {
    const { address: upstream } = await pool.startDockerRegistry("upstream");
    await using link = await openLink(upstream, ROUND_TRIP_MS);
    // The proxy may go on downloading after its client has finished.
    await using proxyLink = await openLink(upstream, ROUND_TRIP_MS);
    const proxy = await pool.startDockerRegistry("proxy", urlOf(proxyLink));
    const node = await startCache(pool, link);
    await cacheFrom(source, link);

    const rounds = await missRounds(upstream, async (image) => {
      const direct = await pull(link, REMOTE, image);
      const own = {
        "one node": await pull(node.address, CACHED, image),
        "two regions": await pull(source, CACHED, image),
      };
      // The second copy must not run beside the next measurement.
      await pull(target, CACHED, image);
      return { ...own, direct, proxied: await pull(proxy.address, REMOTE, image) };
    });
    await pool.stop(proxy.pid);
    return (["one node", "two regions"] as const).flatMap((name) => {
      const ratios = (other: "direct" | "proxied"): number[] => rounds.map((ms) => ms[name] / ms[other]);
      return [
        medianAtMost(`upstream-miss, ${name} / a direct pull`, ratios("direct"), MISS_TIMES_MAX),
        medianAtMost(`upstream-miss, ${name} / docker-registry's proxy`, ratios("proxied"), 1),
      ];
    });
  });
}

/** The cluster has the image's first layer already, from a push. */
export async function judgeUpstreamSharedBase(): Promise<readonly Judgement[]> {
  return await inTwoRegions({ far: "us", isOnLoopback: true }, async ({ pool, source, target }) => {
    const { address: upstream } = await pool.startDockerRegistry("upstream");
    await using link = await openLink(upstream, ROUND_TRIP_MS);
    const node = await startCache(pool, link);
    await cacheFrom(source, link);

    const rounds = await missRounds(upstream, async (image) => {
      const [config, layers] = [uniqueConfig(), image.layers.slice(0, 1)];
      const pushed = { repository: REMOTE, config, layers, ...uniqueManifest(config, ...layers) };
      for (const address of [node.address, source]) await pushLikeDocker(address, pushed);
      // No second copy must run beside a measurement.
      await pull(target, REMOTE, pushed);
      const ms = {
        direct: await pull(link, REMOTE, image),
        "one node": await pull(node.address, CACHED, image),
        "two regions": await pull(source, CACHED, image),
      };
      await pull(target, CACHED, image);
      return ms;
    });
    return (["one node", "two regions"] as const).map((name) => {
      const ratios = rounds.map((ms) => ms[name] / ms.direct);
      return medianAtMost(`upstream-shared-base, ${name} / a direct pull`, ratios, MISS_TIMES_MAX);
    });
  });
}

/** One region has pulled the image, and the policy copies nothing ahead. The other is as near to the upstream. */
export async function judgeUpstreamSecondRegion(): Promise<readonly Judgement[]> {
  return await inTwoRegions({ far: "us", isOnLoopback: true }, async ({ pool, source, target }) => {
    const { address: upstream } = await pool.startDockerRegistry("upstream");
    await using link = await openLink(upstream, ROUND_TRIP_MS);
    await cacheFrom(source, link, [{ match: "**", minRegions: 1 }]);

    const ratios = await missRounds(upstream, async (image) => {
      await pull(source, CACHED, image);
      return (await pull(target, CACHED, image)) / (await pull(link, REMOTE, image));
    });
    return [medianAtMost("upstream-second-region, its first pull / a direct pull", ratios, MISS_TIMES_MAX)];
  });
}

export async function judgeUpstreamHit(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const upstream = await pool.startDockerRegistry("upstream");
    const { address } = await startCache(pool, upstream.address);
    const [cached, pushed] = [imageOf(IMAGE_MIB), imageOf(IMAGE_MIB)];
    await pushLikeDocker(upstream.address, cached);
    await pushLikeDocker(address, pushed);

    return await Array.fromAsync(Object.entries({ image: pull, manifests: readManifests }), async ([name, read]) => {
      const ratios = await Array.fromAsync({ length: 1 + HIT_ROUNDS }, async (_, round) => {
        const beforeMs = round % 2 === 0 ? await read(address, REMOTE, pushed) : undefined;
        return (await read(address, CACHED, cached)) / (beforeMs ?? (await read(address, REMOTE, pushed)));
      });
      return medianAtMost(`upstream-hit, time for cached / pushed ${name}`, ratios.slice(1), HIT_TIMES_MAX);
    });
  });
}

/** Without a link, so that the upstream is faster than the node. */
export async function judgeUpstreamMemory(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const upstream = await pool.startDockerRegistry("upstream");
    const { address, pid } = await startCache(pool, upstream.address);
    const layerMiB = Math.ceil(10 * IMAGE_MIB);
    const [small, large] = [imageOf(2), uniqueImage(REMOTE, [layerMiB * MIB])];
    await pushLikeDocker(upstream.address, small);
    await pull(address, CACHED, small);
    await pushLikeDocker(upstream.address, large);
    const grownMiB = await growthMiB(pid, async () => await pull(address, CACHED, large));
    return [atMost(`upstream-memory, MiB for a layer of ${layerMiB} MiB`, grownMiB, GROWTH_MIB_MAX)];
  });
}

/** Gives the upstream a new image for each round. A first, smaller one warms up, and does not count. */
async function missRounds<Sample>(upstream: Address, measure: (image: Image) => Promise<Sample>): Promise<Sample[]> {
  const samples = await Array.fromAsync({ length: 1 + MISS_ROUNDS }, async (_, round) => {
    const image = imageOf(round === 0 ? IMAGE_MIB / 5 : IMAGE_MIB);
    await pushLikeDocker(upstream, image);
    return await measure(image);
  });
  return samples.slice(1);
}

async function startCache(pool: ServerPool, upstream: Address): Promise<BenchServer> {
  const node = await pool.startNode(OWN);
  await cacheFrom(node.address, upstream);
  return node;
}

async function cacheFrom(
  { host, port }: Address,
  upstream: Address,
  replication: readonly object[] = [],
): Promise<void> {
  const upstreams = [{ prefix: PREFIX, url: urlOf(upstream) }];
  await applyPolicy(`${host}:${port}`, JSON.stringify({ upstreams, replication }));
}

function urlOf({ host, port }: Address): string {
  return `http://${host}:${port}`;
}

function imageOf(sizeMiB: number): Image {
  return uniqueImage(
    REMOTE,
    LAYER_SHARES.map((share) => Math.ceil(share * sizeMiB * MIB)),
  );
}

/** Pulls as Docker does, and returns the ms that it took. */
async function pull(address: Address, repository: string, { tag, config, layers }: Image): Promise<number> {
  const download =
    ({ digest, size }: Blob) =>
    async (exchange: Exchange) => {
      const answer = await exchange.ask([requestHead("GET", `/v2/${repository}/blobs/${digest}`)]);
      expectStatus(answer, 200);
      if (answer.bodyBytes !== size) throw new Error(`a pull got ${answer.bodyBytes} bytes of ${size}`);
    };
  return await timed(async () => {
    await pushAll(address, 1, [manifestRead("HEAD", repository, tag), manifestRead("GET", repository, tag)]);
    await pushAll(address, DOWNLOADS, [config, ...layers].map(download));
  });
}

async function readManifests(address: Address, repository: string, { tag }: Image): Promise<number> {
  const reads = Array.from({ length: MANIFEST_READS }, () => manifestRead("GET", repository, tag));
  return (await pushAll(address, DOWNLOADS, reads)).elapsedMs;
}

function manifestRead(method: "HEAD" | "GET", repository: string, tag: string): (exchange: Exchange) => Promise<void> {
  const head = requestHead(method, `/v2/${repository}/manifests/${tag}`, { Accept: OCI_IMAGE_MANIFEST });
  return async (exchange) => expectStatus(await exchange.ask([head], method === "HEAD"), 200);
}
