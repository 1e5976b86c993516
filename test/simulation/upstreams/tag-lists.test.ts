import { expect, test } from "vitest";
import { cachingRegions, pull, REPO } from "./caching-regions.ts";

async function withOneOfThreeCached() {
  const regions = await cachingRegions();
  const { eu, publish } = regions;
  for (const tag of ["v1", "v2", "v3"]) publish("1", tag);
  await pull(eu);
  const list = async () => await eu.run(async ({ listTags }) => await listTags(REPO, { limit: 9 }));
  return { ...regions, list };
}

test.for([5_000, 9_000])("a list whose pages take %i ms each is waited for", async (pageMs) => {
  const { upstream, list } = await withOneOfThreeCached();
  upstream.tagPageMs = pageMs;

  const { entries, warning } = await list();

  expect([entries, warning]).toEqual([["v1", "v2", "v3"], undefined]);
});

test("an upstream that is silent for 10 s gets the cached tags served, but only until its list begins", async () => {
  const { world, upstream, list } = await withOneOfThreeCached();
  upstream.tagPageMs = 15_000;

  expect(await list()).toMatchObject({ entries: ["v1"], warning: expect.stringContaining("no answer within 10 s") });
  await world.runFor(6_000);
  expect((await list()).entries).toEqual(["v1", "v2", "v3"]);
});

test("a list that never ends is given up", async () => {
  const { upstream, publish, list } = await withOneOfThreeCached();
  for (let at = 0; at < 40; at += 1) publish("1", `more${at}`);
  upstream.tagPageMs = 9_000;

  expect(await list()).toMatchObject({ entries: ["v1"], warning: expect.stringContaining("incomplete after 300 s") });
});
