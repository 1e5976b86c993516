import { describe, expect, test } from "vitest";
import {
  type AntiEntropyEffect,
  AntiEntropyMachine,
  AUDIT_RECHECK_MS,
  AUDIT_RECHECKS_MAX,
  type Observation,
} from "../../../nodes/protocol/anti-entropy.ts";
import { parseOrigin } from "../../../shared/cluster/identity.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { ANTI_ENTROPY_PERIOD_MS } from "../../../shared/limits.ts";

const FRA = parseOrigin("aaaaaaaaaaaaaaaa");
const IAD = parseOrigin("bbbbbbbbbbbbbbbb");
const NEXT_AUDIT = { kind: "wake", atMs: ANTI_ENTROPY_PERIOD_MS } as const;
const NEXT_LOOK = { kind: "wake", atMs: AUDIT_RECHECK_MS } as const;

/** What each side holds of the other's ops, and the sums of the lanes that differ. */
function observation(
  [own, peer]: readonly [own: number, peer: number],
  lanes: Readonly<Record<number, readonly [own: bigint, peer: bigint]>>,
): Observation {
  return {
    ownHeld: held(9, own),
    peerHeld: held(peer, 9),
    lanes: new Map(Object.entries(lanes).map(([lane, [mine, theirs]]) => [Number(lane), { own: mine, peer: theirs }])),
  };
}

function held(ofFra: number, ofIad: number): VersionVector {
  return VersionVector.from([
    { origin: FRA, upto: ofFra, beyond: [] },
    { origin: IAD, upto: ofIad, beyond: [] },
  ]);
}

/** The effects of each look at iad, all at time 0. */
function look(
  audit: AntiEntropyMachine,
  ...observations: readonly Observation[]
): readonly (readonly AntiEntropyEffect[])[] {
  return observations.map((one) => {
    audit.step({ kind: "woke", peers: ["iad", "sin"], chance: 0, nowMs: 0 });
    return audit.step({ kind: "compared", peer: "iad", observation: one, nowMs: 0 });
  });
}

const SAME_EVERY_TIME = observation([9, 9], { 7: [1n, 2n] });

describe("an audit", () => {
  test("compares with one randomly chosen peer at a time", () => {
    const audit = new AntiEntropyMachine();

    expect(audit.step({ kind: "woke", peers: ["iad", "sin"], chance: 0.5, nowMs: 0 })).toEqual([
      { kind: "compare", peer: "sin" },
    ]);
    expect(audit.step({ kind: "woke", peers: ["iad"], chance: 0, nowMs: 1 })).toEqual([]);
  });

  test("that finds no difference, no peer or no answer is over until the next one", () => {
    const audit = new AntiEntropyMachine();

    expect(look(audit, observation([9, 9], {}))).toEqual([[NEXT_AUDIT]]);
    expect(audit.step({ kind: "woke", peers: [], chance: 0.9, nowMs: 0 })).toEqual([NEXT_AUDIT]);
    audit.step({ kind: "woke", peers: ["iad"], chance: 0, nowMs: 0 });
    expect(audit.step({ kind: "failed", peer: "iad", nowMs: 0 })).toEqual([NEXT_AUDIT]);
  });

  test("repairs an unexplained difference at the third comparison", () => {
    expect(look(new AntiEntropyMachine(), SAME_EVERY_TIME, SAME_EVERY_TIME, SAME_EVERY_TIME)).toEqual([
      [NEXT_LOOK],
      [NEXT_LOOK],
      [{ kind: "repair", peer: "iad", lanes: [7] }, NEXT_AUDIT],
    ]);
  });

  test("repairs only lanes that differed in the same way at every comparison", () => {
    const first = observation([9, 9], { 7: [1n, 2n], 8: [3n, 4n], 9: [5n, 6n] });
    const second = observation([9, 9], { 7: [1n, 2n], 8: [3n, 5n] });
    const third = observation([9, 9], { 7: [1n, 2n], 8: [3n, 5n], 9: [5n, 6n] });

    expect(look(new AntiEntropyMachine(), first, second, third).at(-1)).toEqual([
      { kind: "repair", peer: "iad", lanes: [7] },
      NEXT_AUDIT,
    ]);
  });

  test.each([
    ["this node lacks", [3, 9]],
    ["the peer lacks", [9, 3]],
  ] as const)("waits as long as %s ops that the other held at the first comparison", (_who, heads) => {
    const behind = observation(heads, { 7: [1n, 2n] });

    const looks = look(new AntiEntropyMachine(), behind, behind, behind, behind, SAME_EVERY_TIME, SAME_EVERY_TIME);

    expect(looks).toEqual([
      [NEXT_LOOK],
      [NEXT_LOOK],
      [NEXT_LOOK],
      [NEXT_LOOK],
      [NEXT_LOOK],
      [{ kind: "repair", peer: "iad", lanes: [7] }, NEXT_AUDIT],
    ]);
  });

  test("starts over when the difference changes, and leaves one that keeps changing to the next audit", () => {
    const restless = Array.from({ length: AUDIT_RECHECKS_MAX + 1 }, (_, index) =>
      observation([9, 9], { 7: [1n, BigInt(index)] }),
    );

    const looks = look(new AntiEntropyMachine(), ...restless);

    expect(looks.slice(0, -1)).toEqual(Array.from({ length: AUDIT_RECHECKS_MAX }, () => [NEXT_LOOK]));
    expect(looks.at(-1)).toEqual([NEXT_AUDIT]);
  });

  test("continues with the peer that it suspects, whichever peer is chosen, and drops the suspicion when the peer is gone", () => {
    const audit = new AntiEntropyMachine();
    look(audit, SAME_EVERY_TIME, SAME_EVERY_TIME);

    expect(audit.step({ kind: "woke", peers: ["iad", "sin"], chance: 0.9, nowMs: 0 })).toEqual([
      { kind: "compare", peer: "iad" },
    ]);
    audit.step({ kind: "failed", peer: "iad", nowMs: 0 });
    expect(look(audit, SAME_EVERY_TIME)).toEqual([[NEXT_LOOK]]);
    expect(audit.step({ kind: "woke", peers: ["sin"], chance: 0, nowMs: 0 })).toEqual([
      { kind: "compare", peer: "sin" },
    ]);
  });

  test("ignores answers that it did not ask for", () => {
    const audit = new AntiEntropyMachine();

    expect(audit.step({ kind: "compared", peer: "iad", observation: SAME_EVERY_TIME, nowMs: 0 })).toEqual([]);
    expect(audit.step({ kind: "failed", peer: "iad", nowMs: 0 })).toEqual([]);
  });
});
