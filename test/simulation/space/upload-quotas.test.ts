import { expect, test } from "vitest";
import { UPLOAD_ABANDONED_MS } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { LAZY } from "../placement/placing.ts";
import { layer, MB, stagedBytes, Uploader } from "./uploader.ts";

const QUOTAS = [{ match: "team/**", size: "10MB" }];
const SILENCE_MS = UPLOAD_ABANDONED_MS + 10_000;
const EXCEEDED = { status: 403, message: expect.stringContaining("quota exceeded") };
const CONFIG = Buffer.from("{}");
const [a, b, c, d] = [layer("a", 6), layer("b", 6), layer("c", 6), layer("d", 6)];

async function started(policy = {}, config = {}) {
  const cluster = await SimCluster.start(["eu-1", "us-1"], { config });
  await cluster.apply({ quotas: QUOTAS, ...policy });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  return { cluster, world: cluster.world, eu, us, client: new Uploader(cluster, "eu-1", "team/app") };
}

async function usage(member: Member) {
  const [quota] = await member.run(async ({ quotas, policy }) => await quotas.usage(policy.current(), SIGNAL));
  return { usedBytes: quota?.usedBytes, uploadBytes: quota?.uploadBytes };
}

/** Returns a manifest whose only layer has this descriptor. */
function stating(blob: Buffer, descriptor: object): Buffer {
  const layers = [{ mediaType: "application/octet-stream", digest: digestOf(blob), size: blob.length, ...descriptor }];
  return Buffer.from(JSON.stringify({ ...JSON.parse(manifestOf([CONFIG]).toString()), layers }));
}

test.each(["whole", "inChunks"] as const)(
  "uploads without a manifest (%s) show and count in every region, and none is copied past the quota",
  async (way) => {
    const { cluster, world, eu, us, client } = await started();
    await world.run(client[way](a, 20));
    const copiedBytes = async () => await world.runFor(2_000).then(() => cluster.wanBytes("eu", "us"));

    for (const blob of [b, c, d]) {
      await expect(world.run(way === "whole" ? client.whole(blob) : client.inChunks(blob, 20))).rejects.toMatchObject(
        EXCEEDED,
      );
    }

    expect(await copiedBytes()).toBe(a.length);
    expect([a, b, c, d].map((blob) => cluster.holders(blob))).toEqual([["eu-1", "us-1"], [], [], []]);
    for (const member of [eu, us]) expect(await usage(member)).toEqual({ usedBytes: 6 * MB, uploadBytes: 6 * MB });
    await expect(us.upload("team/other", b)).rejects.toMatchObject(EXCEEDED);
  },
);

test("of many uploads at once, as many are accepted as fit", async () => {
  const { world, eu, client } = await started();

  const results = await world.run(Promise.allSettled([a, b, c, d].map(async (blob) => await client.begin(blob))));

  expect(results.filter(({ status }) => status === "fulfilled")).toHaveLength(1);
  expect(await stagedBytes(eu)).toBe(6 * MB);
  expect(await usage(eu)).toEqual({ usedBytes: 6 * MB, uploadBytes: 6 * MB });
});

test("uploads that only begin alike cannot stage without bound", async () => {
  const { world, eu, client } = await started({ quotas: [{ match: "team/**", size: "1MB" }] });
  const alike = layer("alike", 0.75);
  for (let count = 0; count < 32; count += 1) await world.run(client.begin(alike));

  await expect(world.run(client.begin(alike))).rejects.toMatchObject({ status: 429 });

  expect(await stagedBytes(eu)).toBe(32 * alike.length);
});

test("a layer that fits is accepted from many jobs at once, also after attempts that never ended", async () => {
  const { world, eu, client } = await started();
  for (let attempt = 0; attempt < 4; attempt += 1) await world.run(client.begin(a));

  await world.run(Promise.all(Array.from({ length: 4 }, async () => await client.inChunks(a))));

  await eu.putManifest("team/app", manifestOf([a]));
});

test("a layer can be sent again after a restart, and sessions from before it open no way past the quota", async () => {
  const { world, eu, client } = await started();
  const other = layer("other", 3);
  await world.run(client.begin(a));
  const id = await world.run(client.begin(other));
  await eu.stop();
  await eu.start();

  await world.run(client.inChunks(a));

  await world.run(client.inChunks(layer("rest", 2)));
  await expect(world.run(client.finish(id, other))).rejects.toMatchObject(EXCEEDED);
});

test("a layer counts once, when it is sent twice at once, again after a failure, or to a second repository", async () => {
  const { cluster, world, eu, us, client } = await started();
  await world.run(client.begin(a));
  await world.run(Promise.all([client.inChunks(a), client.whole(a)]));
  await world.run(new Uploader(cluster, "eu-1", "team/other").inChunks(a));
  await eu.push("team/app", a);
  await us.push("team/other", a);

  const imageBytes = a.length + manifestOf([a]).length;
  expect(await usage(us)).toEqual({ usedBytes: imageBytes, uploadBytes: undefined });
  await eu.push("team/app", layer("rest", 3));
});

