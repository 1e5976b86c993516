import { expect, test } from "vitest";
import { SimNetwork } from "../../../../cluster-sim/network/sim-network.ts";
import { Paths } from "../../../../cluster-sim/pulls/paths.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { parseNodeId } from "../../../../shared/cluster/identity.ts";

const EU = parseNodeId("eu");
const US = parseNodeId("us");
const AP = parseNodeId("ap");
const EU_TO_AP = { holders: [EU], relays: [EU, US, AP], reader: AP };

function createPaths(): Paths {
  const world = new World();
  return new Paths(world, new SimNetwork(world));
}

test.for([
  ["cut", EU, AP, "detour"],
  ["cut", EU, US, "direct"],
  ["one-way cut", AP, EU, "detour"],
  ["drop large", EU, AP, "detour"],
  ["drop large", AP, EU, "direct"],
] as const)("with %s from %s to %s, the path from eu to ap is: %s", ([kind, source, target, path]) => {
  const paths = createPaths();
  paths.break({ kind, source, target });

  expect(paths.best(EU_TO_AP, 0)).toBe(path);
});

test("a detour needs an allowed member, and both of its links throughout", () => {
  const paths = createPaths();
  paths.break({ kind: "cut", source: EU, target: AP });
  paths.break({ kind: "cut", source: US, target: AP, forMs: 20_000 });

  expect(paths.best(EU_TO_AP, 19_000)).toBe("none");
  expect(paths.best(EU_TO_AP, 60_000)).toBe("detour");
  expect(paths.best({ ...EU_TO_AP, relays: [EU, AP] }, 60_000)).toBe("none");
});
