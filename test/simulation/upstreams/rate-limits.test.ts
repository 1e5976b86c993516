import { expect, test } from "vitest";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { RateLimitReserve } from "../../../nodes/cluster/upstreams/rate-limit-reserve.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { Lazy } from "../../../shared/lazy.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { cachingRegions, pull, REPO } from "./caching-regions.ts";
import { Following, policyOf, ROUND_MS, URL } from "./following.ts";

test.for([undefined, 3_000])("one 429 to each request fails no pull (Retry-After: %s ms)", async (waitMs) => {
  const { world, upstream, eu, store } = await cachingRegions();
  const [manifest, blobs] = alpineWithMusl("1");
  store("v1", manifest, blobs);
  const refusedAtMs = new Map<string, number>();
  upstream.fault = ({ call, name }) => {
    const isFirst = !refusedAtMs.has(call + name);
    const sinceMs = world.nowMs - refusedAtMs.getOrInsert(call + name, world.nowMs);
    if (isFirst) return new UpstreamError("limited", "429", waitMs);
    return sinceMs < (waitMs ?? 0) ? new UpstreamError("denied", "too early") : undefined;
  };

  expect(await pull(eu)).toBe(manifest.digest);
  for (const { bytes } of blobs) await eu.pull(REPO, bytes);
});

test("a rate limit pauses its namespace without naming the repository, and no other namespace", async () => {
  const { world, upstream, eu } = await cachingRegions();
  const [manifest, blobs] = alpineWithMusl("1");
  const contents = blobs.map(({ bytes }) => bytes);
  for (const name of ["busy/db", "busy/web", "calm/app"]) upstream.publish(`${name}:v1`, manifest.bytes, contents);
  const pullOf = async (name: string) =>
    await eu.run(
      async ({ pullManifest }) => await pullManifest.run(parseRepositoryName(`hub/${name}`), parseReference("v1")),
    );
  upstream.fault = () => new UpstreamError("limited", "429 busy/db", 20_000);

  await expect(pullOf("busy/db")).rejects.toThrow("429 busy/db");
  upstream.mend();
  await expect(pullOf("busy/web")).rejects.toThrow("429 …");
  expect(upstream.requests).toHaveLength(1);
  expect(await pullOf("calm/app")).toMatchObject({ digest: manifest.digest });
  await world.runFor(20_000);
  expect(await pullOf("busy/web")).toMatchObject({ digest: manifest.digest });
});

test("following leaves a fifth of the rate limit to clients, and resumes when the upstream allows more", async () => {
  const following = await Following.start();
  const { source, first } = following;
  for (let at = 0; at < 12; at += 1) following.publish(`app:v${at}`);
  const other = following.publish("app/other:v1");
  let remaining = 25;
  source.fault = ({ call }) => {
    if (call === "manifest") remaining -= 1;
    if (call === "manifest" || call === "resolve") source.rateLimit = { limit: 100, remaining };
  };

  await following.follow(policyOf([{}]));

  expect([remaining, Object.keys(await following.tags()).length]).toEqual([20, 5]);
  expect((await following.status())?.problems[0]).toMatchObject({
    kind: "limited",
    message: expect.stringContaining("the last 20 pulls are left to clients"),
  });
  const name = parseRepositoryName("hub/app/other");
  const pulled = await first.run(async ({ pullManifest }) => await pullManifest.run(name, parseReference("v1")));
  expect(pulled.digest).toBe(other.digest);

  remaining = 100;
  await following.pass(2 * ROUND_MS);
  expect([remaining, (await following.status())?.state]).toEqual([93, "current"]);
});

test("a follower that only asks for manifests renews a low reading, with one HEAD in 30 s", async () => {
  const { upstreams, world } = SimCluster.unstarted([]);
  const reserve = new RateLimitReserve({ upstreams: Lazy.of(upstreams.portOf("eu-1")), clock: new SimClock(world) });
  const readings = [20, 21];
  upstreams.at(URL).rateLimit = { limit: 100, remaining: 3 };
  const admit = async () =>
    await reserve.admit({ url: URL, remote: REPO }, async () => {
      upstreams.at(URL).rateLimit = { limit: 100, remaining: readings.shift() ?? 0 };
    });

  for (const _ of [1, 2]) await expect(admit()).rejects.toMatchObject({ kind: "limited" });
  await world.runFor(30_000);

  await expect(admit()).resolves.toBeDefined();
  await expect(admit()).rejects.toMatchObject({ kind: "limited" });
});
