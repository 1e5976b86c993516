import { expect, test } from "vitest";
import { type ClockHost, clocksMisjudged } from "../../../../cluster-sim/checkers/clocks.ts";
import { SimClock } from "../../../../cluster-sim/ports/sim-clock.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { parseNodeId } from "../../../../shared/cluster/identity.ts";

const AHEAD_MS = 5_000;

/** A machine without a process, whose clock was set to each of `offsetsMs` in turn. */
function machine(isGone: boolean, firstMs: number, ...offsetsMs: readonly number[]): ClockHost {
  const clock = new SimClock(new World(), firstMs);
  for (const offsetMs of offsetsMs) clock.shift(offsetMs - clock.aheadMs());
  return { name: parseNodeId("other"), clock, isGone, node: undefined };
}

const member = (aheadMs: number): ClockHost => machine(false, aheadMs);
const gone = (firstMs: number, ...offsetsMs: readonly number[]): ClockHost => machine(true, firstMs, ...offsetsMs);

/** Returns the findings for a node whose clock is `AHEAD_MS` ahead: if it takes writes, and if it refuses them. */
function findingsAmong(others: readonly ClockHost[]): readonly string[] {
  return [true, false].flatMap((isPassing) => {
    const node = { health: () => ({ checks: [{ name: "clock", isPassing }] }) };
    return clocksMisjudged([{ ...member(AHEAD_MS), name: parseNodeId("n1"), node }, ...others]);
  });
}

test("a node must refuse writes exactly if most other clocks differ from its own", () => {
  expect(findingsAmong([member(0), member(0)])).toEqual(["the clock of n1 is wrong, and it takes writes"]);
  expect(findingsAmong([member(0), member(AHEAD_MS)])).toEqual(["the clock of n1 is right, and it takes none"]);
});

test.for([
  { when: "was set after the last comparison", others: [member(0), gone(0, AHEAD_MS)] },
  { when: "was compared, and another was not", others: [member(0), member(0), gone(AHEAD_MS), gone(0)] },
  { when: "was set from one wrong time to another", others: [member(2 * AHEAD_MS), gone(2 * AHEAD_MS, -AHEAD_MS)] },
])("a node may take or refuse writes if the clock of a departed node $when", ({ others }) => {
  expect(findingsAmong(others)).toEqual([]);
});
