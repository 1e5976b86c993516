/**
 * A sustained push of small images that a second node copies, under a retention rule and a quota. Each image has a config
 * and five layers of its own, and a client asks for each before it uploads it, as docker does.
 *
 * The clock and the processor time run until both nodes have recorded `image.resident` for every image, so work that is
 * put off counts too. The events are read afterwards, so that reading them is no part of the load.
 */
import type { EventJson } from "../../shared/api/events.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { type BenchServer, pause, withServerPool } from "./harness/contestants.ts";
import { type Address, type Exchange, expectStatus, requestHead } from "./harness/exchange.ts";
import { cpuSeconds } from "./harness/processes.ts";
import { atMost, type Judgement, notBelow } from "./harness/results.ts";
import { positive } from "./harness/variables.ts";
import { digestOf, pushAll, pushBlob, pushManifest, uniqueBlob, uniqueConfig, uniqueManifest } from "./pushes.ts";

const POLICY = `
replication: [{ match: "**", regions: { "*": eager } }]
retention: [{ match: "**", keepLast: 100000 }]
quotas: [{ match: "**", size: 1TiB }]
`;
const CLIENTS = 32;
const LAYERS = 5;
const REPOSITORIES = 100;
/** Lets the just-in-time compilers settle. */
const WARMING_SHARE = 1 / 8;
const IMAGES_PER_SECOND_MIN = 160;
const LATE_SECONDS_MAX = 10;
const POLL_MS = 250;
const SILENCE_MS_MAX = 120_000;

/** Wall-clock times, by the digest of the manifest. */
type Times = ReadonlyMap<string, number>;

export async function judgeSmallImages(): Promise<readonly Judgement[]> {
  const images = positive("IMAGES", 4_000);
  const layerBytes = Math.ceil(1024 * positive("LAYER_KIB", 4));
  return await withServerPool(async (pool) => {
    const first = await pool.startNode("pushed-to");
    await applyPolicy(`${first.address.host}:${first.address.port}`, POLICY);
    const nodes = [first, await pool.startNode("copying", [first.peer])];
    const logs = nodes.map((node) => new ResidentLog(node));
    const warming = await push(first.address, imagesOf(Math.ceil(WARMING_SHARE * images), layerBytes));
    for (const log of logs) await log.timesOf(warming);

    const prepared = imagesOf(images, layerBytes);
    const cpuBefore = await Promise.all(nodes.map(async ({ pid }) => await cpuSeconds(pid)));
    const startedMs = Date.now();
    const pushed = await push(first.address, prepared);
    const pushedMs = Date.now();
    const announced = await Promise.all(logs.map(async (log) => await log.timesOf(pushed)));
    const cpuAfter = await Promise.all(nodes.map(async ({ pid }) => await cpuSeconds(pid)));

    const events = announced.map((times) =>
      [...pushed].map(([digest, atMs]) => ({ atMs, eventMs: times.get(digest) })),
    );
    const all = events.flat().map(({ atMs, eventMs = Number.NaN }) => ({ eventMs, lateMs: eventMs - atMs }));
    const endedMs = all.reduce((last, { eventMs }) => Math.max(last, eventMs), pushedMs);
    const lateMs = all.reduce((most, event) => Math.max(most, event.lateMs), 0);
    console.log(`${images} images were pushed at ${((1000 * images) / (pushedMs - startedMs)).toFixed(0)} a second`);
    for (const [index, { name }] of nodes.entries()) {
      const cpuMs = (1000 * ((cpuAfter[index] ?? 0) - (cpuBefore[index] ?? 0))) / images;
      const behind = events[index]?.filter(({ eventMs = 0 }) => eventMs > pushedMs).length;
      console.log(`${name}: ${cpuMs.toFixed(2)} ms of CPU for each image, ${behind} events behind at the last push`);
    }
    return [
      notBelow("small-images, resident a second", (1000 * images) / (endedMs - startedMs), IMAGES_PER_SECOND_MIN),
      atMost("small-images, longest wait for image.resident, s", lateMs / 1000, LATE_SECONDS_MAX),
    ];
  });
}

/** Each pushes one image, and returns its digest. */
function imagesOf(count: number, layerBytes: number): readonly ((exchange: Exchange) => Promise<string>)[] {
  return Array.from({ length: count }, (_, index) => {
    const repository = `bench/app${index % REPOSITORIES}`;
    const config = uniqueConfig();
    const layers = Array.from({ length: LAYERS }, () => uniqueBlob(layerBytes));
    const manifest = uniqueManifest(config, ...layers);
    const digest = digestOf(manifest.bytes);
    return async (exchange) => {
      for (const blob of [...layers, config]) {
        expectStatus(await exchange.ask([requestHead("HEAD", `/v2/${repository}/blobs/${blob.digest}`)], true), 404);
        await pushBlob(exchange, blob, repository);
      }
      await pushManifest(exchange, manifest, repository);
      return digest;
    };
  });
}

async function push(address: Address, images: ReturnType<typeof imagesOf>): Promise<Times> {
  const times = new Map<string, number>();
  const jobs = images.map((image) => async (exchange: Exchange) => void times.set(await image(exchange), Date.now()));
  await pushAll(address, CLIENTS, jobs);
  return times;
}

/** The `image.resident` events of one node. */
class ResidentLog {
  readonly #node: BenchServer;
  readonly #times = new Map<string, number>();
  #start = "since=1h";

  constructor(node: BenchServer) {
    this.#node = node;
  }

  /** Waits until every one of the images has its event. */
  async timesOf(images: Times): Promise<Times> {
    for (let silentMs = 0; silentMs < SILENCE_MS_MAX; silentMs += POLL_MS) {
      const known = this.#times.size;
      await this.#readOn();
      if (images.keys().every((digest) => this.#times.has(digest))) return this.#times;
      if (this.#times.size > known) silentMs = 0;
      await pause(POLL_MS);
    }
    throw new Error(`${this.#node.name} has stopped announcing images`);
  }

  async #readOn(): Promise<void> {
    const { host, port } = this.#node.address;
    const answer = await fetch(`http://${host}:${port}/api/v1/events?types=image.resident&follow=false&${this.#start}`);
    const text = await answer.text();
    if (!answer.ok) throw new Error(`the events were refused: ${answer.status} ${text}`);
    for (const [, cursor, json = ""] of text.matchAll(/^id: (.+)\ndata: (.+)$/gm)) {
      const { time, data }: EventJson = JSON.parse(json);
      this.#times.set(data.digest ?? "", Date.parse(time));
      this.#start = `after=${cursor}`;
    }
  }
}
