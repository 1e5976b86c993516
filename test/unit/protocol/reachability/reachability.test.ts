import { describe, expect, test } from "vitest";
import {
  HANDSHAKE_PERIOD_MS,
  HANDSHAKE_TIMEOUT_MS_MAX,
  HANDSHAKE_TIMEOUT_MS_MIN,
  RETRY_MS_MAX,
  RETRY_MS_MIN,
} from "../../../../nodes/protocol/reachability/address-state.ts";
import { NAME_LEASE_MS, Reachability } from "../../../../nodes/protocol/reachability/reachability.ts";
import type { HandshakeInfo, ReachabilityEffect } from "../../../../nodes/protocol/reachability/reachability-io.ts";
import { parseClusterId, parseNodeId, parseOrigin, parseRegion } from "../../../../shared/cluster/identity.ts";

const FRA = introduction("fra", "aaaaaaaaaaaaaaaa");
const IAD = introduction("iad", "bbbbbbbbbbbbbbbb");
const SIN = introduction("sin", "cccccccccccccccc");

function introduction(node: string, origin: string, changes: Partial<HandshakeInfo> = {}): HandshakeInfo {
  return {
    cluster: parseClusterId("meridian"),
    node: parseNodeId(node),
    region: parseRegion(node.slice(0, 3)),
    origin: parseOrigin(origin),
    boot: 1,
    nonce: "00000000000000f0",
    protocol: { min: 1, max: 1 },
    advertise: { peer: `${node}:7000` },
    ...changes,
  };
}

function fra(...join: readonly string[]): Reachability<HandshakeInfo> {
  return new Reachability(FRA, join.length === 0 ? ["iad:7000"] : join, 0);
}

function kinds(effects: readonly ReachabilityEffect[]): readonly string[] {
  return effects.map(({ kind }) => kind);
}

/** Wakes the machine when it asked to be woken, and answers nothing, until `endMs`. Returns when it greeted. */
function handshakesUntil(
  machine: Reachability<HandshakeInfo>,
  endMs: number,
  first: readonly ReachabilityEffect[],
): number[] {
  const times: number[] = [];
  let wake = first.find((effect) => effect.kind === "wake");
  while (wake !== undefined && wake.atMs <= endMs) {
    const nowMs = wake.atMs;
    const effects = machine.step({ kind: "woke", nowMs, jitter: 0.5 });
    if (effects.some(({ kind }) => kind === "handshake")) times.push(nowMs);
    wake = effects.find((effect) => effect.kind === "wake");
  }
  return times;
}

/** A machine for which iad is reachable, 80 ms away, at 100 ms. */
function fraThatReachesIad(): Reachability<HandshakeInfo> {
  const machine = fra();
  machine.step({ kind: "woke", nowMs: 0, jitter: 0 });
  machine.step({ kind: "answered", address: "iad:7000", handshakeNumber: 1, info: IAD, roundTripMs: 80, nowMs: 100 });
  return machine;
}

