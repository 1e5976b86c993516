/** A node that leaves obeys the policy, and does not leave a cluster behind that cannot. */
import { describe, expect, test } from "vitest";
import { Advisories } from "../../../cluster-sim/gates/advisories.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { CA_KEY_FEATURE } from "../../../shared/cluster/member.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY, SETTLE_MS, THREE } from "./placing.ts";

const REPO = parseRepositoryName("eu-only/app");
const EU_ONLY = { match: "eu-only/**", regions: { eu: "lazy", "*": "never" }, copies: 1 } as const;
const SAFE = { match: "prod/**", writeConcern: { regions: 2 } } as const;
const LAYERS = Array.from({ length: 12 }, (_, index) => blob(`layer ${index}`));
const actor = "test";

/** Resolves with `left`, or with the refusal. */
async function leaving({ node, name }: Member): Promise<unknown> {
  return await node.operations.changeMember.run(name, "leave", SIGNAL).catch((cause: unknown) => cause);
}

async function leave(member: Member): Promise<unknown> {
  return await member.run(async () => await leaving(member));
}

/** Resolves with the member's status, or with the message of the refusal. */
async function leaveWith(at: Member, { name }: Member, options: { isForced?: boolean; isDryRun?: boolean }) {
  const request = { node: name, actor, ...options };
  return await at.run(
    async ({ changeMember }) => await changeMember.leave(request, SIGNAL).then(({ status }) => status, messageOf),
  );
}

async function restricted(...names: readonly string[]): Promise<SimCluster> {
  const cluster = await SimCluster.start(names);
  await cluster.apply({ replication: [EU_ONLY, LAZY] });
  return cluster;
}

function placesIn(cluster: SimCluster, blobs = LAYERS): readonly string[] {
  return [...new Set(blobs.map((bytes) => cluster.holders(bytes).join()))];
}

async function upload(member: Member, repo: string = REPO): Promise<void> {
  for (const layer of LAYERS) await member.upload(repo, layer);
}

async function pushAndDelete(member: Member, repo: string = REPO): Promise<void> {
  await member.deleteManifest(repo, await member.push(repo, ...LAYERS));
}

async function pushAndDeleteLayers(member: Member, name: string = REPO): Promise<void> {
  const repo = parseRepositoryName(name);
  await member.push(repo, ...LAYERS);
  for (const layer of LAYERS) {
    await member.run(async ({ deleteBlob }) => await deleteBlob({ repo, digest: digestOf(layer), actor }, SIGNAL));
  }
}

async function plantFiles(member: Member): Promise<void> {
  await member.stop();
  for (const layer of LAYERS) {
    await member.run(async () => {
      const staging = await member.disk.stage("planted");
      await staging.append(layer);
      await staging.commit(digestOf(layer));
    });
  }
  await member.start();
}

const TRACEABLE = [
  { what: "the layers of a deleted image", give: pushAndDelete },
  { what: "deleted layers", give: pushAndDeleteLayers },
  { what: "uploads without a manifest", give: upload },
];

describe.each([...TRACEABLE, { what: "files of unknown origin", give: plantFiles }])("$what", ({ give }) => {
  test.each([
    { fate: "go to an allowed node only", names: ["eu-1", "eu-2", "us-1"], places: "eu-1,eu-2" },
    { fate: "stay behind when no node is allowed", names: ["eu-1", "us-1"], places: "eu-1" },
  ])("$fate", async ({ names, places }) => {
    const cluster = await restricted(...names);
    await give(cluster.at("eu-1"));
    await cluster.world.runFor(SETTLE_MS);

    expect([await leave(cluster.at("eu-1")), placesIn(cluster)]).toEqual(["left", [places]]);
  });
});

test.each(TRACEABLE)("$what go to a region that is barred from other repositories only", async ({ give }) => {
  const cluster = await restricted("eu-1", "us-1");
  await give(cluster.at("eu-1"), "open/app");

  expect([await leave(cluster.at("eu-1")), placesIn(cluster)]).toEqual(["left", ["eu-1,us-1"]]);
});

