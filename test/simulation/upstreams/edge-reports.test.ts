import { expect, test } from "vitest";
import { EDGE_WAITS_MAX } from "../../../nodes/cluster/edges/edge-exchange.ts";
import { EDGES_MAX } from "../../../nodes/registry/edges/accept-edge-report.ts";
import { EDGE_PULLS_MAX, EDGE_SILENT_MS, type EdgeReport } from "../../../shared/api/edges.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { built, push } from "../../support/simulated/exporting.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const repo = parseRepositoryName("shop/app");
const HOUR_MS = 3_600_000;

async function startHub(names = ["eu-1", "us-1"]) {
  const cluster = await SimCluster.start(names);
  const eu = cluster.at("eu-1");
  const digest = await push(eu, `${repo}:stable`, built("first"));
  const { edge, link } = await cluster.startEdge("shop-1");
  await cluster.world.runFor(10_000);
  return { cluster, world: cluster.world, eu, edge, link, digest };
}

async function listAt(member: Member): Promise<readonly string[]> {
  const { edges } = await member.run(async ({ manageEdges }) => await manageEdges.list(SIGNAL));
  return edges.map(({ name, state }) => `${name} ${state}`);
}

async function waiting({ node }: Member, reference = "stable", edges = "all") {
  const request = {
    repo,
    reference: parseReference(reference),
    regions: "all",
    level: "known",
    edges,
    timeoutMs: 20_000,
  } as const;
  const outcome = await node.operations.waitForEdges(request, SIGNAL);
  return [outcome.isReached, ...outcome.edges.map(({ name, why = "reached" }) => `${name}: ${why}`)];
}

async function reporting({ node }: Member, number: number, pulls: EdgeReport["pulls"] = []) {
  const status = { node: "node-1", version: "1", match: "**", state: "current", images: 0, behind: 0 } as const;
  const report = { instance: String(number).padStart(16, "0"), status, answers: [], pulls };
  return await node.operations.acceptEdgeReport(report, { name: "anonymous", may: () => true });
}

async function pullsAt(member: Member) {
  const calls = member.node.peerService(member.node.self);
  const { pulledMs, wallMs, completeSinceMs } = await member.run(
    async () => await calls.lastPulls(repo, [parseTag("stable")], SIGNAL),
  );
  return { minutesAgo: Math.round((wallMs - (pulledMs[0] ?? 0)) / 60_000), completeSinceMs };
}

test("a node lists an edge that reported to another, also after both have crashed", async () => {
  const { cluster, world, eu } = await startHub();
  const us = cluster.at("us-1");
  await eu.crash();
  await us.crash();
  await us.start();

  await world.runFor(EDGE_SILENT_MS + 10_000);

  expect(await listAt(us)).toEqual(["shop-1 silent"]);
  expect(us.telemetry.read("meridian_edges", { state: "silent" })).toBe(1);
  expect(us.telemetry.read("meridian_edge_last_contact_seconds", { edge: "shop-1" })).toBeGreaterThan(180);
});

test("a removed edge returns with its next report, and not with a member that missed the removal", async () => {
  const { cluster, world, eu, edge } = await startHub();
  const us = cluster.at("us-1");
  await edge.stop();
  await eu.stop();
  await us.run(async ({ manageEdges }) => await manageEdges.remove("shop-1", SIGNAL));
  await us.crash();
  for (const member of [us, eu]) await member.start();
  await world.runFor(20_000);

  expect(eu.telemetry.read("meridian_edge_last_contact_seconds", { edge: "shop-1" })).toBe(0);
  expect([await listAt(eu), await listAt(us)]).toEqual([[], []]);
  await edge.start();
  await world.runFor(10_000);
  expect(await listAt(us)).toEqual(["shop-1 current"]);
});

test("an edge reports a clean stop with its last pulls, and is still awaited", async () => {
  const { cluster, world, eu, edge } = await startHub();
  const stoppedAt = async (member: Member) =>
    (await member.run(async ({ manageEdges }) => await manageEdges.list(SIGNAL))).edges.map(({ state, isStopped }) => ({
      state,
      isStopped,
    }));
  await world.runFor(HOUR_MS / 12);
  await edge.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference("stable")));

  await edge.shutDown();

  expect(await stoppedAt(cluster.at("us-1"))).toEqual([{ state: "unknown", isStopped: true }]);
  expect(await pullsAt(eu)).toMatchObject({ minutesAgo: 0 });
  expect(await world.run(waiting(eu))).toEqual([false, "shop-1: it has been shut down"]);
  await world.runFor(EDGE_SILENT_MS);
  expect(await stoppedAt(eu)).toEqual([{ state: "silent", isStopped: true }]);
  await edge.start();
  await world.runFor(10_000);
  await edge.crash();
  expect(await stoppedAt(eu)).toEqual([{ state: "current" }]);
});

