/**
 * Three nodes on one bucket behind HAProxy, a second region and an edge go from release 0.5.0 to this checkout and
 * back, by the manual's commands, while crane pushes and pulls. The tests are the stages of one run.
 */
import { dirname, join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, type TestContext, test } from "vitest";
import { VERSION } from "../../shared/version.ts";
import { PROJECT } from "../support/deploy/programs.ts";
import { RELEASE_0_5, unpackRelease } from "../support/deploy/release.ts";
import { blockOf } from "../support/deploy/typed-guides.ts";
import { DeployedRegion, NAME } from "../support/region/deployed-region.ts";
import { type LoadResult, PacedClients } from "../support/region/paced-clients.ts";
import { listLayers } from "../support/region/region-bucket.ts";
import { needs } from "../support/runner/requirements.ts";

const TIMEOUT_MS = 1_800_000;
const OPTIONS = { ...needs("history", "mounts", "curl", "haproxy", "crane", "seaweedfs"), timeout: TIMEOUT_MS };
const CURRENT = join(PROJECT, "nodes/cli/meridian");
const GUIDE = "upgrading.md";
const EU = ["eu-1", "eu-2", "eu-3"];
const MEMBERS = [...EU, "us-1"];
const EDGE = "edge-1";
/** Enough that each node of eu is almost sure to hold one. */
const LOCAL_IMAGES = 12;

let region: DeployedRegion;
let clients: PacedClients;
let released: string;

/** `team/**` has the load, and a copy in each region. The other two are only in the bucket, until us pulls them. */
async function applyPolicy(copiesOfLocal: number): Promise<void> {
  const onlyInEu = { regions: { eu: "eager", us: "lazy" }, minRegions: 1 };
  const replication = [
    { match: "team/**", regions: { "*": "eager" }, writeConcern: { regions: 2, timeout: "2m" } },
    { match: "local/**", ...onlyInEu, copies: copiesOfLocal },
    { match: "single/**", ...onlyInEu, copies: 1 },
  ];
  await region.write("policy.json", JSON.stringify({ replication }));
  await region.admin("policy apply policy.json --yes");
}

/** Types the block of the manual that has `words`, with `program` as `meridian`, and `node` in place of eu-1. */
async function type(page: string, words: string, program: string, node = "eu-1"): Promise<string> {
  const block = (await blockOf(page, words)).replaceAll("/backups/", "backups/").replaceAll("eu-1", node);
  const environment = { DOCKER_CONFIG: "admin", MERIDIAN_SERVER: `https://${region.registryOf(node)}` };
  return await region.shell(`PATH=${dirname(program)}:$PATH\n${block}`, environment);
}

async function untilStatusSays(words: string, node?: string): Promise<void> {
  await region.until(async () => (await region.admin("status || true", node)).includes(words));
}

/** The guide's step for one node. The load goes on while the node is stopped. */
async function restart(node: string, program: string, whileStopped = async () => {}): Promise<void> {
  await type(GUIDE, "members drain", program, node);
  await region.untilBalancedOver(EU.filter((other) => other !== node));
  await clients.untilNextRound();

  await region.stop(node);
  await whileStopped();
  // Pushes wait for the only node of us.
  if (EU.includes(node)) await clients.untilNextRound();
  // A drained node fails the load balancer's check.
  await region.start(node, program, "readyz");

  await untilStatusSays("4 of 4 nodes reachable", node);
  await type(GUIDE, "members undrain", program, node);
  await region.untilBalancedOver(EU);
}

/** Only the new file listens in 127.77.0.0/16, for its health checks. */
async function runsNewHaproxyFile(): Promise<boolean> {
  return (await region.shell("ss --listening --tcp --numeric")).includes(" 127.77.");
}

async function restartEdge(program: string): Promise<void> {
  await region.stop(EDGE);
  await region.start(EDGE, program);
}

async function expectVersions(version: string, program: string): Promise<void> {
  const rows = (await type(GUIDE, "the column VERSION", program)).split("\n");
  const running = rows.filter((row) => row.includes(` ${version}`)).map((row) => row.split(" ")[0]);
  expect(running).toEqual(MEMBERS);
  await region.until(async () => (await region.admin("edges")).includes(` ${version}`));
}

async function expectNoFailure(result: LoadResult, { annotate }: TestContext): Promise<void> {
  const { pushes, pulls, requests, failedCommands, failedRequests } = result;
  await annotate(`${pushes} pushes, ${pulls} pulls, ${requests} requests, of which ${failedRequests.length} failed`);
  expect({ failedCommands, failedRequests }).toEqual({ failedCommands: [], failedRequests: [] });
  // Otherwise the trace was not understood.
  expect(requests).toBeGreaterThan(pushes + pulls);
}

