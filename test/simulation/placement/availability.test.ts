/** What clients can still pull after a partition, or the loss of a region or of a file. */
import { expect, test } from "vitest";
import { SCRUB_START_MS } from "../../../nodes/cluster/health/scrub-blobs.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { type Built, built, push } from "../../support/simulated/exporting.ts";
import { type Member, ROUND_TRIP_MS, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { LAZY, THREE } from "./placing.ts";

const repo = parseRepositoryName("app");
const LAYER = Buffer.from("layer");

async function expectPulled(member: Member, tag: string, [{ digest }, blobs]: Built): Promise<void> {
  const pulled = await member.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference(tag)));
  expect(pulled.digest).toBe(digest);
  for (const { bytes } of blobs) await member.pull(repo, bytes);
}

test("by default a layer is copied to a second region, and to the third at its first pull", async () => {
  const cluster = await SimCluster.start(THREE);
  await cluster.at("eu-1").push(repo, LAYER);
  await cluster.world.runFor(10_000);
  expect(cluster.holders(LAYER)).toHaveLength(2);

  for (const member of cluster.members) await member.pull(repo, LAYER);
  await cluster.world.runFor(10_000);

  expect(cluster.holders(LAYER)).toEqual(THREE);
});

test("each side of a partition accepts pushes, and serves the images that it stores", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  await push(cluster.at("eu-1"), "app:before", built("before"));
  await cluster.world.runFor(5_000);
  cluster.isolate(cluster.at("eu-1"));
  await cluster.world.runFor(60_000);

  for (const member of cluster.members) {
    await push(member, `app:${member.name}`, built(member.name));
    for (const tag of ["before", member.name]) await expectPulled(member, tag, built(tag));
  }
});

test("a partitioned node obeys the last policy that it has seen", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const us = cluster.at("us-1");
  await cluster.apply({ immutable: [{ match: "**", tags: "v*" }] });
  await push(us, "app:v1", built("first"));
  const heal = cluster.isolate(us);
  await cluster.apply({});
  await cluster.world.runFor(60_000);

  await expect(push(us, "app:v1", built("second"))).rejects.toThrow("immutable");
  heal();
  await cluster.world.runFor(30_000);
  await push(us, "app:v1", built("second"));
});

test.for([
  ["eu-1", "us-1"],
  ["us-1", "eu-1"],
] as const)("a signed image under a write concern of two regions survives the loss of %s", async ([lost, left]) => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  await cluster.apply({ replication: [{ match: "**", tags: "v*", writeConcern: { regions: 2 } }] });
  const digest = await push(cluster.at("eu-1"), "app:v1", built("release"));
  const signature = new Signer().sign(digest);
  await push(cluster.at("eu-1"), `app:${signatureTag(digest)}`, signature);

  await cluster.at(lost).crash();

  await expectPulled(cluster.at(left), "v1", built("release"));
  await expectPulled(cluster.at(left), signatureTag(digest), signature);
});

test.for(["missing", "corrupt"])("a %s layer is replaced from another node, without any pull", async (damage) => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await eu.push(repo, LAYER);
  await cluster.world.runFor(5_000);

  if (damage === "missing") await eu.disk.remove(digestOf(LAYER));
  else eu.disk.damage(digestOf(LAYER), Buffer.from("LAYER"));
  await cluster.world.runFor(SCRUB_START_MS + 30_000);
  await us.crash();

  expect(cluster.holders(LAYER)).toContain("eu-1");
  await eu.pull(repo, LAYER);
});

test("a node confirms no image with a layer that it finds damaged while it fetches another", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const other = Buffer.from("other");
  await cluster.apply({ replication: [LAZY] });
  const manifest = await eu.push(repo, LAYER, other);
  await us.pull(repo, LAYER);
  const request = { repo, manifest, token: undefined, blobs: [digestOf(LAYER), digestOf(other)], isUrgent: true };

  const holding = us.node.peerService(eu.node.self).hold(request, SIGNAL);
  await cluster.world.runFor(ROUND_TRIP_MS / 2);
  us.disk.damage(digestOf(LAYER), Buffer.from("LAYER"));
  const checking = us.node.peerService(eu.node.self).checkStore({ after: undefined, isDeep: true }, SIGNAL);

  expect(await cluster.world.run(holding)).toBe(false);
  await cluster.world.run(checking);
});
