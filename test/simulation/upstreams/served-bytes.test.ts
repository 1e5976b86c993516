import { expect, test } from "vitest";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { cachingRegions, pull, REPO } from "./caching-regions.ts";

test("a read is counted once, and before the client has its last byte", async () => {
  const { eu, store } = await cachingRegions();
  const blobs = [config("1"), layer("1", 1_000)] as const;
  store("v1", image({ config: blobs[0], layers: [blobs[1]] }), blobs);
  await pull(eu);
  const served = () => eu.telemetry.read("meridian_upstream_served_bytes_total", { upstream: "hub" });

  const atEachChunk = await eu.run(async ({ pullBlob }) => {
    const blob = await pullBlob.run(REPO, parseDigest(blobs[1].digest), SIGNAL);
    const counts = await Array.fromAsync(blob.read({ start: 10, end: 20 }, SIGNAL), served);
    await blob.close();
    return counts;
  });

  expect([atEachChunk.at(-1), served()]).toEqual([10, 10]);
});
