/** Add-wins with timestamps that are too far ahead to be adopted, so that a later write can have an earlier one. */
import { expect, test } from "vitest";
import { CLOCK_AHEAD_MS_MAX } from "../../../shared/limits.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named, Repository } from "./repository.ts";

const repo = parseRepositoryName("ci/app");
const [settings, blob] = [config("app"), layer("app")];
const child = image({ config: settings, layers: [blob] });
const root = named("root", [child]);
/** Longer than any of these tests. */
const FAR_AHEAD_MS = 55_000;
const SETTLED_MS = 10_000;

/** Starts two nodes with an untagged image. Of two, neither refuses writes for its clock. */
async function start(aheadMs: number) {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [ahead, right] = [new Repository(cluster.at("eu-1")), new Repository(cluster.at("us-1"))];
  for (const { bytes } of [settings, blob]) await right.member.upload(repo, bytes);
  for (const manifest of [child, root]) await right.push(manifest);
  await cluster.world.runFor(1_000);
  ahead.member.clock.shift(aheadMs);
  return { cluster, ahead, right };
}

async function hasPending({ member }: Repository): Promise<boolean> {
  return await member.run(async ({ addWins }) => await addWins.hasPending());
}

/** The node that is ahead restores the child, whose layer the other one has deleted although it knew the tag. */
async function repairOverDeletedLayer(aheadMs: number) {
  const { cluster, ahead, right } = await start(aheadMs);
  const heal = cluster.isolate(ahead.member);
  await right.push(root, "stable");
  await ahead.remove(child.digest);
  const request = { repo, digest: parseDigest(blob.digest), actor: "ada" };
  await right.member.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));
  heal();
  await cluster.world.runFor(SETTLED_MS);
  return [ahead, right];
}

test("a layer that a repair from a clock far ahead has brought back stays, and its delete is closed", async () => {
  for (const at of await repairOverDeletedLayer(FAR_AHEAD_MS)) {
    expect([await at.has(child), await hasPending(at)]).toEqual([true, false]);
    await at.member.pull(repo, blob.bytes);
  }
});

test("a layer that a repair from a clock slightly ahead has brought back is deleted again", async () => {
  for (const at of await repairOverDeletedLayer(CLOCK_AHEAD_MS_MAX)) {
    expect([await at.has(child), await hasPending(at)]).toEqual([true, false]);
    await expect(at.member.pull(repo, blob.bytes)).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
  }
});

test.for(["is a member", "has left"])(
  "a delete by somebody who saw a tag from a clock far ahead stands, if the tagger %s",
  async (state) => {
    const { cluster, ahead, right } = await start(FAR_AHEAD_MS);
    await ahead.push(root, "stable");
    await cluster.world.runFor(1_000);
    if (state === "has left") {
      await ahead.member.run(async ({ changeMember }) => await changeMember.run(ahead.member.name, "leave", SIGNAL));
      await ahead.member.stop();
    }

    await right.remove(child.digest);
    await cluster.world.runFor(SETTLED_MS);

    for (const at of state === "has left" ? [right] : [ahead, right]) {
      expect([await at.has(child), await hasPending(at)]).toEqual([false, false]);
    }
  },
);

test("a tag from a clock far ahead overrules a delete that had not seen it", async () => {
  const { cluster, ahead, right } = await start(FAR_AHEAD_MS);
  const heal = cluster.isolate(ahead.member);
  await ahead.push(root, "stable");
  await right.remove(child.digest);
  heal();
  await cluster.world.runFor(SETTLED_MS);

  for (const at of [ahead, right]) expect([await at.has(child), await hasPending(at)]).toEqual([true, false]);
});

/** The node tags the image, and then its clock is corrected, and its timestamps step back. */
async function taggedBeforeCorrection(content = root) {
  const { cluster, ahead, right } = await start(FAR_AHEAD_MS);
  await cluster.world.runFor(2_000);
  const heal = cluster.isolate(ahead.member);
  await ahead.push(content, "stable");
  ahead.member.clock.shift(-FAR_AHEAD_MS);
  await cluster.world.runFor(2_000);
  return { cluster, ahead, right, heal };
}

test("a tag from before its clock was corrected overrules a delete that had not seen it", async () => {
  const { cluster, ahead, right, heal } = await taggedBeforeCorrection();
  const request = { repo, digest: parseDigest(blob.digest), actor: "ada" };
  await right.member.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));
  heal();
  await cluster.world.runFor(SETTLED_MS);

  for (const at of [ahead, right]) await at.member.pull(repo, blob.bytes);
});

test("a node's own delete stands against what it pushed before its clock was corrected", async () => {
  const { cluster, ahead, right, heal } = await taggedBeforeCorrection(child);
  heal();
  const request = { repo, digest: parseDigest(blob.digest), actor: "ada" };
  await ahead.member.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));
  await cluster.world.runFor(SETTLED_MS);

  for (const at of [ahead, right]) {
    await expect(at.member.pull(repo, blob.bytes)).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
  }
});
