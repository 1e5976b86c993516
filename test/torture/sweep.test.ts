/** One fault at each call that a push makes to the disk. */
import { describe, expect, test } from "vitest";
import { effort, SAMPLE } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { inSandbox } from "../support/torture/enter-sandbox.ts";
import { SWEEP_FAULTS } from "../support/torture/scenarios/sweep.ts";

/** Calls that every push makes: a recording without them has missed the push. */
const CALLS = ["fdatasync", "fsync", "mkdir", "openat", "pwrite64", "rename", "unlink", "write"];

/** One call in this many gets the fault. Each fault begins at another call. */
const PARTS = effort(24, 1);

describe("at every system call of a push that changes the disk", needs("linux", "root", "mounts", "strace"), () => {
  test.each(SWEEP_FAULTS)(
    "%s loses nothing acknowledged, and an error leads to a clear refusal while reads continue",
    async (fault) => {
      const part = (SAMPLE + SWEEP_FAULTS.indexOf(fault) * 3) % PARTS;

      const { calls, cells, hits, findings } = await inSandbox.sweep({ faults: [fault], part, parts: PARTS });

      expect(findings).toEqual([]);
      expect(Object.keys(calls)).toEqual(expect.arrayContaining(CALLS));
      const total = Object.values(calls).reduce((sum, count) => sum + count, 0);
      expect(cells).toBe(Math.ceil((total - part) / PARTS));
      expect(hits).toBe(cells);
    },
  );
});
