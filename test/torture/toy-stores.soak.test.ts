/** Tests the harness itself: it must catch toy stores with one known fault each, and find nothing in one without. */
import { describe, expect, test } from "vitest";
import { needs } from "../support/runner/requirements.ts";
import { inSandbox } from "../support/torture/enter-sandbox.ts";
import type { FaultKind } from "../support/torture/harness/oracle.ts";
import type { ToyFault } from "../support/torture/toy-faults.ts";

/** Enough for two sharp cuts per kind of operation. */
const HONEST_CYCLES = 32;
const CYCLES_MAX = 48;
const SEED = "toys";

const CAUGHT_AS: readonly (readonly [ToyFault, FaultKind])[] = [
  ["no-folder-sync", "lost"],
  ["no-sync", "lost"],
  ["early-acknowledgement", "lost"],
  ["unsynced-tag", "lost"],
  ["flipped-byte", "wrong bytes"],
  ["unsynced-delete", "returned"],
];

describe("the torture harness", needs("linux", "root", "mounts"), () => {
  test.each(CAUGHT_AS)("detects a toy store with the fault %s, by what is %s", async (fault, kind) => {
    const { faults } = await inSandbox.cuts("toy", { seed: SEED, cycles: CYCLES_MAX, fault, kind });

    expect(faults.map((found) => found.kind)).toContain(kind);
  });

  test("finds nothing in an honest toy store", async () => {
    const { faults, cycles } = await inSandbox.cuts("toy", { seed: SEED, cycles: HONEST_CYCLES, fault: "none" });

    expect(faults, `seed ${SEED}`).toEqual([]);
    expect(cycles).toBe(HONEST_CYCLES);
  });

  test("cannot detect a missing sync by killing the process alone, which is why it cuts the power", async () => {
    const { faults } = await inSandbox.cuts("kill-toy", { seed: SEED, cycles: HONEST_CYCLES, fault: "no-sync" });

    expect(faults, `seed ${SEED}`).toEqual([]);
  });
});
