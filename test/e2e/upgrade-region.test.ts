/**
 * Three nodes on one bucket behind HAProxy, a second region through tunnels and an edge go from release 0.6.0 to this
 * checkout, back, and forward again. They do so by the manual's commands, while crane pushes and pulls and retention
 * deletes. A member in a third region misses the first upgrade. The tests are the stages of one run.
 */
import { dirname, join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, type TestContext, test, vi } from "vitest";
import { invariant } from "../../shared/invariant.ts";
import { VERSION } from "../../shared/version.ts";
import { PROJECT } from "../support/deploy/programs.ts";
import { RELEASE_0_6, unpackRelease } from "../support/deploy/release.ts";
import { blockOf } from "../support/deploy/typed-guides.ts";
import { DeployedRegion, NAME, PATIENCE_MS } from "../support/region/deployed-region.ts";
import { BUILDS, type Image, type LoadResult, PacedClients, RELEASES } from "../support/region/paced-clients.ts";
import { listLayers } from "../support/region/region-bucket.ts";
import { needs } from "../support/runner/requirements.ts";
import { S3_ENVIRONMENT } from "../support/servers/s3-server.ts";

const TIMEOUT_MS = 1_800_000;
const OPTIONS = { ...needs("history", "mounts", "curl", "haproxy", "crane", "seaweedfs"), timeout: TIMEOUT_MS };
const CURRENT = join(PROJECT, "nodes/cli/meridian");
const EU = ["eu-1", "eu-2", "eu-3"];
const PRESENT = [...EU, "us-1"];
const ABSENT = "ap-1";
const MEMBERS = [...PRESENT, ABSENT];
const EDGE = "edge-1";
/** On 0.6.0, a collection cycle can fail a push through the load balancer, so its nodes keep the default interval. */
const RELEASED_GC = { grace: "30s", trash: "1s" };
const CURRENT_GC = { ...RELEASED_GC, interval: "5s", absentAfter: "5s" };
/** Its images have one object in the bucket, and no other copy until another region pulls them. */
const LOCAL = "local/app";
/** Enough that each node of eu is almost sure to hold one. */
const LOCAL_IMAGES = 12;
const KEPT_BUILDS = 3;
/** What `verify` and `backup --all` say when their only problem is the member that is down. */
const ONLY_ABSENT = /not compared: ap-1 \(unreachable\)(?!,)|could not catch up with ap-1\b/;

const POLICY = {
  replication: [
    { match: RELEASES, regions: { "*": "eager" }, writeConcern: { regions: 2, timeout: "2m" } },
    // The absent member has no layer of the build that it tags.
    { match: BUILDS, regions: { ap: "lazy", "*": "eager" } },
    { match: LOCAL, regions: { eu: "eager", "*": "lazy" }, minRegions: 1, copies: 1 },
  ],
  immutable: [{ match: RELEASES }],
  retention: [{ match: BUILDS, tags: "v*", keepImages: KEPT_BUILDS, untagged: "1s" }],
};

let region: DeployedRegion;
let clients: PacedClients;
let released: string;
/** The members that run, but for a restart. */
let running = MEMBERS;
/** The builds that the absent member knows, and that expire during its absence. */
let knownBuilds: readonly Image[] = [];

async function applyPolicy(furtherKeys: object = {}): Promise<void> {
  await region.write("policy.json", JSON.stringify({ ...POLICY, ...furtherKeys }));
  await region.admin("policy apply policy.json --yes");
}

/** Types the block of the guide that has `words`, with `program` as `meridian`, and `node` in place of eu-1. */
async function type(words: string, program: string, node = "eu-1", server = node): Promise<string> {
  const block = (await blockOf("upgrading.md", words)).replaceAll("/backups/", "backups/").replaceAll("eu-1", node);
  const environment = { DOCKER_CONFIG: "admin", MERIDIAN_SERVER: region.urlOf(server) };
  let printed = "";
  for (const line of block.trim().split("\n")) {
    printed += await region.shell(`PATH=${dirname(program)}:$PATH\n${line}`, environment).catch((cause: unknown) => {
      if (running.includes(ABSENT)) throw cause;
      expect(cause).toMatchObject({ code: 6, stderr: expect.stringMatching(ONLY_ABSENT) });
      return "";
    });
  }
  return printed;
}

