/** A policy with keys that older releases do not know, on whole simulated nodes. */
import { expect, test } from "vitest";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { MockSigstore, RELEASE } from "../../support/security/mock-sigstore.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const NODES = ["eu-1", "us-1", "ap-1"];
const OLD = { tunables: { protocol: { min: 1, max: 2 } } };
const PLAIN = { immutable: [{ match: "app" }] };
const EXTENDED: PolicyDocument = { ...PLAIN, security: [{ match: "app", unsupported: "block" }] };

async function policyAt(member: Member): Promise<unknown> {
  const { current } = await member.run(async ({ policyHistory }) => await policyHistory.state());
  return JSON.parse(current?.text ?? "null");
}

test("a new key is refused while a member is too old for it, even one that is down; other policies are not", async () => {
  const cluster = await SimCluster.start(NODES);
  const ap = cluster.at("ap-1");
  await ap.stop();
  await ap.start(OLD);
  await cluster.world.runFor(10_000);
  await ap.stop();

  await expect(cluster.apply(EXTENDED)).rejects.toThrow("with security[].unsupported: ap-1 is too old");
  await cluster.apply(PLAIN);
  expect(await policyAt(cluster.at("us-1"))).toEqual(PLAIN);
});

test("keepImages is refused while a member speaks protocol 3, and keeps such a node out afterwards", async () => {
  const cluster = await SimCluster.start(NODES);
  const [ap, released] = [cluster.at("ap-1"), { tunables: { protocol: { min: 1, max: 3 } } }];
  const policy = { ...EXTENDED, retention: [{ match: "app", keepImages: 3 }] };
  const restart = async (options = {}): Promise<void> => {
    await ap.stop();
    await ap.start(options);
    await cluster.world.runFor(20_000);
  };
  await restart(released);
  await cluster.apply(EXTENDED);
  await expect(cluster.apply(policy)).rejects.toThrow("with retention[].keepImages: ap-1 is too old");

  await restart();
  await ap.stop();
  await cluster.apply(policy);
  await ap.start(released);
  await cluster.world.runFor(20_000);
  expect([await policyAt(cluster.at("us-1")), await policyAt(ap)]).toEqual([policy, EXTENDED]);
});

test("a signer's repository is refused while a member speaks protocol 4", async () => {
  const cluster = await SimCluster.start(NODES);
  const { trustedRoot } = await MockSigstore.create();
  await cluster.at("ap-1").stop();
  await cluster.at("ap-1").start({ tunables: { protocol: { min: 1, max: 4 } } });
  await cluster.world.runFor(20_000);

  await expect(cluster.apply({ security: [{ match: "app", signedBy: [RELEASE] }], trustedRoot })).rejects.toThrow(
    "with security[].signedBy[].repository: ap-1 is too old",
  );
});

test("an old node that comes later is kept out, also after restarts, until the key is taken back", async () => {
  const cluster = await SimCluster.start(NODES);
  const ap = cluster.at("ap-1");
  await cluster.apply(PLAIN);
  await ap.stop();
  await cluster.apply(EXTENDED);
  for (const member of [cluster.at("eu-1"), cluster.at("us-1")]) {
    await member.stop();
    await member.start();
  }
  await ap.start(OLD);
  await cluster.world.runFor(20_000);
  expect([await policyAt(cluster.at("us-1")), await policyAt(ap)]).toEqual([EXTENDED, PLAIN]);

  await cluster.apply({});
  await cluster.world.runFor(60_000);
  expect(await policyAt(ap)).toEqual({});
});

test("every member says that a node is too old, also after a restart, for as long as it answers and is kept out", async () => {
  const cluster = await SimCluster.start(NODES);
  const [eu, us, ap] = [cluster.at("eu-1"), cluster.at("us-1"), cluster.at("ap-1")];
  const restart = async (member: Member, options = {}): Promise<void> => {
    await member.stop();
    await member.start(options);
  };
  const expectSeen = async (reachability: string, tooOld?: object): Promise<void> => {
    await cluster.world.runFor(40_000);
    for (const member of [eu, us]) {
      const members = await member.run(async ({ describeMembers }) => await describeMembers(SIGNAL));
      const seen = members.find(({ node }) => node === "ap-1");
      expect([seen?.reachability, seen?.tooOld]).toEqual([reachability, tooOld]);
    }
  };
  const tooOld = { node: "ap-1", protocol: 2, protocolNeeded: 3 };
  await cluster.apply(EXTENDED);

  await restart(ap, OLD);
  await expectSeen("unreachable", tooOld);
  await restart(us);
  await expectSeen("unreachable", tooOld);
  await ap.stop();
  await expectSeen("unreachable");
  await ap.start(OLD);
  await expectSeen("unreachable", tooOld);
  await restart(ap);
  await expectSeen("reachable");
  await restart(ap, OLD);
  await expectSeen("unreachable", tooOld);
  await cluster.apply(PLAIN);
  await expectSeen("reachable");
});

test("a node that learns the policy after a cut does not relay it on the streams that an old node has open", async () => {
  const cluster = await SimCluster.start(NODES);
  const [eu, us, ap] = [cluster.at("eu-1"), cluster.at("us-1"), cluster.at("ap-1")];
  await cluster.apply(PLAIN);
  const heal = cluster.isolate(eu);
  await ap.stop();
  await ap.start(OLD);
  await cluster.apply(EXTENDED);
  await cluster.world.runFor(20_000);
  const admitted = us.node.peerService(ap.node.self);
  heal();
  await cluster.world.runFor(30_000);

  expect([await policyAt(us), await policyAt(ap)]).toEqual([EXTENDED, PLAIN]);
  for (const frames of [admitted.pull(new VersionVector(), SIGNAL), admitted.auditLane(0, [], SIGNAL)]) {
    await expect(cluster.world.run(Array.fromAsync<unknown>(frames))).rejects.toThrow("ap-1 is too old");
  }
});
