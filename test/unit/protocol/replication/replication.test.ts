import { describe, expect, test } from "vitest";
import {
  HEDGE_DELAY_MS,
  HEDGED_OPS_MAX,
  PULLS_MAX,
  STREAM_GRACE_MS_MIN,
  STREAM_STALLED_MS,
} from "../../../../nodes/protocol/replication/pull-scheduler.ts";
import {
  FOLLOW_RETRY_MS_MAX,
  FOLLOW_RETRY_MS_MIN,
  PULL_RETRY_MS_MIN,
  REFUSED_RETRY_MS_MIN,
  Replication,
} from "../../../../nodes/protocol/replication/replication.ts";
import type { ReplicationBatch, ReplicationEffect } from "../../../../nodes/protocol/replication/replication-io.ts";
import { type Origin, parseOrigin } from "../../../../shared/cluster/identity.ts";
import { VECTOR_RANGES_MAX, VersionVector } from "../../../../shared/crdt/version-vector.ts";
import { VECTOR_ORIGINS_MAX } from "../../../../shared/limits.ts";

const FRA = parseOrigin("aaaaaaaaaaaaaaaa");
const IAD = parseOrigin("bbbbbbbbbbbbbbbb");
const SIN = parseOrigin("cccccccccccccccc");
const GRU = parseOrigin("dddddddddddddddd");
const CHAIN = new Uint8Array(16);

/** Ops `from` to `to` of `origin`, each with its number as its bytes. */
function ops(origin: Origin, from: number, to: number): ReplicationBatch {
  const numbers = Array.from({ length: to - from + 1 }, (_, index) => from + index);
  return { origin, from, ops: numbers.map((number) => Uint8Array.of(number)), chain: CHAIN, base: CHAIN };
}

function held(...heads: readonly (readonly [Origin, number])[]): VersionVector {
  return VersionVector.from(heads.map(([origin, upto]) => ({ origin, upto, beyond: [] })));
}

/** Returns the effects other than those that ask to be woken. */
function actions(effects: readonly ReplicationEffect[]): readonly ReplicationEffect[] {
  return effects.filter(({ kind }) => kind !== "wake");
}

/** A node that follows iad (80 ms away, at 0 ms) and holds its first ten ops. */
function fraThatFollowsIad(): Replication {
  const fra = new Replication(FRA, held([IAD, 10]));
  fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 80, nowMs: 0 });
  return fra;
}

/** A node that also follows sin, 160 ms away. */
function fraThatFollowsBoth(): Replication {
  const fra = fraThatFollowsIad();
  fra.step({ kind: "appeared", peer: "sin", origin: SIN, boot: 1, roundTripMs: 160, nowMs: 0 });
  return fra;
}

describe("following", () => {
  test("follows a peer as soon as it is reachable, and only once", () => {
    const fra = new Replication(FRA, held());
    const appeared = { kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 80, nowMs: 0 } as const;

    expect(fra.step(appeared)).toEqual([{ kind: "follow", peer: "iad" }]);
    expect(fra.step({ ...appeared, roundTripMs: 90, nowMs: 5 })).toEqual([]);
  });

  test("stops everything with a peer that vanishes", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10], [GRU, 3]), closedAgoMs: 0, nowMs: 10 });

    expect(fra.step({ kind: "vanished", peer: "iad", nowMs: 20 })).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "cancel", peer: "iad" },
    ]);
  });

  test("keeps no state of a peer that is forgotten", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "vanished", peer: "iad", nowMs: 20 });
    fra.step({ kind: "forgotten", peer: "iad", nowMs: 20 });

    expect(fra.lag(30).map(({ peer }) => peer)).toEqual(["sin"]);
  });

  test("follows a peer again after its restart", () => {
    const fra = fraThatFollowsIad();

    expect(fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 2, roundTripMs: 80, nowMs: 50 })).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "follow", peer: "iad" },
    ]);
  });

  test("reopens a stream that ended after a pause that doubles, up to half a second", () => {
    const fra = fraThatFollowsIad();
    const pauses: number[] = [];
    let nowMs = 0;
    for (let round = 0; round < 5; round += 1) {
      const [wake] = fra.step({ kind: "ended", peer: "iad", nowMs });
      if (wake?.kind !== "wake") throw new Error("it asks to be woken");
      pauses.push(wake.atMs - nowMs);
      nowMs = wake.atMs;
      expect(fra.step({ kind: "woke", nowMs })).toEqual([{ kind: "follow", peer: "iad" }]);
    }

    expect(pauses).toEqual([FOLLOW_RETRY_MS_MIN, 200, 400, FOLLOW_RETRY_MS_MAX, FOLLOW_RETRY_MS_MAX]);
  });

  test("starts with the shortest pause again after a stream that brought something", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "ended", peer: "iad", nowMs: 0 });
    fra.step({ kind: "woke", nowMs: 100 });
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10]), closedAgoMs: 0, nowMs: 180 });

    expect(fra.step({ kind: "ended", peer: "iad", nowMs: 200 })).toEqual([
      { kind: "wake", atMs: 200 + FOLLOW_RETRY_MS_MIN },
    ]);
  });
});

