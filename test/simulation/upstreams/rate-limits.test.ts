import { expect, test } from "vitest";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { cachingRegions, pull, REPO } from "./caching-regions.ts";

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
