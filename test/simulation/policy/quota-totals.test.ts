/** The rows behind quotas: they equal a recount, and their upkeep does not grow with the registry. */
import { expect, test } from "vitest";
import { Prng } from "../../../cluster-sim/prng.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { parsePolicy } from "../../../shared/policy/policy.ts";
import { firstMatch } from "../../../shared/policy/rule.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

type Rules = { match: string; size: string }[];
type Image = { readonly repo: string; readonly manifest: Buffer; readonly layers: readonly Buffer[] };

const LAYER = Buffer.alloc(1_000, "a");
const MANIFEST_BYTES = numbered(0).length;
const SETTLED_MS = 12_000;

function numbered(number: number): Buffer {
  return manifestOf([LAYER], String(number).padStart(6, "0"));
}

function stating(size: number): Buffer {
  return Buffer.from(numbered(0).toString().replace('"size":1000', `"size":${size}`));
}

function rule(match: string, bytes = 1e9): Rules[number] {
  return { match, size: `${bytes}B` };
}

async function alone() {
  const cluster = await SimCluster.start(["eu-1"], { config: { join: [] } });
  return { world: cluster.world, member: cluster.at("eu-1") };
}

/** No time passes, so the worker has done nothing yet. */
async function apply(member: Member, quotas: Rules, comment = ""): Promise<void> {
  const text = `${JSON.stringify({ quotas })}\n${comment}`;
  await member.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "test" }));
}

/** Returns what manifests use. A total that is still being counted is given as "counting". */
async function usage(member: Member, rules: Rules): Promise<readonly (number | "counting")[]> {
  const all = await member.run(async ({ quotas }) => await quotas.usage(parsePolicy({ quotas: rules }), SIGNAL));
  return all.map(({ usedBytes, uploadBytes = 0, isCounting }) =>
    isCounting === true ? "counting" : usedBytes - uploadBytes,
  );
}

/** Pushes that many images at once, and returns how many were accepted. */
async function fill(member: Member, name: string, count: number): Promise<number> {
  await member.upload(name, LAYER);
  const precondition = { oneOf: undefined, noneOf: undefined };
  const common = { repo: parseRepositoryName(name), tags: [], contentType: undefined, precondition, actor: "test" };
  const requests = Array.from({ length: count }, (_, number) => numbered(number)).map((bytes) => ({
    ...common,
    bytes,
    reference: parseReference(digestOf(bytes)),
  }));
  const outcomes = await member.run(
    async ({ pushManifest }) =>
      await Promise.allSettled(requests.map(async (one) => await pushManifest.run(one, SIGNAL))),
  );
  return outcomes.filter(({ status }) => status === "fulfilled").length;
}

function quotaRows(member: Member) {
  return member.kv.image().filter(({ name }) => name.startsWith("$"));
}

/** After a `crash`, the store lacks what the stop has written. An `older release` leaves stale cursors and no log. */
async function restart(member: Member, how: "clean" | "crash" | "older release" | "damage"): Promise<void> {
  const running = member.kv.image();
  await member.stop();
  if (how === "crash" || how === "older release") member.kv.restore(running);
  if (how === "older release") member.kv.apply([{ kind: "delete", key: keys.bytesOf(keys.FEED_BOOT) }]);
  if (how === "damage") {
    member.kv.apply(quotaRows(member).map(({ key }) => ({ kind: "put", key, value: Buffer.from("?") })));
  }
  await member.start();
}

function recount(images: readonly Image[], rules: Rules) {
  const { quotas } = parsePolicy({ quotas: rules });
  return quotas.map((quota) => {
    const own = images.filter(({ repo }) => firstMatch(quotas, parseRepositoryName(repo)) === quota);
    const parts = own.flatMap(({ manifest, layers }) => [manifest, ...layers]);
    const sizes = new Map<Digest, number>(parts.map((part) => [digestOf(part), part.length]));
    const bytes = sizes.values().reduce((sum, size) => sum + size, 0);
    return { bytes, isOver: bytes > quota.limitBytes, rows: own.length + sizes.size };
  });
}

