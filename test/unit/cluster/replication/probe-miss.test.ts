import { expect, test } from "vitest";

import { SimKv } from "../../../../cluster-sim/ports/sim-kv.ts";
import { SimTelemetry } from "../../../../cluster-sim/ports/sim-telemetry.ts";
import { SimTimers } from "../../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { ProbeMiss, type ProbeMissDeps } from "../../../../nodes/cluster/replication/probe-miss.ts";
import type { PeerCalls } from "../../../../nodes/ports/peers.ts";
import { PullManifest } from "../../../../nodes/registry/manifests/pull-manifest.ts";
import type { Metadata } from "../../../../nodes/storage/metadata/metadata.ts";
import { DEFAULT_POLICY } from "../../../../shared/policy/policy.ts";
import {
  imageNamed,
  indexOf,
  LATEST,
  openMetadata,
  push,
  REPO,
  sync,
} from "../../../support/fixtures/metadata-fixture.ts";
import { refusingLink } from "../../../support/fixtures/refusing-link.ts";
import { nodeInfo } from "../../../support/fixtures/rpc-fixture.ts";

const TAG = { kind: "tag", tag: LATEST } as const;

/** Dependencies of a node whose peers answer by `lookups`. */
function probing(
  world: World,
  metadata: Metadata,
  ...lookups: readonly PeerCalls["lookup"][]
): ProbeMissDeps & { readonly telemetry: SimTelemetry } {
  const peers = lookups.map((lookup, index) => ({
    nodeInfo: nodeInfo(`us-${index + 1}`),
    address: `us-${index + 1}.example:7000`,
    link: refusingLink({ lookup }),
    roundTripMs: 9,
    timeoutMsMin: 0,
    isStalled: false,
    sinceMs: 0,
    reachability: "reachable" as const,
  }));
  const directory = { reachable: () => peers };
  return { metadata, directory, timers: new SimTimers(world), telemetry: new SimTelemetry() };
}

test("a malformed answer of a peer to a lookup is refused, counted and logged", async () => {
  const world = new World(1);
  const metadata = await openMetadata(new SimKv(), "eu");
  const deps = probing(world, metadata, async () => await Promise.resolve([Uint8Array.of(0, 9, 9)]));

  const { isFound } = await world.run(new ProbeMiss(deps).manifest(REPO, TAG));

  const { telemetry } = deps;
  expect(isFound).toBe(false);
  expect(telemetry.read("meridian_replication_refused_total", { reason: "malformed" })).toBe(1);
  expect(telemetry.logs.map(({ level, event }) => [level, event])).toEqual([
    ["error", "could not store what a peer sent"],
  ]);
  expect(metadata.stateHash()).toBe("0".repeat(32));
});

test("concurrent callers that miss the same manifest share a lookup, but not one that started before they came", async () => {
  const world = new World(1);
  const metadata = await openMetadata(new SimKv(), "eu");
  const askedAtMs: number[] = [];
  const lookup = async (): Promise<readonly Uint8Array[]> => {
    askedAtMs.push(world.nowMs);
    await world.delay(100);
    return [];
  };
  const probeMiss = new ProbeMiss(probing(world, metadata, lookup));
  const callerAt = async (atMs: number): Promise<boolean> => {
    await world.delay(atMs);
    return (await probeMiss.manifest(REPO, TAG)).isFound;
  };

  await world.run(Promise.all([0, 50, 60, 70, 300].map(callerAt)));

  expect(askedAtMs).toEqual([0, 100, 300]);
});

