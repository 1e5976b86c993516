import { describe, expect, test } from "vitest";
import { INCARNATIONS_RESERVED, type SwimSelf } from "../../../../nodes/protocol/membership/own-status.ts";
import {
  PROBE_PERIOD_MS,
  STALL_MS,
  suspicionMs,
  TCP_PROBE_PERIOD_MS,
} from "../../../../nodes/protocol/membership/suspicion.ts";
import { Swim } from "../../../../nodes/protocol/membership/swim.ts";
import type { SwimEffect } from "../../../../nodes/protocol/membership/swim-io.ts";
import { parseNodeId } from "../../../../shared/cluster/identity.ts";
import type { MemberUpdate } from "../../../../shared/cluster/member.ts";
import { MEMBERS_MAX, PEERS_MAX } from "../../../../shared/limits.ts";
import { describedAs, newsOf } from "../../../support/fixtures/members.ts";

const [EU, US, AP, SA] = ["eu-1", "us-1", "ap-1", "sa-1"].map((name) => parseNodeId(name));
const SELF: SwimSelf = {
  node: parseNodeId("eu-1"),
  description: describedAs("eu", { advertise: { registry: "http://eu-1:5000", peer: "eu-1:7000" } }),
  incarnation: 3,
  reservedUpto: 10,
  evictions: 0,
};
const OTHERS = [newsOf("us-1"), newsOf("ap-1")];

/** Returns the state machine of eu-1 among `others`; by default, there are four regions. */
function eu(others: readonly MemberUpdate[] = [...OTHERS, newsOf("sa-1")], changes: Partial<SwimSelf> = {}): Swim {
  return new Swim({ ...SELF, ...changes }, others, 1, 0);
}

function tell(swim: Swim, nowMs: number, ...news: readonly MemberUpdate[]): readonly SwimEffect[] {
  return swim.step({ kind: "gossip-received", by: parseNodeId("us-1"), news, nowMs });
}

function accusation(node: string, accusers: readonly string[], incarnation = 1): MemberUpdate {
  const standing = "suspect";
  return newsOf(node, { incarnation, standing, accusers: accusers.map(parseNodeId), description: undefined });
}

function statusOf(swim: Swim, name: string): string | undefined {
  return swim.member(parseNodeId(name))?.status;
}

function probeIn(effects: readonly SwimEffect[]): SwimEffect & { readonly kind: "probe" } {
  const probe = effects.find((effect) => effect.kind === "probe");
  if (probe === undefined) throw new Error("nobody is probed");
  return probe;
}

/** Wakes the machine every 100 ms until `endMs`, and answers every probe. Returns all effects. */
function wakeUntilAnswered(swim: Swim, endMs: number, beginMs = 0): readonly SwimEffect[] {
  const all: SwimEffect[] = [];
  for (let nowMs = beginMs; nowMs <= endMs; nowMs += 100) {
    for (const effect of swim.step({ kind: "woke", nowMs })) {
      all.push(effect);
      if (effect.kind !== "probe") continue;
      const { probeNumber, target: by } = effect;
      swim.step({ kind: "answered", probeNumber, by, news: [], roundTripMs: 1, nowMs });
    }
  }
  return all;
}

/** Wakes the machine whenever it asks for it, until `endMs`. Returns all effects. */
function wakeUntil(swim: Swim, endMs: number, first: readonly SwimEffect[] = []): readonly SwimEffect[] {
  const all: SwimEffect[] = [];
  let effects = first.length > 0 ? first : swim.step({ kind: "woke", nowMs: 0 });
  let atMs = 0;
  while (true) {
    atMs = effects.findLast((effect) => effect.kind === "wake")?.atMs ?? atMs + PROBE_PERIOD_MS;
    if (atMs > endMs) return all;
    effects = swim.step({ kind: "woke", nowMs: atMs });
    all.push(...effects);
  }
}

