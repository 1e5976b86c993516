/**
 * Three nodes on one bucket behind HAProxy, a second region through tunnels and an edge go from the last release to this
 * checkout. They have TLS, an access file, immutable tags and a gate, and follow the manual's commands, while crane pushes
 * and pulls and retention deletes. A member in a third region misses the upgrade. The tests are the stages of one run.
 */
import { dirname, join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, type TestContext, test, vi } from "vitest";
import { invariant } from "../../shared/invariant.ts";
import { VERSION } from "../../shared/version.ts";
import { PROJECT } from "../support/deploy/programs.ts";
import { LAST_RELEASE, LAST_RELEASE_MARKED, unpackRelease } from "../support/deploy/release.ts";
import { blockOf } from "../support/deploy/typed-guides.ts";
import { DeployedRegion, NAME, PATIENCE_MS } from "../support/region/deployed-region.ts";
import { BUILDS, type Image, type LoadResult, PacedClients, RELEASES } from "../support/region/paced-clients.ts";
import { listLayers } from "../support/region/region-bucket.ts";
import { needs } from "../support/runner/requirements.ts";

const TIMEOUT_MS = 1_800_000;
const OPTIONS = {
  ...needs("history", "mounts", "curl", "haproxy", "crane", "cosign", "seaweedfs"),
  timeout: TIMEOUT_MS,
};
const CURRENT = join(PROJECT, "nodes/cli/meridian");
const EU = ["eu-1", "eu-2", "eu-3"];
const PRESENT = [...EU, "us-1"];
const ABSENT = "ap-1";
const MEMBERS = [...PRESENT, ABSENT];
const EDGE = "edge-1";
const GC = { grace: "30s", trash: "1s", interval: "5s", absentAfter: "5s" };
/** Its images have one object in the bucket, and no other copy until another region pulls them. */
const LOCAL = "local/app";
/** Enough that each node of eu is almost sure to hold one. */
const LOCAL_IMAGES = 12;
/** The stages delete the first of them, and the load pulls the others. */
const LOCAL_DELETES = PRESENT.length + 1;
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

/** The edge logs in as `shop`. */
const ROBOTS = ["ci", "runtime", "support", "shop"];
const ACCESS = {
  name: "platform",
  groups: { readers: ["runtime", "shop"] },
  grants: [
    { to: "ci", allow: "pull,push,delete", match: "**" },
    { to: "group:readers", allow: "pull", match: "**" },
  ],
};
/** Leaves the access file after the upgrade. */
const SUPPORT_RELEASES = { to: "support", allow: "pull", match: RELEASES };

let region: DeployedRegion;
let clients: PacedClients;
let released: string;
/** The members that run, but for a restart. */
let running = MEMBERS;
/** The builds that the absent member knows, and that expire during its absence. */
let knownBuilds: readonly Image[] = [];
/** A release that the gate must refuse until the last stage signs it. */
let unsigned: Image;
/** What `access list` prints before the upgrade. */
let grants: string;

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

async function untilAllReachable(node?: string): Promise<void> {
  await untilSays("status", `${running.length} of ${MEMBERS.length} nodes reachable`, node);
}

/** The guide's step for one node. The load goes on while the node is stopped. */
async function upgrade(node: string): Promise<void> {
  // A region with one node is down while that node restarts.
  clients.alsoPulled.delete(region.registryOf(node));
  await type("members drain", released, node, "us-1");
  await region.untilBalancedOver(EU.filter((other) => other !== node));
  await clients.untilNextRound();
  await region.stop(node);
  // A release needs a second region.
  if (EU.includes(node)) await clients.untilNextRound();
  // A drained node fails the load balancer's check.
  await region.start(node, CURRENT, "readyz");

  await untilAllReachable(node);
  await type("members undrain", CURRENT, node);
  await region.untilBalancedOver(EU);
}

async function upgradeEdge(): Promise<void> {
  clients.alsoPulled.delete(region.registryOf(EDGE));
  await clients.untilNextRound();
  await region.stop(EDGE);
  await region.start(EDGE, CURRENT);
}

async function reloadHaproxy(): Promise<void> {
  await region.loadHaproxy(CURRENT);
  await region.until(async () => (await region.read("haproxy.log")).match(/Loading success/g)?.length === 2);
}