describe("membership", () => {
  test("greets every configured address at the start and schedules the next attempt", () => {
    const machine = fra("iad:7000", "sin:7000");

    expect(machine.step({ kind: "woke", nowMs: 0, jitter: 0 })).toEqual([
      { kind: "handshake", address: "iad:7000", handshakeNumber: 1, timeoutMs: HANDSHAKE_TIMEOUT_MS_MAX },
      { kind: "handshake", address: "sin:7000", handshakeNumber: 1, timeoutMs: HANDSHAKE_TIMEOUT_MS_MAX },
      { kind: "wake", atMs: RETRY_MS_MIN },
    ]);
    expect(machine.members().map(({ reachability }) => reachability)).toEqual(["connecting", "connecting"]);
  });

  test("an answer makes a peer reachable and yields its distance", () => {
    const machine = fra();
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });

    const effects = machine.step({
      kind: "answered",
      address: "iad:7000",
      handshakeNumber: 1,
      info: IAD,
      roundTripMs: 80,
      nowMs: 80,
    });

    expect(effects).toEqual([
      { kind: "changed", address: "iad:7000" },
      { kind: "wake", atMs: 80 + HANDSHAKE_PERIOD_MS },
    ]);
    expect(machine.members()).toEqual([
      {
        address: "iad:7000",
        reachability: "reachable",
        sinceMs: 80,
        info: IAD,
        roundTripMs: 80,
        smoothedRoundTripMs: 80,
        timeoutMsMin: 200,
      },
    ]);
  });

  test("the distance is the shortest of the last twenty round trips, and the expected duration of a call a smoothed mean", () => {
    const machine = fraThatReachesIad();
    for (let number = 2; number <= 21; number += 1) {
      const nowMs = number * HANDSHAKE_PERIOD_MS * 2;
      machine.step({ kind: "woke", nowMs, jitter: 0 });
      machine.step({
        kind: "answered",
        address: "iad:7000",
        handshakeNumber: number,
        info: IAD,
        roundTripMs: 160,
        nowMs,
      });
    }

    const [iad] = machine.members();
    expect(iad?.roundTripMs).toBe(160);
    expect(iad?.smoothedRoundTripMs).toBeCloseTo(160 - 80 * (7 / 8) ** 20, 6);
  });

  test("one lost greeting is repeated at once; the second in a row makes the peer unreachable", () => {
    const machine = fraThatReachesIad();
    machine.step({ kind: "woke", nowMs: 1_100, jitter: 0 });

    const first = machine.step({ kind: "failed", address: "iad:7000", handshakeNumber: 2, nowMs: 1_600 });
    const again = machine.step({ kind: "woke", nowMs: 1_600, jitter: 0 });
    const second = machine.step({ kind: "failed", address: "iad:7000", handshakeNumber: 3, nowMs: 2_600 });

    expect(first).toEqual([{ kind: "wake", atMs: 1_600 }]);
    // The second try waits twice as long, because the link may have become slow.
    expect(again[0]).toEqual({
      kind: "handshake",
      address: "iad:7000",
      handshakeNumber: 3,
      timeoutMs: 2 * HANDSHAKE_TIMEOUT_MS_MIN,
    });
    expect(second).toEqual([{ kind: "changed", address: "iad:7000" }]);
    expect(machine.members()[0]?.reachability).toBe("unreachable");
  });

  test("a stream that breaks makes the peer unreachable at once and is followed by a greeting", () => {
    const machine = fraThatReachesIad();

    expect(machine.step({ kind: "broken", address: "iad:7000", nowMs: 500 })).toEqual([
      { kind: "changed", address: "iad:7000" },
      { kind: "wake", atMs: 500 },
    ]);
    expect(kinds(machine.step({ kind: "woke", nowMs: 500, jitter: 0 }))).toEqual(["handshake", "wake"]);
  });

  test("an unreachable peer is greeted again at least every half second, whether earlier greetings have ended or not", () => {
    const machine = fraThatReachesIad();
    const broken = machine.step({ kind: "broken", address: "iad:7000", nowMs: 1_000 });

    const times = handshakesUntil(machine, 11_000, broken);

    const pauses = times.slice(1).map((time, index) => time - (times[index] ?? 0));
    expect(times[0]).toBe(1_000);
    expect(times.length).toBeGreaterThanOrEqual(20);
    expect(Math.max(...pauses)).toBeLessThanOrEqual(RETRY_MS_MAX);
    expect(Math.min(...pauses)).toBeGreaterThanOrEqual(RETRY_MS_MIN);
  });

  test("a greeting that fails after a later one was answered is ignored", () => {
    const machine = fraThatReachesIad();
    machine.step({ kind: "broken", address: "iad:7000", nowMs: 1_000 });
    machine.step({ kind: "woke", nowMs: 1_000, jitter: 0 });
    machine.step({ kind: "woke", nowMs: 1_250, jitter: 0 });
    machine.step({
      kind: "answered",
      address: "iad:7000",
      handshakeNumber: 3,
      info: IAD,
      roundTripMs: 80,
      nowMs: 1_330,
    });

    machine.step({ kind: "failed", address: "iad:7000", handshakeNumber: 2, nowMs: 1_500 });
    machine.step({ kind: "failed", address: "iad:7000", handshakeNumber: 1, nowMs: 1_500 });

    expect(machine.members()[0]?.reachability).toBe("reachable");
  });

  test("silent connections are replaced every two seconds, and greetings that end with them do not count as failures", () => {
    const machine = fra();
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });
    machine.step({ kind: "woke", nowMs: 250, jitter: 0 });

    const first = machine.step({ kind: "failed", address: "iad:7000", handshakeNumber: 1, nowMs: 900 });
    machine.step({ kind: "woke", nowMs: 2_000, jitter: 0 });
    const second = machine.step({ kind: "failed", address: "iad:7000", handshakeNumber: 2, nowMs: 2_100 });
    const ended = machine.step({ kind: "failed", address: "iad:7000", handshakeNumber: 3, nowMs: 2_100 });

    expect(first).toEqual([{ kind: "changed", address: "iad:7000" }]);
    expect(second).toEqual([
      { kind: "redial", address: "iad:7000" },
      { kind: "wake", atMs: 2_100 },
    ]);
    expect(ended).toEqual([]);
  });

  test("a call from an unreachable peer triggers a greeting, but only one for several calls", () => {
    const machine = fra();
    machine.step({ kind: "woke", nowMs: 0, jitter: 1 });

    const soon = machine.step({ kind: "heard", info: IAD, nowMs: 10 });
    const again = machine.step({ kind: "heard", info: IAD, nowMs: 20 });

    expect(soon).toEqual([{ kind: "wake", atMs: 100 }]);
    expect(again).toEqual([]);
  });

  test("finds its own address in the list and drops it", () => {
    const machine = fra("fra:7000", "iad:7000");
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });

    const effects = machine.step({
      kind: "answered",
      address: "fra:7000",
      handshakeNumber: 1,
      info: FRA,
      roundTripMs: 0,
      nowMs: 1,
    });

    expect(effects).toEqual([{ kind: "drop", address: "fra:7000" }]);
    expect(machine.members().map(({ address }) => address)).toEqual(["iad:7000"]);
  });

  test.each<{ readonly what: string; readonly info: HandshakeInfo }>([
    {
      what: "a copy of it that counts its starts alike",
      info: introduction("fra", FRA.origin, { nonce: "00000000000000f1" }),
    },
    { what: "another start of it", info: introduction("fra", FRA.origin, { boot: 2 }) },
    { what: "the same start under another name", info: introduction("fra-copy", FRA.origin) },
  ])("fences the node when its own data directory is alive elsewhere: $what", ({ info }) => {
    const machine = fra();
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });

    const effects = machine.step({
      kind: "answered",
      address: "iad:7000",
      handshakeNumber: 1,
      info,
      roundTripMs: 1,
      nowMs: 1,
    });

    expect(effects[0]).toEqual({ kind: "fence", trouble: "own-origin-elsewhere", info });
  });

  test("a late call from the node's own previous start is harmless, but a copy that keeps calling fences the node", () => {
    const machine = new Reachability({ ...FRA, boot: 3 }, ["iad:7000"], 0);

    const late = machine.step({ kind: "heard", info: { ...FRA, boot: 2 }, nowMs: 10 });
    const copy = machine.step({ kind: "heard", info: { ...FRA, boot: 2 }, nowMs: 6_000 });

    expect(late.some(({ kind }) => kind === "fence")).toBe(false);
    expect(copy[0]).toEqual({ kind: "fence", trouble: "own-origin-elsewhere", info: { ...FRA, boot: 2 } });
  });

  test("seeks a copy where a peer knows this node's origin, at most once a period", () => {
    const machine = fraThatReachesIad();
    const seek = { kind: "seek", address: "copy:7000", timeoutMs: HANDSHAKE_TIMEOUT_MS_MAX };

    const effects = [200, 300, 200 + HANDSHAKE_PERIOD_MS].map((nowMs) =>
      machine.step({ kind: "warned", address: "copy:7000", nowMs }),
    );

    expect(effects).toEqual([[seek], [], [seek]]);
  });

  test("is fenced by a copy that it finds, but not when its old address leads to itself or to another node", () => {
    const machine = fraThatReachesIad();

    const effects = [FRA, SIN, { ...FRA, boot: 2 }].map((info) =>
      kinds(machine.step({ kind: "found", address: "copy:7000", info, nowMs: 0 })),
    );

    expect(effects).toEqual([[], [], ["fence"]]);
  });

  test("a call from a later start of its own origin can only come from a copy", () => {
    const machine = fra();

    expect(machine.step({ kind: "heard", info: { ...FRA, boot: 2 }, nowMs: 10 })[0]?.kind).toBe("fence");
  });

  test.each<{ readonly trouble: string; readonly info: HandshakeInfo }>([
    { trouble: "other-cluster", info: { ...IAD, cluster: parseClusterId("another") } },
    { trouble: "other-protocol", info: { ...IAD, protocol: { min: 2, max: 4 } } },
    { trouble: "same-name", info: introduction("fra", IAD.origin) },
  ])("refuses a peer and reports it once: $trouble", ({ trouble, info }) => {
    const machine = fra();
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });
    const answer = { kind: "answered" as const, address: "iad:7000", info, roundTripMs: 1, nowMs: 1 };

    const first = machine.step({ ...answer, handshakeNumber: 1 });
    machine.step({ kind: "woke", nowMs: 5_001, jitter: 0 });
    const second = machine.step({ ...answer, handshakeNumber: 2, nowMs: 5_002 });

    expect(first).toEqual([
      { kind: "report", trouble, address: "iad:7000", info },
      { kind: "changed", address: "iad:7000" },
      { kind: "wake", atMs: 5_001 },
    ]);
    expect(kinds(second)).toEqual(["wake"]);
    expect(machine.members()[0]).toMatchObject({ reachability: "unreachable", info: undefined });
  });

  test("accepts one node of each name, and reserves the name while that node is away for a moment", () => {
    const machine = fra("late:7000", "iad:7000");
    const late = introduction("iad", "dddddddddddddddd", { advertise: { peer: "late:7000" } });
    const answers = (info: HandshakeInfo, nowMs: number): unknown => {
      const { peer: address } = info.advertise;
      const effects = machine.step({ kind: "answered", address, handshakeNumber: nowMs, info, roundTripMs: 1, nowMs });
      return effects.find(({ kind }) => kind === "changed" || kind === "report");
    };
    const changed = { kind: "changed", address: "iad:7000" };
    const taken = { kind: "report", trouble: "name-taken", address: "late:7000", info: late };

    expect([answers(IAD, 1), answers(late, 2)]).toEqual([changed, taken]);
    expect(machine.step({ kind: "broken", address: "iad:7000", nowMs: 3 })[0]).toEqual(changed);
    expect([answers(late, 10_000), answers({ ...IAD, boot: 2 }, 20_000)]).toEqual([undefined, changed]);
    machine.step({ kind: "broken", address: "iad:7000", nowMs: 30_000 });
    expect(answers(late, 30_000 + NAME_LEASE_MS)).toEqual({ kind: "changed", address: "late:7000" });
  });

  test("accepts a node that has moved as soon as its old address is silent, but never a copy of its directory", () => {
    const machine = fraThatReachesIad();
    const elsewhere = (boot: number): HandshakeInfo => ({ ...IAD, boot, advertise: { peer: "late:7000" } });
    const early = machine.holderOfName(elsewhere(2), 200);
    machine.step({ kind: "broken", address: "iad:7000", nowMs: 300 });
    expect([early, machine.holderOfName(elsewhere(2), 300)]).toEqual([IAD, undefined]);

    const answer = { kind: "answered", address: "iad:7000", info: IAD, roundTripMs: 80 } as const;
    machine.step({ ...answer, handshakeNumber: 2, nowMs: 400 });
    const first = machine.holderOfName(elsewhere(1), 500);
    machine.step({ ...answer, handshakeNumber: 3, nowMs: 1_500 });
    const second = machine.holderOfName(elsewhere(1), 1_600);
    machine.step({ kind: "broken", address: "iad:7000", nowMs: 2_000 });
    expect([first, second, machine.holderOfName(elsewhere(3), 60_000)]).toEqual([IAD, IAD, IAD]);
    expect(machine.holderOfName({ ...IAD, boot: 2 }, 60_000)).toBeUndefined();
  });

  test("accepts a node that moves soon after a copy of it was refused, and goes on refusing the copy", () => {
    const machine = fraThatReachesIad();
    const copy: HandshakeInfo = { ...IAD, boot: 2, advertise: { peer: "copy:7000" } };
    const moved: HandshakeInfo = { ...IAD, boot: 2, advertise: { peer: "late:7000" } };
    const answer = { kind: "answered", address: "iad:7000", info: IAD, roundTripMs: 80 } as const;
    machine.holderOfName(copy, 200);
    machine.step({ ...answer, handshakeNumber: 2, nowMs: 1_200 });
    machine.holderOfName(copy, 1_300);
    machine.step({ kind: "broken", address: "iad:7000", nowMs: 2_000 });

    expect([machine.holderOfName(moved, 3_000), machine.holderOfName(copy, 3_000)]).toEqual([undefined, IAD]);
    machine.step({ kind: "known", addresses: ["late:7000"], nowMs: 3_000 });
    machine.step({ ...answer, address: "late:7000", info: moved, handshakeNumber: 1, nowMs: 3_100 });
    expect(machine.holderOfName(copy, 3_200)).toEqual(moved);
  });

  test("accepts a node that has moved behind the address at which it is greeted, even if it calls before it was missed", () => {
    const machine = fraThatReachesIad();
    const moved: HandshakeInfo = { ...IAD, boot: 2, advertise: { peer: "10.0.0.2:7000" } };
    const early = machine.holderOfName(moved, 200);
    const answer = { kind: "answered", address: "iad:7000", info: moved, roundTripMs: 80 } as const;
    const effects = machine.step({ ...answer, handshakeNumber: 2, nowMs: 1_200 });

    expect([early, machine.holderOfName(moved, 1_300)]).toEqual([IAD, undefined]);
    expect(effects[0]).toEqual({ kind: "changed", address: "iad:7000" });
  });

  test("does not mistake a node that has moved for two nodes because it was greeted at two addresses", () => {
    const machine = fra("iad:7000", "iad-2:7000");
    const answer = { kind: "answered", info: IAD, roundTripMs: 80 } as const;
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });
    machine.step({ ...answer, address: "iad:7000", handshakeNumber: 1, nowMs: 80 });
    machine.step({ kind: "woke", nowMs: RETRY_MS_MIN, jitter: 0 });
    machine.step({ ...answer, address: "iad-2:7000", handshakeNumber: 2, nowMs: RETRY_MS_MIN + 80 });
    const moved: HandshakeInfo = { ...IAD, boot: 2, advertise: { peer: "late:7000" } };
    const holders = [machine.holderOfName(moved, 400)];
    for (const address of ["iad:7000", "iad-2:7000"]) {
      machine.step({ kind: "broken", address, nowMs: 500 });
      holders.push(machine.holderOfName(moved, 500));
    }

    expect(holders).toEqual([IAD, IAD, undefined]);
  });

  test("reserves no name for a node of another cluster", () => {
    const machine = fra("late:7000", "iad:7000");
    const late = introduction("iad", "dddddddddddddddd", { advertise: { peer: "late:7000" } });
    const answer = { kind: "answered", handshakeNumber: 1, roundTripMs: 1 } as const;
    machine.step({ ...answer, address: "iad:7000", info: IAD, nowMs: 1 });
    machine.step({ ...answer, address: "late:7000", info: { ...late, cluster: parseClusterId("another") }, nowMs: 2 });
    machine.step({ kind: "broken", address: "iad:7000", nowMs: 3 });

    const effects = machine.step({ ...answer, address: "late:7000", info: late, nowMs: 4 });

    expect(effects).toContainEqual({ kind: "changed", address: "late:7000" });
  });

  test("another node at a known address is reported, and its distance is measured afresh", () => {
    const machine = fraThatReachesIad();
    machine.step({ kind: "woke", nowMs: 1_100, jitter: 0 });

    const effects = machine.step({
      kind: "answered",
      address: "iad:7000",
      handshakeNumber: 2,
      info: SIN,
      roundTripMs: 200,
      nowMs: 1_300,
    });

    expect(effects).toEqual([
      { kind: "report", trouble: "moved", address: "iad:7000", info: SIN },
      { kind: "changed", address: "iad:7000" },
      { kind: "wake", atMs: 1_300 + HANDSHAKE_PERIOD_MS },
    ]);
    expect(machine.members()[0]).toMatchObject({ info: SIN, roundTripMs: 200, smoothedRoundTripMs: 200 });
  });

  test("a peer that has restarted is reported as changed", () => {
    const machine = fraThatReachesIad();
    machine.step({ kind: "woke", nowMs: 1_100, jitter: 0 });

    const effects = machine.step({
      kind: "answered",
      address: "iad:7000",
      handshakeNumber: 2,
      info: { ...IAD, boot: 2 },
      roundTripMs: 80,
      nowMs: 1_180,
    });

    expect(kinds(effects)).toEqual(["changed", "wake"]);
  });

  test("one origin alive in two starts at two addresses is reported", () => {
    const machine = fra("iad:7000", "copy:7000");
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });
    machine.step({ kind: "answered", address: "iad:7000", handshakeNumber: 1, info: IAD, roundTripMs: 1, nowMs: 1 });
    const info = { ...IAD, boot: 2, advertise: { peer: "copy:7000" } };

    const effects = machine.step({
      kind: "answered",
      address: "copy:7000",
      handshakeNumber: 1,
      info,
      roundTripMs: 1,
      nowMs: 1,
    });

    expect(effects[0]).toEqual({ kind: "report", trouble: "name-taken", address: "copy:7000", info });
  });

  test("answers and failures from a dropped address change nothing", () => {
    const machine = fra("fra:7000");
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });
    const answer = { kind: "answered" as const, address: "fra:7000", info: FRA, roundTripMs: 0, nowMs: 1 };
    machine.step({ ...answer, handshakeNumber: 1 });

    expect(machine.step({ ...answer, handshakeNumber: 1 })).toEqual([]);
    expect(machine.step({ kind: "failed", address: "fra:7000", handshakeNumber: 1, nowMs: 2 })).toEqual([]);
    expect(machine.step({ kind: "broken", address: "fra:7000", nowMs: 2 })).toEqual([]);
    expect(machine.step({ kind: "woke", nowMs: 3, jitter: 0 })).toEqual([]);
  });
});

