/** Replication on real processes, from no policy to the example that ships with the project. The tests run in order. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import type { ClusterJson } from "../../shared/api/cluster.ts";
import type { ReplicationJson } from "../../shared/api/replication.ts";
import { type } from "../support/clients/cli-session.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { eventually } from "../support/eventually.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { needs } from "../support/runner/requirements.ts";
import { startTestNode } from "../support/test-node.ts";

const EXAMPLE = fileURLToPath(new URL("../../deploy/examples/policy.yaml", import.meta.url));
const WITHIN_MS = 60_000;

let lab: Lab;
/** The layers of each image that was pushed, by repository. */
const pushed = new Map<string, readonly Buffer[]>();

beforeAll(async () => {
  // Garbage collection would remove barred copies before `status` could count them.
  lab = await startLab({ regions: ["eu:3", "us", "ap"], latencies: "none", configuration: { gc: { enabled: false } } });
  await isMeshedWithin(lab.nodes, WITHIN_MS);
});

afterAll(async () => await lab.stop());

const at = (node: string): string => lab.node(node).registry;

async function meridian(...words: readonly string[]): Promise<string> {
  const { exitCode, out, err } = await type(words);
  expect(exitCode, err).toBe(0);
  return out;
}

async function push(node: string, repo: string): Promise<void> {
  const layers = Array.from({ length: 4 }, () => randomBytes(50_000));
  pushed.set(repo, layers);
  await new RegionClient(lab.node(node)).pushImage(repo, ["v1"], layers);
}

async function expectPulled(node: string, repo: string): Promise<void> {
  const client = new RegionClient(lab.node(node));
  const pulls = await Promise.all(
    (pushed.get(repo) ?? []).map(async (layer) => await client.pullBlob(repo, sha256(layer))),
  );
  expect(pulls.map(({ isIntact }) => isIntact)).toEqual([true, true, true, true]);
}

async function regionsHolding(repo: string): Promise<readonly string[] | undefined> {
  const { copies }: ReplicationJson = JSON.parse(
    await meridian("replication", `${at("eu-1")}/${repo}:v1`, "--format", "json"),
  );
  return copies?.regions;
}

/** Waits until `status` says that all nodes agree and nothing is left to copy. */
async function settled(): Promise<void> {
  await eventually(async () => {
    const status = await meridian("status", "--server", at("eu-1"), "--format", "json");
    const { copies, converged }: ClusterJson & { converged: boolean } = JSON.parse(status);
    return converged && copies?.stale === false && copies.underReplicated === 0 && copies.pendingBytes === 0;
  }, WITHIN_MS);
}

test("without a policy, an image outlives the region where it was pushed", needs("skopeo"), async () => {
  const skopeo = async (source: string, target: string): Promise<unknown> =>
    await promisify(execFile)("skopeo", [
      "--insecure-policy",
      "copy",
      "--src-tls-verify=false",
      "--dest-tls-verify=false",
      source,
      target,
    ]);
  const layout = `oci:${join(lab.dataDirectory, "layout")}:v1`;
  await using source = await startTestNode();
  await meridian("push", "sample:safe:1MiB", `127.0.0.1:${source.port}/app:v1`);
  await skopeo(`docker://127.0.0.1:${source.port}/app:v1`, `docker://${at("us")}/team/app:v1`);
  await settled();
  expect(await regionsHolding("team/app")).toHaveLength(2);

  await lab.node("us").kill();

  await skopeo(`docker://${at("ap")}/team/app:v1`, layout);
  await lab.node("us").restart();
  await isMeshedWithin(lab.nodes, WITHIN_MS);
});

test("the example policy places images that were pushed before it and after it", async () => {
  for (const repo of ["prod/before", "eu-only/before"]) await push("us", repo);
  await settled();

  await meridian("policy", "apply", EXAMPLE, "--server", at("eu-1"));
  await push("eu-1", "prod/after");
  const whenAcknowledged = await regionsHolding("prod/after");
  for (const repo of ["eu-only/after", "ci/after"]) await push("eu-2", repo);
  await settled();

  expect(whenAcknowledged?.length).toBeGreaterThanOrEqual(2);
  const placed = await Promise.all([...pushed.keys()].map(async (repo) => [repo, await regionsHolding(repo)]));
  expect(Object.fromEntries(placed)).toEqual({
    "prod/before": ["ap", "eu", "us"],
    "prod/after": ["ap", "eu", "us"],
    "eu-only/before": ["eu"],
    "eu-only/after": ["eu"],
    "ci/after": ["eu"],
  });
  await expectPulled("ap", "ci/after");
  for (const repo of ["eu-only/before", "eu-only/after"]) {
    await expect(expectPulled("us", repo)).rejects.toThrow(/403.*served in eu/);
    await meridian("wait", `${at("us")}/${repo}:v1`, "--regions", "all", "--level", "resident");
  }
  expect(await meridian("status", "--server", at("ap"))).toMatch(/awaiting removal from never regions: (5|10) blobs/);
});

test("a region with two copies serves every eager image while it is cut off and one of its nodes is dead", async () => {
  await push("us", "ci/stranded");
  await settled();

  for (const other of ["us", "ap"]) await lab.cut("eu", other);
  await lab.node("eu-1").kill();

  for (const node of ["eu-2", "eu-3"]) for (const repo of ["prod/before", "prod/after"]) await expectPulled(node, repo);
});

test("status names the images that the cut has left without a copy", async () => {
  const status = async (): Promise<string> => await meridian("status", "--server", at("eu-2"));

  await eventually(async () => (await status()).includes("ci/stranded:v1: no copy on any reachable node"), WITHIN_MS);
});

test("`push` succeeds with a warning if the policy lets it go without its write concern", async () => {
  const writeConcern = { regions: 2, timeout: "200ms", onTimeout: "degrade" };
  await applyPolicy(at("eu-2"), JSON.stringify({ replication: [{ match: "degrade", writeConcern }] }));

  const degraded = await type(["push", "-q", "sample:degraded", `${at("eu-2")}/degrade:v1`]);

  expect([degraded.exitCode, degraded.err]).toEqual([0, expect.stringMatching(/^warning: write concern not met/)]);
});
