/** A range that shares a transfer which takes minutes. */
import { expect, test } from "vitest";
import { DiskFullError } from "../../../shared/disk-errors.ts";
import { REPO } from "../../support/fixtures/metadata-fixture.ts";
import { bytesIn, bytesOf, PullingNode, type PullingNodeOptions } from "../../support/simulated/pulling-node.ts";

const MIB = 1024 * 1024;
const LAYER = bytesOf(6 * MIB);
const SPAN = { start: 2 * MIB, end: 4 * MIB };
const PART = LAYER.subarray(SPAN.start, SPAN.end);
const NEVER = new AbortController().signal;

async function opened(options: PullingNodeOptions = {}, heldIn = ["eu"]) {
  const node = await PullingNode.start(options);
  const { world } = node;
  const digest = await node.know(LAYER, heldIn);
  for (const holder of node.holders) holder.msPerChunk = 5_000;
  const blob = await world.run(node.fetchRange.open(REPO, digest, NEVER));
  return { world, blob, eu: node.holder("eu") };
}

test.each([
  ["stays", true],
  ["is lost", false],
])(
  "is never silent for containerd's 30 s, and ends when its bytes have arrived, if its holder %s",
  async (_, isReachable) => {
    const { world, blob, eu } = await opened({}, ["eu", "us"]);
    const startedMs = world.nowMs;
    let [heardMs, silentMs] = [startedMs, 0];
    world.after(7_000, () => Object.assign(eu, { isReachable }));

    const reading = bytesIn(blob, SPAN, async () => {
      [heardMs, silentMs] = [world.nowMs, Math.max(silentMs, world.nowMs - heardMs)];
    });

    expect((await world.run(reading)).equals(PART)).toBe(true);
    expect(silentMs).toBeLessThan(30_000);
    expect(heardMs - startedMs).toBeGreaterThan(80_000);
    expect(heardMs - startedMs).toBeLessThan(90_000);
  },
);

test("breaks off if it was kept alive with wrong bytes", async () => {
  const { world, blob, eu } = await opened();
  // The transfer's read has begun by then, and goes on with the right bytes.
  world.after(1_000, () => eu.put(LAYER, Buffer.alloc(LAYER.length)));

  const reading = bytesIn(blob, SPAN).then(({ length }) => length);

  await expect(world.run(reading)).rejects.toThrow("another node sent wrong bytes");
});

test("ends at once when its client hangs up, and the transfer goes on", async () => {
  const { world, blob, eu } = await opened();
  const chunks = blob.read(SPAN, NEVER)[Symbol.asyncIterator]();
  await world.run(chunks.next());
  const leftMs = world.nowMs;

  await world.run(Promise.resolve(chunks.return?.()));

  expect([world.nowMs, eu.openReads]).toEqual([leftMs, 1]);
});

test("is read by itself if the disk fills before it has begun", async () => {
  const { world, blob, eu } = await opened({
    disk: { fault: (operation) => (operation === "append" ? new DiskFullError("no room") : undefined) },
  });

  expect((await world.run(bytesIn(blob, SPAN))).equals(PART)).toBe(true);

  expect(eu.reads.reduce((sum, { sent }) => sum + sent, 0)).toBeLessThan(PART.length + MIB);
});
