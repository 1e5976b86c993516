import { describe, expect, test } from "vitest";
import {
  CEILING_SLACK_MS,
  RESERVED_TAGS_MAX,
  WINDOW_AHEAD_MS_MAX,
} from "../../../nodes/cluster/region/reservation-table.ts";
import { LEASE_MS } from "../../../nodes/registry/manifests/quorum-write.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import {
  type ClusterSettings,
  type Member,
  manifestOf,
  ROUND_TRIP_MS,
  SIGNAL,
  SimCluster,
} from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY, push, THREE } from "../placement/placing.ts";

const repo = parseRepositoryName("app");
const v1 = parseTag("v1");
const DAY_MS = 24 * 60 * 60 * 1000;
const actor = "ci";
const [FIRST, SECOND] = [blob("first"), blob("second")];
const [A, B] = [digestOf(manifestOf([FIRST])), digestOf(manifestOf([SECOND]))];
const NO_TAG = { status: 503, message: expect.stringContaining("no tag was set"), detail: { tagMayExist: false } };
const AGREED = { rivalUntilMs: 0, changes: [], storedBy: expect.arrayContaining([expect.any(String)]) };

function policyOf(onTimeout: "fail" | "degrade" = "fail"): PolicyDocument {
  const writeConcern = { regions: 2, timeout: "10s", onTimeout };
  return { replication: [{ ...LAZY, tags: "v*", writeConcern }, LAZY], immutable: [{ match: "**", tags: "v*" }] };
}

async function start(names = THREE, settings: ClusterSettings = {}) {
  const cluster = await SimCluster.start(names, settings);
  await cluster.apply(policyOf());
  return { cluster, eu: cluster.at("eu-1"), us: cluster.at("us-1") };
}

async function tagAt({ node }: Member) {
  return await node.operations.manifestTags.lastWrittenTo(repo, v1);
}

/** Lets the cluster converge, and returns the digest of `v1` at each node. */
async function digestsIn(cluster: SimCluster) {
  await cluster.world.runFor(20_000);
  return await cluster.world.run(Promise.all(cluster.members.map(async (one) => (await tagAt(one))?.digest)));
}

/** Pushes `FIRST` by digest with these tags. The caller runs the world. */
async function put({ node }: Member, tags = ["v1"]) {
  const precondition = { oneOf: undefined, noneOf: undefined };
  const content = { bytes: manifestOf([FIRST]), contentType: undefined, precondition, actor };
  const request = { repo, reference: parseReference(A), tags: tags.map(parseTag), ...content };
  return await node.operations.pushManifest.run(request, SIGNAL);
}

/** Pushes `FIRST` as `v1`, and calls `interfere` between the commit of the tag and its confirmation. */
async function putAnd(cluster: SimCluster, member: Member, interfere: () => unknown) {
  const watch = async (): Promise<void> => {
    while ((await tagAt(member)) === undefined) await cluster.world.delay(1);
    await interfere();
  };
  await member.upload(repo, FIRST);
  return await cluster.world.run(Promise.all([put(member), watch()]));
}

/** Asks `member` for a window as a pusher would. The caller runs the world. */
async function reserve(
  caller: Member,
  member: Member,
  digest: typeof A,
  { window: [fromMs = 0, untilMs = 0], tags = [v1] }: { window: number[]; tags?: (typeof v1)[] },
) {
  const claim = { repo, tags: tags.map((tag) => ({ tag, digest })) };
  const reservation = { ...claim, fromMs, untilMs, changes: [], isFromNeighbour: false };
  return await member.node.peerService(caller.node.self).reserveTags(reservation, SIGNAL);
}

