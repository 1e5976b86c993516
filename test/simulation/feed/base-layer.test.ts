import { expect, test } from "vitest";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob } from "../placement/placing.ts";

/** Returns the rows, by their letter, that are read when a layer of so many repositories is uploaded once more. */
async function rowsRead(repositories: number, quotas: { match: string; size: string }[]) {
  const cluster = await SimCluster.start(["eu-1"], { tunables: { blobInlineBytesMax: 10_000 } });
  const eu = cluster.at("eu-1");
  await cluster.apply({ quotas });
  for (let at = 0; at < repositories; at += 1) await eu.push(`app${at}`, blob("base"));
  await cluster.world.runFor(10_000);
  eu.rowsRead.take();
  await eu.upload("new", blob("base"));
  await cluster.world.runFor(10_000);
  return eu.rowsRead.take().byLetter;
}

test("a quota does not visit the repositories of a base layer that is uploaded again", async () => {
  expect((await rowsRead(30, [{ match: "**", size: "1GiB" }]))["r"]).toBe((await rowsRead(30, []))["r"]);
});

test("nor are its images loaded", async () => {
  expect(await rowsRead(30, [])).not.toHaveProperty("M");
});