test("a team that keeps retrying gets past what its failed push left, which then leaves every region", async () => {
  const { cluster, world, eu, client } = await started();
  await eu.upload("team/app", a);
  await world.run(client.begin(layer("open", 3)));
  await expect(eu.upload("team/app", b)).rejects.toThrow("8.6MiB of the use is unfinished uploads");

  for (let waitedMs = 0; waitedMs < SILENCE_MS; waitedMs += 10_000) {
    await eu.upload("team/app", Buffer.from(`config at ${waitedMs}`));
    await world.runFor(10_000);
  }
  await eu.push("team/app", layer("large", 9));
  await world.runFor(2 * SILENCE_MS);

  expect([cluster.holders(a), cluster.holders(layer("large", 9))]).toEqual([[], ["eu-1", "us-1"]]);
  expect(await stagedBytes(eu)).toBe(0);
});

test("leftovers lock nobody out while a region is cut off, and go when it is back", async () => {
  const { cluster, world, eu, us } = await started();
  await eu.upload("team/app", a);
  const heal = cluster.isolate(us);
  await world.runFor(SILENCE_MS);

  await eu.push("team/app", b);
  heal();
  await world.runFor(SILENCE_MS);

  expect(cluster.holders(a)).toEqual([]);
});

test("a slow push keeps its room against later ones", async () => {
  const { world, eu, client } = await started();
  await eu.upload("team/app", a);
  const slow = client.inChunks(layer("slow", 2), SILENCE_MS / 2);
  for (const repo of ["team/app", "team/other", "team/app"]) {
    await world.runFor(SILENCE_MS);
    await expect(eu.upload(repo, b)).rejects.toMatchObject(EXCEEDED);
  }
  await world.run(slow);

  await eu.putManifest("team/app", manifestOf([a, layer("slow", 2)]));
});

test("a slow push keeps its layers when another job in its repository is refused between two of them", async () => {
  const { world, eu, client } = await started();
  const rest = [layer("second", 1), layer("third", 1)];
  await eu.upload("team/app", a);
  await expect(eu.upload("team/app", b)).rejects.toMatchObject(EXCEEDED);
  for (const blob of rest) {
    const slow = client.inChunks(blob, SILENCE_MS / 3);
    await world.runFor(SILENCE_MS);
    await expect(eu.upload("team/app", b)).rejects.toMatchObject(EXCEEDED);
    await world.run(slow);
    await expect(eu.upload("team/app", b)).rejects.toMatchObject(EXCEEDED);
  }

  await eu.putManifest("team/app", manifestOf([a, ...rest]));
});

test("slow retries without a pause do not keep what the failed push left", async () => {
  const { world, eu, client } = await started();
  await eu.upload("team/app", a);
  const results = [];

  for (let attempt = 0; attempt < 5; attempt += 1) {
    results.push(...(await world.run(Promise.allSettled([client.inChunks(layer("large", 9), 1_000)]))));
  }

  expect([results[0]?.status, results.at(-1)?.status]).toEqual(["rejected", "fulfilled"]);
});

test("a foreign layer counts if it is uploaded all the same, before or after its manifest", async () => {
  const { world, eu } = await started();
  const foreign = { mediaType: "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", urls: ["https://x.test"] };
  const [before, after] = [layer("before", 3), layer("after", 3)];
  for (const blob of [CONFIG, before]) await eu.upload("team/app", blob);
  const manifests = [before, after, layer("never", 20)].map((blob) => stating(blob, foreign));
  for (const manifest of manifests) await eu.putManifest("team/app", manifest);
  await eu.upload("team/app", after);
  await world.runFor(SILENCE_MS);

  await expect(eu.upload("team/app", a)).rejects.toMatchObject(EXCEEDED);
  expect((await usage(eu)).usedBytes).toBe(6 * MB + CONFIG.length + Buffer.concat(manifests).length);
});

test("a manifest cannot understate a layer that was mounted, be its bytes here or in another region", async () => {
  const { eu, us } = await started({ replication: [LAZY] });
  const large = layer("large", 11);
  await us.push("free", large);
  await eu.upload("team/app", CONFIG);
  for (const member of [us, eu]) await member.mount("team/app", "free", large);

  await expect(us.putManifest("team/app", stating(large, { size: 1 }))).rejects.toMatchObject(EXCEEDED);
  await expect(eu.putManifest("team/app", stating(large, { size: 1 }))).rejects.toThrow("says 1 bytes instead of");
});

test("a sparse manifest that understates a layer opens no way for it, by upload, mount or second manifest", async () => {
  const { eu } = await started({}, { allowSparse: true });
  const large = layer("large", 11);
  await eu.push("free", large);
  await eu.mount("team/other", "free", large);
  await eu.upload("team/app", CONFIG);
  await eu.putManifest("team/app", stating(large, { size: 1 }));

  await expect(eu.upload("team/app", large)).rejects.toMatchObject(EXCEEDED);
  expect(await eu.mount("team/app", "free", large)).toBe(false);
  await expect(eu.putManifest("team/other", manifestOf([large]))).rejects.toMatchObject(EXCEEDED);
});
