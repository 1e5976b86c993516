import { expect, test } from "vitest";
import type { NodeInfo } from "../../../nodes/ports/peers.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH } from "./secure-cluster.ts";

test("a fresh node of a release without trust domains is told the members as soon as it is trusted", async () => {
  const cluster = await SimCluster.start(["eu-1", "ap-1"], { config: AUTH });
  // Long enough for the gossip about these two to end.
  await cluster.world.runFor(25_000);
  const old = new Member(cluster, "us-1");
  await old.start({ config: { join: [] } });
  const { domain: _, ...self } = old.node.self;
  const nodeInfo: NodeInfo = { ...self, accounts: "pending" };
  const told = new Set<string>();
  cluster.network.listen(nodeInfo, () => {
    const calls = old.node.peerService(old.node.self);
    return {
      ...calls,
      handshake: async () => nodeInfo,
      report: async (signal) => ({ ...(await calls.report(signal)), nodeInfo }),
      gossip: async (news) => {
        for (const { node } of news) told.add(node);
      },
    };
  });

  await cluster.world.run(cluster.at("eu-1").node.peerService(nodeInfo).handshake(nodeInfo, SIGNAL));
  await cluster.world.runFor(2_000);

  expect(told).toEqual(new Set(["eu-1", "ap-1", "us-1"]));
});