describe("a release", () => {
  test("that got 201 is not replaced by a later push in a region that is cut off", async () => {
    const { cluster, eu, us } = await start();
    const heal = cluster.isolate(eu);

    await push(us, "app:v1", FIRST);
    await expect(push(eu, "app:v1", SECOND)).rejects.toMatchObject(NO_TAG);
    heal();

    expect(await digestsIn(cluster)).toEqual([A, A, A]);
  });

  test("that reaches too few regions sets none of its tags, and the next build gets them", async () => {
    const { cluster, eu } = await start();
    const heal = cluster.isolate(eu);
    await eu.upload(repo, FIRST);

    await expect(cluster.world.run(put(eu, ["latest", "v1"]))).rejects.toMatchObject(NO_TAG);
    expect(await eu.run(async ({ manifestTags }) => await manifestTags.tagsAt(repo, A))).toEqual([]);
    heal();
    await push(eu, "app:v1", SECOND);

    expect(await digestsIn(cluster)).toEqual([B, B, B]);
  });

  test("whose link breaks in the last step says that the tag may exist, and its retry cannot win", async () => {
    const { cluster, eu, us } = await start();
    let heal = (): void => undefined;
    const failed = putAnd(cluster, eu, () => {
      heal = cluster.isolate(eu);
    });

    const message = expect.stringContaining("the tag may exist");
    await expect(failed).rejects.toMatchObject({ status: 503, message, detail: { tagMayExist: true } });
    await push(us, "app:v1", SECOND);
    await expect(cluster.world.run(put(eu))).rejects.toMatchObject({ message, detail: { tagMayExist: true } });
    heal();

    expect(await digestsIn(cluster)).toEqual([B, B, B]);
  });

  test("names its tag in an event image.pushed", async () => {
    const { eu } = await start();

    await push(eu, "app:v1", FIRST);

    const isWanted = ({ type }: { type: string }) => type === "image.pushed";
    const request = { cursor: undefined, agoMs: DAY_MS, isFollowing: false, isWanted };
    const messages = await eu.run(async ({ events }) => await Array.fromAsync(events.stream(request, SIGNAL)));
    expect(messages.flatMap(({ event }) => (event === undefined ? [] : [event.data.tag]))).toEqual([undefined, "v1"]);
  });

  test("goes on at a node whose clock was a day ahead, and blocks no other tag after a restart", async () => {
    const { cluster, eu, us } = await start(["eu-1", "us-1"]);
    eu.clock.shift(DAY_MS);
    await push(eu, "app:dev", SECOND);
    eu.clock.shift(-DAY_MS);
    await cluster.world.runFor(3_000);

    await push(eu, "app:v1", FIRST);
    await us.crash();
    await us.start();
    await cluster.world.runFor(5_000);
    await push(us, "app:v2", SECOND);

    expect(await digestsIn(cluster)).toEqual([A, A]);
  });

  test("is written again if a rival got a later window before its confirmation", async () => {
    const { cluster, eu, us } = await start(["eu-1", "us-1"]);
    let rivalUntilMs = 0;

    await putAnd(cluster, eu, async () => {
      rivalUntilMs = eu.clock.wallMs() + 2 * LEASE_MS;
      expect(await reserve(eu, us, B, { window: [rivalUntilMs - LEASE_MS, rivalUntilMs] })).toEqual(AGREED);
    });

    const written = await cluster.world.run(tagAt(eu));
    expect(written && wallMsOf(written.version.hlc)).toBeGreaterThan(rivalUntilMs);
  });

  test("is not written outside its window, although its clock jumps", async () => {
    const { cluster, eu, us } = await start(["eu-1", "us-1"]);
    const ceiling = async () => await us.node.peerService(eu.node.self).reservationCeiling(SIGNAL);
    await eu.upload(repo, FIRST);
    const jump = async (): Promise<number> => {
      while ((await ceiling()) === 0) await cluster.world.delay(1);
      for (const { clock } of [eu, us]) clock.shift(LEASE_MS);
      while ((await tagAt(eu)) === undefined) await cluster.world.delay(1);
      return await ceiling();
    };

    const [, untilMs] = await cluster.world.run(Promise.all([put(eu), jump()]));

    const written = await cluster.world.run(tagAt(eu));
    expect(written && wallMsOf(written.version.hlc)).toBeLessThanOrEqual(untilMs);
  });

  test("waits for a dead pusher only until its window ends", async () => {
    const { cluster, eu, us } = await start(["eu-1", "us-1"]);
    const nowMs = eu.clock.wallMs();
    await cluster.world.run(reserve(eu, us, B, { window: [nowMs, nowMs + LEASE_MS] }));

    await push(eu, "app:v1", FIRST);

    expect(eu.clock.wallMs() - nowMs).toBeGreaterThan(LEASE_MS);
    expect(eu.clock.wallMs() - nowMs).toBeLessThan(LEASE_MS + 1_000);
  });

  test("takes two more round trips than a push that may degrade, which sets its tag first", async () => {
    const roundTrips = async (onTimeout: "fail" | "degrade"): Promise<number> => {
      const { cluster, eu } = await start();
      await cluster.apply(policyOf(onTimeout));
      await eu.push(repo, FIRST);
      const startedMs = cluster.world.nowMs;
      await cluster.world.run(put(eu));
      return Math.round((cluster.world.nowMs - startedMs) / ROUND_TRIP_MS);
    };

    expect((await roundTrips("fail")) - (await roundTrips("degrade"))).toBe(2);
  });

  test("that fails goes on copying, and retention spares it until the retry", async () => {
    const { cluster, eu } = await start(["eu-1", "us-1"], { wan: { bytesPerSecond: 500_000 } });
    await cluster.apply({ ...policyOf(), retention: [{ match: "**", untagged: "0s" }] });
    const heal = cluster.isolate(eu);
    await expect(push(eu, "app:v1", FIRST)).rejects.toMatchObject(NO_TAG);

    heal();
    await cluster.world.runFor(120_000);

    expect(cluster.holders(FIRST)).toEqual(["eu-1", "us-1"]);
    expect(await eu.run(async ({ manifestTags }) => await manifestTags.manifestLink(repo, A))).toBeDefined();
  });

  test.for(["manifest", "signature"])("sets no tag if its %s is deleted during the wait", async (part) => {
    const { cluster, eu } = await start(["eu-1", "us-1"]);
    await eu.push(repo, FIRST);
    if (part === "signature") await push(eu, `app:${A.replace(":", "-")}.sig`, SECOND);
    const { manifestTags, deleteManifest } = eu.node.operations;
    const remove = async (): Promise<void> => {
      while ((await eu.node.peerService(cluster.at("us-1").node.self).reservationCeiling(SIGNAL)) === 0) {
        await cluster.world.delay(1);
      }
      await deleteManifest({ repo, reference: parseReference(part === "manifest" ? A : B), actor });
    };

    await expect(cluster.world.run(Promise.all([put(eu), remove()]))).rejects.toMatchObject(NO_TAG);

    expect((await cluster.world.run(manifestTags.register({ kind: "tag", repo, tag: v1 }))).versions).toEqual([]);
  });

  test.for(["undelete", "rollback"])("by %s leaves no tag while its region is cut off", async (command) => {
    const { cluster, eu } = await start();
    await cluster.apply({});
    await push(eu, "app:v1", FIRST);
    const reference = parseReference(command === "undelete" ? A : v1);
    await eu.run(async ({ deleteManifest }) => await deleteManifest({ repo, reference, actor }));
    await cluster.apply(policyOf());
    const restore = async () =>
      await eu.run<unknown>(async ({ undelete, rollbackTag }) =>
        command === "undelete"
          ? await undelete({ repo, reference, actor }, SIGNAL)
          : await rollbackTag({ repo, tag: v1, to: undefined, actor }, SIGNAL),
      );
    const heal = cluster.isolate(eu);

    await expect(restore()).rejects.toMatchObject({ ...NO_TAG, message: expect.not.stringContaining("points to") });
    heal();
    expect(await digestsIn(cluster)).toEqual([undefined, undefined, undefined]);
    await restore();

    expect(await digestsIn(cluster)).toEqual([A, A, A]);
  });

  test.for(["is reached on a detour", "has lost a node"])("counts a region that %s", async (state) => {
    const { cluster, eu, us } = await start(state === "has lost a node" ? [...THREE, "us-2"] : THREE);
    await cluster.apply({ ...policyOf(), replication: [{ match: "**", writeConcern: { regions: 3 } }] });
    if (state === "is reached on a detour") cluster.network.cut(eu.name, us.name);
    else await us.crash();
    await cluster.world.runFor(10_000);

    await push(eu, "app:v1", FIRST);

    expect((await cluster.world.run(tagAt(cluster.at("ap-1"))))?.digest).toBe(A);
  });
});

