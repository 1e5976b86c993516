import { expect, test } from "vitest";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { type HolderQuery, searchHolders } from "../../../nodes/cluster/membership/search-holders.ts";
import { HolderCache } from "../../../nodes/cluster/transfer/holder-cache.ts";
import { REPO } from "../../support/fixtures/metadata-fixture.ts";
import { bytesOf, PullingNode } from "../../support/simulated/pulling-node.ts";

const NEVER = new AbortController().signal;
const holders = [
  { region: "eu", distanceMs: 100 },
  { region: "us", distanceMs: 600 },
  { region: "sa", distanceMs: 800 },
];

test.each([
  ["a search", false, { "eu-1": 100, "us-1": 600 }],
  ["the cache", true, { "eu-1": 0, "us-1": 400 }],
])("%s reports each holder when it answers, without waiting for slower peers", async (_, isCached, expected) => {
  const node = await PullingNode.start({ holders });
  const { world, directory, timers } = node;
  const digests = [await node.know(bytesOf(10), ["eu", "us"])] as const;
  const fetchers = { electForNewBlob: async () => node.metadata.self.node };
  const cache = new HolderCache({ directory, timers, fetchers, clock: new SimClock(world) });
  if (isCached) cache.prefetch(REPO, digests, NEVER);
  await world.runFor(200);

  const [startedMs, foundMs] = [world.nowMs, new Map<string, number>()];
  const onFound: HolderQuery["onFound"] = ({ nodeInfo }) => void foundMs.set(nodeInfo.node, world.nowMs - startedMs);
  await world.run(cache.find({ repo: REPO, digests, peers: directory.reachable(), onFound }, NEVER));

  expect(Object.fromEntries(foundMs)).toEqual(expected);
});

test("a holder counts if it answers after its timeout, while the search waits for another peer", async () => {
  const node = await PullingNode.start({ holders });
  const digest = await node.know(bytesOf(10), ["eu", "us"]);
  // Asked in the order us, sa, eu. The answer of us ends the search before eu is asked.
  const reachable = node.directory.reachable().map((peer) => ({ ...peer, timeoutMsMin: 0 }));
  const peers = [...reachable.slice(1), ...reachable.slice(0, 1)];
  const silent: string[] = [];
  const onSilent: HolderQuery["onSilent"] = ({ nodeInfo }) => void silent.push(nodeInfo.node);

  const query = { digests: [digest], peers, fanout: 1, timeoutMs: 500, onSilent };
  const search = await node.world.run(searchHolders(node.timers, query, NEVER));

  expect(silent).toEqual(["us-1", "sa-1"]);
  expect(search.holders.get(digest)?.map(({ member }) => member.nodeInfo.node)).toEqual(["us-1"]);
  expect([...search.unanswered.keys()].map(({ nodeInfo }) => nodeInfo.node)).toEqual(["sa-1"]);
  expect(search.peersLeft).toBe(1);
});
