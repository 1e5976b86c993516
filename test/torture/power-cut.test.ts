/** A real node on an ext4 whose power is cut. */
import { describe, expect, test } from "vitest";
import { UPLOAD_SYNC_BYTES } from "../../nodes/platform/staging/file-staging.ts";
import { UPLOAD_SLOT_BYTES } from "../../shared/limits.ts";
import { SHORT_JOURNAL } from "../support/bugs/torture-bugs.ts";
import { effort } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { inSandbox } from "../support/torture/enter-sandbox.ts";

const CYCLES = effort(16, 200);
const SHORT_CYCLES = effort(4, 40);
const LARGE_CYCLES = effort(4, 6);
const FIRST_STARTS = effort(2, 8);
const SEED = "power-cut";
/** Half of the cuts are sharp (see `power-cut.ts`), and the eight kinds of operation share them evenly. */
const EACH = CYCLES / 2 / 8;
const SHARP_EACH = { min: Math.floor(EACH), max: Math.ceil(EACH) };

describe("a node that loses power (etcd 14370, 13766)", needs("linux", "root", "mounts"), () => {
  test(`${CYCLES} times, half of them at the instant of an acknowledgement, has everything it acknowledged and nothing it deleted`, async () => {
    const report = await inSandbox.cuts("power-cut", { seed: SEED, cycles: CYCLES });
    const { faults, cycles, sharp, acknowledged, answeredWithoutPower } = report;

    expect(faults, `seed ${SEED}`).toEqual([]);
    expect(cycles).toBe(CYCLES);
    for (const times of Object.values(sharp)) {
      expect(times).toBeGreaterThanOrEqual(SHARP_EACH.min);
      expect(times).toBeLessThanOrEqual(SHARP_EACH.max);
    }
    expect(acknowledged).toBeGreaterThan(CYCLES * 10);
    // Some writes got an answer after the disk was gone. Had one been an acknowledgement, it would be among the faults.
    expect(answeredWithoutPower).toBeGreaterThan(0);
  });

  test("beside uploads that are written by threads and synced in parts has everything it acknowledged as well", async () => {
    const options = { seed: SEED, cycles: LARGE_CYCLES, moreBytes: UPLOAD_SYNC_BYTES + UPLOAD_SLOT_BYTES };

    const { faults, sharp } = await inSandbox.cuts("power-cut", options);

    expect(faults, `seed ${SEED}`).toEqual([]);
    expect(sharp).toMatchObject({ "push-blob": 1, "push-blob-in-chunks": 1 });
  });

  test("during its first start, or right after it, can start again (leveldb 189)", async () => {
    const { starts, findings } = await inSandbox.firstStarts({ seed: SEED, cycles: FIRST_STARTS });

    expect(findings, `seed ${SEED}`).toEqual([]);
    expect(starts).toBe(FIRST_STARTS);
  });

  test(`${SHORT_CYCLES} times while it constantly shortens its journal has everything it acknowledged as well`, async () => {
    const { faults, cycles } = await inSandbox.cuts("power-cut", {
      seed: SEED,
      cycles: SHORT_CYCLES,
      bug: SHORT_JOURNAL.name,
    });

    expect(faults, `seed ${SEED}`).toEqual([]);
    expect(cycles).toBe(SHORT_CYCLES);
  });
});
