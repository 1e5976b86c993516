/** Steps and observations for tests of replication on a numbered cluster. */
import { expect } from "vitest";
import type { PeerLink, Peers, PublisherFrame } from "../../../nodes/ports/peers.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { LATEST, type MadeManifest, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { contradictions } from "../../support/simulated/numbered-cluster.ts";
import type { LivingNode, SimCluster } from "../../support/simulated/sim-cluster.ts";

export async function pushAt(cluster: SimCluster, index: number, image: MadeManifest): Promise<void> {
  await cluster.world.run(push(cluster.node(index).metadata, image));
}

/** Returns the digest of `latest` at each running node. */
export async function shown(cluster: SimCluster): Promise<readonly (Digest | undefined)[]> {
  const tags = cluster.living.map(async ({ metadata }) => (await metadata.reader.tag(REPO, LATEST))?.digest);
  return await cluster.world.run(Promise.all(tags));
}

export function pullsFrom(node: LivingNode, source: string): number {
  return node.telemetry.read("meridian_replication_pulls_total", { source, result: "complete" });
}

export function streamsOf({ telemetry }: LivingNode): number {
  return telemetry.read("meridian_replication_streams", { direction: "subscribing" });
}

/** Stops all nodes, of which `restored` have taken themselves for restored. Nothing that they have begun may go on. */
export async function end(cluster: SimCluster, restored = 0): Promise<void> {
  expect(cluster.living.filter((node) => contradictions(node) > 0)).toHaveLength(restored);
  await cluster.stopAll();
  await cluster.world.runUntilIdle();
}

/** Wraps the peers of a node, to replace what its streams bring. */
export function altered(
  peers: Peers,
  alter: (frames: AsyncIterable<PublisherFrame>, address: string) => AsyncIterable<PublisherFrame>,
): Peers {
  return {
    dial: (address) => {
      const link: PeerLink = peers.dial(address);
      return { ...link, replicate: (acks, signal) => alter(link.replicate(acks, signal), address) };
    },
  };
}