test.for(["stopped", "running"])("a clone of a %s edge is awaited as a site of its own", async (original) => {
  const { cluster, world, eu, edge, link } = await startHub();
  if (original === "stopped") await edge.stop();
  const clone = new Member(cluster, "shop-2");
  for await (const rows of edge.kv.entries({ from: Uint8Array.of(0), to: Uint8Array.of(255) })) {
    await clone.kv.commit(rows.map((row) => ({ kind: "put", ...row })));
  }
  if (original === "stopped") await edge.start();
  cluster.upstreams.hubLinkOf("shop-2").routeTo(cluster.at("us-1"));
  await clone.start({ config: { node: "shop-1", join: [], follow: { url: "https://hub.test" } } });
  await world.runFor(60_000);
  const listed = await listAt(eu);
  expect(listed).toHaveLength(2);

  for (const site of [edge, clone]) {
    await site.crash();
    await site.start();
  }
  await world.runFor(60_000);
  expect(await listAt(eu)).toEqual(listed);
  link.routeTo(undefined);
  await push(eu, `${repo}:v2`, built("second"));

  const [isReached, ...edges] = await world.run(waiting(eu, "v2"));
  const reasons = new Set(edges.map((line) => String(line).split(": ")[1]));
  expect([isReached, reasons]).toEqual([false, new Set(["reached", "it has not answered yet"])]);
});

test("an edge keeps its entry, however often it restarts between two reports", async () => {
  const { world, eu, edge, link } = await startHub(["eu-1"]);
  for (const restarts of [1, 2, 3, 4]) {
    link.routeTo(undefined);
    for (let done = 0; done < restarts; done += 1) {
      await (done % 2 === 0 ? edge.crash() : edge.stop());
      await edge.start();
    }
    link.routeTo(eu);
    await world.runFor(30_000);

    expect(await world.run(waiting(eu))).toEqual([true, "shop-1: reached"]);
  }
});

test("a reinstalled edge replaces its entry: at once after a clean stop, and else when that is silent", async () => {
  const { cluster, world, eu, edge } = await startHub(["eu-1"]);
  await edge.shutDown();
  const { edge: second } = await cluster.startEdge("shop-1");
  expect(await world.run(waiting(eu))).toEqual([true, "shop-1: reached"]);

  await second.crash();
  await cluster.startEdge("shop-1");
  const { manageEdges, waitForEdges } = eu.node.operations;
  const request = { repo, reference: parseReference("stable"), regions: "all", level: "known", edges: "all" } as const;
  const { edges } = await world.run(waitForEdges({ ...request, timeoutMs: 20_000 }, SIGNAL));
  const old = edges.filter(({ mayBeReplaced }) => mayBeReplaced === true);
  expect(old).toMatchObject([{ reached: false }]);
  await expect(world.run(manageEdges.remove("shop-1", SIGNAL))).rejects.toMatchObject({
    detail: { hint: expect.stringContaining(old[0]?.name ?? "") },
  });

  await world.runFor(EDGE_SILENT_MS);
  expect(await world.run(waiting(eu))).toEqual([true, "shop-1: reached"]);
});

test("two sites with one name are both awaited once both have run, also while one is off", async () => {
  const { cluster, world, eu, edge } = await startHub(["eu-1"]);
  await edge.shutDown();
  const { edge: second } = await cluster.startEdge("shop-2", {}, { node: "shop-1" });
  await world.runFor(10_000);
  await second.shutDown();

  await edge.start();

  const [isReached, ...edges] = await world.run(waiting(eu));
  const reasons = new Set(edges.map((line) => String(line).split(": ")[1]));
  expect([isReached, reasons]).toEqual([false, new Set(["reached", "it has been shut down"])]);
});