async function untilSays(command: string, words: string | RegExp, node?: string): Promise<void> {
  const check = async () => expect(await region.admin(`${command} 2>&1 || true`, node)).toMatch(words);
  await vi.waitFor(check, { timeout: PATIENCE_MS, interval: 500 });
}

/** After a restart, a node of 0.6.0 counts the address of a member that is down as one more node. */
async function untilAllReachable(node?: string): Promise<void> {
  await untilSays("status", new RegExp(`${running.length} of \\d nodes reachable`), node);
}

/** Going back includes the removal of `gc.absentAfter`, which the release refuses. */
async function configureFor(node: string, program: string): Promise<void> {
  await region.configure(node, { gc: program === CURRENT ? CURRENT_GC : RELEASED_GC });
}

/** The guide's step for one node. The load goes on while the node is stopped. */
async function install(node: string, program: string): Promise<void> {
  await type("members drain", program, node, "us-1");
  await region.untilBalancedOver(EU.filter((other) => other !== node));
  await clients.untilNextRound();
  await restart(node, program);
}

async function restart(node: string, program: string): Promise<void> {
  await region.stop(node);
  // A release needs a second region.
  if (EU.includes(node)) await clients.untilNextRound();
  await configureFor(node, program);
  // A drained node fails the load balancer's check.
  await region.start(node, program, "readyz");

  await untilAllReachable(node);
  await type("members undrain", program, node);
  await region.untilBalancedOver(EU);
}

async function installAtEdge(program: string): Promise<void> {
  await region.stop(EDGE);
  await configureFor(EDGE, program);
  await region.start(EDGE, program);
}

/** Between the steps, retention has to delete in a cluster of both releases. */
async function installEverywhere(program: string): Promise<void> {
  for (const node of MEMBERS) {
    await install(node, program);
    if (node === "eu-2") await untilExpired(expiredBuilds(), { runsGc: false });
  }
  await installAtEdge(program);
}

async function reloadHaproxy(program: string): Promise<void> {
  await region.loadHaproxy(program);
  await region.until(async () => (await region.read("haproxy.log")).match(/Loading success/g)?.length === 2);
}

async function expectVersions(version: string, program: string): Promise<void> {
  const rows = (await type("the column VERSION", program)).split("\n");
  const nodes = rows.filter((row) => row.includes(` ${version}`)).map((row) => row.split(" ")[0]);
  expect(new Set(nodes)).toEqual(new Set(running));
  await untilSays("edges", ` ${version}`);
}

async function expectNoFailure(result: LoadResult, { annotate }: TestContext): Promise<void> {
  const { pushes, pulls, requests, failedCommands, failedRequests } = result;
  await annotate(`${pushes} pushes, ${pulls} pulls, ${requests} requests, of which ${failedRequests.length} failed`);
  expect({ failedCommands, failedRequests }).toEqual({ failedCommands: [], failedRequests: [] });
  // Otherwise the trace was not understood.
  expect(requests).toBeGreaterThan(pushes + pulls);
}

function expiredBuilds(): readonly Image[] {
  const builds = clients.storedIn(BUILDS).filter(({ tag }) => tag.startsWith("v"));
  return builds.slice(0, -KEPT_BUILDS);
}

/** Resolves when retention has deleted the builds at every node. `gc run` shortens the wait, but also runs a cycle. */
async function untilExpired(builds: readonly Image[], { runsGc = true } = {}): Promise<void> {
  expect(builds).not.toEqual([]);
  for (const node of [...running, EDGE]) {
    await region.until(async () => {
      if ((await clients.findAny(region.urlOf(node), builds)).length === 0) return true;
      if (runsGc) await region.admin("gc run || [ $? = 6 ]");
      return false;
    });
  }
  clients.noteDeleted(builds);
}

