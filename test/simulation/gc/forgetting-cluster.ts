/** Three regions that forget their deletes, and a node that misses it. */

import { expect } from "vitest";
import type { World } from "../../../cluster-sim/world.ts";
import type { Register } from "../../../shared/crdt/register.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, EAGER, push, THREE } from "../placement/placing.ts";

export const CONFIG = { gc: { grace: "1s", trash: "0s", interval: "1s" } };
export const UNTIL_FORGOTTEN_MS = 18_000;
export const [OLD, KEPT, LATER] = [blob("old"), blob("kept"), blob("later")];
export const repo = parseRepositoryName("app");

type Scene = Record<"eu" | "us" | "ap", Member> & { readonly cluster: SimCluster; readonly world: World };
type Readmit = () => Promise<void>;

/** Three regions with the images `app:old` and `app:kept`. */
export async function started(policy: object = { forgetDeletesAfter: "10s" }): Promise<Scene> {
  // A short log makes a node that has missed anything catch up from the live index.
  const cluster = await SimCluster.start(THREE, { config: CONFIG, tunables: { opLogOpsMax: 2 } });
  await cluster.apply({ replication: [EAGER], ...policy });
  const [eu, us, ap] = [cluster.at("eu-1"), cluster.at("us-1"), cluster.at("ap-1")];
  await push(eu, "app:old", OLD);
  await push(eu, "app:kept", KEPT);
  await cluster.world.runFor(2_000);
  return { cluster, world: cluster.world, eu, us, ap };
}

/** Evicts `absent` behind a cut, and lets the others forget what `remove` deletes. Returns what undoes the first two. */
export async function forgetWithout(
  cluster: SimCluster,
  absent: Member,
  remove: () => Promise<unknown>,
): Promise<Readmit> {
  const { world } = cluster;
  const { membership } = cluster.at("eu-1").parts.members;
  const heal = cluster.isolate(absent);
  await world.run(membership.setEvicted(absent.name, true));
  await remove();
  await world.runFor(UNTIL_FORGOTTEN_MS);
  return async (): Promise<void> => {
    await world.run(membership.setEvicted(absent.name, false));
    heal();
    await world.runFor(10_000);
  };
}

/** The others forget the image `app:old`. */
export async function forgottenWithoutAp(): Promise<Scene & { readonly readmit: Readmit }> {
  const scene = await started();
  const { cluster, eu, ap } = scene;
  const readmit = await forgetWithout(cluster, ap, async () => await eu.deleteManifest("app", imageOf(OLD)));
  expect(rowsAbout(eu, OLD)).toEqual([]);
  return { ...scene, readmit };
}

export async function deleteOld(member: Member): Promise<void> {
  await member.run(
    async ({ deleteManifest }) => await deleteManifest({ repo, reference: parseReference("old"), actor: "test" }),
  );
}

export function imageOf(layer: Buffer): Digest {
  return digestOf(manifestOf([layer]));
}

/** Returns the tables with a row whose key names the image or the tag `old`. */
export function rowsAbout({ kv }: Member, layer: Buffer): readonly string[] {
  const keys = kv.image().map(({ key }) => Buffer.from(key).toString("latin1"));
  return keys.filter((key) => key.includes(imageOf(layer)) || key.includes("app\0old\0")).map((key) => key.charAt(0));
}

export async function served(member: Member, reference: string): Promise<string | undefined> {
  return await member
    .run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference(reference)))
    .then(
      ({ digest }) => digest,
      (cause: unknown) => {
        expect(cause).toMatchObject({ status: 404 });
        return undefined;
      },
    );
}

export async function registerOf(member: Member, name: string): Promise<Register> {
  const { reader } = member.parts.storage;
  const key = { kind: "tag", repo, tag: parseTag(name) } as const;
  return await member.run(async () => await reader.register(key));
}

/** Checks that all nodes have the same registers, and that anti-entropy had no part in that. */
export async function expectEqual({ members }: SimCluster, at: Member): Promise<void> {
  const verdicts = await at.run(async ({ verifyState }) => await verifyState.run(10_000, SIGNAL));
  expect(verdicts.map(({ verdict }) => verdict)).toEqual(["equal", "equal"]);
  for (const { telemetry } of members) expect(telemetry.read("meridian_audit_repairs_total")).toBe(0);
}