test("a deleted image can be undeleted after its whole region has left, node by node", async () => {
  const cluster = await restricted("eu-1", "eu-2", "us-1");
  const [repo, us] = [parseRepositoryName("open/app"), cluster.at("us-1")];
  const digest = await cluster.at("eu-1").push(repo, ...LAYERS);
  await cluster.at("eu-1").deleteManifest(repo, digest);
  for (const member of cluster.members.slice(0, 2)) {
    expect(await leave(member)).toBe("left");
    await member.stop();
  }

  await us.run(async ({ undelete }) => await undelete({ repo, reference: parseReference(digest), actor }, SIGNAL));

  for (const layer of LAYERS) await us.pull(repo, layer);
});

test.each(["eu-2", "ap-1"])("nothing is left behind while %s, which may take or need it, is away", async (away) => {
  const cluster = await restricted("eu-1", away, "us-1");
  const heal = cluster.isolate(cluster.at(away));
  await pushAndDelete(cluster.at("eu-1"));

  expect(await leave(cluster.at("eu-1"))).toMatchObject({
    code: "UNAVAILABLE",
    message: expect.stringContaining(away),
  });
  heal();
  expect(await leave(cluster.at("eu-1"))).toBe("left");
});

test("a new `never` ends the copies that a leave has asked for", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"], { wan: { bytesPerSecond: 100_000 } });
  const [eu, us, large] = [cluster.at("eu-1"), cluster.at("us-1"), blob("large", 2_000_000)];
  await eu.upload(REPO, large);
  await cluster.world.run(us.node.peerService(eu.node.self).keep([digestOf(large)], SIGNAL));
  await cluster.world.runFor(1_000);

  await cluster.apply({ replication: [EU_ONLY] });
  await cluster.world.runFor(60_000);

  expect(cluster.holders(large)).toEqual(["eu-1"]);
});

test("a client in a barred region gets no deleted layer there through another repository", async () => {
  const cluster = await restricted("eu-1", "us-1");
  const [us, layer] = [cluster.at("us-1"), blob("layer 0")];
  await pushAndDelete(cluster.at("eu-1"));

  await expect(us.pull("open/app", layer)).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
  await expect(us.pull("open/app", layer, { start: 1, end: 9 })).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
  await expect(us.mount("open/app", REPO, layer)).rejects.toMatchObject({ code: "DENIED" });
  expect(cluster.wanBytes("eu", "us")).toBe(0);
});

test("a last copy goes to the node that will keep it, so it moves once", async () => {
  const cluster = await restricted("eu-1", "eu-2", "eu-3", "us-1");
  await cluster.at("eu-1").push("open/app", ...LAYERS);
  await cluster.world.runFor(SETTLE_MS);

  await leave(cluster.at("eu-1"));
  await cluster.world.runFor(SETTLE_MS);

  expect(placesIn(cluster).toSorted()).toEqual(["eu-1,eu-2", "eu-1,eu-3"]);
});

test("the last node that may hold a repository is told the rule, and leaves once the images are deleted", async () => {
  const cluster = await restricted(...THREE);
  const eu = cluster.at("eu-1");
  const digest = await eu.push(REPO, ...LAYERS);

  expect(await leave(eu)).toMatchObject({
    status: 409,
    message: "eu-1 is the last node that may hold eu-only/app: replication rule 1 (eu-only/**) keeps it out of ap, us",
  });
  expect(await leaveWith(eu, eu, { isDryRun: true, isForced: true })).toContain("the last node that may hold");
  await eu.deleteManifest(REPO, digest);
  expect(await leaveWith(eu, eu, { isDryRun: true })).toBe("alive");
  expect(await leave(eu)).toBe("left");
});