test("a disk that returns after its clone has run and stopped does not replace that clone", async () => {
  const { cluster, world, eu, edge } = await startHub(["eu-1"]);
  await edge.stop();
  const clone = new Member(cluster, "shop-2");
  for await (const rows of edge.kv.entries({ from: Uint8Array.of(0), to: Uint8Array.of(255) })) {
    await clone.kv.commit(rows.map((row) => ({ kind: "put", ...row })));
  }
  cluster.upstreams.hubLinkOf("shop-2").routeTo(eu);
  await clone.start({ config: { node: "shop-1", join: [], follow: { url: "https://hub.test" } } });
  await world.runFor(20_000);
  await clone.shutDown();

  await edge.start();
  await world.runFor(20_000);

  expect(await listAt(eu)).toHaveLength(2);
});

test("a wait at any node is for the edges that follow the image, and fails if there is none", async () => {
  const { cluster, world, digest } = await startHub();
  const us = cluster.at("us-1");
  const { link } = await cluster.startEdge("shop-2");
  link.balance(() => cluster.members[link.requests.length % 2]);
  await cluster.startEdge("ship-1", { match: "ship/**" });
  await cluster.startEdge("ship-2", { tags: "v*" });
  await world.runFor(10_000);

  for (const reference of ["stable", digest]) {
    expect(await world.run(waiting(us, reference))).toEqual([true, "shop-1: reached", "shop-2: reached"]);
  }
  expect(await world.run(waiting(us, "stable", "*-2"))).toEqual([true, "shop-2: reached"]);
  expect(await world.run(waiting(us, "stable", "ship-*"))).toEqual([false]);
});

test("a wait names an edge that has not heard of the release, or cannot download it", async () => {
  const { world, eu, link, digest } = await startHub(["eu-1"]);
  link.balance(({ call }) => (call === "report" ? eu : undefined));
  await push(eu, `${repo}:stable`, built("second"));

  expect(await world.run(waiting(eu))).toEqual([false, `shop-1: it serves ${digest}`]);
  link.balance(({ call }) => (call === "readBlob" ? undefined : eu));
  await world.runFor(60_000);
  expect(await world.run(waiting(eu))).toEqual([false, "shop-1: it lacks the image"]);
});

test("a wait by digest is confirmed for a release that a tag has replaced", async () => {
  const { cluster, world, eu, digest } = await startHub(["eu-1"]);
  await cluster.startEdge("shop-2", { tags: "stable" });
  await world.runFor(10_000);
  await push(eu, `${repo}:stable`, built("second"));
  await world.runFor(5_000);

  expect(await world.run(waiting(eu, digest))).toEqual([true, "shop-1: reached", "shop-2: reached"]);
});

test("a wait does not confirm an image whose layer has vanished from the edge's disk, until it is copied again", async () => {
  const { world, eu, edge, link } = await startHub(["eu-1"]);
  link.balance(({ call }) => (call === "readBlob" ? undefined : eu));
  for (const digest of edge.disk.image().keys()) await world.run(edge.disk.remove(digest));

  expect(await world.run(waiting(eu))).toEqual([false, "shop-1: it lacks the image"]);
  link.routeTo(eu);
  await world.runFor(60_000);
  expect(await world.run(waiting(eu))).toEqual([true, "shop-1: reached"]);
});

test("after a rollback, a wait does not believe the report from before the withdrawn release", async () => {
  const { world, eu, link } = await startHub(["eu-1"]);
  expect(await world.run(waiting(eu))).toEqual([true, "shop-1: reached"]);
  link.balance(({ call }) => (call === "report" ? undefined : eu));
  await push(eu, `${repo}:stable`, built("second"));
  await world.runFor(5_000);
  link.routeTo(undefined);
  await push(eu, `${repo}:stable`, built("first"));

  expect(await world.run(waiting(eu))).toEqual([false, "shop-1: it has not answered yet"]);
  await world.runFor(EDGE_SILENT_MS);
  expect(await world.run(waiting(eu))).toEqual([false, "shop-1: it has stopped reporting"]);
});

test("an edge reports a new release before its period has ended", async () => {
  const { world, eu } = await startHub(["eu-1"]);
  for (let number = 0; number < 1_000; number += 1) await reporting(eu, number);
  await world.runFor(6_000);

  await push(eu, `${repo}:v2`, built("second"));
  await world.runFor(3_000);

  const { edges } = await eu.run(async ({ manageEdges }) => await manageEdges.list(SIGNAL));
  expect(edges.at(-1)).toMatchObject({ name: "shop-1", state: "current", images: 2 });
});

