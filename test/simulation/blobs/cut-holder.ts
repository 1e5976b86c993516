/** An image that only eu holds, and the means to ask for it from ap. */

import type { SimNetwork } from "../../../cluster-sim/network/sim-network.ts";
import type { World } from "../../../cluster-sim/world.ts";
import type { NodeReport } from "../../../nodes/ports/peers.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { bytesOf } from "../../support/simulated/pulling-node.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { LAZY, push, THREE } from "../placement/placing.ts";

export const REPO = parseRepositoryName("app");
export const LAYER = bytesOf(4_000_000);
export const NEVER_US = { ...LAZY, regions: { us: "never" } } as const;
export const UNAVAILABLE = { code: "UNAVAILABLE" };

type Scene = Record<"eu" | "ap", Member> & {
  readonly cluster: SimCluster;
  readonly world: World;
  readonly network: SimNetwork;
};

export async function start(names = THREE, policy: PolicyDocument = { replication: [LAZY] }): Promise<Scene> {
  const cluster = await SimCluster.start(names, { wan: { bytesPerSecond: 1_000_000 } });
  await cluster.apply(policy);
  return { cluster, world: cluster.world, network: cluster.network, eu: cluster.at("eu-1"), ap: cluster.at("ap-1") };
}

export async function pushed(names = THREE): Promise<Scene> {
  const started = await start(names);
  await push(started.eu, "app:v1", Buffer.from("config"), LAYER);
  await started.world.runFor(1_000);
  return started;
}

export async function pushedDuringCut(policy?: PolicyDocument, names = THREE): Promise<Scene> {
  const started = await start(names, policy);
  const { world, network, eu, ap } = started;
  network.cut(eu.name, ap.name);
  await world.runFor(20_000);
  await push(eu, "app:v1", Buffer.from("config"), LAYER);
  await world.runFor(3_000);
  return started;
}

export function brokenLinksOf(member: Member): NodeReport["brokenLinks"] {
  return member.node.operations.clusterView.report().brokenLinks;
}

export async function waitAt(member: Member, level: "pullable" | "resident"): Promise<boolean> {
  const request = { repo: REPO, reference: parseReference("v1"), regions: "all", level, timeoutMs: 30_000 } as const;
  return (await member.run(async ({ clusterView }) => await clusterView.wait(request, SIGNAL))).isReached;
}
