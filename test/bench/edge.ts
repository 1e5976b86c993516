/** An edge and its hub: how soon a release arrives, what idle edges cost the hub, and the requests of a round. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { HttpUpstreams } from "../../nodes/platform/upstreams/http-upstreams.ts";
import type { SyncJson } from "../../shared/api/sync.ts";
import { formatHostPort } from "../../shared/host-port.ts";
import { parseRepositoryName } from "../../shared/oci/reference.ts";
import { eventually } from "../support/eventually.ts";
import { type BenchServer, type ServerPool, withServerPool } from "./harness/contestants.ts";
import { crowd } from "./harness/crowd.ts";
import type { Address } from "./harness/exchange.ts";
import { cpuSeconds, residentMiB } from "./harness/processes.ts";
import { atMost, type Judgement, medianAtMost } from "./harness/results.ts";
import { positive } from "./harness/variables.ts";
import { bytesOf, pushLikeDocker, uniqueImage } from "./wan/images.ts";
import { addressOf, linkMs, MIB, openLink } from "./wan/link.ts";
import { timed } from "./wan/rounds.ts";

const REPOSITORY = "bench/app";
const ROUND_TRIP_MS = 40;
const IMAGE_MIB = positive("EDGE_MIB", 100);
const LAYER_SHARES = [0.3, 0.15, 0.5, 0.04, 0.01];
const GIVE_UP_MS = 300_000;
const IDLE_EDGES = 200;
const IDLE_REPOSITORIES = 20;
const IDLE_MS = 30_000;
/** The default of `follow.every`. */
const EVERY_MS = 15 * 60_000;
const TAGS = positive("TAGS", 10_000);

/** From the answer to the manifest's PUT at the hub until `wait` says that the edge has every layer. */
export async function judgeEdgeRelease(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const hub = await pool.startNode("hub");
    await using link = await openLink(hub.address, ROUND_TRIP_MS);
    const edge = await startEdge(pool, link);
    const beyond = await Array.fromAsync({ length: 1 + Math.min(3, positive("ROUNDS", 3)) }, async () => {
      const image = uniqueImage(
        REPOSITORY,
        LAYER_SHARES.map((share) => Math.ceil(share * IMAGE_MIB * MIB)),
      );
      await pushLikeDocker(hub.address, image);
      const tookMs = await timed(async () => await untilResident(edge, `${REPOSITORY}:${image.tag}`));
      return (tookMs - linkMs(bytesOf([image]))) / 1000;
    });
    return [medianAtMost("edge-release, seconds from push to resident beyond the link's time", beyond.slice(1), 2)];
  });
}

/**
 * One process stands for all edges. Each has its own client, as in a node: it keeps the stream of events open, and lists
 * every repository at the default interval.
 */
export async function judgeIdleEdges(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const hub = await pool.startNode("hub");
    const names = Array.from({ length: IDLE_REPOSITORIES }, (_, index) => parseRepositoryName(`bench/app-${index}`));
    for (const name of names) await pushLikeDocker(hub.address, uniqueImage(name, [1024]));
    const beforeMiB = await residentMiB(hub.pid);

    const url = urlOf(hub.address);
    const stopping = new AbortController();
    const { signal } = stopping;
    const edges = Array.from({ length: IDLE_EDGES }, () => new HttpUpstreams({ environment: {}, authFile: undefined }));
    const listAll = async (edge: HttpUpstreams): Promise<void> => {
      await edge.catalog({ url, project: "" }, signal);
      for (const remote of names) await edge.digests({ url, remote }, signal);
    };
    let ended = 0;
    const streams = edges.map(async (edge) => {
      await Array.fromAsync(edge.changes({ url, project: "" }, 0, signal)).catch(() => undefined);
      ended += 1;
    });
    try {
      for (const edge of edges) await listAll(edge);
      const [startedMs, startedCpu] = [performance.now(), await cpuSeconds(hub.pid)];
      for (const edge of edges.slice(0, Math.ceil((IDLE_EDGES * IDLE_MS) / EVERY_MS))) {
        await Promise.all([listAll(edge), sleep(EVERY_MS / IDLE_EDGES)]);
      }
      const share = ((await cpuSeconds(hub.pid)) - startedCpu) / ((performance.now() - startedMs) / 1000);
      if (ended > 0) throw new Error(`${ended} streams of events have ended`);
      return [
        atMost(`edge-idle, % of a core at the hub of ${IDLE_EDGES} edges`, 100 * share, 5),
        atMost("edge-idle, MiB that they add", (await residentMiB(hub.pid)) - beforeMiB, 100),
      ];
    } finally {
      stopping.abort();
      await Promise.all([...streams, ...edges.map(async (edge) => await edge.close())]);
    }
  });
}

/** Counts the requests on the wire. */
export async function judgeEdgeRound(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const hub = await pool.startNode("hub");
    const image = uniqueImage(REPOSITORY, [1024]);
    await pushLikeDocker(hub.address, image);
    const [layer = image.config] = image.layers;
    await crowd(hub.address, { repository: REPOSITORY, parts: [image.config, layer] }, TAGS);
    let requests = 0;
    const counter = createServer((near) => {
      const far = connect(hub.address);
      near.on("data", (bytes) => (requests += bytes.toString("latin1").match(/ HTTP\/1\.1\r\n/g)?.length ?? 0));
      near.on("error", () => far.destroy()).pipe(far);
      far.on("error", () => near.destroy()).pipe(near);
    });
    await once(counter.unref().listen(0, "127.0.0.1"), "listening");
    const bound = counter.address();
    const edge = await startEdge(pool, addressOf(`127.0.0.1:${typeof bound === "object" ? bound?.port : 0}`));
    const status = async (): Promise<SyncJson["rules"][number] | undefined> => {
      const { rules }: SyncJson = JSON.parse(await (await fetch(`${urlOf(edge.address)}/api/v1/sync`)).text());
      return rules[0];
    };
    await eventually(async () => (await status())?.state === "current", GIVE_UP_MS);

    const [before, checkedAt] = [requests, (await status())?.checkedAt];
    await post(edge, "/sync/run");
    await eventually(async () => (await status())?.checkedAt !== checkedAt, GIVE_UP_MS);
    if (requests === before) throw new Error("the round has made no request");
    counter.close();
    return [atMost(`edge-round, requests in a round over ${TAGS} unchanged tags`, requests - before, TAGS / 100)];
  });
}

async function startEdge(pool: ServerPool, hub: Address): Promise<BenchServer> {
  return await pool.startNode("edge", [], { follow: { url: urlOf(hub) } });
}

async function untilResident(edge: BenchServer, image: string): Promise<void> {
  const request = { image, level: "resident", regions: ["edge"], timeoutMs: 100 };
  await eventually(async () => (await post(edge, "/wait", request)).includes('"reached":true'), GIVE_UP_MS);
}

async function post({ address }: BenchServer, path: string, json?: object): Promise<string> {
  const body =
    json === undefined ? {} : { headers: { "content-type": "application/json" }, body: JSON.stringify(json) };
  return await (await fetch(`${urlOf(address)}/api/v1${path}`, { method: "POST", ...body })).text();
}

function urlOf(address: Address): string {
  return `http://${formatHostPort(address)}`;
}