test.for([-24, 24])(
  "an offline pull counts at its true age after a restart, with a clock %i hours off",
  async (hours) => {
    const { world, eu, edge, link } = await startHub(["eu-1"]);
    link.routeTo(undefined);
    await world.runFor(300_000);
    edge.clock.shift(hours * HOUR_MS);
    await edge.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference("stable")));
    await world.runFor(600_000);
    await edge.crash();
    link.routeTo(eu);
    await edge.start();
    await world.runFor(60_000);

    const { minutesAgo } = await pullsAt(eu);
    expect(minutesAgo).toBe(11);
  },
);

test("reported pulls neither replace a later one nor make the records incomplete", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await push(eu, `${repo}:stable`, built("first"));
  await eu.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference("stable")));
  await cluster.world.runFor(120_000);

  await cluster.world.run(reporting(eu, 0, [{ repository: repo, reference: "stable", agoMs: HOUR_MS }]));
  const flood = Array.from({ length: 101 }, async (_, edge) => {
    const tags = Array.from({ length: EDGE_PULLS_MAX })
      .keys()
      .map((tag) => `${edge}.${tag}`);
    return await reporting(
      eu,
      edge + 1,
      Array.from(tags, (reference) => ({ repository: repo, reference, agoMs: 0 })),
    );
  });
  expect((await cluster.world.run(Promise.all(flood))).at(-1)?.pullsRecorded).toBe(false);
  await eu.stop();
  await eu.start();

  expect(await pullsAt(eu)).toEqual({ minutesAgo: 2, completeSinceMs: 0 });
});

test("a hub limits the rate of reports, its edges and its waits", async () => {
  const cluster = SimCluster.unstarted(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  for (const member of [eu, us]) await member.start();
  await cluster.world.runFor(5_000);
  const waits = Promise.all(Array.from({ length: EDGE_WAITS_MAX }, async () => await waiting(eu)));
  await expect(waiting(eu)).rejects.toThrow("already wait");
  await cluster.world.run(waits);
  for (let number = 0; number < EDGES_MAX; number += 1) await reporting(eu, number);

  await expect(reporting(eu, 0)).rejects.toThrow("only just reported");
  await expect(reporting(eu, EDGES_MAX)).rejects.toThrow("this hub has 5000 edges");
  const { edges, unanswered } = await us.run(async ({ manageEdges }) => await manageEdges.list(SIGNAL));
  expect([new Set(edges.map(({ name }) => name)).size, unanswered]).toEqual([EDGES_MAX, []]);
});

test("an edge whose reports are refused warns once, and goes on following", async () => {
  const { world, eu, edge, link } = await startHub(["eu-1"]);
  link.onRequest = ({ call }) => {
    if (call === "report") throw new UpstreamError("denied", "403");
    return undefined;
  };
  await world.runFor(120_000);
  await push(eu, `${repo}:v2`, built("second"));
  await world.runFor(5_000);

  expect(await edge.run(async ({ manifestTags }) => await manifestTags.tag(repo, parseTag("v2")))).toBeDefined();
  expect(edge.telemetry.logs.filter(({ event }) => event.includes("reports"))).toHaveLength(1);
});

test("an edge follows a signed release and a delete within seconds, and catches up after an outage", async () => {
  const { world, eu, edge, link, digest } = await startHub(["eu-1"]);
  const tagsAtEdge = async () => {
    const { tags } = await edge.run(async ({ listDigests }) => await listDigests.run(repo));
    return Object.fromEntries(tags.map((one) => [one.tag, one.digest]));
  };
  const v2 = await push(eu, `${repo}:v2`, built("second"));
  const signature = await push(eu, `${repo}:${signatureTag(v2)}`, new Signer().sign(v2));
  await eu.deleteManifest(repo, parseDigest(digest));
  await world.runFor(5_000);
  link.routeTo(undefined);
  const v3 = await push(eu, `${repo}:v3`, built("third"));
  await world.runFor(60_000);
  expect(await tagsAtEdge()).toEqual({ v2, [signatureTag(v2)]: signature });

  link.routeTo(eu);
  await world.runFor(60_000);
  link.routeTo(undefined);

  expect(await tagsAtEdge()).toMatchObject({ v3 });
});