describe("a member's own address", () => {
  const answered = { kind: "answered", handshakeNumber: 1, roundTripMs: 80, nowMs: 100 } as const;

  test("replaces the seed at which it was met as soon as it answers, and until the member moves", () => {
    const machine = fra("balancer:7000");
    const used = (): readonly string[] => machine.members().map(({ address }) => address);
    machine.step({ ...answered, address: "balancer:7000", info: IAD });

    const known = machine.step({ kind: "known", addresses: ["iad:7000"], nowMs: 100 });
    expect(known).toContainEqual({ kind: "dial", address: "iad:7000" });
    expect(used()).toEqual(["balancer:7000"]);

    machine.step({ ...answered, address: "iad:7000", info: IAD });
    expect(used()).toEqual(["iad:7000"]);
    machine.step({ kind: "broken", address: "iad:7000", nowMs: 300 });
    expect(used()).toEqual(["iad:7000"]);

    const moved = { ...IAD, boot: 2, advertise: { peer: "new:7000" } };
    machine.step({ ...answered, address: "balancer:7000", info: moved, handshakeNumber: 2, nowMs: 400 });
    expect(used()).toEqual(["balancer:7000"]);
  });

  test("is kept while it works, even if a seed begins to lead to the same node", () => {
    const machine = fra("balancer:7000");
    machine.step({ kind: "known", addresses: ["iad:7000"], nowMs: 0 });
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });
    machine.step({ ...answered, address: "iad:7000", info: IAD });

    expect(kinds(machine.step({ ...answered, address: "balancer:7000", info: IAD }))).not.toContain("drop");
  });

  test("is reported if it leads to this node, as when the member advertises loopback", () => {
    const [machine, address] = [fra(), "127.0.0.1:7000"];
    machine.step({ kind: "known", addresses: [address], nowMs: 0 });
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });

    expect(machine.step({ ...answered, address, info: FRA })).toContainEqual(
      expect.objectContaining({ kind: "report", trouble: "own-address", address }),
    );
  });
});

