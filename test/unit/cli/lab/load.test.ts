import { describe, expect, test } from "vitest";

import type { LabNode } from "../../../../cluster-sim/lab/lab.ts";
import { Load, type LoadClient, type LoadImage, type OneImageClient } from "../../../../cluster-sim/lab/load.ts";
import { DEFAULT_POLICY, type Policy } from "../../../../shared/policy/policy.ts";

const LOST_AFTER_MS = 300;

function nodeAt(registry: string): LabNode {
  const nothing = async (): Promise<void> => await Promise.resolve();
  return {
    name: registry,
    region: registry,
    registry,
    peer: "",
    ops: "",
    log: "",
    pid: () => 1,
    state: () => "up",
    startedAtMs: () => 0,
    destroy: nothing,
    kill: nothing,
    stop: nothing,
    restart: async () => await Promise.resolve(undefined),
    pause: () => undefined,
    resume: () => undefined,
    isPaused: () => false,
    fill: nothing,
    free: nothing,
    isDiskFull: () => false,
  };
}

/** A cluster in memory: what is pushed to `eu` is seen in `us` only while it may spread. */
class Archive implements LoadClient {
  readonly #tags = new Map<string, string>();
  maySpread = true;
  mayPush = true;

  async push(_: string, tag: string): Promise<string> {
    if (!this.mayPush) throw new Error("refused");
    this.#tags.set(tag, `digest of ${tag}`);
    return await Promise.resolve(`digest of ${tag}`);
  }

  async pull(_: string, { digest }: LoadImage): Promise<string> {
    return await Promise.resolve(digest);
  }

  async isReplicated(_: string, tag: string): Promise<boolean> {
    return await Promise.resolve(!tag.endsWith("-2"));
  }

  async policy(): Promise<Policy> {
    return await Promise.resolve(DEFAULT_POLICY);
  }

  connect(): OneImageClient {
    return {
      push: async (registry, tag) => await this.push(registry, tag),
      pull: async (registry, image) => await this.pull(registry, image),
      answeredBy: () => (this.mayPush ? "us" : undefined),
      [Symbol.asyncDispose]: async () => await Promise.resolve(),
    };
  }

  async digestOf(registry: string, tag: string): Promise<string | undefined> {
    return await Promise.resolve(registry === "eu" || this.maySpread ? this.#tags.get(tag) : undefined);
  }
}

const nodes = ["eu", "us"].map(nodeAt);

describe("the record of a load", () => {
  test("closes an entry once every node has the acknowledged push, and does not count failed pushes", async () => {
    const archive = new Archive();
    const load = new Load({ nodes, isWhole: () => true }, archive);
    load.setRate(100);
    await expect.poll(() => load.counters().everywhere).toBeGreaterThan(5);
    archive.mayPush = false;
    await expect.poll(() => load.counters().failed).toBeGreaterThan(2);
    load.setRate(0);
    await expect.poll(() => load.counters().pending).toBe(0);

    const { acknowledged, everywhere, lost } = load.counters();
    expect({ everywhere, lost }).toEqual({ everywhere: acknowledged, lost: 0 });
    await load.stop();
  });

  test("counts a push as lost when a healthy lab has not replicated it everywhere in time", async () => {
    const archive = new Archive();
    archive.maySpread = false;
    const load = new Load({ nodes, isWhole: () => true }, archive, { lostAfterMs: LOST_AFTER_MS });
    load.setRate(50);
    await expect.poll(() => load.counters().acknowledged).toBeGreaterThan(0);
    load.setRate(0);

    await expect.poll(() => load.counters().pending).toBe(0);
    const { acknowledged, lost } = load.counters();
    expect(lost).toBe(acknowledged);
    await load.stop();
  });

  test("stops the clock while a link is cut or a node is down, and restarts it afterwards", async () => {
    const archive = new Archive();
    archive.maySpread = false;
    let isWhole = false;
    const load = new Load({ nodes, isWhole: () => isWhole }, archive, { lostAfterMs: LOST_AFTER_MS });
    load.setRate(50);
    await expect.poll(() => load.counters().acknowledged).toBeGreaterThan(0);
    load.setRate(0);
    const startedMs = performance.now();
    await expect.poll(() => performance.now() - startedMs).toBeGreaterThan(4 * LOST_AFTER_MS);
    expect(load.counters().lost).toBe(0);

    expect(load.lagMsAt("us")).toBeGreaterThan(LOST_AFTER_MS);
    expect(load.lagMsAt("eu")).toBe(0);

    isWhole = true;
    archive.maySpread = true;
    await expect.poll(() => load.counters().pending).toBe(0);
    expect(load.counters().lost).toBe(0);
    await load.stop();
  });
});

test("the clients of a region go on while every node is down, and each of their failures counts", async () => {
  const archive = new Archive();
  const down = nodes.map((node): LabNode => Object.assign(nodeAt(node.name), { state: () => "down" as const }));
  const load = new Load({ nodes: down, isWhole: () => false }, archive);
  load.setClients([{ region: "eu", address: "front" }]);

  load.setRate(1);
  load.setRate(0);
  await expect.poll(() => load.counters().acknowledged).toBe(1);
  archive.mayPush = false;
  load.setRate(1);
  await load.stop();

  expect(load.requests.take().records).toMatchObject([
    { from: "eu", node: "us", region: "us", digest: expect.any(String) },
    { from: "eu", node: "", region: "", error: "refused", isNodeDown: false },
  ]);
});

test("pulls leave out every second image of each node, and those that are not replicated", async () => {
  const load = new Load({ nodes, isWhole: () => true }, new Archive());
  // Each change of the rate begins one push.
  for (let pushes = 0; pushes < 8; pushes += 1) load.setRate(1);
  load.setRate(0);
  load.setRate(500, "pull");
  const pulled: string[] = [];
  const collect = (): number =>
    pulled.push(...load.requests.take().records.flatMap(({ kind, tag }) => (kind === "pull" ? [tag.slice(-1)] : [])));
  // The last image is the last to be found replicated.
  await expect.poll(() => collect() > 0 && pulled.includes("7")).toBe(true);
  await expect.poll(collect).toBeGreaterThan(pulled.length + 80);
  await load.stop();

  expect(new Set(pulled)).toEqual(new Set(["3", "6", "7"]));
});