describe("a write concern", () => {
  test("keeps the last node of a region that it needs from leaving, until the rule is changed", async () => {
    const cluster = await SimCluster.start(["eu-1", "us-1", "us-2"]);
    await cluster.apply({ replication: [SAFE] });

    expect(await leave(cluster.at("us-2"))).toBe("left");
    expect(await leave(cluster.at("us-1"))).toMatchObject({
      status: 409,
      message:
        "without us-1, replication rule 1 (prod/**) has a write concern of 2 regions, but only eu can hold its images",
    });
    expect(await leaveWith(cluster.at("eu-1"), cluster.at("us-1"), { isDryRun: true, isForced: true })).toContain(
      "has a write concern of 2 regions",
    );
    await cluster.apply({});
    expect(await leave(cluster.at("us-1"))).toBe("left");
  });

  test("is not broken by two regions that leave at once", async () => {
    const cluster = await SimCluster.start(THREE);
    await cluster.apply({ replication: [SAFE] });

    expect(await cluster.world.run(Promise.all(cluster.members.slice(1).map(leaving)))).toContainEqual(
      expect.objectContaining({ message: expect.stringContaining("rule 1 (prod/**)") }),
    );
  });

  test("that an eviction has made impossible is reported, with its glob to administrators only", async () => {
    const cluster = await SimCluster.start(["eu-1", "us-1"]);
    const { policyAlerts, changeMember } = cluster.at("eu-1").node.operations;
    await cluster.apply({ replication: [SAFE] });
    expect(policyAlerts.run(true)).toEqual({});

    await cluster.world.run(changeMember.run(cluster.at("us-1").name, "evict", SIGNAL));

    expect([policyAlerts.run(true), policyAlerts.run(false)]).toEqual([
      { unsatisfiableRules: [expect.stringContaining("rule 1 (prod/**) has a write concern of 2 regions")] },
      { unsatisfiableRules: ["replication rule 1 needs more regions than can hold its images"] },
    ]);
  });
});

describe("what only one node provides", () => {
  async function withCaKeys(): Promise<SimCluster> {
    const cluster = await SimCluster.start(THREE);
    for (const { process } of cluster.members.slice(1)) process.membership.addFeature(CA_KEY_FEATURE);
    await cluster.world.runFor(3_000);
    return cluster;
  }

  test("is named by the dry run and by the leave, which then needs force", async () => {
    const cluster = await withCaKeys();
    const [asked, first, last] = [cluster.at(0), cluster.at(1), cluster.at(2)];
    const refusal = expect.stringContaining(`without ${last.name}, the cluster would lose the CA's key`);

    expect(await leaveWith(asked, first, { isDryRun: true })).toBe("alive");
    expect(await leaveWith(asked, first, {})).toBe("left");
    expect(await leaveWith(asked, last, { isDryRun: true })).toEqual(refusal);
    expect(await leaveWith(asked, last, {})).toEqual(refusal);
    expect(await leaveWith(asked, last, { isDryRun: true, isForced: true })).toBe("alive");
    expect(await leaveWith(asked, last, { isForced: true })).toBe("left");
  });

  test("is not lost by two nodes that leave at once", async () => {
    const cluster = await withCaKeys();

    expect(await cluster.world.run(Promise.all(cluster.members.slice(1).map(leaving)))).toContainEqual(
      expect.objectContaining({ message: expect.stringContaining("the CA's key") }),
    );
  });

  test("includes a scanner, if a gate has no other in a region that may hold its images", async () => {
    const cluster = SimCluster.unstarted(["eu-1", "us-1"]);
    const scanner = new Advisories(cluster.world.prngFor("advisories")).scannerOf("eu-1", new SimTimers(cluster.world));
    await cluster.startAll({ config: { scanner: { trivy: {} } }, scanner });
    const eu = cluster.at("eu-1");
    const checkUnder = async (gate: object): Promise<string> => {
      await cluster.apply({ replication: [EU_ONLY], security: [{ match: "**", blockSeverity: "high", ...gate }] });
      return await leaveWith(eu, eu, { isDryRun: true });
    };

    expect(await checkUnder({})).toBe("without eu-1, the cluster would lose the last scanner for security rule 1 (**)");
    expect(await checkUnder({ unscanned: "allow" })).toContain("the last scanner");
    expect(await checkUnder({ match: "open/**" })).toBe("alive");
    expect(await checkUnder({ enforce: false })).toBe("alive");
    await cluster.apply({ replication: [EU_ONLY], bans: [{ vulnerability: "CVE-2099-7" }] });
    expect(await leaveWith(eu, eu, { isDryRun: true })).toContain("the last scanner for the ban of CVE-2099-7");
  });
});

