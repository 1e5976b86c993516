import { expect, test } from "vitest";
import { cachingRegions, pull, TTL_MS } from "./caching-regions.ts";

/** Both platforms of the first release were pulled. `release` moves the tag at eu-1, and names what that fetched. */
async function afterFirstRelease() {
  const regions = await cachingRegions();
  const { world, eu, publishIndex, asked } = regions;
  const first = publishIndex("1");
  for (const name of ["v1", first.amd64, first.arm64]) await pull(eu, name);
  const release = async (version: string) => {
    await world.runFor(TTL_MS);
    const digests = publishIndex(version);
    asked();
    await pull(eu);
    await world.runFor(5_000);
    const requests = asked();
    const fetched = (["amd64", "arm64"] as const).filter((one) => requests.includes(`manifest ${digests[one]}`));
    return { ...digests, fetched };
  };
  return { ...regions, release };
}

test("a release brings only the platforms that a client in some region has pulled of the one before", async () => {
  const { eu, us, release } = await afterFirstRelease();
  const second = await release("2");
  await pull(eu, second.amd64);
  await pull(us, second.arm64);
  const third = await release("3");
  await pull(eu, third.amd64);

  const fourth = await release("4");

  expect([third.fetched, fourth.fetched]).toEqual([["amd64", "arm64"], ["amd64"]]);
  expect(await pull(us, fourth.arm64)).toBe(fourth.arm64);
});

test("a tag keeps its platforms over a release that nobody pulled, and while a member cannot be asked", async () => {
  const { cluster, eu, us, release } = await afterFirstRelease();
  await release("2");
  const third = await release("3");
  await pull(eu, third.amd64);
  cluster.isolate(us);

  const fourth = await release("4");

  expect([...third.fetched, ...fourth.fetched]).toEqual(["amd64", "arm64", "amd64", "arm64"]);
});
