/** What many clients that push small images at once cost the peers. */
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY } from "../placement/placing.ts";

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
