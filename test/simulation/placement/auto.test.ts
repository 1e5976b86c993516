import { expect, test } from "vitest";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { COPY_FREE_BYTES_MIN } from "../../../nodes/storage/blobs/reservation.ts";
import { addChecksum } from "../../../nodes/storage/schema/envelope.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { bytesOf, DEMAND } from "../../../nodes/storage/schema/keys.ts";
import { DEMAND_MS } from "../../../shared/cluster/demand.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_INDEX } from "../../../shared/oci/media-types.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt, descriptorOf, LAZY, push, SETTLE_MS, tag } from "./placing.ts";

const APP = parseRepositoryName("app");
const AUTO = { ...LAZY, regions: { "*": "auto" } } as const;

async function pull(member: Member, reference: string, ...blobs: readonly Buffer[]): Promise<void> {
  await member.run(async ({ pullManifest }) => await pullManifest.run(APP, parseReference(reference)));
  for (const bytes of blobs) await member.pull(APP, bytes);
}

/** Starts a cluster in which us-1 has pulled `v1`, and then applies `auto`. */
async function start(others: readonly string[] = [], config: object = {}) {
  const cluster = await SimCluster.start(["eu-1", "us-1", ...others], { config });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const isCopied = (name: string): boolean => cluster.holders(blob(name)).some((node) => node.startsWith("us"));
  /** Pushes an image for each tag, and returns the tags of those that us has copied. */
  const release = async (...tags: readonly string[]): Promise<readonly string[]> => {
    for (const name of tags) {
      await push(eu, `app:${name}`, blob(name));
      await cluster.world.runFor(1_000);
    }
    return tags.filter(isCopied);
  };
  const sign = async (subject: Buffer, name: string): Promise<void> => {
    await push(eu, `app:${digestOf(subject).replace(":", "-")}.sig`, blob(name));
    await cluster.world.runFor(1_000);
  };
  await cluster.apply({ replication: [LAZY] });
  await release("v1", "v2");
  await pull(us, "v1", blob("v1"));
  await cluster.apply({ replication: [AUTO] });
  return { cluster, eu, us, release, sign, isCopied };
}

test("the next release crosses once to the region that pulled, and not to one that only looked", async () => {
  const { cluster, eu } = await start(["us-2", "ap-1"]);
  await cluster.at("ap-1").run(async ({ pullManifest }) => {
    await pullManifest.head(APP, parseReference("v1"));
    await pullManifest.run(APP, parseReference("v1"), { isInspecting: true });
  });
  const layers = ["a", "b", "c", "d", "e", "f"].map((name) => blob(name));
  const before = cluster.wanBytes("eu", "us");

  await push(eu, "app:v3", ...layers);
  await cluster.world.runFor(SETTLE_MS);

  expect(new Set(layers.map((layer) => cluster.holders(layer).join()))).toEqual(new Set(["eu-1,us-1", "eu-1,us-2"]));
  cluster.isolate(eu);
  await pull(cluster.at("us-2"), "v3", ...layers);
  expect([cluster.wanBytes("eu", "us") - before, cluster.wanBytes("eu", "ap")]).toEqual([6_000, 0]);
});

test("an image from before the policy is not copied, even when it is signed", async () => {
  const { release, sign, isCopied } = await start();

  await sign(manifestOf([blob("v2")]), "signature");

  expect([isCopied("v2"), await release("v3")]).toEqual([false, ["v3"]]);
});

test("three unpulled copies stop it, through a crash and pulls of old images, until most are pulled", async () => {
  const { cluster, us, release } = await start();
  expect(await release("v3", "v4", "v5", "v6")).toEqual(["v3", "v4", "v5"]);

  await us.crash();
  await us.start();
  await cluster.world.runFor(SETTLE_MS);
  await pull(us, "v1", blob("v1"));
  expect(await release("v7")).toEqual([]);

  await pull(us, "v7", blob("v7"));
  expect(await release("v8")).toEqual([]);

  for (const name of ["v5", "v6", "v8"]) await pull(us, name, blob(name));
  expect(await release("v9")).toEqual(["v9"]);
});

test.each([
  ["commit builds", (build: number) => `sha-${build}`, false],
  ["commit builds that are deleted unless deployed", (build: number) => `sha-${build}`, true],
  ["moves of one tag", () => "latest", false],
])("of %s, none is copied if one in four is deployed and a bot reads the labels of all", async (_, tagOf, deletes) => {
  const { cluster, eu, us, isCopied } = await start();
  const copied: number[] = [];

  for (let build = 1; build <= 10; build += 1) {
    const blobs = [blob(`config ${build}`), blob("base"), blob(`build ${build}`), blob("shared top")];
    await push(eu, `app:${tagOf(build)}`, ...blobs);
    await cluster.world.runFor(1_000);
    if (isCopied(`build ${build}`)) copied.push(build);
    await pull(us, tagOf(build), blob(`config ${build}`));
    if (build % 4 === 0) await pull(us, tagOf(build), ...blobs);
    else if (deletes) await eu.deleteManifest("app", digestOf(manifestOf(blobs)));
  }

  expect(copied).toEqual([]);
});