describe("receiving", () => {
  test("applies ops that continue what it holds", () => {
    const fra = fraThatFollowsIad();

    expect(fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 12), nowMs: 50 })).toEqual([
      { kind: "apply", peer: "iad", batch: ops(IAD, 11, 12) },
    ]);
  });

  test("applies the next batch while the one before is being written to disk", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 12), nowMs: 50 });

    expect(fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 13, 13), nowMs: 51 })).toEqual([
      { kind: "apply", peer: "iad", batch: ops(IAD, 13, 13) },
    ]);
  });

  test("ignores ops that it holds, but takes a batch that overlaps them as a whole, for its hash chain", () => {
    const fra = fraThatFollowsIad();

    expect(fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 9, 10), nowMs: 50 })).toEqual([]);
    expect(fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 9, 12), nowMs: 50 })).toEqual([
      { kind: "apply", peer: "iad", batch: ops(IAD, 9, 12) },
    ]);
    expect(fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 9, 12), nowMs: 51 })).toEqual([]);
  });

  test("applies nothing beyond a gap, and restarts the stream after the last durable op", () => {
    const fra = fraThatFollowsIad();

    expect(fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 13, 14), nowMs: 50 })).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "wake", atMs: 50 + FOLLOW_RETRY_MS_MIN },
    ]);
    expect(fra.step({ kind: "woke", nowMs: 150 })).toEqual([{ kind: "follow", peer: "iad" }]);
  });

  test("ignores what arrives from a stream that it no longer follows", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "vanished", peer: "iad", nowMs: 10 });

    expect(fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 11), nowMs: 20 })).toEqual([]);
    expect(fra.step({ kind: "heads", peer: "iad", held: held([GRU, 3]), closedAgoMs: 0, nowMs: 20 })).toEqual([]);
  });

  test.each<{ readonly what: string; readonly batch: ReplicationBatch }>([
    { what: "no op", batch: { origin: IAD, from: 11, ops: [], chain: CHAIN, base: CHAIN } },
    { what: "a number below one", batch: { origin: IAD, from: 0, ops: [Uint8Array.of(1)], chain: CHAIN, base: CHAIN } },
  ])("a batch with $what ends the stream for a while", ({ batch }) => {
    const fra = fraThatFollowsIad();

    expect(fra.step({ kind: "received", peer: "iad", batch, nowMs: 50 })).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "wake", atMs: 50 + REFUSED_RETRY_MS_MIN },
    ]);
  });

  test("requests a refused batch again, with growing pauses, until one is accepted", () => {
    const fra = fraThatFollowsIad();
    const pauses: number[] = [];
    let nowMs = 0;
    for (let round = 0; round < 3; round += 1) {
      fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 12), nowMs });
      const effects = fra.step({ kind: "refused", peer: "iad", origin: IAD, nowMs });
      const wake = effects.find(({ kind }) => kind === "wake");
      if (wake?.kind !== "wake") throw new Error("it asks to be woken");
      pauses.push(wake.atMs - nowMs);
      nowMs = wake.atMs;
      fra.step({ kind: "woke", nowMs });
    }
    const repeated = fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 12), nowMs });
    fra.step({ kind: "committed", held: held([IAD, 12]), nowMs });
    fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 13, 13), nowMs });
    const refused = fra.step({ kind: "refused", peer: "iad", origin: IAD, nowMs });

    expect(pauses).toEqual([1_000, 2_000, 4_000]);
    expect(repeated).toEqual([{ kind: "apply", peer: "iad", batch: ops(IAD, 11, 12) }]);
    expect(refused).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "wake", atMs: nowMs + REFUSED_RETRY_MS_MIN },
    ]);
  });

  test("pulls what was refused once the stream says that it can no longer send it", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 12), nowMs: 0 });
    fra.step({ kind: "refused", peer: "iad", origin: IAD, nowMs: 0 });
    fra.step({ kind: "woke", nowMs: REFUSED_RETRY_MS_MIN });
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 90]), closedAgoMs: 0, nowMs: REFUSED_RETRY_MS_MIN });
    const lost = fra.step({ kind: "lost", peer: "iad", origin: IAD, nowMs: REFUSED_RETRY_MS_MIN });

    expect(actions(lost)).toEqual([{ kind: "pull", peer: "iad" }]);
  });
});

