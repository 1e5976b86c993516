/** Three regions with short periods of collection, of which ap is cut off. */

import { expect } from "vitest";
import type { World } from "../../../cluster-sim/world.ts";
import type { GcState } from "../../../shared/api/gc.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY, push, THREE } from "../placement/placing.ts";

export const GC = { grace: "2s", trash: "2s", interval: "1s", absentAfter: "10s" };
export const UNTIL_FROZEN_MS = 16_000;
export const UNTIL_REMOVED_MS = 12_000;
export const [OLD, NEW, NEWER] = [blob("old"), blob("new"), blob("newer")];
export const repo = parseRepositoryName("app");

type Scene = Record<"eu" | "us" | "ap", Member> & { readonly cluster: SimCluster; readonly world: World };

/** Three regions and the image `app:old`, whose layer only eu has. */
export async function started({ gc = {}, storage = {}, policy = {} } = {}): Promise<Scene> {
  const config = { gc: { ...GC, ...gc }, storage };
  const cluster = await SimCluster.start(THREE, { config });
  await cluster.apply({ replication: [LAZY], ...policy });
  const [eu, us, ap] = [cluster.at("eu-1"), cluster.at("us-1"), cluster.at("ap-1")];
  await push(eu, "app:old", OLD);
  await cluster.world.runFor(1_000);
  return { cluster, world: cluster.world, eu, us, ap };
}

/** Like `started`, with ap cut off for long enough. */
export async function absent(options?: Parameters<typeof started>[0]): Promise<Scene & { readonly heal: () => void }> {
  const scene = await started(options);
  const heal = scene.cluster.isolate(scene.ap);
  await scene.world.runFor(UNTIL_FROZEN_MS);
  return { ...scene, heal };
}

export function imageOf(layer: Buffer): Digest {
  return digestOf(manifestOf([layer]));
}

export async function pushAndDelete(member: Member, layer: Buffer): Promise<void> {
  await member.deleteManifest("app", await member.push("app", layer));
}

export async function isServed(member: Member, reference: string): Promise<boolean> {
  return await member
    .run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference(reference)))
    .then(
      () => true,
      (cause: unknown) => {
        expect(cause).toMatchObject({ status: 404 });
        return false;
      },
    );
}

export async function expectWhole(member: Member, reference: string, layer: Buffer): Promise<void> {
  expect(await isServed(member, reference)).toBe(true);
  await member.pull("app", layer);
}

export async function retain(members: readonly Member[]): Promise<void> {
  for (let round = 0; round < 2; round += 1) {
    for (const member of members) await member.run(async ({ gc }) => await gc.perform("retain"));
    await members[0]?.runFor(2_000);
  }
}

export function stateOf({ node }: Member): GcState {
  return node.operations.gc.state();
}