describe("a twin, which has this node's name and address", () => {
  const TWIN = introduction("fra", "dddddddddddddddd", { nonce: "00000000000000f1" });
  const SEEK = { kind: "seek", address: "fra:7000", timeoutMs: HANDSHAKE_TIMEOUT_MS_MAX };

  test("is sought when others speak of it, and then until this node answers at the address", () => {
    const machine = fraThatReachesIad();

    expect(machine.step({ kind: "name-conflict", nowMs: 200 })).toContainEqual(SEEK);
    machine.step({ kind: "found", address: "fra:7000", info: TWIN, nowMs: 300 });
    expect(machine.hasTwin(300)).toBe(true);
    expect(machine.step({ kind: "woke", nowMs: 2_000, jitter: 0 })).toContainEqual(SEEK);
    machine.step({ kind: "found", address: "fra:7000", info: FRA, nowMs: 2_100 });
    expect(machine.hasTwin(2_100)).toBe(false);
  });

  test("does not stop the node at which the address arrives", () => {
    const machine = fra("10.0.0.9:7000");
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });

    machine.step({
      kind: "answered",
      address: "10.0.0.9:7000",
      handshakeNumber: 1,
      info: TWIN,
      roundTripMs: 1,
      nowMs: 0,
    });

    expect(machine.hasTwin(0)).toBe(false);
  });

  test("is noticed at a seed too, and forgotten when it has not answered for long", () => {
    const machine = fra("fra:7000");
    machine.step({ kind: "woke", nowMs: 0, jitter: 0 });

    machine.step({ kind: "answered", address: "fra:7000", handshakeNumber: 1, info: TWIN, roundTripMs: 1, nowMs: 0 });

    expect([machine.hasTwin(NAME_LEASE_MS - 1), machine.hasTwin(NAME_LEASE_MS)]).toEqual([true, false]);
  });
});
