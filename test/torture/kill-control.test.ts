/** The control of the power cuts: the same run, in which only the process dies. */
import { describe, expect, test } from "vitest";
import { effort } from "../support/runner/effort.ts";
import { requirements } from "../support/runner/requirements.ts";
import { inSandbox } from "../support/torture/enter-sandbox.ts";

const CYCLES = effort(4, 200);
const SEED = "kill";

const isPossible = requirements.linux().available && requirements.root().available && requirements.mounts().available;

describe.skipIf(!isPossible)("a node that is killed", () => {
  test(`${CYCLES} times, under the load of the power cuts, has everything it acknowledged and nothing it deleted`, async () => {
    const { faults, cycles } = await inSandbox.cuts("kill", { seed: SEED, cycles: CYCLES });

    expect(faults, `seed ${SEED}`).toEqual([]);
    expect(cycles).toBe(CYCLES);
  });
});
