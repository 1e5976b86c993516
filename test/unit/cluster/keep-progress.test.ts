import { expect, test } from "vitest";
import { KeepProgress, stalledMs } from "../../../nodes/cluster/placement/keep-progress.ts";
import { commitMsFor } from "../../../shared/commit-time.ts";
import { digestOf } from "../../../shared/oci/digest.ts";

const GIB = 2 ** 30;
const MINUTE_MS = 60_000;
const digest = digestOf(Buffer.from("layer"));

test.each([
  [16 * 2 ** 20, 0],
  [GIB, MINUTE_MS],
  [200 * GIB, 200 * MINUTE_MS],
  [50_000 * GIB, 24 * 60 * MINUTE_MS],
])("a blob of %i bytes may be stored for %i ms without a sign of progress", (size, allowedMs) => {
  expect(commitMsFor(size)).toBe(allowedMs);
  expect(stalledMs([{ digest, idleMs: allowedMs }], new Map([[digest, { size }]]))).toBe(0);
  expect(stalledMs([{ digest, idleMs: allowedMs + 1 }], new Map([[digest, { size }]]))).toBe(1);
});

test("a job for another blob is no progress", () => {
  expect(stalledMs([{ digest, idleMs: 0 }], new Map())).toBe(Number.POSITIVE_INFINITY);
});

test("a repeated attempt advances only beyond the bytes of the failed one", async () => {
  const progress = new KeepProgress({ monotonicMs: () => 0 });
  const seen: unknown[] = [];
  const failAfter = async (...receivedBytes: readonly number[]): Promise<void> =>
    await progress.track(digest, async () => {
      for (const bytes of receivedBytes) seen.push(progress.jobs(() => bytes).length);
      return false;
    });

  await failAfter(0, 100);
  seen.push(progress.jobs(() => 100).length);
  await failAfter(0, 100, 101);

  expect(seen).toEqual([1, 1, 0, 0, 0, 1]);
});