describe("probing", () => {
  test("starts at once with a peer that makes contact after a full partition, and restores the node's trust in its own network", () => {
    const swim = eu();
    wakeUntil(swim, 120_000);
    const doubtBefore = swim.healthScore;
    const probed = ["us-1", "ap-1", "sa-1"].map((name) => {
      const met = { kind: "connected", node: parseNodeId(name), boot: 1, nowMs: 120_001 } as const;
      const { probeNumber, target } = probeIn(swim.step({ ...met, origin: describedAs("us").origin }));
      swim.step({ kind: "answered", probeNumber, by: target, news: [], roundTripMs: 1, nowMs: 120_002 });
      return target;
    });

    expect(probed).toEqual([US, AP, SA]);
    expect([doubtBefore, swim.healthScore]).toEqual([8, 5]);
  });

  test("keeps its schedule when a peer makes contact and nothing was wrong", () => {
    const swim = eu();
    const { origin, boot } = describedAs("us");
    const effects = swim.step({ kind: "connected", node: parseNodeId("us-1"), origin, boot, nowMs: 1 });

    expect(effects.filter(({ kind }) => kind === "probe")).toEqual([]);
  });

  test("again replaces the previous probe, whose failure then accuses nobody", () => {
    const swim = eu();
    wakeUntil(swim, 60_000);
    const { origin, boot } = describedAs("us");
    const us = parseNodeId("us-1");
    const first = probeIn(swim.step({ kind: "connected", node: us, origin, boot, nowMs: 60_001 }));
    const second = probeIn(swim.step({ kind: "connected", node: us, origin, boot, nowMs: 60_002 }));
    const late = swim.step({ kind: "failed", probeNumber: first.probeNumber, nowMs: 60_003 });

    expect(second.probeNumber).not.toBe(first.probeNumber);
    expect(late.filter(({ kind }) => kind === "help" || kind === "gossip")).toEqual([]);
  });

  test("visits every member in every round", () => {
    const swim = eu();
    const targets: string[] = [];
    for (let nowMs = 0; targets.length < 30; nowMs += 100) {
      for (const effect of swim.step({ kind: "woke", nowMs })) {
        if (effect.kind !== "probe") continue;
        const { probeNumber, target: by } = effect;
        targets.push(by);
        swim.step({ kind: "answered", probeNumber, by, news: [], roundTripMs: 1, nowMs });
      }
    }

    for (let round = 0; round < 30; round += 3) expect(new Set(targets.slice(round, round + 3)).size).toBe(3);
  });

  test("asks members of other regions for help when the target does not answer, and suspects it when they fail as well", () => {
    const swim = eu();
    const { probeNumber, target } = probeIn(wakeUntil(swim, PROBE_PERIOD_MS));
    const nowMs = PROBE_PERIOD_MS;

    const asked = swim.step({ kind: "failed", probeNumber, nowMs });
    const helpers = asked.flatMap((effect) => (effect.kind === "help" ? [effect.helper] : []));
    expect(new Set(helpers)).toEqual(new Set([US, AP, SA].filter((node) => node !== target)));

    swim.step({ kind: "helped", probeNumber, isReached: false, nowMs });
    expect(statusOf(swim, target)).toBe("alive");
    swim.step({ kind: "helped", probeNumber, isReached: false, nowMs });
    expect(statusOf(swim, target)).toBe("suspect");
  });

  test("succeeds when one helper has reached the target", () => {
    const swim = eu();
    const { probeNumber, target } = probeIn(wakeUntil(swim, PROBE_PERIOD_MS));
    swim.step({ kind: "failed", probeNumber, nowMs: PROBE_PERIOD_MS });
    swim.step({ kind: "helped", probeNumber, isReached: true, nowMs: PROBE_PERIOD_MS });
    swim.step({ kind: "helped", probeNumber, isReached: false, nowMs: PROBE_PERIOD_MS });

    expect(statusOf(swim, target)).toBe("alive");
  });

  test("that gets no reply even from the helpers makes the node doubt its own network, and wait longer", () => {
    const swim = eu();
    const { timeoutMs } = probeIn(wakeUntil(swim, PROBE_PERIOD_MS));
    wakeUntil(swim, 3 * PROBE_PERIOD_MS, [{ kind: "wake", atMs: PROBE_PERIOD_MS + 1 }]);

    expect(timeoutMs).toBe(PROBE_PERIOD_MS);
    expect(swim.healthScore).toBeGreaterThan(0);
  });

  test("starts at once with a node whose connection broke", () => {
    const swim = eu();
    swim.step({ kind: "woke", nowMs: 0 });

    expect(probeIn(swim.step({ kind: "lost", node: parseNodeId("ap-1"), nowMs: 5 })).target).toBe(AP);
  });
});

