/** An edge and its hub: how soon a release arrives, and the requests of a round. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { SyncJson } from "../../shared/api/sync.ts";
import { formatHostPort } from "../../shared/host-port.ts";
import { eventually } from "../support/eventually.ts";
import { type BenchServer, type ServerPool, withServerPool } from "./harness/contestants.ts";
import { crowd } from "./harness/crowd.ts";
import type { Address } from "./harness/exchange.ts";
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

export async function untilResident(edge: BenchServer, image: string, giveUpMs = GIVE_UP_MS): Promise<void> {
  const request = { image, level: "resident", regions: ["edge"], timeoutMs: 100 };
  await eventually(async () => (await post(edge, "/wait", request)).includes('"reached":true'), giveUpMs);
}

async function post({ address }: BenchServer, path: string, json?: object): Promise<string> {
  const body =
    json === undefined ? {} : { headers: { "content-type": "application/json" }, body: JSON.stringify(json) };
  return await (await fetch(`${urlOf(address)}/api/v1${path}`, { method: "POST", ...body })).text();
}

function urlOf(address: Address): string {
  return `http://${formatHostPort(address)}`;
}