test.for([1, 2, 3])(
  "totals and refusals equal a recount through edits, restarts and crashes (seed %i)",
  async (seed) => {
    const { world, member } = await alone();
    const prng = new Prng(seed);
    const repos = ["a/one", "a/two", "b/one", "c"];
    const pool = [1, 2, 3, 4, 5].map((number) => Buffer.alloc(number * 300, number));
    for (const repo of repos) for (const layer of pool) await member.upload(repo, layer);
    const drawRules = (): Rules =>
      ["a/one", "*/one", "a/**", "b/**", "**"]
        .filter(() => prng.chance(0.4))
        .map((match) => rule(match, prng.pick([5_000, 1e9])));
    let images: readonly Image[] = [];
    let rules: Rules = [];
    const outcomes = new Set<boolean>();

    const push = async (): Promise<void> => {
      const layers = [prng.pick(pool), prng.pick(pool)];
      const image = { repo: prng.pick(repos), layers, manifest: manifestOf(layers) };
      const next = [
        ...images.filter(({ repo, manifest }) => repo !== image.repo || !manifest.equals(image.manifest)),
        image,
      ];
      const before = recount(images, rules);
      const fits = recount(next, rules).every(({ bytes, isOver }, index) => !isOver || bytes === before[index]?.bytes);
      const outcome = await member.putManifest(image.repo, image.manifest).catch(String);
      expect(outcome).toContain(fits ? digestOf(image.manifest) : "quota exceeded");
      if (fits) images = next;
      outcomes.add(fits);
    };
    const remove = async (): Promise<void> => {
      if (images.length === 0) return;
      const image = prng.pick(images);
      await member.deleteManifest(image.repo, digestOf(image.manifest));
      images = images.filter((other) => other !== image);
    };
    const edit = async (): Promise<void> => {
      rules = drawRules();
      await apply(member, rules);
    };
    const compare = async (): Promise<void> => {
      for (const asked of [rules, drawRules()]) {
        expect(await usage(member, asked)).toEqual(recount(images, asked).map(({ bytes }) => bytes));
      }
    };
    const wait = async (): Promise<void> => await world.runFor(prng.pick([10, 300, 6_000]));
    const reboot = async (): Promise<void> =>
      await restart(member, prng.pick(["clean", "crash", "older release"] as const));
    const steps = [push, push, push, push, remove, remove, edit, compare, compare, wait, wait, reboot];
    for (let step = 0; step < 250; step += 1) await prng.pick(steps)();
    await world.runFor(SETTLED_MS);

    await compare();
    expect(quotaRows(member)).toHaveLength(recount(images, rules).reduce((sum, { rows }) => sum + rows, 0));
    expect(outcomes).toEqual(new Set([true, false]));
  },
);

test("concurrent pushes cannot pass the limit together", async () => {
  const { member } = await alone();
  await apply(member, [rule("app", LAYER.length + 3 * MANIFEST_BYTES)]);

  expect(await fill(member, "app", 10)).toBe(3);
});

test("a damaged row makes the node count again", async () => {
  const { member } = await alone();
  await apply(member, [rule("app")]);
  await fill(member, "app", 3);
  await usage(member, [rule("app")]);

  await restart(member, "damage");
  await member.deleteManifest("app", digestOf(numbered(0)));

  expect(await usage(member, [rule("app")])).toEqual([LAYER.length + 2 * MANIFEST_BYTES]);
});

test("a blob whose size a manifest understates counts in full once it has arrived", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const manifest = stating(1);
  await cluster.apply({ quotas: [rule("app")], replication: [{ match: "**", minRegions: 1 }] });
  await eu.upload("app", LAYER);
  await eu.putManifest("app", manifest);
  await cluster.world.runFor(1_000);
  expect(await usage(us, [rule("app")])).toEqual([manifest.length + 1]);

  await us.pull("app", LAYER);
  await cluster.world.runFor(1_000);

  expect(await usage(us, [rule("app")])).toEqual([manifest.length + LAYER.length]);
});

test.for([
  ["upload", 0],
  ["upload", 1_000],
  ["mount", 0],
  ["mount", 1_000],
] as const)("a blob that a sparse manifest understates counts in full after its %s and %i ms", async ([how, ms]) => {
  const cluster = await SimCluster.start(["eu-1"], { config: { allowSparse: true } });
  const member = cluster.at("eu-1");
  await apply(member, [rule("app")]);
  await member.putManifest("app", stating(1));
  if (how === "mount") await member.upload("other", LAYER);
  await cluster.world.runFor(1_000);
  expect(await usage(member, [rule("app")])).toEqual([stating(1).length + 1]);
  // The worker pauses after this change, so that a request can come first.
  await member.upload("other", Buffer.from("unrelated"));
  await cluster.world.runFor(10);

  await (how === "mount" ? member.mount("app", "other", LAYER) : member.upload("app", LAYER));
  await cluster.world.runFor(ms);

  expect(await usage(member, [rule("app")])).toEqual([stating(1).length + LAYER.length]);
});