describe("suspicion", () => {
  test("takes longer with fewer accusers and with more members", () => {
    expect([1, 2, 3].map((accusers) => Math.round(suspicionMs(10, accusers)))).toEqual([48_000, 22_763, 8_000]);
    expect([3, 10, 100, 300].map((members) => Math.round(suspicionMs(members, 3)))).toEqual([
      8_000, 8_000, 16_000, 19_817,
    ]);
    expect(suspicionMs(3, 1)).toBe(8_000);
  });

  test("ends in death when there are accusers from two regions", () => {
    const swim = eu();
    tell(swim, 0, accusation("sa-1", ["us-1", "ap-1", "eu-1"]));
    wakeUntil(swim, suspicionMs(4, 3) + 1);

    expect(statusOf(swim, "sa-1")).toBe("dead");
  });

  test("lasts longer when the suspect's host accepts connections, because its process may only be frozen", () => {
    const swim = eu();
    tell(swim, 0, accusation("sa-1", ["us-1", "ap-1", "eu-1"]));
    const usualMs = suspicionMs(4, 3);
    const first = wakeUntilAnswered(swim, usualMs - 100);
    swim.step({ kind: "opened", node: parseNodeId("sa-1"), nowMs: usualMs - 100 });
    const later = wakeUntilAnswered(swim, STALL_MS - 100, usualMs);
    const before = statusOf(swim, "sa-1");
    wakeUntilAnswered(swim, STALL_MS, STALL_MS);

    const tcpProbes = [first, later].map((effects) => effects.filter(({ kind }) => kind === "tcpProbe").length);
    expect(tcpProbes).toEqual([7, 0]);
    expect([before, statusOf(swim, "sa-1")]).toEqual(["suspect", "dead"]);
  });

  test("tests the suspect's host for a limited time only, because a region may be cut off for long", () => {
    const swim = eu([...OTHERS, newsOf("us-2"), newsOf("us-3")]);
    tell(swim, 0, accusation("ap-1", ["us-1", "us-2", "us-3"]));

    const tcpProbes = wakeUntilAnswered(swim, 600_000).filter(({ kind }) => kind === "tcpProbe");

    expect(tcpProbes).toHaveLength(STALL_MS / TCP_PROBE_PERIOD_MS - 1);
  });

  // Seed 1101 of `NODES=10`: gossip put the knocks off, the five that were left got lost, and a paused node was buried.
  test("is knocked at on time, however many messages come in between", () => {
    const swim = eu();
    const tcpProbedAtMs: number[] = [];
    let wakeAtMs = 0;

    for (let nowMs = 0; nowMs <= 7_000; nowMs += 100) {
      const woken = nowMs >= wakeAtMs ? swim.step({ kind: "woke", nowMs }) : [];
      const effects = [...woken, ...tell(swim, nowMs, accusation("ap-1", ["us-1"]))];
      wakeAtMs = effects.findLast((effect) => effect.kind === "wake")?.atMs ?? wakeAtMs;
      if (effects.some((effect) => effect.kind === "tcpProbe" && effect.target === AP)) tcpProbedAtMs.push(nowMs);
    }

    expect(tcpProbedAtMs).toEqual([1, 2, 3, 4, 5, 6, 7].map((count) => count * TCP_PROBE_PERIOD_MS));
  });

  test("from a single region never ends in death in a cluster of three: that region may be the one that is cut off", () => {
    const swim = eu([...OTHERS, newsOf("us-2"), newsOf("us-3")]);
    tell(swim, 0, accusation("ap-1", ["us-1", "us-2", "us-3"]));
    wakeUntilAnswered(swim, 600_000);
    expect(statusOf(swim, "ap-1")).toBe("suspect");

    tell(swim, 600_000, accusation("ap-1", ["eu-1"]));
    expect(statusOf(swim, "ap-1")).toBe("dead");
  });

  test("from unknown accusers is ignored", () => {
    const swim = eu();
    tell(swim, 0, accusation("ap-1", ["us-1", "xx-1", "yy-1"]));
    wakeUntilAnswered(swim, 600_000);

    expect(statusOf(swim, "ap-1")).toBe("suspect");
  });

  test("ends when the suspect says that it is alive, and later accusations are answered with that", () => {
    const swim = eu();
    tell(swim, 0, accusation("ap-1", ["us-1"]));
    tell(swim, 1, newsOf("ap-1", { incarnation: 2 }));
    expect(statusOf(swim, "ap-1")).toBe("alive");

    const effects = tell(swim, 2, accusation("ap-1", ["us-1"]));
    expect(statusOf(swim, "ap-1")).toBe("alive");
    expect(effects).toContainEqual({ kind: "gossip", target: US, news: [newsOf("ap-1", { incarnation: 2 })] });
  });

  test("is not shortened by a pause of this node", () => {
    const swim = eu();
    tell(swim, 0, accusation("sa-1", ["us-1", "ap-1", "eu-1"]));
    swim.step({ kind: "woke", nowMs: 100_000 });
    expect(statusOf(swim, "sa-1")).toBe("suspect");

    wakeUntil(swim, 100_000 + PROBE_PERIOD_MS + suspicionMs(4, 3), [{ kind: "wake", atMs: 100_001 }]);
    expect(statusOf(swim, "sa-1")).toBe("dead");
  });

  test("is sent to the suspect itself with the next probe", () => {
    const swim = eu([newsOf("us-1")]);
    tell(swim, 0, accusation("us-1", ["eu-1"]));

    const probe = probeIn(wakeUntil(swim, PROBE_PERIOD_MS));
    expect(probe.news).toContainEqual(accusation("us-1", ["eu-1"]));
  });
});

