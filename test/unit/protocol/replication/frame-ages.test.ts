import { describe, expect, test } from "vitest";
import { FrameAges } from "../../../../nodes/protocol/replication/frame-ages.ts";

const WAY_MS = 50;
const SENDER_AHEAD_MS = 70_000;

/** Ages of frames on a stream that was opened at 0. Each is sent and arrives at these times of the receiver's clock. */
function agesOf(...frames: readonly (readonly [sentMs: number, arrivedMs: number])[]): readonly number[] {
  const ages = new FrameAges(0);
  return frames.map(([sentMs, arrivedMs]) => ages.onFrame(sentMs + SENDER_AHEAD_MS, WAY_MS, arrivedMs));
}

describe("the age of a frame", () => {
  test("is the way and the time for which it has waited", () => {
    expect(agesOf([50, 100], [300, 350], [550, 2_000])).toEqual([100, 50, 1_450]);
  });

  test("includes a stall that has held up the very first frames", () => {
    expect(agesOf([50, 2_000], [300, 2_000], [2_050, 2_100])).toEqual([2_000, 1_750, 50]);
  });

  test("is soon right again when it was the request for the stream that was held up", () => {
    expect(agesOf([2_000, 2_050], [4_050, 4_100])).toEqual([2_050, 50]);
  });
});