describe("acknowledging", () => {
  test("acknowledges ops when they are durable and not before", () => {
    const fra = fraThatFollowsIad();

    const received = fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 12), nowMs: 50 });
    const committed = fra.step({ kind: "committed", held: held([IAD, 12]), nowMs: 60 });

    expect(received.map(({ kind }) => kind)).toEqual(["apply"]);
    expect(committed).toEqual([{ kind: "ack", peer: "iad" }]);
  });

  test("acknowledges to each peer only that peer's own ops", () => {
    const fra = fraThatFollowsBoth();

    expect(fra.step({ kind: "committed", held: held([FRA, 4], [IAD, 10], [SIN, 1]), nowMs: 60 })).toEqual([
      { kind: "ack", peer: "sin" },
    ]);
    expect(fra.step({ kind: "committed", held: held([FRA, 5]), nowMs: 61 })).toEqual([]);
  });
});

describe("pulling", () => {
  test("pulls at once what is missing from an origin that it cannot follow", () => {
    const fra = fraThatFollowsIad();

    expect(
      fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10], [GRU, 3]), closedAgoMs: 0, nowMs: 10 }),
    ).toEqual([{ kind: "pull", peer: "iad" }]);
  });

  test("waits three quarters of a round trip for the stream of an origin before it pulls its ops from another peer", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "appeared", peer: "sin", origin: SIN, boot: 1, roundTripMs: 320, nowMs: 0 });

    const seen = fra.step({ kind: "heads", peer: "iad", held: held([SIN, 1]), closedAgoMs: 0, nowMs: 10 });
    const early = fra.step({ kind: "woke", nowMs: 249 });
    const late = fra.step({ kind: "woke", nowMs: 250 });

    expect(seen).toEqual([{ kind: "wake", atMs: 10 + 240 }]);
    expect(actions(early)).toEqual([]);
    expect(actions(late)).toEqual([{ kind: "pull", peer: "iad" }]);
  });

  test("never waits less than the minimum, however near the origin is", () => {
    const fra = new Replication(FRA, held());
    fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 1, nowMs: 0 });
    fra.step({ kind: "appeared", peer: "sin", origin: SIN, boot: 1, roundTripMs: 1, nowMs: 0 });

    expect(fra.step({ kind: "heads", peer: "iad", held: held([SIN, 1]), closedAgoMs: 0, nowMs: 10 })).toEqual([
      { kind: "wake", atMs: 10 + STREAM_GRACE_MS_MIN },
    ]);
  });

  /** A node that began at 1000 ms to pull from iad what gru's stream has not brought, and what sin holds as well. */
  function fraThatPulls(count: number): Replication {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "appeared", peer: "gru", origin: GRU, boot: 1, roundTripMs: 200, nowMs: 0 });
    for (const peer of ["iad", "sin"]) {
      fra.step({ kind: "heads", peer, held: held([GRU, count]), closedAgoMs: 0, nowMs: 0 });
    }
    fra.step({ kind: "woke", nowMs: 1_000 });
    return fra;
  }

  test("asks the next holder as well when a pull of a few ops is overdue", () => {
    const fra = fraThatPulls(HEDGED_OPS_MAX);
    const overdueAtMs = 1_000 + 80 + HEDGE_DELAY_MS;

    expect(fra.step({ kind: "woke", nowMs: overdueAtMs - 1 })).toEqual([{ kind: "wake", atMs: overdueAtMs }]);
    expect(fra.step({ kind: "woke", nowMs: overdueAtMs })).toEqual([{ kind: "pull", peer: "sin" }]);
  });

  test("asks one holder for many ops, however long it takes", () => {
    const fra = fraThatPulls(HEDGED_OPS_MAX + 1);

    expect(fra.step({ kind: "woke", nowMs: 60_000 })).toEqual([]);
  });

  test("does not pull while the stream makes progress", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "heads", peer: "iad", held: held([SIN, 100]), closedAgoMs: 0, nowMs: 0 });
    for (let number = 1; number <= 9; number += 1) {
      const nowMs = number * 140;
      const effects = fra.step({ kind: "received", peer: "sin", batch: ops(SIN, number, number), nowMs });
      expect(effects.map(({ kind }) => kind)).not.toContain("pull");
    }
  });

  test("pulls from the origin itself only when its stream has brought nothing for two seconds", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 12), nowMs: 0 });

    const seen = fra.step({ kind: "heads", peer: "iad", held: held([IAD, 30_000]), closedAgoMs: 0, nowMs: 0 });
    const stalled = fra.step({ kind: "woke", nowMs: STREAM_STALLED_MS });

    expect(seen).toEqual([{ kind: "wake", atMs: STREAM_STALLED_MS }]);
    expect(actions(stalled)).toEqual([{ kind: "pull", peer: "iad" }]);
  });

  test("pulls at once what a stream says it has dropped from its log", () => {
    const fra = fraThatFollowsIad();
    const seen = fra.step({ kind: "heads", peer: "iad", held: held([IAD, 30_000]), closedAgoMs: 0, nowMs: 10 });

    expect(actions(seen)).toEqual([]);
    expect(actions(fra.step({ kind: "lost", peer: "iad", origin: IAD, nowMs: 12 }))).toEqual([
      { kind: "pull", peer: "iad" },
    ]);
  });

  test("follows a peer again after pulling what its log had dropped, because only then does the stream vouch for everything", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 30_000]), closedAgoMs: 0, nowMs: 10 });
    fra.step({ kind: "lost", peer: "iad", origin: IAD, nowMs: 12 });
    fra.step({ kind: "committed", held: held([IAD, 30_000]), nowMs: 100 });

    expect(actions(fra.step({ kind: "pulled", peer: "iad", outcome: "complete", nowMs: 101 }))).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "follow", peer: "iad" },
    ]);
  });

  test("does not wait for an origin that has dropped what is missing when another peer holds it", () => {
    const fra = fraThatFollowsBoth();
    const known = held([IAD, 10], [SIN, 30_000]);
    const early = fra.step({ kind: "heads", peer: "iad", held: known, closedAgoMs: 0, nowMs: 11 });

    expect(actions(early)).toEqual([]);
    expect(fra.step({ kind: "lost", peer: "sin", origin: SIN, nowMs: 12 })).toEqual([{ kind: "pull", peer: "iad" }]);
  });

  test("pulls from the nearest holder", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "appeared", peer: "gru", origin: GRU, boot: 1, roundTripMs: 40, nowMs: 0 });
    fra.step({ kind: "vanished", peer: "gru", nowMs: 1 });
    fra.step({
      kind: "appeared",
      peer: "lhr",
      origin: parseOrigin("eeeeeeeeeeeeeeee"),
      boot: 1,
      roundTripMs: 10,
      nowMs: 1,
    });
    fra.step({ kind: "appeared", peer: "gru", origin: GRU, boot: 1, roundTripMs: 40, nowMs: 2 });
    fra.step({ kind: "heads", peer: "sin", held: held([GRU, 1]), closedAgoMs: 0, nowMs: 3 });
    fra.step({ kind: "heads", peer: "iad", held: held([GRU, 1]), closedAgoMs: 0, nowMs: 4 });

    // lhr is nearest and has nothing; gru is the origin itself, and its stream is still trusted.
    expect(actions(fra.step({ kind: "woke", nowMs: 500 }))).toEqual([{ kind: "pull", peer: "iad" }]);
  });

  test("pulls and offers ops beyond a gap like any others", () => {
    const fra = fraThatFollowsIad();
    const known = VersionVector.from([{ origin: GRU, upto: 0, beyond: [{ from: 5, to: 7 }] }]);

    const seen = fra.step({ kind: "heads", peer: "iad", held: known, closedAgoMs: 0, nowMs: 10 });
    fra.step({ kind: "committed", held: known, nowMs: 100 });
    const done = fra.step({ kind: "pulled", peer: "iad", outcome: "complete", nowMs: 101 });

    expect(seen).toEqual([{ kind: "pull", peer: "iad" }]);
    expect(actions(done)).toEqual([]);
  });

  test("does not ask another peer for what a running pull will bring", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "heads", peer: "iad", held: held([GRU, 3]), closedAgoMs: 0, nowMs: 10 });

    expect(fra.step({ kind: "heads", peer: "sin", held: held([GRU, 3]), closedAgoMs: 0, nowMs: 20 })).toEqual([]);
  });

  test("runs at most three pulls at once, each from another peer", () => {
    const fra = new Replication(FRA, held());
    const pulls: ReplicationEffect[] = [];
    for (let index = 1; index <= 6; index += 1) {
      const origin = parseOrigin(String(index).repeat(16));
      const lost = parseOrigin(`f${String(index).repeat(15)}`);
      fra.step({ kind: "appeared", peer: `p${index}`, origin, boot: 1, roundTripMs: 10, nowMs: 0 });
      pulls.push(
        ...actions(fra.step({ kind: "heads", peer: `p${index}`, held: held([lost, 1]), closedAgoMs: 0, nowMs: index })),
      );
    }

    expect(pulls).toEqual(["p1", "p2", "p3"].map((peer) => ({ kind: "pull", peer })));
    expect(pulls).toHaveLength(PULLS_MAX);
    expect(actions(fra.step({ kind: "pulled", peer: "p1", outcome: "broken", nowMs: 10 }))).toEqual([
      { kind: "pull", peer: "p4" },
    ]);
  });

  test("repeats a broken pull at the next holder at once, and at the same one after a pause", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "heads", peer: "iad", held: held([GRU, 3]), closedAgoMs: 0, nowMs: 10 });
    fra.step({ kind: "heads", peer: "sin", held: held([GRU, 3]), closedAgoMs: 0, nowMs: 20 });

    const next = fra.step({ kind: "pulled", peer: "iad", outcome: "broken", nowMs: 100 });
    const none = fra.step({ kind: "pulled", peer: "sin", outcome: "broken", nowMs: 200 });
    const again = fra.step({ kind: "woke", nowMs: 100 + PULL_RETRY_MS_MIN });

    expect(actions(next)).toEqual([{ kind: "pull", peer: "sin" }]);
    expect(none).toEqual([{ kind: "wake", atMs: 100 + PULL_RETRY_MS_MIN }]);
    expect(actions(again)).toEqual([{ kind: "pull", peer: "iad" }]);
  });

  test("repeats a complete pull that brought nothing only after a pause", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "heads", peer: "iad", held: held([GRU, 3]), closedAgoMs: 0, nowMs: 10 });

    expect(fra.step({ kind: "pulled", peer: "iad", outcome: "complete", nowMs: 100 })).toEqual([
      { kind: "wake", atMs: 100 + PULL_RETRY_MS_MIN },
    ]);
  });

  test("never pulls its own ops", () => {
    const fra = new Replication(FRA, held([FRA, 5]));
    fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 80, nowMs: 0 });

    expect(fra.step({ kind: "heads", peer: "iad", held: held([FRA, 5]), closedAgoMs: 0, nowMs: 1 })).toEqual([]);
  });
});