describe("what other nodes claim about this one", () => {
  test("is refuted at once with a higher incarnation", () => {
    const swim = eu();
    const effects = tell(
      swim,
      0,
      newsOf("eu-1", { incarnation: 5, standing: "dead", accusers: OTHERS.map(({ node }) => node) }),
    );

    const told = effects.flatMap((effect) => (effect.kind === "gossip" ? effect.news : []));
    expect(told.map(({ node, incarnation, standing }) => [node, incarnation, standing])).toContainEqual([
      EU,
      6,
      "alive",
    ]);
  });

  test("is not refuted beyond the reserved incarnations until more are reserved", () => {
    const swim = eu();
    const effects = tell(
      swim,
      0,
      newsOf("eu-1", { incarnation: 10, standing: "suspect", accusers: OTHERS.map(({ node }) => node) }),
    );
    expect(effects.filter(({ kind }) => kind === "reserve")).toEqual([
      { kind: "reserve", upto: 11 + INCARNATIONS_RESERVED },
    ]);
    expect(swim.members()[0]?.incarnation).toBe(3);

    swim.step({ kind: "reserved", upto: 11 + INCARNATIONS_RESERVED, nowMs: 1 });
    expect(swim.members()[0]?.incarnation).toBe(11);
  });

  test("is about an earlier start when its nonce differs: this start takes a higher incarnation", () => {
    const swim = eu();
    tell(swim, 0, newsOf("eu-1", { incarnation: 7, description: describedAs("eu", { nonce: "00000000000000ff" }) }));

    expect(swim.members()[0]?.incarnation).toBe(8);
  });

  test("is about an earlier start even if several nodes repeat it at first, but about another node of the same name if it continues", () => {
    const troubled = (effects: readonly SwimEffect[]): boolean =>
      effects.some((effect) => effect.kind === "report" && effect.trouble === "same-name");
    const swim = eu();
    const former = describedAs("eu", { nonce: "00000000000000ff" });
    const heard = [20, 20, 19].map((incarnation, nowMs) =>
      troubled(tell(swim, nowMs, newsOf("eu-1", { incarnation, description: former }))),
    );
    swim.step({ kind: "reserved", upto: 21 + INCARNATIONS_RESERVED, nowMs: 4 });
    const answered = troubled(tell(swim, 5, newsOf("eu-1", { incarnation: 22, description: former })));

    expect([heard, answered]).toEqual([[false, false, false], true]);
  });
});

