/** Clients tag images at the moment at which retention deletes them, among cuts and restarts. */
import { expect, test } from "vitest";
import type { Content } from "../../support/fixtures/oci-fixtures.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { named, type Regions, signatureTag, startRegions } from "./repository.ts";

const SEEDS = sampleSeeds(3, 200);
const RACES = 12;

type Outcome = { readonly pushed: Record<string, Content>; readonly owed: Record<string, Content> };

/** Pushes an image that expires at once, and tags it again somewhere while every node runs retention. */
async function race(
  { cluster, owner, all }: Regions,
  name: string,
  below: (bound: number) => number,
): Promise<Outcome> {
  const [child, signature] = [named(`${name} child`), named(`${name} signature`)];
  const root = named(name, [child]);
  await owner.push(child);
  await owner.push(root, `build-${name}`);
  await owner.push(signature, signatureTag(root));
  await cluster.world.runFor(300);

  const runs = Promise.all(all.map(async ({ member }) => await member.node.operations.retention.run(SIGNAL)));
  // The tag goes after 500 ms, and each level below it 300 ms later.
  await cluster.world.runFor(400 + below(1_000));
  const client = all[below(all.length)] ?? owner;
  const heal = below(5) === 0 ? cluster.isolate(client.member) : undefined;
  const isSigned = await client.has(root);
  const pushed = { root, child, signature };
  let owed = {};
  if (await client.has(child)) {
    await client.push(root, `keep-${name}`);
    owed = isSigned ? pushed : { root, child };
  }
  await cluster.world.run(runs);
  heal?.();
  if (below(8) === 0) {
    await client.member.stop();
    await client.member.start();
  }
  await cluster.world.runFor(3_000);
  return { pushed, owed };
}

test.each(SEEDS)("seed %i: every acknowledged image stays whole, and every other one goes", async (seed) => {
  const regions = await startRegions({ retention: [{ match: "**", keepTags: ["keep-*"], untagged: "0s" }] });
  const random = regions.cluster.world.prngFor(`races ${seed}`);
  const outcomes: Outcome[] = [];
  for (let at = 0; at < RACES; at += 1) {
    outcomes.push(await race(regions, String(at), (bound) => Math.floor(random.fraction() * bound)));
  }
  await regions.cluster.world.runFor(40_000);

  for (const region of regions.all) {
    for (const [at, { pushed, owed }] of outcomes.entries()) {
      expect(await region.resolve(`keep-${at}`)).toBe(owed["root"]?.digest);
      expect(await region.present("root" in owed ? owed : pushed)).toEqual(Object.keys(owed));
    }
    expect((await region.tags()).filter((tag) => tag.startsWith("build-"))).toEqual([]);
  }
});
