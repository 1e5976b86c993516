/** What many clients that push small images at once cost the store and the peers. */
import { expect, test } from "vitest";
import { BLOB_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, EAGER, LAZY, SETTLE_MS, tag } from "../placement/placing.ts";

const TWO = ["eu-1", "us-1"];
const repo = parseRepositoryName("app");

/** Returns the source of each blob, or `undefined` for one that is not found. */
async function headAll(member: Member, blobs: readonly Buffer[]) {
  const outcomes = await member.run(
    async ({ headBlob }) =>
      await Promise.allSettled(blobs.map(async (one) => await headBlob.run(repo, digestOf(one), SIGNAL))),
  );
  return outcomes.map((outcome) => (outcome.status === "fulfilled" ? outcome.value.source : undefined));
}

test("clients that ask at once share a call to the peer, and find only what it has for their repository", async () => {
  const cluster = await SimCluster.start(TWO);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({ replication: [LAZY] });
  const [ours, theirs] = [blob("ours"), blob("theirs")];
  await us.upload("app", ours);
  await us.upload("other", theirs);
  const unknown = Array.from({ length: 30 }, (_, index) => blob(`new ${index}`));
  let calls = 0;
  cluster.network.listen(us.node.self, (caller) => {
    const service = us.node.peerService(caller);
    const have: typeof service.have = async (...asked) => {
      calls += 1;
      return await service.have(...asked);
    };
    return { ...service, have };
  });

  const sources = await headAll(eu, [ours, theirs, ...unknown]);

  expect(sources).toEqual(["peer:us", undefined, ...unknown.map(() => undefined)]);
  expect(calls).toBe(3);
});

test("each node scans the store about once for each blob of an image, under a retention rule and a quota", async () => {
  const cluster = await SimCluster.start(TWO, { tunables: { blobInlineBytesMax: BLOB_INLINE_BYTES_MAX } });
  const eu = cluster.at("eu-1");
  const rules = { retention: [{ match: "**", keepLast: 1_000 }], quotas: [{ match: "**", size: "1TiB" }] };
  await cluster.apply({ replication: [EAGER], ...rules });
  const push = async (name: string): Promise<readonly number[]> => {
    const before = cluster.members.map(({ rowsRead }) => rowsRead.scans);
    const blobs = Array.from({ length: 6 }, (_, index) => blob(`${name} ${index}`));
    await headAll(eu, blobs);
    for (const one of blobs) await eu.upload("app", one);
    await tag(eu, `app:${name}`, manifestOf(blobs));
    await cluster.world.runFor(SETTLE_MS);
    return cluster.members.map(({ rowsRead }, index) => rowsRead.scans - (before[index] ?? 0));
  };
  await push("first");

  expect(Math.max(...(await push("second")))).toBeLessThanOrEqual(12);
});