describe("following a topology plan", () => {
  const appeared = { kind: "appeared", boot: 1, roundTripMs: 10, nowMs: 0 } as const;

  test("requests from each peer the origins that the plan names, and follows no other peer", () => {
    const fra = new Replication(FRA, held());
    fra.step({ kind: "planned", plan: new Map([["iad", [IAD, SIN]]]), nowMs: 0 });

    const iad = fra.step({ ...appeared, peer: "iad", origin: IAD });
    const sin = fra.step({ ...appeared, peer: "sin", origin: SIN });

    expect([...iad, ...sin]).toEqual([{ kind: "follow", peer: "iad" }]);
    expect(fra.wantedFrom("iad")).toEqual([IAD, SIN]);
  });

  test("restarts a stream to request more origins, narrows one in place, and ends those that the plan drops", () => {
    const fra = fraThatFollowsBoth();
    const planned = (plan: readonly (readonly [string, readonly Origin[]])[]): readonly ReplicationEffect[] =>
      fra.step({ kind: "planned", plan: new Map(plan), nowMs: 5 });

    expect(planned([["iad", [IAD, SIN]]])).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "unfollow", peer: "sin" },
      { kind: "follow", peer: "iad" },
    ]);
    expect(planned([["iad", [SIN, IAD]]])).toEqual([]);
    expect(planned([["iad", [IAD]]])).toEqual([{ kind: "want", peer: "iad" }]);
    expect(planned([["sin", [SIN]]])).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "follow", peer: "sin" },
    ]);
  });

  test("acknowledges to the peer that relayed the ops", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "planned", plan: new Map([["iad", [IAD, SIN]]]), nowMs: 5 });

    expect(fra.step({ kind: "committed", held: held([SIN, 3]), nowMs: 60 })).toEqual([{ kind: "ack", peer: "iad" }]);
  });

  test("gives a relay a moment, and then pulls from any peer that has the ops", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "appeared", peer: "gru", origin: GRU, boot: 1, roundTripMs: 400, nowMs: 0 });
    fra.step({
      kind: "planned",
      plan: new Map([
        ["iad", [IAD, GRU]],
        ["sin", [SIN]],
      ]),
      nowMs: 5,
    });

    const seen = fra.step({ kind: "heads", peer: "sin", held: held([GRU, 1]), closedAgoMs: 0, nowMs: 10 });

    expect(seen).toEqual([{ kind: "wake", atMs: 10 + STREAM_GRACE_MS_MIN }]);
    expect(actions(fra.step({ kind: "woke", nowMs: 10 + STREAM_GRACE_MS_MIN }))).toEqual([
      { kind: "pull", peer: "sin" },
    ]);
  });

  test("asks a peer whose state hash differs for its heads", () => {
    const fra = fraThatFollowsIad();
    const heartbeat = { kind: "heartbeat", peer: "iad", closedAgoMs: undefined, nowMs: 10 } as const;

    expect(fra.step({ ...heartbeat, isSame: true })).toEqual([]);
    expect(fra.step({ ...heartbeat, isSame: undefined })).toEqual([]);
    expect(fra.step({ ...heartbeat, isSame: false })).toEqual([{ kind: "ask", peer: "iad" }]);
  });

  test("knows how fresh its data of each origin is, from any peer that vouches for it", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "planned", plan: new Map([["iad", [IAD, GRU]]]), nowMs: 5 });
    const before = fra.closedAgoMs(GRU, 50);
    fra.step({ kind: "heartbeat", peer: "iad", isSame: undefined, closedAgoMs: 300, nowMs: 1_000 });
    fra.step({ kind: "received", peer: "iad", batch: ops(GRU, 1, 2), nowMs: 1_500 });
    fra.step({ kind: "heartbeat", peer: "iad", isSame: undefined, closedAgoMs: 300, nowMs: 2_000 });
    const applying = fra.closedAgoMs(GRU, 2_000);
    fra.step({ kind: "committed", held: held([GRU, 2]), nowMs: 2_010 });

    expect([before, applying, fra.closedAgoMs(GRU, 2_010)]).toEqual([undefined, 1_300, 310]);
  });
});

