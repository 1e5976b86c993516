/** Many hosts pull a release from a region that lacks its layers, and real clients use the same node meanwhile. */
import { execFile } from "node:child_process";
import { cp, mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { basicAuthorization } from "../../nodes/platform/registry-client/http/message.ts";
import { startContainerd } from "../support/clients/container-runtimes.ts";
import { type Content, digestOf } from "../support/fixtures/oci-fixtures.ts";
import { buildHosts, HOST_AGENT, runHosts } from "../support/rollout/hosts.ts";
import {
  DURABLE_REPOSITORY,
  REPOSITORY,
  ROBOT,
  type RolloutCluster,
  type RolloutNode,
  startRolloutCluster,
} from "../support/rollout/rollout-cluster.ts";
import { effort } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { ARCHITECTURE, imageFor } from "../support/upstreams/unpackable-image.ts";

const run = promisify(execFile);

const HOSTS = effort(60, 1_000);
const SPREAD_SECONDS = effort(1, 5);
const LAYER_BYTES = effort(4, 8) * 1024 * 1024;
/** Layers of the same size would be the same layer. */
const LAYER_SIZES = [LAYER_BYTES, LAYER_BYTES + 1, LAYER_BYTES + 2];

type Image = { readonly manifest: Content; readonly blobs: readonly Content[] };
type LogLine = {
  readonly event: string;
  readonly status?: number | string;
  readonly userAgent?: string;
  readonly sentBytes?: number;
};

test("during a cold rollout no host fails, containerd pulls, skopeo meets a write concern, and layers cross once", {
  ...needs("linux", "root", "go", "containerd", "skopeo"),
  timeout: 900_000,
}, async () => {
  const { path: folder, remove } = await temporaryFolder();
  onTestFinished(remove);
  const program = await buildHosts(folder);
  const release = imageFor("release", ARCHITECTURE, LAYER_SIZES);
  const another = imageFor("another", ARCHITECTURE, LAYER_SIZES);
  await using containerd = await startContainerd(folder);
  await using cluster = await startRolloutCluster(folder);
  const { warm, cold, caFile, robotToken } = cluster;
  await pushWithSkopeo(cluster, release, `${warm.registry}/${REPOSITORY}:v1`, join(folder, "release"));
  await cluster.untilKnown("v1");
  expect(await cold.fetchedBytes()).toBe(0);
  // Unless it is told otherwise, containerd speaks plain HTTP on loopback.
  const hostsFolder = join(folder, "hosts");
  await mkdir(join(hostsFolder, cold.registry), { recursive: true });
  const hostsToml = `[host."https://${cold.registry}"]\nca = "${caFile}"\n`;
  await writeFile(join(hostsFolder, cold.registry, "hosts.toml"), hostsToml);

  const pull = async (): Promise<void> => {
    const flags = ["--snapshotter=native", `--hosts-dir=${hostsFolder}`, `--user=${ROBOT}:${robotToken}`];
    // With --debug it draws no progress, which would fill the buffer for its output.
    await containerd.ctr("--debug", "images", "pull", ...flags, `${cold.registry}/${REPOSITORY}:v1`);
    expect(await containerd.ctr("images", "list")).toContain(digestOf(release.manifest.bytes));
  };
  const push = async (): Promise<void> => {
    await pushWithSkopeo(cluster, another, `${cold.registry}/${DURABLE_REPOSITORY}:v1`, join(folder, "another"));
    expect(await warm.fetchedBytes()).toBe(bytesOf(another));
  };
  const rollout = {
    registry: cold.registry,
    repository: REPOSITORY,
    tag: "v1",
    authorization: basicAuthorization(ROBOT, robotToken),
    hosts: HOSTS,
    spreadSeconds: SPREAD_SECONDS,
  };
  const { failedHosts, failedRequests, pullSeconds } = await runHosts(program, rollout, async () => {
    const [pulled, pushed] = await Promise.allSettled([pull(), push()]);
    expect.soft({ pulled, pushed }).toEqual({ pulled: { status: "fulfilled" }, pushed: { status: "fulfilled" } });
  });

  expect.soft({ failedHosts, failedRequests }).toEqual({ failedHosts: 0, failedRequests: {} });
  expect.soft(pullSeconds.length).toBeGreaterThanOrEqual(HOSTS);
  expect.soft([await cold.fetchedBytes(), await warm.fetchedBytes()]).toEqual([bytesOf(release), bytesOf(another)]);
  const [coldLog, warmLog] = [await logOf(cold), await logOf(warm)];
  expect.soft([memberStatuses(coldLog), memberStatuses(warmLog)]).toEqual([["alive"], ["alive"]]);
  expect.soft(layersSentToHostsDuring("containerd/", coldLog)).toBeGreaterThan(0);
  expect.soft(layersSentToHostsDuring("skopeo/", coldLog)).toBeGreaterThan(0);
});

async function pushWithSkopeo(cluster: RolloutCluster, image: Image, target: string, folder: string): Promise<void> {
  await mkdir(folder);
  await writeFile(join(folder, "manifest.json"), image.manifest.bytes);
  for (const { bytes } of image.blobs) await writeFile(join(folder, digestOf(bytes).replace("sha256:", "")), bytes);
  await cp(cluster.caFile, join(folder, "ca.crt"));
  const flags = ["--preserve-digests", `--dest-cert-dir=${folder}`, `--dest-creds=admin:${cluster.adminPassword}`];
  await run("skopeo", ["--insecure-policy", "copy", ...flags, `dir:${folder}`, `docker://${target}`]);
}

function bytesOf({ blobs }: Image): number {
  return blobs.reduce((sum, { bytes }) => sum + bytes.length, 0);
}

async function logOf({ logFile }: RolloutNode): Promise<readonly LogLine[]> {
  const completeLines = (await readFile(logFile, "utf8")).split("\n").slice(0, -1);
  return completeLines.map((text) => {
    const line: LogLine = JSON.parse(text);
    return line;
  });
}

/** Every status that the other member has had. Polling could miss a short suspicion. */
function memberStatuses(log: readonly LogLine[]): readonly unknown[] {
  return log.filter(({ event }) => event === "a member's status changed").map(({ status }) => status);
}

/** Counts the layers that the node finished sending to hosts between its first and its last answer to a real client. */
function layersSentToHostsDuring(client: string, log: readonly LogLine[]): number {
  const isOfClient = ({ userAgent = "" }: LogLine): boolean => userAgent.startsWith(client) && userAgent !== HOST_AGENT;
  const between = log.slice(log.findIndex(isOfClient), log.findLastIndex(isOfClient));
  return between.filter(({ userAgent, sentBytes = 0 }) => userAgent === HOST_AGENT && sentBytes >= LAYER_BYTES).length;
}