describe("members", () => {
  test("that are new are announced to others, and a higher incarnation may bring a new address", () => {
    const swim = eu([]);
    expect(tell(swim, 0, newsOf("us-1"))).toContainEqual({ kind: "changed", node: US, from: undefined });

    const moved = describedAs("us", { advertise: { registry: "http://x:1", peer: "elsewhere:7000" } });
    tell(swim, 1, newsOf("us-1", { description: moved }));
    expect(swim.member(parseNodeId("us-1"))?.description.advertise.peer).toBe("us-1:7000");
    tell(swim, 2, newsOf("us-1", { incarnation: 2, description: moved }));
    expect(swim.member(parseNodeId("us-1"))?.description.advertise.peer).toBe("elsewhere:7000");
  });

  test("that left are neither probed nor suspected until they come back", () => {
    const swim = eu([newsOf("us-1")]);
    tell(swim, 0, newsOf("us-1", { standing: "left" }));
    expect(wakeUntil(swim, 60_000).filter(({ kind }) => kind === "probe")).toEqual([]);
    expect(statusOf(swim, "us-1")).toBe("left");

    tell(swim, 60_000, newsOf("us-1", { incarnation: 2 }));
    expect(statusOf(swim, "us-1")).toBe("alive");
  });

  test("that are evicted stay evicted whatever they say, until they are admitted", () => {
    const swim = eu();
    const [ap, us] = [parseNodeId("ap-1"), parseNodeId("us-1")];
    swim.step({ kind: "decided", node: ap, isEvicted: true, nowMs: 0 });
    tell(swim, 1, newsOf("ap-1", { incarnation: 9 }));
    expect(statusOf(swim, "ap-1")).toBe("evicted");
    const answer = swim
      .step({ kind: "probed", callNumber: 1, by: ap, news: [], nowMs: 2 })
      .find(({ kind }) => kind === "reply");
    expect(answer).toMatchObject({ news: [{ node: ap, evictions: 1 }] });

    swim.step({ kind: "decided", node: ap, isEvicted: false, nowMs: 3 });
    expect(statusOf(swim, "ap-1")).toBe("alive");
    expect(swim.updateFor(ap)?.evictions).toBe(2);
    expect(swim.updateFor(us)?.evictions).toBe(0);
  });

  test("that another node lists as dead are only suspected here, because the list may be old", () => {
    const swim = eu();
    const dead = newsOf("ap-1", { standing: "dead", accusers: ["us-1", "sa-1"].map(parseNodeId) });
    swim.step({ kind: "compared", by: parseNodeId("us-1"), news: [dead], nowMs: 0 });

    expect(statusOf(swim, "ap-1")).toBe("suspect");
  });

  test("are compared with the first peer that makes contact, and what the other lacks is sent", () => {
    const swim = eu(OTHERS);
    const us = parseNodeId("us-1");
    const met = swim.step({ kind: "connected", node: us, origin: describedAs("us").origin, boot: 1, nowMs: 0 });
    expect(met.filter(({ kind }) => kind === "compare")).toMatchObject([{ target: us, digest: swim.digest() }]);

    const effects = swim.step({ kind: "compared", by: us, news: [newsOf("us-1")], nowMs: 1 });
    const told = effects.flatMap((effect) => (effect.kind === "gossip" ? effect.news : []));
    expect(new Set(told.map(({ node }) => node))).toEqual(new Set([EU, AP]));
  });

  test("have equal digests on two nodes that know the same", () => {
    const other = new Swim(
      { ...SELF, node: parseNodeId("us-1"), description: describedAs("us"), incarnation: 1 },
      [],
      2,
      0,
    );
    other.step({ kind: "compared", by: SELF.node, news: eu(OTHERS).fullState(), nowMs: 0 });

    expect(other.digest()).toEqual(eu(OTHERS).digest());
  });

  test("that are alive replace those that left, the earliest first, then the dead, and only then the evicted", () => {
    const gone = [
      ...Array.from({ length: MEMBERS_MAX - 4 }, (_, index) => newsOf(`ap-${index}`, { evictions: 1 })),
      newsOf("us-1", { standing: "dead" }),
    ];
    const swim = eu(gone);
    tell(swim, 1, newsOf("us-2", { standing: "left" }));
    tell(swim, 2, newsOf("us-3", { standing: "left" }));
    const forgotten = ["sa-1", "sa-2", "sa-3", "sa-4"].map((name, index) => {
      const effects = tell(swim, 3 + index, newsOf(name), newsOf("us-9", { standing: "left" }));
      return effects.flatMap((effect) => (effect.kind === "changed" && effect.node !== name ? [effect] : []));
    });

    expect(forgotten).toEqual([
      [{ kind: "changed", node: "us-2", from: "left" }],
      [{ kind: "changed", node: "us-3", from: "left" }],
      [{ kind: "changed", node: "us-1", from: "dead" }],
      [{ kind: "changed", node: "ap-0", from: "evicted" }],
    ]);
    expect(swim.members()).toHaveLength(MEMBERS_MAX);
  });

  test("that are forgotten are no longer suspected", () => {
    const swim = eu([newsOf("us-1"), newsOf("ap-1")]);
    tell(swim, 1, accusation("us-1", ["ap-1"]));
    tell(swim, 2, newsOf("us-1", { evictions: 1, description: undefined }));
    const full = Array.from({ length: MEMBERS_MAX - 3 }, (_, index) => newsOf(`sa-${index}`, { evictions: 1 }));
    tell(swim, 3, ...full);
    tell(swim, 4, newsOf("eu-2"));

    expect(statusOf(swim, "us-1")).toBeUndefined();
    const effects = wakeUntil(swim, 600_000);
    expect(effects.filter((effect) => effect.kind === "changed" && effect.node === "us-1")).toEqual([]);
  });

  test("that are alive replace the dead when the list is full, but never others that are alive", () => {
    const names = Array.from({ length: PEERS_MAX }, (_, index) => `ap-${index}`);
    const swim = eu(names.map((name, index) => newsOf(name, { standing: index === 7 ? "dead" : "alive" })));
    tell(swim, 0, newsOf("us-1", { standing: "dead" }), newsOf("us-2"));
    const effects = tell(swim, 1, newsOf("us-3"));

    expect(["ap-7", "us-1", "us-2", "us-3"].map((name) => statusOf(swim, name))).toEqual([
      undefined,
      undefined,
      "alive",
      undefined,
    ]);
    expect(effects).toContainEqual({ kind: "report", trouble: "too-many-members", node: "us-3" });
  });

  test("have equal digests on two nodes that remember different departed members", () => {
    const [one, other] = ["us-2", "us-3"].map((name) => eu([...OTHERS, newsOf(name, { standing: "left" })]));

    expect(one?.digest()).toEqual(other?.digest());
  });
});
