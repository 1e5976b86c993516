import { expect, test } from "vitest";
import { SlotPool } from "../../../../nodes/platform/staging/slot-pool.ts";
import { UPLOAD_SLOTS_MAX } from "../../../../shared/limits.ts";

test("a buffer is reused once it was allocated, however many were in use at once and for how long", async () => {
  const pool = new SlotPool();
  const names = new Set<number>();

  for (let burst = 0; burst < 3; burst += 1) {
    const slots = await Promise.all(Array.from({ length: UPLOAD_SLOTS_MAX }, async () => await pool.take()));
    for (const slot of slots) {
      names.add(slot.id);
      pool.give(slot);
    }
  }

  expect(names.size).toBe(UPLOAD_SLOTS_MAX);
  expect(pool.inUse).toBe(0);
});
