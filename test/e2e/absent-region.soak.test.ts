/**
 * One of three regions is down while CI pushes ten times what retention keeps. The periods are seconds, and `gc run`
 * stands in for the schedule, whose 30 s between two runs of retention would be longer than an image is kept.
 */
import { randomBytes } from "node:crypto";
import { readdir, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type Lab, type LabNode, startLab } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import { type } from "../support/clients/cli-session.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { eventually } from "../support/eventually.ts";

const GC = { grace: "2s", trash: "500ms", interval: "1h", absentAfter: "1s" };
const REPOSITORIES = ["ci/api", "ci/web"];
const KEPT_IMAGES = 10;
const LAYER_BYTES = 512 * 1024;
/** A round pushes one build to each repository, and cleans up. */
const ROUND_MS = 1_000;
const GROWTH_MAX = 2.5;
const WITHIN_MS = 90_000;
const POLICY = { retention: [{ match: "ci/**", tags: "build-*", keepImages: KEPT_IMAGES, untagged: "1s" }] };

type Build = { readonly repo: string; readonly tag: string; readonly layer: Buffer };

let lab: Lab;
let rounds = 0;

beforeAll(async () => {
  lab = await startLab({ latencies: "none", configuration: { gc: GC } });
  await isMeshedWithin(lab.nodes, WITHIN_MS);
});

afterAll(async () => await lab.stop());

async function meridian(...words: readonly string[]) {
  return await type([...words, "--server", `http://${lab.node("eu").registry}`]);
}

async function hasLostOne({ registry }: LabNode): Promise<boolean> {
  return (await type(["status", "--server", `http://${registry}`])).out.includes("2 of 3 nodes reachable");
}

async function expectSuccess(...words: readonly string[]): Promise<void> {
  const { exitCode, out, err } = await meridian(...words);
  expect(exitCode, out + err).toBe(0);
}

async function push(
  node: LabNode,
  repo: string,
  tag: string,
  layer: Buffer = randomBytes(LAYER_BYTES),
): Promise<Build> {
  // On a busy machine a push may outlast the short grace period, and is then refused.
  await vi.waitFor(async () => await new RegionClient(node).pushImage(repo, [tag], [layer]), WITHIN_MS);
  return { repo, tag, layer };
}

async function blobPaths(nodes: readonly LabNode[]): Promise<readonly string[]> {
  const listings = nodes.map(async ({ name }) => {
    const folder = join(lab.dataDirectory, name, "blobs");
    return (await readdir(folder, { recursive: true })).map((path) => join(folder, path));
  });
  return (await Promise.all(listings)).flat();
}

/** Counts disk blocks as `du` does, which would fail on a file that is removed while it runs. */
async function usedMiB(nodes: readonly LabNode[]): Promise<number> {
  const files = await Promise.all(
    (await blobPaths(nodes)).map(async (path) => await stat(path).catch(() => undefined)),
  );
  return files.reduce((sum, file) => sum + 512 * (file?.blocks ?? 0), 0) / 2 ** 20;
}

async function storedAmong(builds: readonly Build[]): Promise<readonly string[]> {
  const endings = new Set((await blobPaths(lab.nodes)).map((path) => path.slice(-32)));
  return builds.filter(({ layer }) => endings.has(sha256(layer).slice(-32))).map(({ repo, tag }) => `${repo}:${tag}`);
}

/** Returns the builds, and what `nodes` store before the clean-up, which is when they store most. */
async function runRound(nodes: readonly LabNode[]): Promise<{ builds: readonly Build[]; mib: number }> {
  const paced = delay(ROUND_MS);
  rounds += 1;
  const builds = await Promise.all(
    REPOSITORIES.map(async (repo, index) => await push(lab.node(index === 0 ? "eu" : "us"), repo, `build-${rounds}`)),
  );
  await paced;
  const mib = await usedMiB(nodes);
  await meridian("gc", "run");
  return { builds, mib };
}

async function expectPulledEverywhere({ repo, tag, layer }: Build): Promise<void> {
  for (const client of lab.nodes.map((node) => new RegionClient(node))) {
    expect(await client.digestOf(repo, tag), `${repo}:${tag}`).toBeDefined();
    expect((await client.pullBlob(repo, sha256(layer))).isIntact).toBe(true);
  }
}

test(`two regions store less than ${GROWTH_MAX} times the usual total while the third is down, whose return loses nothing`, {
  timeout: 900_000,
}, async () => {
  const [eu, us, ap] = [lab.node("eu"), lab.node("us"), lab.node("ap")];
  const policy = join(lab.dataDirectory, "policy.yaml");
  await writeFile(policy, JSON.stringify(POLICY));
  await expectSuccess("policy", "apply", policy, "--yes");
  const before = await Array.fromAsync({ length: 2 * KEPT_IMAGES }, async () => await runRound(lab.nodes));
  const usualMiB = before.slice(-5).reduce((sum, { mib }) => sum + mib, 0) / 5;
  const [promoted, ...frozen] = before.slice(-5).flatMap(({ builds }) => builds);
  if (promoted === undefined) throw new Error("nothing was pushed");

  for (const other of [eu, us]) await lab.cut(ap.name, other.name);
  const unreplicated = [await push(ap, "prod/app", "hotfix"), await push(ap, promoted.repo, "release", promoted.layer)];
  // The links stay cut, because they would deliver the bytes that they hold even after the sender has died.
  await ap.kill();
  // Noticing a silent link takes seconds, which here would be as long as retention keeps an image.
  await eventually(async () => (await hasLostOne(eu)) && (await hasLostOne(us)), WITHIN_MS);
  let [peakMiB, newest]: [number, readonly Build[]] = [0, []];
  for (let round = 1; round <= 10 * KEPT_IMAGES; round += 1) {
    const { builds, mib } = await runRound([eu, us]);
    [peakMiB, newest] = [Math.max(peakMiB, mib), builds];
    expect(peakMiB / usualMiB, `growth after ${round} rounds`).toBeLessThan(GROWTH_MAX);
  }
  expect(await storedAmong(frozen)).toHaveLength(frozen.length);
  for (const { repo, tag } of unreplicated) expect(await new RegionClient(eu).digestOf(repo, tag)).toBeUndefined();

  await lab.heal();
  await ap.restart();
  await isMeshedWithin(lab.nodes, WITHIN_MS);
  const expectFrozenGone = async (): Promise<void> => {
    await expectSuccess("gc", "run");
    expect(await storedAmong(frozen)).toEqual([]);
  };
  await vi.waitFor(expectFrozenGone, { timeout: WITHIN_MS, interval: ROUND_MS });
  await expectSuccess("verify", "--deep");
  const afterMiB = await usedMiB(lab.nodes);
  for (const build of [...unreplicated, ...newest]) await expectPulledEverywhere(build);

  const figures = `usual ${usualMiB.toFixed(1)} MiB, peak ${peakMiB.toFixed(1)} MiB, afterwards ${afterMiB.toFixed(1)} MiB`;
  process.stdout.write(`  ${figures}; growth ${(peakMiB / usualMiB).toFixed(2)}\n`);
});