describe("a region", () => {
  /** Windows are given in milliseconds after `baseMs`, which is far enough ahead to outlast a restart. */
  async function startRegion() {
    const { cluster, eu, us } = await start(["eu-1", "us-1", "us-2"]);
    const baseMs = eu.clock.wallMs() + WINDOW_AHEAD_MS_MAX - 2_000;
    const ask = async (member: Member, digest: typeof A, window: number[], tags = [v1]) =>
      await cluster.world.run(reserve(eu, member, digest, { window: window.map((ms) => baseMs + ms), tags }));
    const blocked = { rivalUntilMs: baseMs + 100, changes: [], storedBy: [] };
    const blockedByCeiling = { ...blocked, rivalUntilMs: blocked.rivalUntilMs + CEILING_SLACK_MS };
    return { cluster, eu, first: us, second: cluster.at("us-2"), ask, blocked, blockedByCeiling };
  }

  test("gives two digests windows that do not touch, at whichever node they ask", async () => {
    const { first, second, ask, blocked } = await startRegion();

    expect(await ask(first, A, [0, 100])).toEqual(AGREED);
    expect(await ask(second, A, [0, 50])).toEqual(AGREED);
    expect(await ask(second, B, [100, 200])).toEqual(blocked);
    expect(await ask(second, B, [0, 200], [parseTag("v2")])).toEqual(AGREED);
    await first.crash();
    expect(await ask(second, B, [100, 200])).toEqual(blocked);
    expect(await ask(second, B, [101, 200])).toEqual(AGREED);
    expect(await ask(second, B, [100, 200])).toEqual(blocked);
  });

  test("keeps its word through a crash of all its nodes", async () => {
    const { first, second, ask, blockedByCeiling } = await startRegion();
    await ask(first, A, [0, 100]);

    for (const member of [first, second]) await member.crash();
    await second.start();

    expect(await ask(second, B, [100, 200])).toEqual(blockedByCeiling);
    expect(await ask(second, B, [101 + CEILING_SLACK_MS, 2_000])).toEqual(AGREED);
  });

  test("keeps its word through a rolling restart", async () => {
    const { cluster, first, second, ask, blockedByCeiling } = await startRegion();
    await second.stop();
    await ask(first, A, [0, 100]);

    await second.start();
    await cluster.world.runFor(3_000);
    await first.stop();

    expect(await ask(second, B, [100, 200])).toEqual(blockedByCeiling);
  });

  test("keeps its word when it has more reservations than room", async () => {
    const { first, second, ask, blocked } = await startRegion();
    await second.stop();
    await ask(first, A, [0, 100]);

    const others = Array.from({ length: RESERVED_TAGS_MAX }, (_, at) => parseTag(`w${at}`));
    expect(await ask(first, A, [0, 50], others)).toEqual(AGREED);

    expect(await ask(first, B, [100, 200])).toEqual(blocked);
  });

  test("answers a rival with the tag that it holds", async () => {
    const { eu, first, ask } = await startRegion();
    await push(eu, "app:v1", FIRST);

    expect(await ask(first, B, [0, 100])).toMatchObject({ rivalUntilMs: 0, changes: { length: 2 }, storedBy: [] });
    expect(await ask(first, A, [0, 100])).toEqual(AGREED);
  });

  test("keeps its word at a node whose disk was full when a neighbour gave it", async () => {
    const { cluster, first, second, ask, blocked } = await startRegion();
    second.kv.needSpace(() => false);
    expect(await ask(first, A, [0, 100])).toEqual(AGREED);
    await first.stop();

    await expect(ask(second, B, [100, 200])).rejects.toThrow("disk full");
    second.kv.needSpace(() => true);
    await cluster.world.runFor(5_000);
    expect(await ask(second, B, [100, 200])).toEqual(blocked);
  });
});
