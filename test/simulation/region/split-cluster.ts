/** A cluster with an immutable rule, and partitions of it. */
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type Member, manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY, THREE } from "../placement/placing.ts";

export const repo = parseRepositoryName("app");
export const [FIRST, SECOND] = [blob("first"), blob("second")];
export const [A, B] = [digestOf(manifestOf([FIRST])), digestOf(manifestOf([SECOND]))];
export const NO_TAG = { status: 503, detail: { tagMayExist: false } };
export const ONE_REGION = ["eu-1", "eu-2", "eu-3"];
export const TWO_BY_TWO = ["eu-1", "eu-2", "us-1", "us-2"];

type Scene = Record<"eu" | "us", Member> & { readonly cluster: SimCluster };

export async function start(names = THREE, replication: PolicyDocument["replication"] = [LAZY]): Promise<Scene> {
  const cluster = await SimCluster.start(names);
  await cluster.apply({ replication, immutable: [{ match: "**", tags: "v*" }] });
  return {
    cluster,
    eu: cluster.at("eu-1"),
    us: cluster.members.find(({ region }) => region === "us") ?? cluster.at(1),
  };
}

/** Separates the named nodes from all others, until `healAll`. */
export async function split(cluster: SimCluster, ...side: readonly string[]): Promise<void> {
  for (const [left, right] of cluster.pairs()) {
    if (side.includes(left) !== side.includes(right)) cluster.network.cut(left, right);
  }
  await cluster.world.runFor(5_000);
}

export async function tagAt({ node }: Member): Promise<Digest | undefined> {
  return (await node.operations.manifestTags.lastWrittenTo(repo, parseTag("v1")))?.digest;
}

export async function digestsAfterHeal(cluster: SimCluster): Promise<readonly (Digest | undefined)[]> {
  cluster.healAll();
  await cluster.world.runFor(20_000);
  return [...new Set(await cluster.world.run(Promise.all(cluster.members.map(tagAt))))];
}