describe("a data directory that was restored from a backup", () => {
  test.each<{ readonly what: string; readonly input: Parameters<Replication["step"]>[0] }>([
    {
      what: "by a peer's heads",
      input: { kind: "heads", peer: "iad", held: held([FRA, 6]), closedAgoMs: 0, nowMs: 1 },
    },
    {
      what: "by a peer's heads that have a gap below",
      input: {
        kind: "heads",
        peer: "iad",
        held: VersionVector.from([{ origin: FRA, upto: 3, beyond: [{ from: 5, to: 6 }] }]),
        closedAgoMs: 0,
        nowMs: 1,
      },
    },
    { what: "by its own ops coming back", input: { kind: "received", peer: "iad", batch: ops(FRA, 6, 6), nowMs: 1 } },
  ])("is noticed $what, and reported once", ({ input }) => {
    const fra = new Replication(FRA, held([FRA, 5]));
    fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 80, nowMs: 0 });

    expect(fra.step(input)).toEqual([{ kind: "contradict", peer: "iad", origin: FRA, seq: 6 }]);
    expect(fra.step(input)).toEqual([]);
  });

  test("is reported again for a higher number: the first report may have been of a commit under way", () => {
    const fra = new Replication(FRA, held([FRA, 5]));
    fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 80, nowMs: 0 });
    fra.step({ kind: "heads", peer: "iad", held: held([FRA, 6]), closedAgoMs: 0, nowMs: 1 });

    expect(fra.step({ kind: "heads", peer: "iad", held: held([FRA, 9]), closedAgoMs: 0, nowMs: 2 })).toEqual([
      { kind: "contradict", peer: "iad", origin: FRA, seq: 9 },
    ]);
  });

  test("restarts every stream and pull, and the node's earlier ops are pulled like any others", () => {
    const fra = new Replication(FRA, held([FRA, 5]));
    fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 80, nowMs: 0 });
    fra.step({ kind: "heads", peer: "iad", held: held([FRA, 6]), closedAgoMs: 0, nowMs: 1 });

    expect(fra.step({ kind: "origin-rotated", self: GRU, nowMs: 10 })).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "follow", peer: "iad" },
      { kind: "pull", peer: "iad" },
    ]);
  });
});

