import { expect, test } from "vitest";
import { imageNamed, push } from "../../support/fixtures/metadata-fixture.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";

const IMAGES = 4_000;
const SECONDS = 8;

test("background counts read at most a thousand unhealthy images a second, however many there are", async () => {
  const eu = (await SimCluster.start(["eu-1"])).at("eu-1");
  // No node has the blobs of these images.
  const pushImage = async (name: string) => await push(eu.parts.storage.metadata, imageNamed(name), []);
  await eu.run(
    async () => await Promise.all(Array.from({ length: IMAGES }, async (_, at) => await pushImage(`${at}`))),
  );
  await eu.runFor(3_000);
  const counted = () => eu.telemetry.read("meridian_feed_manifests_total", { worker: "census", source: "pending" });
  const before = counted();

  // A count is repeated only after a change.
  for (let second = 0; second < SECONDS; second += 1) {
    await eu.run(async () => await pushImage(`late ${second}`));
    await eu.runFor(1_000);
  }

  expect(Math.round((counted() - before) / IMAGES)).toBe((1_000 * SECONDS) / IMAGES);
}, 120_000);
