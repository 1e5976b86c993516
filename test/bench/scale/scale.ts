/**
 * What everyday events cost as a registry grows: two regions with a retention rule and a quota, at a tenth of IMAGES and
 * at all of them. Times and CPU are those of the node that takes the pushes; memory is that of the larger node.
 *
 * The images are written straight into the stores, so the first start has all of them to read, as after an upgrade.
 */
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { type Lab, type LabNode, startLab } from "../../cluster-sim/lab/lab.ts";
import type { CopiesJson } from "../../shared/api/copies.ts";
import { RegionClient } from "../support/clients/region-client.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { pause } from "./harness/contestants.ts";
import { fillWithImages, REPOSITORIES } from "./harness/fill-with-images.ts";
import { cpuSeconds, residentMiB } from "./harness/processes.ts";
import { fiveBlobs, pushImages } from "./harness/push-images.ts";
import { atMost, type Judgement } from "./harness/results.ts";

const IMAGES = Number(process.env["IMAGES"] ?? 100_000);
const POLICY = 'retention: [{ match: "**", keepLast: 100000 }]\nquotas: [{ match: "**", size: 1TiB }]\n';
const MINUTE_MS = 60_000;
const PUSHES_PER_MINUTE = 30;
const AFTER_RESTART_MS = 20_000;
const FLOOD_IMAGES = 2_000;
/** Retention and the state audit begin within this time of a start. */
const FIRST_PASSES_MS = 65_000;
const IDLE = { periodMs: 5_000, cpuSecondsMax: 0.5 };
const SETTLE_MS_MAX = 30 * MINUTE_MS;

type Figure = { readonly name: string; readonly value: number; readonly target?: number };

export async function measureScale(): Promise<readonly Judgement[]> {
  if (!(IMAGES >= 10 * REPOSITORIES)) throw new Error(`IMAGES: the scale cell needs at least ${10 * REPOSITORIES}`);
  const table: Record<string, Record<string, number>> = {};
  const judgements: Judgement[] = [];
  for (const images of [Math.ceil(IMAGES / 10), IMAGES]) {
    for await (const { name, value, target } of measureAt(images)) {
      console.log(`${images} images: ${name}: ${value.toFixed(2)}`);
      table[name] = { ...table[name], [`${images} images`]: Number(value.toPrecision(3)) };
      if (target !== undefined && images === IMAGES) {
        judgements.push(atMost(`${images} images: ${name}`, value, target));
      }
    }
  }
  console.table(table);
  return judgements;
}

async function* measureAt(images: number): AsyncGenerator<Figure, void> {
  const dataDirectory = await mkdtemp(join(process.env["BENCH_FOLDER"] ?? tmpdir(), "meridian-scale-"));
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.defer(async () => await rm(dataDirectory, { recursive: true, force: true }));
  await fillWithImages(join(dataDirectory, "us-1"), images, { blobsOf: fiveBlobs, ageMs: 120 * MINUTE_MS });
  await cp(join(dataDirectory, "us-1"), join(dataDirectory, "eu-1"), { recursive: true });
  const lab = await startLab({ regions: ["us", "eu"], latencies: "none", dataDirectory });
  cleanUp.defer(async () => await lab.stop());
  yield* new FilledRegistry(lab, images).measure();
}

class FilledRegistry {
  readonly #lab: Lab;
  readonly #node: LabNode;
  #images: number;

  constructor(lab: Lab, images: number) {
    this.#images = images;
    this.#lab = lab;
    this.#node = lab.node("us");
  }