describe("an origin that is parked", () => {
  test("is not pulled, and does not delay other origins", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "quarantined", origins: [SIN], nowMs: 10 });

    expect(
      fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10], [SIN, 4]), closedAgoMs: 0, nowMs: 20 }),
    ).toEqual([]);
    expect(
      fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10], [GRU, 1]), closedAgoMs: 0, nowMs: 30 })[0],
    ).toEqual({ kind: "pull", peer: "iad" });
  });

  test("is pulled like any other once it is released", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "quarantined", origins: [SIN], nowMs: 10 });
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10], [SIN, 4]), closedAgoMs: 0, nowMs: 20 });

    expect(fra.step({ kind: "quarantined", origins: [], nowMs: 30 })).toEqual([{ kind: "pull", peer: "iad" }]);
  });

  test("has no watermark beyond the ops that were merged, and is streamed again from there once it is released", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "heartbeat", peer: "iad", isSame: true, closedAgoMs: 0, nowMs: 5 });
    fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 14), nowMs: 10 });
    fra.step({ kind: "quarantined", origins: [IAD], nowMs: 20 });
    fra.step({ kind: "heartbeat", peer: "iad", isSame: undefined, closedAgoMs: 0, nowMs: 30 });
    // The quarantine had room for only two of them.
    fra.step({ kind: "committed", held: held([IAD, 12]), nowMs: 40 });

    expect(fra.step({ kind: "quarantined", origins: [], nowMs: 40 })).toEqual([
      { kind: "unfollow", peer: "iad" },
      { kind: "follow", peer: "iad" },
    ]);
    expect(fra.closedAgoMs(IAD, 40)).toBe(35);
  });

  test("is pulled at once when it is released, even if sessions were refused because of it", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10], [SIN, 4]), closedAgoMs: 0, nowMs: 10 });
    fra.step({ kind: "pulled", peer: "iad", outcome: "refused", nowMs: 20 });
    fra.step({ kind: "quarantined", origins: [SIN], nowMs: 30 });

    expect(fra.step({ kind: "quarantined", origins: [], nowMs: 40 })).toContainEqual({
      kind: "pull",
      peer: "iad",
    });
  });
});

