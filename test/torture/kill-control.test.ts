/** The control of the power cuts: the same run, in which only the process dies. */
import { describe, expect, test } from "vitest";
import { effort } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { inSandbox } from "../support/torture/enter-sandbox.ts";

const CYCLES = effort(4, 200);
const SEED = "kill";

describe("a node that is killed", needs("linux", "root", "mounts"), () => {
  test(`${CYCLES} times, under the load of the power cuts, has everything it acknowledged and nothing it deleted`, async () => {
    const { faults, cycles } = await inSandbox.cuts("kill", { seed: SEED, cycles: CYCLES });

    expect(faults, `seed ${SEED}`).toEqual([]);
    expect(cycles).toBe(CYCLES);
  });
});