test("a moving tag whose images are all pulled is copied from its second image on", async () => {
  const { cluster, eu, us, isCopied } = await start();

  const copied = await Array.fromAsync(["a", "b", "c"], async (name) => {
    await push(eu, "app:latest", blob("config"), blob(name));
    await cluster.world.runFor(1_000);
    const wasCopied = isCopied(name);
    await pull(us, "latest", blob(name));
    return wasCopied;
  });

  expect(copied).toEqual([false, true, true]);
});

test("a pull counts if a load balancer sends its manifest and its layer to different nodes", async () => {
  const { cluster, eu, us, release } = await start(["us-2"]);
  await push(eu, "app:rc1", blob("config"), blob("rc1"));

  await pull(us, "rc1", blob("config"));
  await cluster.at("us-2").pull(APP, blob("rc1"));

  expect(await release("rc2")).toEqual(["rc2"]);
});

test("a pull counts if the image shares all its layers with another", async () => {
  const { eu, us, release } = await start();
  for (const name of ["main", "rc1"]) await push(eu, `app:${name}`, blob(name), blob("shared"));

  await pull(us, "rc1", blob("shared"));

  expect(await release("rc2")).toEqual(["rc2"]);
});

test.for([
  { record: "that release 0.4.0 stored", others: { name: "", atMs: 0, copies: [] } },
  { record: "without `others`", others: undefined },
])("demand $record still copies", async ({ others }) => {
  const { cluster, us, release } = await start();
  await us.stop();
  const [key, atMs] = [bytesOf(DEMAND.row(APP)), Math.floor(us.clock.wallMs())];
  const row = JSON.stringify({ pulledMs: atMs, platforms: [], patterns: [{ name: "rc#", atMs, copies: [] }], others });
  await cluster.world.run(us.kv.commit([{ kind: "put", key, value: addChecksum(key, Buffer.from(row)) }]));
  await us.start();
  await cluster.world.runFor(10_000);

  expect(await release("rc1")).toEqual(["rc1"]);
});

test("builds are not copied, while the releases that are retagged from them are copied and pulled", async () => {
  const { cluster, eu, us, release, isCopied } = await start();
  expect(await release("sha-3f9c2ab", "fix-login", "pr-7", "sha-abcdef0")).toEqual([]);

  const build = manifestOf([blob("sha-abcdef0")]);
  await tag(eu, "app:v3", build);
  await cluster.world.runFor(SETTLE_MS);
  expect(isCopied("sha-abcdef0")).toBe(true);

  await pull(us, digestOf(build), blob("sha-abcdef0"));
  expect(await release("sha-0123abc", "v4")).toEqual(["v4"]);
});

test("of an index, it copies the platform whose layers were pulled, and signatures that come later", async () => {
  const { cluster, eu, us, sign, isCopied } = await start();
  const imageOf = (name: string): Buffer => manifestOf([blob("config"), blob(name)]);
  const pushIndex = async (version: string, variant?: string): Promise<Buffer> => {
    const platforms = [
      { os: "linux", architecture: "amd64" },
      { os: "linux", architecture: "arm64", variant },
    ];
    for (const { architecture } of platforms) await eu.push("app", blob("config"), blob(`${version} ${architecture}`));
    const manifests = platforms.map((platform) => ({
      ...descriptorOf(imageOf(`${version} ${platform.architecture}`)),
      platform,
    }));
    const index = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests }));
    await tag(eu, `app:${version}`, index);
    await cluster.world.runFor(1_000);
    return index;
  };
  await pushIndex("v3", "v8");
  await pull(us, digestOf(imageOf("v3 amd64")), blob("config"));
  await pull(us, digestOf(imageOf("v3 arm64")), blob("v3 arm64"));

  await sign(await pushIndex("v4"), "of index");
  await sign(imageOf("v4 amd64"), "of amd64");
  await sign(imageOf("v4 arm64"), "of arm64");

  expect(["v4 amd64", "v4 arm64", "of index", "of amd64", "of arm64"].filter(isCopied)).toEqual([
    "v4 arm64",
    "of index",
    "of arm64",
  ]);
});

test("demand survives a restart and the pulled image, and brings the newest releases that the node missed", async () => {
  const { cluster, eu, us, release, isCopied } = await start();
  await us.stop();
  await eu.deleteManifest("app", digestOf(manifestOf([blob("v1")])));
  await release("v3", "v4", "v5", "v6", "v7");

  await us.start();
  await cluster.world.runFor(10_000);

  expect(["v3", "v4", "v5", "v6", "v7"].filter(isCopied)).toEqual(["v5", "v6", "v7"]);
});

test("a release that was tagged during a long partition is copied after it", async () => {
  const { cluster, us, release, isCopied } = await start(["ap-1"]);
  const heal = cluster.isolate(us);
  await release("v3");
  await cluster.world.runFor(90_000);

  heal();
  await cluster.world.runFor(15_000);

  expect(isCopied("v3")).toBe(true);
});