describe("lag", () => {
  test("is zero while everything that is known to exist is held", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10]), closedAgoMs: 0, nowMs: 500 });

    expect(fra.lag(5_000)).toEqual([{ peer: "iad", origin: IAD, isReachable: true, pendingOps: 0, lagMs: 0 }]);
  });

  test("is the time since everything in the peer's heads was last held", () => {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10]), closedAgoMs: 20, nowMs: 500 });
    fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 11, 11), nowMs: 800 });
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 12]), closedAgoMs: 0, nowMs: 800 });
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 15]), closedAgoMs: 0, nowMs: 1_000 });
    const before = fra.lag(1_500);
    fra.step({ kind: "committed", held: held([IAD, 13]), nowMs: 1_600 });
    const after = fra.lag(2_000);

    expect(before[0]).toMatchObject({ pendingOps: 5, lagMs: 1_500 - 480 });
    expect(after[0]).toMatchObject({ pendingOps: 2, lagMs: 2_000 - 800 });
  });

  test("of an origin that cannot be reached is known from peers that can reach it", () => {
    const fra = fraThatFollowsBoth();
    fra.step({ kind: "heads", peer: "sin", held: held([SIN, 0]), closedAgoMs: 0, nowMs: 100 });
    fra.step({ kind: "vanished", peer: "sin", nowMs: 200 });
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10], [SIN, 4]), closedAgoMs: 0, nowMs: 300 });

    expect(fra.lag(1_100)).toEqual([
      { peer: "iad", origin: IAD, isReachable: true, pendingOps: 0, lagMs: 0 },
      { peer: "sin", origin: SIN, isReachable: false, pendingOps: 4, lagMs: 1_000 },
    ]);
  });
});

describe("an origin that exceeds its rate limit", () => {
  test("has its batches applied in full, but its stream is paused until the limit allows more", () => {
    const fra = new Replication(FRA, held(), { perSecond: 10, burst: 20 });
    fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 80, nowMs: 0 });
    const [early, late] = [ops(IAD, 1, 20), ops(IAD, 21, 50)];

    expect(actions(fra.step({ kind: "received", peer: "iad", batch: early, nowMs: 0 }))).toEqual([
      { kind: "apply", peer: "iad", batch: early },
      { kind: "slow", peer: "iad", origin: IAD, untilMs: 100 },
    ]);
    expect(actions(fra.step({ kind: "received", peer: "iad", batch: late, nowMs: 100 }))).toEqual([
      { kind: "apply", peer: "iad", batch: late },
      { kind: "slow", peer: "iad", origin: IAD, untilMs: 3_100 },
    ]);
  });

  test("is not pulled from another peer while it is paused", () => {
    const fra = new Replication(FRA, held(), { perSecond: 10, burst: 20 });
    fra.step({ kind: "appeared", peer: "iad", origin: IAD, boot: 1, roundTripMs: 80, nowMs: 0 });
    fra.step({ kind: "appeared", peer: "sin", origin: SIN, boot: 1, roundTripMs: 160, nowMs: 0 });
    fra.step({ kind: "received", peer: "iad", batch: ops(IAD, 1, 50), nowMs: 0 });
    const heads = { kind: "heads", peer: "sin", held: held([IAD, 90]), closedAgoMs: 0 } as const;

    expect(actions(fra.step({ ...heads, nowMs: 100 }))).toEqual([]);
    expect(actions(fra.step({ kind: "woke", nowMs: 3_100 }))).toEqual([]);
    expect(actions(fra.step({ kind: "woke", nowMs: 3_100 + STREAM_STALLED_MS }))).toEqual([
      { kind: "pull", peer: "sin" },
    ]);
  });
});