/** Resolves when the bucket has lost the layers that only these deleted images had. */
async function untilCollected(images: readonly Image[]): Promise<void> {
  const needed = new Set(Array.from(clients.stored, ({ layerHex }) => layerHex));
  const garbage = new Set(images.map(({ layerHex }) => layerHex)).difference(needed);
  await region.until(async () => (await listLayers(region.machine)).every(({ hex }) => !garbage.has(hex)));
}

async function deleteOldestLocalImage(): Promise<void> {
  const [oldest] = clients.storedIn(LOCAL);
  invariant(oldest !== undefined, "a local image is left");
  await clients.delete(oldest);
}

async function expectNothingLostOrRevived({ annotate }: TestContext): Promise<void> {
  const images = [...clients.stored.difference(new Set(expiredBuilds()))];
  await region.admin("sync run", EDGE);
  const check = async (node: string): Promise<void> => {
    expect(await clients.findAny(region.urlOf(node), clients.deleted)).toEqual([]);
    await clients.pull(region.registryOf(node), images);
  };
  await Promise.all([...MEMBERS, EDGE].map(check));
  await annotate(`each node served ${images.length} images, and none of ${clients.deleted.length} deleted ones`);
}

/** Leaves the absent member with a push, and a tag on a build that will expire, of which nobody else knows. */
async function loseMember(): Promise<void> {
  knownBuilds = clients.storedIn(BUILDS);
  const [build] = knownBuilds;
  invariant(build !== undefined, "retention has left a build");
  const host = region.registryOf(ABSENT);
  // The load balancer would lead the edge to that member.
  await region.stop(EDGE);
  await Promise.all(PRESENT.map(async (node) => await region.stop(node)));
  await clients.push(LOCAL, host);
  await clients.tag(host, build, "kept");
  await region.stop(ABSENT, "SIGKILL");
  running = PRESENT;
  await Promise.all(PRESENT.map(async (node) => await region.start(node, released)));
  await untilAllReachable();
  await region.untilBalancedOver(EU);
  await region.start(EDGE, released);
}

