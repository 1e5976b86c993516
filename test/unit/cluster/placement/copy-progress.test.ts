import { expect, test } from "vitest";
import { copyStateOf, type Reporting, whyNotBegun } from "../../../../nodes/cluster/placement/copy-progress.ts";
import type { TransferReport } from "../../../../nodes/ports/peers.ts";
import { BATCHED_BLOB_BYTES_MAX } from "../../../../shared/limits.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";

const GIB = 2 ** 30;
const [MODEL, OTHER] = [digestOf(Buffer.from("model")), digestOf(Buffer.from("other"))];
const MISSING = { bytes: 200 * GIB, listed: [MODEL] };

function reporting(node: string, transfer: Partial<TransferReport>, pauseReason?: string): Reporting {
  const transfers = [{ digest: MODEL, receivedBytes: 0, bytesPerSecond: 0, standstill: undefined, ...transfer }];
  return { node, report: { placement: { transfers, pauseReason } } };
}

test("a region is as far as its node with most of the layer", () => {
  const nodes = [
    reporting("us-1", { receivedBytes: 150 * GIB, bytesPerSecond: GIB / 100 }),
    reporting("us-2", { receivedBytes: 100 * GIB, bytesPerSecond: GIB }),
    reporting("us-3", { digest: OTHER, receivedBytes: 190 * GIB, bytesPerSecond: GIB }),
  ];

  expect(copyStateOf(nodes, MISSING)).toEqual({
    progress: { bytesLeft: 50 * GIB, bytesPerSecond: GIB / 100, msLeft: 5_000_000 },
    why: "it is being copied",
  });
  expect(copyStateOf(nodes.slice(2), MISSING)).toBeUndefined();
});

test("a layer that has arrived but is not stored yet does not count as done", () => {
  const nodes = [reporting("us-1", { receivedBytes: 200 * GIB, standstill: "is storing it" })];

  expect(copyStateOf(nodes, MISSING)).toEqual({
    progress: { bytesLeft: 1, bytesPerSecond: 0 },
    why: "us-1 is storing it",
  });
});

test("a copy that has not begun waits for space or for other layers, unless it may be in a batch", () => {
  const busy = { digest: OTHER, bytesPerSecond: 1 };
  const why = (node: Reporting, bytesMissing: number) => whyNotBegun([node], { partsMissing: 1, bytesMissing });

  expect([
    why(reporting("us-1", busy, "its disk is nearly full"), GIB),
    why(reporting("us-1", busy), BATCHED_BLOB_BYTES_MAX + 1),
    why(reporting("us-1", busy), BATCHED_BLOB_BYTES_MAX),
    why({ node: "us-1", report: {} }, GIB),
  ]).toEqual([
    "us-1 has paused copying: its disk is nearly full",
    "us-1 is copying other layers first",
    "it is being copied",
    "it is being copied",
  ]);
});