describe("webhook events", () => {
  const EVENTS = 6;

  /** The receiver takes 15 s for each event of us-1, and so more than a leave's timeout for all. */
  async function withEvents(receiver: { status: number; taken: number }): Promise<SimCluster> {
    const cluster = SimCluster.unstarted(["eu-1", "us-1"]);
    const sendWebhook = async () => {
      await cluster.world.delay(15_000);
      if (receiver.status === 200) receiver.taken += 1;
      return { status: receiver.status };
    };
    await cluster.startAll({ ports: { sendWebhook } });
    await cluster.apply({ webhooks: [{ name: "deploy", url: "http://127.0.0.1/", events: ["image.pushed"] }] });
    for (const layer of LAYERS.slice(0, EVENTS)) await cluster.at("us-1").push("app", layer);
    return cluster;
  }

  test.each([false, true])(
    "are delivered before the node has left, however long it takes (force: %s)",
    async (isForced) => {
      const receiver = { status: 200, taken: 0 };
      const cluster = await withEvents(receiver);

      expect([await leaveWith(cluster.at(0), cluster.at(1), { isForced }), receiver.taken]).toEqual(["left", EVENTS]);
    },
  );

  test("that the receiver does not take keep the node in the cluster, unless it is forced", async () => {
    const cluster = await withEvents({ status: 500, taken: 0 });
    const [eu, us] = [cluster.at(0), cluster.at(1)];

    expect(await leaveWith(eu, us, {})).toContain("events still wait for webhook deploy (it answered 500)");
    expect(await leaveWith(eu, us, { isDryRun: true })).toMatch(/would lose the events since .* it answered 500$/);
    expect(await leaveWith(eu, us, { isForced: true })).toBe("left");
  });
});

describe("a layer that takes minutes to hand over", () => {
  const LARGE = blob("large", 8 * 1024 * 1024);

  async function onSlowLinks(): Promise<SimCluster> {
    const cluster = await SimCluster.start(THREE, { wan: { bytesPerSecond: 40_000 } });
    await cluster.apply({ replication: [LAZY] });
    await cluster.at("eu-1").push("app", LARGE);
    return cluster;
  }

  test("is waited for while its bytes arrive, and goes to one node only", async () => {
    const cluster = await onSlowLinks();

    expect(await leave(cluster.at("eu-1"))).toBe("left");

    expect(cluster.holders(LARGE)).toHaveLength(2);
    expect(cluster.wanBytes("eu-1", "us-1") + cluster.wanBytes("eu-1", "ap-1")).toBeLessThan(1.2 * LARGE.length);
  });

  test("is given up a minute after its bytes have stopped", async () => {
    const cluster = await onSlowLinks();
    const { world } = cluster;
    const eu = cluster.at("eu-1");
    const startedMs = world.nowMs;
    const { self, peerService } = eu.node;
    cluster.network.listen(self, (caller) => ({
      ...peerService(caller),
      async *readBlob(...request) {
        for await (const chunk of peerService(caller).readBlob(...request)) {
          if (world.nowMs > startedMs + 90_000) await world.delay(3_600_000);
          yield chunk;
        }
      },
    }));

    expect(await leave(eu)).toMatchObject({ message: expect.stringContaining("not yet verified on any other node") });
    expect(world.nowMs - startedMs).toBeGreaterThan(150_000);
    expect(world.nowMs - startedMs).toBeLessThan(240_000);
  });
});