describe("a region on one bucket behind HAProxy, with two more regions and an edge", OPTIONS, () => {
  beforeAll(async () => {
    region = await DeployedRegion.create({ gc: RELEASED_GC });
    released = await unpackRelease(RELEASE_0_6.commit, join(region.machine.folder, "release"));
    await region.addBucket();
    region.useTunnels();
    for (const node of MEMBERS) await region.add(node, released);
    await region.loadHaproxy(released);
    await applyPolicy();
    await region.admin("robot add ci > ci.token");
    await region.admin("access grant ci pull,push,delete '**'");
    await region.admin("verify --timeout 1m");
    await region.untilBalancedOver(EU);
    await region.shell(`for host in ${[NAME, ...MEMBERS.map((node) => region.registryOf(node))].join(" ")}; do
      DOCKER_CONFIG=ci crane auth login $host -u ci --password-stdin < ci.token; done`);
    await region.addEdge(EDGE, "ci/config.json", released);

    clients = new PacedClients(region);
    await clients.push(RELEASES);
    while (clients.storedIn(LOCAL).length < LOCAL_IMAGES) await clients.push(LOCAL);
    while (expiredBuilds().length === 0) await clients.push(BUILDS);
    await untilExpired(expiredBuilds());
    await region.admin("verify --timeout 1m");
    await loseMember();
  }, TIMEOUT_MS);

  afterEach(async ({ task }) => {
    if (task.result?.state === "fail") console.error(await region.problems());
  });

  afterAll(async () => await region[Symbol.asyncDispose]());

  test("is upgraded node by node while a member is down, and no request of a client fails", async (context) => {
    const result = await clients.during(async () => {
      await clients.untilNextRound();
      await type("meridian backup", released);
      // The nodes of 0.6.0 have restarted since the member went down, so only an upgraded one accepts a drain.
      await expect(region.admin("members drain us-1", "us-1", released)).rejects.toThrow("has never answered");
      await restart("us-1", CURRENT);
      for (const node of EU) {
        // The absent member has these images, and no retention rule would hide their return.
        await deleteOldestLocalImage();
        await install(node, CURRENT);
      }
      await reloadHaproxy(CURRENT);
      await installAtEdge(CURRENT);
      await expectVersions(VERSION, CURRENT);
    });

    await expectNoFailure(result, context);
    expect(await region.admin("status || true")).toMatch(/us-1.*\(tunnel\)/);
  });

  test("then deletes and collects later builds without that member, and spares those that it may know", async (context) => {
    for (const node of PRESENT) await untilSays("gc status", `${node} keeps `);
    const earlier = new Set(clients.stored);
    const later = (): readonly Image[] => expiredBuilds().filter((build) => !earlier.has(build));

    const result = await clients.during(async () => {
      await deleteOldestLocalImage();
      await region.until(async () => later().length >= KEPT_BUILDS);
      const expired = later();
      await untilExpired(expired);
      await untilCollected(expired);
    });

    await expectNoFailure(result, context);
    await clients.pull(NAME, knownBuilds);
    await expect(applyPolicy({ forgetDeletesAfter: "35d" })).rejects.toThrow(ABSENT);
  });

  test("takes the member back on 0.6.0 with its own changes, and ends the freeze", async (context) => {
    const result = await clients.during(async () => {
      await region.start(ABSENT, released);
      running = MEMBERS;
      await untilAllReachable();
      await region.admin("verify --timeout 1m");
      for (const node of MEMBERS) expect(await clients.findAny(region.urlOf(node), clients.deleted)).toEqual([]);
      await untilExpired(expiredBuilds());
    });

    await expectNoFailure(result, context);
    await untilCollected(clients.deleted);
  });

  test("then serves every acknowledged push at every node, and no deleted image", async (context) => {
    await expectNothingLostOrRevived(context);
  });

  test("goes back node by node before a delete is forgotten, and no request of a client fails", async (context) => {
    const result = await clients.during(async () => {
      await install(ABSENT, CURRENT);
      await applyPolicy({ forgetDeletesAfter: "35d" });
      await deleteOldestLocalImage();
      await untilSays("gc status", "no delete is forgotten yet");

      await applyPolicy();
      for (const node of ["eu-1", EDGE]) expect(await region.admin("gc status", node)).not.toContain("deletes up to");
      await installEverywhere(released);
      await expectVersions(RELEASE_0_6.version, released);
    });

    await expectNoFailure(result, context);
  });

  test("then serves every acknowledged push at every node, also on 0.6.0", async (context) => {
    await untilExpired(expiredBuilds());
    await expectNothingLostOrRevived(context);
  });

  test("is upgraded again while retention deletes, and no request of a client fails", async (context) => {
    const result = await clients.during(async () => {
      await installEverywhere(CURRENT);
      await expectVersions(VERSION, CURRENT);
    });

    await expectNoFailure(result, context);
    await untilExpired(expiredBuilds());
    await untilCollected(clients.deleted);
  });

  test("cannot go back after the first floor: 0.6.0 says why, and changes nothing", async (context) => {
    await applyPolicy({ forgetDeletesAfter: "2s" });
    for (const node of ["eu-2", EDGE]) await untilSays("gc status", "\ndeletes up to", node);
    await applyPolicy();

    for (const node of ["eu-2", EDGE]) {
      const contents = async () => ({
        files: await region.shell(`find ${node}/data -type f -exec sha256sum {} + | sort`),
        objects: (await listLayers(region.machine)).filter((object) => object.node === node),
      });
      await region.stop(node);
      await configureFor(node, released);
      const before = await contents();

      const start = region.shell(`timeout 120 ${released} serve --config ${node}/config.yaml`, S3_ENVIRONMENT);
      await expect(start).rejects.toThrow("has the format 5, and this version reads 4 and earlier ones");

      expect(await contents()).toEqual(before);
      await region.start(node, CURRENT);
    }

    await untilAllReachable();
    await region.admin("verify --deep --timeout 1m");
    await expectNothingLostOrRevived(context);
  });
});
