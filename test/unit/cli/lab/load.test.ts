import { describe, expect, test } from "vitest";
import { Load, type LoadClient, type LoadImage, type OneImageClient } from "../../../../cluster-sim/lab/load.ts";
import type { FailureCause, RequestRecord } from "../../../../cluster-sim/lab/request-log.ts";
import { type Policy, parsePolicy } from "../../../../shared/policy/policy.ts";
import { linksOf, nodeAt } from "../../../support/fixtures/lab-nodes.ts";

const LOST_AFTER_MS = 300;

/** A cluster in memory: what is pushed to `eu` is seen in `us` only while it may spread. */
class Archive implements LoadClient {
  readonly #tags = new Map<string, string>();
  maySpread = true;
  mayPush = true;
  mayPull = true;
  isExpired = false;
  /** The nodes that say that they store the blobs. */
  holders: readonly string[] = [];
  readonly causeOf = (): FailureCause => "http-503";

  async push(_: string, tag: string): Promise<string> {
    if (!this.mayPush) throw new Error("refused");
    this.#tags.set(tag, `digest of ${tag}`);
    return await Promise.resolve(`digest of ${tag}`);
  }

  async pull(_: string, { digest }: LoadImage): Promise<string> {
    if (!this.mayPull) throw new Error("no node that can be reached has it");
    return await Promise.resolve(digest);
  }

  async isStored(registries: readonly string[]): Promise<boolean> {
    return await Promise.resolve(registries.some((registry) => this.holders.includes(registry)));
  }

  async deletedByRetentionAt(): Promise<number | undefined> {
    return await Promise.resolve(this.isExpired ? 1 : undefined);
  }

  async policy(): Promise<Policy> {
    return await Promise.resolve(parsePolicy({ retention: [{ match: "**", keepLast: 1 }] }));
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

const nodes = [nodeAt("eu"), nodeAt("us")];
const links = () => linksOf(nodes);

describe("the record of a load", () => {
  test("closes an entry once every node has the acknowledged push, and does not count failed pushes", async () => {
    const archive = new Archive();
    const load = new Load({ nodes, links, isWhole: () => true }, archive);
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
    const load = new Load({ nodes, links, isWhole: () => true }, archive, { lostAfterMs: LOST_AFTER_MS });
    load.setRate(50);
    await expect.poll(() => load.counters().acknowledged).toBeGreaterThan(0);
    load.setRate(0);

    await expect.poll(() => load.counters().pending).toBe(0);
    const { acknowledged, lost } = load.counters();
    expect(lost).toBe(acknowledged);
    await load.stop();
  });

  test("does not wait for a tag that retention deleted before a node showed it", async () => {
    const archive = Object.assign(new Archive(), { maySpread: false, isExpired: true });
    const load = new Load({ nodes, links, isWhole: () => true }, archive, { lostAfterMs: 0 });
    await load.setImages([]);
    load.setRate(1);
    load.setRate(0);

    await expect.poll(() => load.counters()).toMatchObject({ acknowledged: 1, pending: 0, lost: 0 });
    await load.stop();
  });

  test("stops the clock while a link is cut or a node is down, and restarts it afterwards", async () => {
    const archive = new Archive();
    archive.maySpread = false;
    let isWhole = false;
    const load = new Load({ nodes, links, isWhole: () => isWhole }, archive, { lostAfterMs: LOST_AFTER_MS });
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
  const down = nodes.map(({ name }) => nodeAt(name, "down"));
  const load = new Load({ nodes: down, links, isWhole: () => false }, archive);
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

/** Pushes eight images to eu and us in turn, and returns so many pulls that each image has had its turn. */
async function pullsOf(archive: Archive, cuts: readonly string[] = []): Promise<readonly RequestRecord[]> {
  const load = new Load({ nodes, links: () => linksOf(nodes, cuts), isWhole: () => false }, archive);
  // Each change of the rate begins one push.
  for (let pushes = 0; pushes < 8; pushes += 1) load.setRate(1);
  load.setRate(0);
  load.setRate(500, "pull");
  const pulls: RequestRecord[] = [];
  const collect = (): number => pulls.push(...load.requests.take().records.filter(({ kind }) => kind === "pull"));
  await expect.poll(collect).toBeGreaterThan(150);
  await load.stop();
  return pulls;
}

test("pulls ask for every second image, at each node that serves its tag, although others do not yet", async () => {
  const pulls = await pullsOf(Object.assign(new Archive(), { maySpread: false }));

  expect(new Set(pulls.map(({ node, tag }) => `${node} ${tag.at(-1)}`))).toEqual(
    new Set(["eu 2", "eu 3", "eu 6", "eu 7"]),
  );
});

test.each([
  ["the link to the only holder is cut", "no-path", ["eu us"], ["eu"]],
  ["the link is cut, but the node has a copy", "http-503", ["eu us"], ["eu", "us"]],
  ["the node that took the push can be reached, whatever the nodes say", "http-503", [], []],
])("when %s, the cause of a failed pull is %s", async (_, expected, cuts, holders) => {
  const pulls = await pullsOf(Object.assign(new Archive(), { mayPull: false, holders }), cuts);

  const fromEuAtUs = pulls.filter(({ node, tag }) => node === "us" && /[26]$/.test(tag));
  expect(new Set(fromEuAtUs.map(({ cause }) => cause))).toEqual(new Set([expected]));
});