test("a node that cannot record what a peer has answers 503 instead of 404, unless it was deleted", async () => {
  const world = new World(1);
  const us = await openMetadata(new SimKv(), "us");
  const fenced = await openMetadata(new SimKv(), "eu");
  fenced.fence(new Error("the disk failed"));
  await push(us, imageNamed("api"));
  const lookup: PeerCalls["lookup"] = async (repo, reference) => await us.lookup(repo, reference);
  const probeMiss = new ProbeMiss(probing(world, fenced, lookup));
  const probe = async (): Promise<boolean> => (await world.run(probeMiss.manifest(REPO, TAG))).isFound;

  const holders = [{ node: "us-1", region: "us", reachable: true }];
  await expect(probe()).rejects.toMatchObject({ code: "UNAVAILABLE", detail: { holders } });
  // Also to a HEAD, which is what many clients begin a pull with: a push that may follow is refused anyway.
  const gate = { isKnownToPass: () => true, expectManifest: async () => undefined };
  const unused = (): never => expect.unreachable();
  const idle = {
    policy: { current: () => DEFAULT_POLICY },
    upstreamCache: {
      manifests: { ensure: unused, freshnessOf: unused, noteRead: unused },
      blocks: { recheck: unused, isDue: unused, revalidate: unused },
      evidence: { gather: unused },
    },
    upstreamAccess: { noteManifest: unused },
    pulls: { record: () => undefined },
    fetchAhead: { afterManifest: () => undefined },
  };
  const warnings = { check: async () => undefined, cachedWarning: () => undefined, warn: () => undefined };
  const pullManifest = new PullManifest({
    clock: { wallMs: () => 0 },
    ...idle,
    demand: { noteManifest: () => undefined },
    gate,
    warnings,
    reader: fenced.reader,
    rows: fenced.rowSource(),
    probeMiss,
  });
  await expect(world.run(pullManifest.head(REPO, TAG))).rejects.toMatchObject({ code: "UNAVAILABLE" });
  await us.transact(
    "test",
    async (transaction) => await transaction.set({ kind: "tag", repo: REPO, tag: LATEST }, { kind: "removed" }),
  );

  expect(await probe()).toBe(false);
});

/** Returns the lookup of a peer that answers from `metadata` after `delayMs`. */
function answering(world: World, metadata: Metadata, delayMs = 0): PeerCalls["lookup"] {
  return async (repo, reference) => {
    await world.delay(delayMs);
    return await metadata.lookup(repo, reference);
  };
}

test("a near peer that knows only of a delete costs no write, and does not end the question to the others", async () => {
  const world = new World(1);
  const [eu, us] = [await openMetadata(new SimKv(), "eu"), await openMetadata(new SimKv(), "us")];
  await push(us, imageNamed("old"));
  await us.transact("test", async (transaction) => await transaction.set({ ...TAG, repo: REPO }, { kind: "removed" }));
  const near = await openMetadata(new SimKv(), "ap");
  for (const other of [eu, near]) await sync(us, other);
  await push(us, imageNamed("new"));
  let commits = 0;
  eu.onCommitted(() => (commits += 1));

  await world.run(
    new ProbeMiss(probing(world, eu, answering(world, near), answering(world, us, 80))).manifest(REPO, TAG),
  );

  expect([(await eu.reader.tag(REPO, LATEST))?.digest, commits]).toEqual([imageNamed("new").digest, 1]);
});

test("an index is found with its children, at any depth, even if one was deleted", async () => {
  const world = new World(1);
  const [eu, us] = [await openMetadata(new SimKv(), "eu"), await openMetadata(new SimKv(), "us")];
  const inner = indexOf([imageNamed("arm")]);
  for (const manifest of [imageNamed("arm"), inner, indexOf([inner])]) await push(us, manifest);
  const child = { kind: "manifest", repo: REPO, digest: imageNamed("arm").digest } as const;
  await us.transact("test", async (transaction) => await transaction.set(child, { kind: "removed" }));

  await world.run(new ProbeMiss(probing(world, eu, answering(world, us))).manifest(REPO, TAG));

  expect((await eu.reader.tag(REPO, LATEST))?.digest).toBe(indexOf([inner]).digest);
});

test("the bytes of a deleted manifest are not sent", async () => {
  const us = await openMetadata(new SimKv(), "us");
  const large = imageNamed("large", { annotations: { note: "x".repeat(40_000) } });
  const reference = { kind: "digest", digest: large.digest } as const;
  await push(us, large);
  await us.transact(
    "test",
    async (transaction) => await transaction.set({ ...reference, kind: "manifest", repo: REPO }, { kind: "removed" }),
  );

  expect(Buffer.concat(await us.lookup(REPO, reference)).length).toBeLessThan(1_000);
});