describe("very many origins", () => {
  function firstOpsOf(from: number, count: number): VersionVector {
    const originOf = (index: number): Origin => parseOrigin((from + index).toString(16).padStart(16, "0"));
    return VersionVector.from(
      Array.from({ length: count }, (_, at) => ({ origin: originOf(at), upto: 1, beyond: [] })),
    );
  }

  test("that all peers hold are pulled from one of them", () => {
    const fra = new Replication(FRA, held());
    const missing = firstOpsOf(1_000, 10_000);

    const effects = Array.from({ length: 16 }, (_, index) => {
      const [peer, origin] = [`peer ${index}`, parseOrigin(index.toString(16).padStart(16, "0"))];
      fra.step({ kind: "appeared", peer, origin, boot: 1, roundTripMs: 80, nowMs: 0 });
      return actions(fra.step({ kind: "heads", peer, held: missing, closedAgoMs: 0, nowMs: 0 }));
    });

    expect(effects.flat()).toEqual([{ kind: "pull", peer: "peer 0" }]);
  });

  test("end the stream of a peer that names more of them than a vector can have", () => {
    const fra = fraThatFollowsIad();
    const heads = { kind: "heads", peer: "iad", closedAgoMs: 0, nowMs: 10 } as const;
    fra.step({ ...heads, held: firstOpsOf(0, VECTOR_ORIGINS_MAX) });

    const effects = fra.step({ ...heads, held: firstOpsOf(VECTOR_ORIGINS_MAX, 1) });

    expect(actions(effects)).toEqual([{ kind: "unfollow", peer: "iad" }]);
  });
});

test("the stream of a peer ends when its heads add up to more ranges than a vector can have", () => {
  const fra = fraThatFollowsIad();
  const tell = (origin: Origin, count: number): readonly ReplicationEffect[] => {
    const beyond = Array.from({ length: count }, (_, at) => ({ from: 2 * at + 2, to: 2 * at + 2 }));
    const told = VersionVector.from([{ origin, upto: 0, beyond }]);
    return actions(fra.step({ kind: "heads", peer: "iad", held: told, closedAgoMs: 0, nowMs: 10 }));
  };

  expect(tell(SIN, VECTOR_RANGES_MAX)).toEqual([{ kind: "pull", peer: "iad" }]);
  expect(tell(GRU, 1)).toEqual([{ kind: "unfollow", peer: "iad" }]);
});

describe("a peer that goes on under a new origin", () => {
  /** iad last vouched at 1 s, and is met again as `GRU` at 5 s, with two more ops of its sealed origin. */
  function afterSeal(parked: readonly Origin[] = []): Replication {
    const fra = fraThatFollowsIad();
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 10]), closedAgoMs: 0, nowMs: 1_000 });
    fra.step({ kind: "quarantined", origins: parked, nowMs: 2_000 });
    fra.step({ kind: "appeared", peer: "iad", origin: GRU, boot: 2, roundTripMs: 80, nowMs: 5_000 });
    fra.step({ kind: "heads", peer: "iad", held: held([IAD, 12]), closedAgoMs: 0, nowMs: 5_000 });
    return fra;
  }

  test("lags by what its sealed origin wrote, and its promises count only when that is here", () => {
    const fra = afterSeal();
    expect(fra.lag(6_000)).toEqual([{ peer: "iad", origin: GRU, isReachable: true, pendingOps: 2, lagMs: 5_000 }]);
    expect(fra.closedAgoMs(GRU, 6_000)).toBeUndefined();

    fra.step({ kind: "committed", held: held([IAD, 12]), nowMs: 6_000 });
    // Ops that it has got since do not matter, or steady writes would put off the promise for ever.
    fra.step({ kind: "heads", peer: "iad", held: held([SIN, 1]), closedAgoMs: 0, nowMs: 7_000 });

    expect(fra.closedAgoMs(GRU, 7_100)).toBe(100);
  });

  test("is not waited for while only an operator can release its ops", () => {
    expect(afterSeal([IAD]).closedAgoMs(GRU, 6_000)).toBe(1_000);
  });
});