test("demand ends after 14 days, and its row is deleted", async () => {
  const { cluster, eu, us, release } = await start();
  expect(await release("v3")).toEqual(["v3"]);
  await us.stop();
  for (const { clock } of cluster.members) clock.elapse(DEMAND_MS);
  await us.start();
  await cluster.world.runFor(10_000);

  expect(await release("v4")).toEqual([]);

  const other = parseReference(await eu.push("other", blob("other")));
  await us.run(async ({ pullManifest }) => await pullManifest.run(parseRepositoryName("other"), other));
  await us.pull("other", blob("other"));
  await us.stop();
  expect(await cluster.world.run(us.kv.get(bytesOf(DEMAND.row(APP))))).toBeUndefined();
});

test("an edge's download is demand, as it is a pull in the traffic report, and survives a restart", async () => {
  const { cluster, release } = await start(["ap-1"]);
  const ap = cluster.at("ap-1");
  await cluster.world.runFor(60_000);
  await ap.run(async ({ pullManifest }) => await pullManifest.run(APP, parseReference("v1"), { isFollowing: true }));
  await ap.pull(APP, blob("v1"));
  await ap.stop();
  await ap.start();
  await cluster.world.runFor(10_000);

  await release("v3");

  expect(cluster.holders(blob("v3"))).toContain("ap-1");
});

test("demand that a wrong clock dated in the future ends too", async () => {
  const { cluster, us, release } = await start();
  us.clock.shift(10 * DEMAND_MS);
  await pull(us, "v1", blob("v1"));
  us.clock.shift(-10 * DEMAND_MS);
  await cluster.world.runFor(10_000);
  expect(await release("v3")).toEqual(["v3"]);

  await us.stop();
  for (const { clock } of cluster.members) clock.elapse(DEMAND_MS);
  await us.start();
  await cluster.world.runFor(10_000);

  expect(await release("v4")).toEqual([]);
});

test("a failure to store demand loses no pull record, so retention does not pause", async () => {
  const { cluster, us } = await start();
  const lastPulls = async () =>
    await cluster.world.run(us.node.peerService(us.node.self).lastPulls(APP, [parseTag("v1")], SIGNAL));
  const { pulledMs, completeSinceMs } = await lastPulls();
  let failedReads = 0;
  us.replaced.kv = {
    get: async (key) => {
      if (!keys.bytesOf(keys.DEMAND.row(APP)).equals(key)) return await us.kv.get(key);
      failedReads += 1;
      throw new Error("read failed");
    },
  };

  await us.stop();
  expect(failedReads).toBeGreaterThan(0);
  await us.start();

  expect(await lastPulls()).toMatchObject({ pulledMs, completeSinceMs });
});

test("copies obey bandwidth limits and never", async () => {
  const { cluster, eu, release } = await start();
  const large = blob("large", 6_000_000);
  await cluster.apply({ replication: [AUTO], bandwidth: [{ from: "eu", to: "us", limit: "1MB/s" }] });
  await push(eu, "app:v3", large);
  await cluster.world.runFor(SETTLE_MS);
  expect(cluster.holders(large)).toEqual(["eu-1"]);
  await cluster.world.runFor(10_000);
  expect(cluster.holders(large)).toEqual(["eu-1", "us-1"]);

  await cluster.apply({ replication: [AUTO, { match: "app", regions: { us: "never" } }] });
  await release("v4");
  expect(cluster.wanBytes("eu", "us")).toBe(6_001_000);
});

test("a copy waits for disk space, and is not reported as missing meanwhile", async () => {
  const { cluster, us, release, isCopied } = await start();
  us.storageFaults.takenBytes = us.disk.reserve.freeBytes() - COPY_FREE_BYTES_MIN + 10_000;

  expect(await release("v3")).toEqual([]);
  expect(us.node.operations.placement.report().pauseReason).toBeUndefined();
  expect(await censusAt(us)).toMatchObject({ tally: { counts: { "under-replicated": 0 } } });

  us.storageFaults.takenBytes = 0;
  await cluster.world.runFor(65_000);
  expect(isCopied("v3")).toBe(true);
});

test("a full cache drops the oldest copies, and they are not fetched again", async () => {
  const { cluster, release, isCopied } = await start([], { storage: { cacheSize: "1500B" } });

  await release("v3", "v4");
  await cluster.world.runFor(70_000);

  expect([["v1", "v3", "v4"].filter(isCopied), cluster.wanBytes("eu", "us")]).toEqual([["v4"], 3_000]);
});

test.for(sampleSeeds(1, 200))("auto follows pulls under random faults (seed %i)", async (seed) => {
  const { findings, requests } = await runStory(drawStory({ seed, scenario: "auto", safetyMs: 12_000 }));

  expect(findings).toEqual([]);
  expect(requests["releases expected in advance"]).toBeGreaterThan(0);
  expect(requests["releases expected nowhere else"]).toBeGreaterThan(0);
});