async function expectEveryImageEverywhere({ annotate }: TestContext): Promise<void> {
  const images = [...clients.pushed.keys()];
  await region.admin(`wait ${images.at(-1)} --edges all`);
  for (const node of [...MEMBERS, EDGE]) await clients.pull(region.registryOf(node), images);
  await annotate(`${images.length} images were pulled from each of 5 nodes`);
}

async function pushMany(repository: string): Promise<readonly string[]> {
  const images: string[] = [];
  while (images.length < LOCAL_IMAGES) images.push(await clients.push(repository));
  return images;
}

/** Resolves when the bucket has two objects of `count` layers, and one of all others. */
async function untilLayersStoredTwice(count: number): Promise<void> {
  await region.until(async () => {
    const objects = await listLayers(region.machine);
    const layers = new Set(objects.map(({ hex }) => hex));
    return layers.size === clients.pushed.size && objects.length === layers.size + count;
  });
}

describe("a region on one bucket behind HAProxy, with a second region and an edge", OPTIONS, () => {
  let local: readonly string[];

  beforeAll(async () => {
    region = await DeployedRegion.create({ gc: { grace: "30s", interval: "10s" } });
    released = await unpackRelease(RELEASE_0_5.commit, join(region.machine.folder, "release"));
    await region.addBucket();
    for (const node of MEMBERS) await region.add(node, released);
    await region.loadHaproxy(released);
    await applyPolicy(1);
    await region.admin("robot add ci > ci.token");
    await region.admin("access grant ci pull,push '**'");
    await region.untilBalancedOver(EU);
    await region.shell(`for host in ${[NAME, ...MEMBERS.map((node) => region.registryOf(node))].join(" ")}; do
      DOCKER_CONFIG=ci crane auth login $host -u ci --password-stdin < ci.token; done`);
    await region.addEdge(EDGE, "ci/config.json", released);
    clients = new PacedClients(region);
  }, TIMEOUT_MS);

  afterEach(async ({ task }) => {
    if (task.result?.state === "fail") console.error(await region.problems());
  });

  afterAll(async () => await region[Symbol.asyncDispose]());

  test("is upgraded node by node, and no request of a client fails", async (context) => {
    expect(await runsNewHaproxyFile()).toBe(false);

    const result = await clients.during(async () => {
      await clients.untilNextRound();
      await type(GUIDE, "meridian backup", released);
      for (const node of MEMBERS) await restart(node, CURRENT);
      await region.loadHaproxy(CURRENT);
      await region.until(runsNewHaproxyFile);
      await restartEdge(CURRENT);
      await expectVersions(VERSION, CURRENT);
    });

    await expectNoFailure(result, context);
  });

  test("then serves every acknowledged push at every node, and its bucket holds each layer once", async (context) => {
    await expectEveryImageEverywhere(context);

    local = await pushMany("local/app");
    await pushMany("single/app");
    await untilLayersStoredTwice(0);
  });

  test("turns on a tunnel and a list of images in use, and no request of a client fails", async (context) => {
    const result = await clients.during(async () => {
      await region.shell("cp us-1/config.yaml us-1.before; sed -i 's/^peers:/&\\n  tunnel: true/' us-1/config.yaml");
      await restart("us-1", CURRENT);
      await untilStatusSays("(tunnel)");
      await region.write("running.txt", `${NAME}/${local[0]}\n`);
      await region.admin("in-use report prod-eu --region eu running.txt");
    });

    await expectNoFailure(result, context);
  });

  test("goes back node by node, and no request of a client fails", async (context) => {
    await applyPolicy(2);
    await untilStatusSays("copies: every image has enough");
    await untilLayersStoredTwice(LOCAL_IMAGES);

    const result = await clients.during(async () => {
      await type(GUIDE, "in-use rm", CURRENT);
      await region.shell("cp us-1.before us-1/config.yaml");
      await restart("us-1", CURRENT);

      await restart("eu-1", released);
      await restart("eu-2", released);
      // No running node can now read the objects of eu-3, and nobody has pulled these images from a node of the release.
      await restart("eu-3", released, async () => await clients.pull(NAME, local));
      await restart("us-1", released);
      await restartEdge(released);
      await expectVersions(RELEASE_0_5.version, released);
    });

    await expectNoFailure(result, context);
  });

  test("then serves every acknowledged push at every node, also those whose only copy is one object", async (context) => {
    await expectEveryImageEverywhere(context);
  });
});
