import { expect, test } from "vitest";
import { PinRenewal } from "../../../nodes/cluster/uploads/pin-renewal.ts";
import type { UnnamedBlob } from "../../../nodes/cluster/uploads/unnamed-blobs.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { DAY_MS } from "../../../shared/units.ts";

const HOUR_MS = DAY_MS / 24;

test("a push that never ends has its pins renewed four times in each grace period, for a week", async () => {
  const digest = digestOf(Buffer.from("layer"));
  const blob: UnnamedBlob = { digest, size: 5, repos: new Set(), pushes: new Set(), isBeingRemoved: false };
  const pinnedAtHours: number[] = [];
  let hour = 0;
  const renewal = new PinRenewal({
    nowMs: () => hour * HOUR_MS,
    remoteMs: DAY_MS,
    pinForClient: async () => pinnedAtHours.push(hour) > 0,
  });

  for (; hour < 10 * 24; hour += 1) await renewal.renew([blob]);

  expect(pinnedAtHours).toEqual(Array.from({ length: 29 }, (_, index) => 6 * index));
});