  async *measure(): AsyncGenerator<Figure, void> {
    await applyPolicy(this.#node.registry, POLICY);
    yield { name: "first push under a new quota, s", value: await secondsOf(this.#push(1)), target: 1 };
    yield* this.#timeAndMemory("first reading of all images", this.#untilIdle());
    await this.#node.stop();
    yield { name: "start until ready, s", value: await secondsOf(this.#node.restart()) };
    yield { name: "first push after a restart, s", value: await secondsOf(this.#push(1)), target: 1 };
    await pause(AFTER_RESTART_MS);
    yield { name: "CPU of that start and the 20 s after it, s", value: await this.#cpuSeconds() };

    await applyPolicy(this.#node.registry, `${POLICY}# a comment`);
    yield { name: "first push after a comment in the policy, s", value: await secondsOf(this.#push(1)), target: 1 };
    yield { name: "CPU in a quiet minute, s", value: await this.#cpuOfMinute(0), target: 1 };
    yield { name: "CPU in a minute with 30 pushes, s", value: await this.#cpuOfMinute(PUSHES_PER_MINUTE) };
    yield { name: "status, s", value: await secondsOf(this.#ask("cluster")), target: 1 };
    yield { name: "policy plan, s", value: await secondsOf(this.#ask("policies/plan", { text: POLICY })) };
    yield { name: "gc plan, s", value: await secondsOf(this.#ask("gc/plan")) };
    const flood = this.#push(FLOOD_IMAGES).then(async () => await this.#untilReplicated());
    yield* this.#timeAndMemory(`pushing and replicating ${FLOOD_IMAGES} more`, flood);
  }

  async *#timeAndMemory(what: string, work: Promise<void>): AsyncGenerator<Figure, void> {
    const seconds = secondsOf(work);
    const peaks = { VmRSS: 0, RssAnon: 0 };
    while ((await Promise.race([seconds, pause(250)])) === undefined) {
      for (const field of ["VmRSS", "RssAnon"] as const) {
        const sizes = this.#lab.nodes.map(async (node) => await residentMiB(node.pid() ?? 0, field));
        peaks[field] = Math.max(peaks[field], ...(await Promise.all(sizes)));
      }
    }
    yield { name: `${what}, s`, value: await seconds };
    yield { name: `${what}, peak MiB`, value: peaks.VmRSS, target: 400 };
    yield { name: `${what}, peak MiB without mapped files`, value: peaks.RssAnon };
  }

  async #untilIdle(): Promise<void> {
    const deadlineMs = performance.now() + SETTLE_MS_MAX;
    await pause(FIRST_PASSES_MS);
    for (let isIdle = false; !isIdle; ) {
      if (performance.now() > deadlineMs) throw new Error("the nodes do not become idle");
      const spent = this.#lab.nodes.map(async (node) => {
        const before = await cpuSeconds(node.pid() ?? 0);
        await pause(IDLE.periodMs);
        return (await cpuSeconds(node.pid() ?? 0)) - before;
      });
      isIdle = Math.max(...(await Promise.all(spent))) < IDLE.cpuSecondsMax;
    }
    await this.#untilReplicated();
  }

  async #untilReplicated(): Promise<void> {
    const deadlineMs = performance.now() + SETTLE_MS_MAX;
    const peer = new RegionClient(this.#lab.node("eu"));
    // The metrics come first, because a count of copies is work for the node.
    const isReplicated = async (): Promise<boolean> => {
      if ((await peer.metric("meridian_tags", {})) < this.#images) return false;
      if ((await peer.metric("meridian_worker_backlog", { worker: "placement" })) > 0) return false;
      const copies: CopiesJson = JSON.parse(await this.#ask("copies"));
      return !copies.stale && copies.underReplicated === 0 && copies.unavailable === 0;
    };
    while (!(await isReplicated())) {
      if (performance.now() > deadlineMs) throw new Error("the images did not arrive");
      await pause(1_000);
    }
  }

  async #push(count: number): Promise<void> {
    const { hostname, port } = new URL(`http://${this.#node.registry}`);
    this.#images += count;
    await pushImages({ host: hostname, port: Number(port) }, this.#images - count, this.#images);
  }

  async #cpuOfMinute(pushes: number): Promise<number> {
    const before = await this.#cpuSeconds();
    const minute = pause(MINUTE_MS);
    for (let at = 0; at < pushes; at += 1) await Promise.all([this.#push(1), pause(MINUTE_MS / pushes)]);
    await minute;
    return (await this.#cpuSeconds()) - before;
  }

  async #cpuSeconds(): Promise<number> {
    return await cpuSeconds(this.#node.pid() ?? 0);
  }

  async #ask(path: string, body?: object): Promise<string> {
    const headers = { "Content-Type": "application/json", Connection: "close" };
    const request = body === undefined ? { headers } : { headers, method: "POST", body: JSON.stringify(body) };
    const response = await fetch(`http://${this.#node.registry}/api/v1/${path}`, request);
    const text = await response.text();
    if (!response.ok) throw new Error(`${path} answered ${response.status}: ${text}`);
    return text;
  }
}

async function secondsOf(work: Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work;
  return (performance.now() - startedMs) / 1000;
}
