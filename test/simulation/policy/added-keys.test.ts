import { expect, test } from "vitest";
import type { Tunables } from "../../../nodes/node.ts";
import { PROTOCOL_VERSION_MAX } from "../../../shared/limits.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const PLAIN = { immutable: [{ match: "prod/**" }] };
/** The schema takes no unknown key, so a glob stands for the added one. */
const WITH_KEY = { immutable: [{ match: "invented/**" }] };
const THIS_RELEASE: Tunables = {
  protocol: { min: PROTOCOL_VERSION_MAX - 1, max: PROTOCOL_VERSION_MAX },
  addedKeys: { "immutable[].invented": ({ immutable = [] }) => immutable.some(({ match }) => match === "invented/**") },
};
const LAST_RELEASE: Tunables = {
  protocol: { min: PROTOCOL_VERSION_MAX - 1, max: PROTOCOL_VERSION_MAX - 1 },
  addedKeys: {},
};

async function startPair(): Promise<SimCluster> {
  const cluster = SimCluster.unstarted(["eu-1", "us-1"]);
  await cluster.startAll({ tunables: THIS_RELEASE });
  return cluster;
}

test("a key that a member of the last release cannot read is refused until it is upgraded, and no other change is", async () => {
  const cluster = await startPair();
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const apply = async (policy: object) => {
    await cluster.world.runFor(30_000);
    const text = JSON.stringify(policy);
    return await eu.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "test" }));
  };
  const refusal = "cannot apply a policy with immutable[].invented: us-1 cannot read that yet";
  await us.stop();
  await us.start({ tunables: LAST_RELEASE });

  await expect(apply(WITH_KEY)).rejects.toThrow(refusal);
  const text = JSON.stringify(WITH_KEY);
  await expect(eu.run(async ({ applyPolicy }) => await applyPolicy.applicableOrCurrent(text))).rejects.toThrow(refusal);
  expect(await apply(PLAIN)).toMatchObject({ isChanged: true });

  await us.stop();
  await expect(apply(WITH_KEY)).rejects.toThrow(refusal);

  await us.start({ tunables: THIS_RELEASE });
  expect(await apply(WITH_KEY)).toMatchObject({ isChanged: true });
});

test("a node of the last release that joins later is refused as too old, until the policy no longer has the key", async () => {
  const cluster = await startPair();
  const [eu, ap] = [cluster.at("eu-1"), new Member(cluster, "ap-1")];
  const membersAt = async (member: Member) => {
    await cluster.world.runFor(30_000);
    const members = await member.run(async ({ describeMembers }) => await describeMembers(SIGNAL));
    return members.filter(({ reachability }) => reachability === "reachable").length;
  };
  await cluster.apply(PLAIN);
  await cluster.apply(WITH_KEY);

  await ap.start({ tunables: LAST_RELEASE });

  expect([await membersAt(eu), ap.node.operations.policy.wasApplied()]).toEqual([2, false]);
  await cluster.apply(PLAIN);
  expect([await membersAt(eu), ap.node.operations.policy.wasApplied()]).toEqual([3, true]);
});