test.for([1, 90_000])("a misstated size of %i goes with its manifest, also where the blob is not", async (size) => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({ quotas: [rule("app")], replication: [{ match: "**", minRegions: 1 }] });
  await eu.upload("app", LAYER);
  for (const manifest of [stating(size), numbered(0)]) {
    await eu.putManifest("app", manifest);
    await cluster.world.runFor(1_000);
  }

  await eu.deleteManifest("app", digestOf(stating(size)));
  await cluster.world.runFor(1_000);

  expect(await usage(us, [rule("app")])).toEqual([MANIFEST_BYTES + LAYER.length]);
});

test("the first rule sweeps only its own repositories", async () => {
  const { world, member } = await alone();
  await fill(member, "app", 2);
  await fill(member, "other", 5);
  await world.runFor(SETTLED_MS);

  await apply(member, [rule("app")]);
  await world.runFor(SETTLED_MS);

  expect(member.telemetry.read("meridian_feed_manifests_total", { worker: "quotas", source: "sweep" })).toBe(2);
});

test("a restart, a push, a comment, another size and another rule read no more with ten times the images", async () => {
  const rowsReadWith = async (count: number): Promise<readonly unknown[]> => {
    const { world, member } = await alone();
    await apply(member, [rule("big/**")]);
    await fill(member, "big/app", count);
    await world.runFor(SETTLED_MS);
    const reads: unknown[] = [];
    for (const step of [
      async () => await restart(member, "clean"),
      async () => await apply(member, [rule("big/**")], "# a comment"),
      async () => await apply(member, [rule("big/**", 2e9)]),
      async () => await apply(member, [rule("small/**"), rule("big/**")]),
    ]) {
      member.rowsRead.take();
      await step();
      await member.putManifest("big/app", numbered(count + reads.length));
      await world.runFor(SETTLED_MS);
      reads.push(member.rowsRead.take().byLetter["$"]);
    }
    return reads;
  };

  const few = await rowsReadWith(5);

  expect(few).not.toContain(undefined);
  expect(await rowsReadWith(50)).toEqual(few);
});

test("a large total is built in the background: it refuses as a lower bound, and other rules stay exact", async () => {
  const { world, member } = await alone();
  const count = 2_000;
  const small = rule("small", LAYER.length + MANIFEST_BYTES);
  const rules = [small, rule("big", 100 * MANIFEST_BYTES)];
  await apply(member, [small]);
  await fill(member, "big", count);
  await world.runFor(SETTLED_MS);

  await apply(member, [small, rule("big")]);
  await member.putManifest("big", numbered(count));
  await apply(member, rules);
  await expect(member.putManifest("big", numbered(count + 1))).rejects.toThrow("quota exceeded for big: at least");
  for (let number = 0; number < 20; number += 1) await member.putManifest("big", numbered(number));
  expect(await fill(member, "small", 2)).toBe(1);
  expect(await usage(member, rules)).toEqual([LAYER.length + MANIFEST_BYTES, "counting"]);

  await restart(member, "clean");
  await world.runFor(1_000);
  await restart(member, "crash");
  await world.runFor(SETTLED_MS);
  expect(await usage(member, rules)).toEqual([1, count + 1].map((images) => LAYER.length + images * MANIFEST_BYTES));

  await apply(member, [small]);
  await world.runFor(SETTLED_MS);
  expect(quotaRows(member)).toHaveLength(3);
}, 60_000);

test("behind a gap in the change log, a push that may not fit is told to try again", async () => {
  const { world, member } = await alone();
  await apply(member, [rule("app", LAYER.length + MANIFEST_BYTES)]);
  await fill(member, "app", 1);
  expect(await usage(member, [rule("app")])).toEqual([LAYER.length + MANIFEST_BYTES]);
  await member.deleteManifest("app", digestOf(numbered(0)));
  const log = member.kv.image().filter(({ name }) => name.startsWith("#"));
  // A running node has the latest changes in memory.
  await member.stop();
  member.kv.apply(log.map(({ key }) => ({ kind: "delete", key })));
  await member.open();

  await expect(member.putManifest("app", numbered(1))).rejects.toMatchObject({ status: 503 });
  member.node.start();
  await world.runFor(1_000);
  await member.putManifest("app", numbered(1));
});