async function expectUpgraded(): Promise<void> {
  const rows = (await type("the column VERSION", CURRENT)).split("\n");
  const nodes = rows.filter((row) => row.split(" ").includes(VERSION)).map((row) => row.split(" ")[0]);
  expect(new Set(nodes)).toEqual(new Set(running));
  await untilSays("edges", new RegExp(` ${RegExp.escape(VERSION)}$`, "m"));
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

/** Resolves when retention has deleted the builds at every node. `gc run` shortens the wait. */
async function untilExpired(builds: readonly Image[]): Promise<void> {
  expect(builds).not.toEqual([]);
  for (const node of [...running, EDGE]) {
    await region.until(async () => {
      if ((await clients.findAny(region.urlOf(node), builds)).length === 0) return true;
      await region.admin("gc run || [ $? = 6 ]");
      return false;
    });
  }
  clients.noteDeleted(builds);
}

/** Returns at least `count` builds that the load pushes from now on, once it has pushed so many more that they expire. */
async function nextExpiredBuilds(count: number): Promise<readonly Image[]> {
  const earlier = new Set(clients.stored);
  const later = (): readonly Image[] => expiredBuilds().filter((build) => !earlier.has(build));
  // A busy machine slows the load, so each round has a deadline of its own.
  while (later().length < count) await clients.untilNextRound();
  return later();
}

/** Resolves when retention, which nobody starts, has deleted a build that is pushed from now on. */
async function untilNewBuildExpires(): Promise<void> {
  const earlier = new Set(clients.stored);
  await nextExpiredBuilds(1);
  const deleted: Image[] = [];
  await region.until(async () => {
    // After a restart, the nodes freeze their images again for the absent member, which may spare the first builds.
    for (const build of new Set(expiredBuilds()).difference(earlier)) {
      if ((await clients.findAny(`https://${NAME}`, [build])).length === 0) deleted.push(build);
    }
    return deleted.length > 0;
  });
  await untilExpired(deleted);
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

/** Writes the access file with further grants, applies it, and returns the command's last line. */
async function applyAccess(program: string, further: readonly object[]): Promise<string | undefined> {
  await region.write("access.yaml", JSON.stringify({ ...ACCESS, grants: [...ACCESS.grants, ...further] }));
  return (await region.admin("access apply access.yaml --yes", "eu-1", program)).trim().split("\n").at(-1);
}

/** Leaves `support` with a grant that is in the access file, and one that never was. */
async function setUpAccess(): Promise<void> {
  for (const robot of ROBOTS) await region.admin(`robot add ${robot} > ${robot}.token`, "eu-1", released);
  await applyAccess(released, [SUPPORT_RELEASES]);
  await region.admin(`access grant support pull ${LOCAL}`, "eu-1", released);
  grants = await region.admin("access list", "eu-1", released);
  const hosts = [NAME, ...MEMBERS.map((node) => region.registryOf(node))];
  await region.shell(`for robot in ${ROBOTS.join(" ")}; do for host in ${hosts.join(" ")}; do
    DOCKER_CONFIG=$robot crane auth login $host -u $robot --password-stdin < $robot.token; done; done`);
}

/** Returns a release that is signed from now on, once each running region serves it, and the edge has copied it. */
async function nextFollowedRelease(): Promise<Image> {
  const earlier = clients.signed.length;
  await region.until(async () => clients.signed.length > earlier);
  const release = clients.signed[earlier];
  invariant(release !== undefined, "the load has signed a release");
  const wait = (node: string) =>
    `wait ${region.registryOf(node)}/${RELEASES}:${release.tag} --timeout ${PATIENCE_MS}ms`;
  const regions = new Set(running.map((node) => node.slice(0, node.indexOf("-"))));
  await region.admin(`${wait("eu-1")} --regions ${[...regions].join(",")}`, "eu-1", released);
  // Unlike a pull, this makes the edge fetch nothing.
  await region.admin(`${wait(EDGE)} --level resident`, EDGE, released);
  return release;
}

/** Checks the gate, the immutable tags and the permissions at each node. A pipeline has the last release's command. */
async function expectGuards(): Promise<void> {
  const [first] = clients.signed;
  invariant(first !== undefined, "a release was signed before the upgrade");
  const release = await nextFollowedRelease();
  expect(await applyAccess(released, [SUPPORT_RELEASES])).toBe("0 changes applied");
  for (const node of [...running, EDGE]) {
    const host = region.registryOf(node);
    await clients.expectUnsigned(host, unsigned);
    await clients.pull(host, [first, release]);
    if (!EU.includes(node)) clients.alsoPulled.set(host, [first, release]);
  }
  for (const node of running) {
    const repository = `${region.registryOf(node)}/${RELEASES}`;
    await clients.expectRefusal("ci", `tag ${repository}:${first.tag} ${release.tag}`, /DENIED.*immutable/);
    await clients.expectRefusal("ci", `delete ${repository}@${first.digest}`, /DENIED.*immutable/);
    await clients.expectRefusal("runtime", `tag ${repository}:${first.tag} other`, /DENIED.*push/);
    expect(await region.admin("access list", node, released)).toBe(grants);
  }
}

/** Shows that everything works with the present mix of releases. The load must be running. */
async function expectInService(): Promise<void> {
  await Promise.all([expectGuards(), untilNewBuildExpires()]);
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
    region = await DeployedRegion.create({ gc: GC });
    released = await unpackRelease(LAST_RELEASE.commit, join(region.machine.folder, "release"), LAST_RELEASE_MARKED);
    await region.addBucket();
    region.useTunnels();
    for (const node of MEMBERS) await region.add(node, released);
    await region.loadHaproxy(released);
    await region.shell("COSIGN_PASSWORD= cosign generate-key-pair");
    const security = [{ match: RELEASES, signedBy: [await region.read("cosign.pub")] }];
    await region.write("policy.json", JSON.stringify({ ...POLICY, security }));
    await region.admin("policy apply policy.json --yes", "eu-1", released);
    await setUpAccess();
    await region.admin("verify --timeout 1m");
    await region.untilBalancedOver(EU);
    await region.addEdge(EDGE, "shop/config.json", released);

    clients = new PacedClients(region);
    await clients.sign(await clients.push(RELEASES));
    unsigned = await clients.push(RELEASES);
    while (clients.storedIn(LOCAL).length < LOCAL_IMAGES) await clients.push(LOCAL);
    clients.alsoPulled.set(NAME, clients.storedIn(LOCAL).slice(LOCAL_DELETES));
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
      await expectGuards();
      await type("meridian backup", released);
      for (const node of PRESENT) {
        // The absent member has these images, and no retention rule would hide their return.
        await deleteOldestLocalImage();
        await upgrade(node);
        await expectInService();
      }
      await reloadHaproxy();
      await upgradeEdge();
      await expectUpgraded();
      await expectGuards();
    });

    await expectNoFailure(result, context);
    expect(await region.admin("status || true")).toMatch(/us-1.*\(tunnel\)/);
  });

  test("then deletes and collects later builds without that member, and spares those that it may know", async (context) => {
    for (const node of PRESENT) await untilSays("gc status", `${node} keeps `);

    const result = await clients.during(async () => {
      await deleteOldestLocalImage();
      const expired = await nextExpiredBuilds(KEPT_BUILDS);
      await untilExpired(expired);
      await untilCollected(expired);
    });

    await expectNoFailure(result, context);
    await clients.pull(NAME, knownBuilds);
  });

  test("takes the member back on the last release with its own changes, ends the freeze, and upgrades it", async (context) => {
    const result = await clients.during(async () => {
      await region.start(ABSENT, released);
      running = MEMBERS;
      await untilAllReachable();
      await region.admin("verify --timeout 1m");
      for (const node of MEMBERS) expect(await clients.findAny(region.urlOf(node), clients.deleted)).toEqual([]);
      await untilExpired(expiredBuilds());
      await expectInService();
      await upgrade(ABSENT);
      await expectUpgraded();
      await expectGuards();
    });

    await expectNoFailure(result, context);
    await untilCollected(clients.deleted);
  });

  test("then revokes what is deleted from the access file, and no grant that the file never had", async () => {
    const newestIn = (repository: string) => clients.storedIn(repository).slice(-1);

    expect(JSON.parse(await region.admin("access plan access.yaml --prune --format json"))).toMatchObject({
      changes: [{ action: "revoke", who: "support", rights: ["pull"], match: LOCAL }],
    });
    await clients.pull(NAME, newestIn(RELEASES), [], "support");
    expect(await applyAccess(CURRENT, [])).toBe("1 change applied");
    await region.admin("verify --timeout 1m");

    for (const host of MEMBERS.map((node) => region.registryOf(node))) {
      await clients.expectRefusal("support", `ls ${host}/${RELEASES}`, /DENIED.*pull/);
      await clients.pull(host, newestIn(LOCAL), [], "support");
    }
  });

  test("then serves every acknowledged push at every node, and no deleted image", async (context) => {
    await clients.sign(unsigned);
    await region.admin("verify --deep --timeout 1m");
    await expectNothingLostOrRevived(context);
  });
});
