import { describe, expect, test } from "vitest";
import { SCRUB_START_MS, ScrubBlobs, type ScrubBlobsDeps } from "../../../../nodes/cluster/health/scrub-blobs.ts";
import { Workers } from "../../../../nodes/cluster/runtime/worker.ts";
import * as keys from "../../../../nodes/storage/schema/keys.ts";
import { DiskFullError } from "../../../../shared/disk-errors.ts";
import { BLOB_VERIFIED_MS_MAX, SCRUB_ROUND_MS } from "../../../../shared/limits.ts";
import { type Digest, digestOf, parseDigest } from "../../../../shared/oci/digest.ts";
import { StoredNode } from "../../../support/simulated/stored-node.ts";

const KIB = 1024;
const BLOB_BYTES = 1024 * KIB;
const BYTES_PER_SECOND = 1024 * KIB;

async function storeOn(node: StoredNode, name: string): Promise<Digest> {
  const bytes = Buffer.alloc(BLOB_BYTES, name);
  const staging = await node.blobs.stage();
  await staging.append(bytes);
  await node.blobs.commit(staging, digestOf(bytes));
  return digestOf(bytes);
}

function scrubberOf(node: StoredNode, change: Partial<ScrubBlobsDeps> = {}): ScrubBlobs & Pick<Workers, "stop"> {
  const { metadata, blobs, clock, timers, telemetry } = node;
  const deps = { metadata, blobs, clock, timers, telemetry, scrubBytesPerSecond: BYTES_PER_SECOND, ...change };
  const workers = new Workers(deps);
  const scrubber = new ScrubBlobs({ ...deps, workers });
  workers.start();
  return Object.assign(scrubber, { stop: async () => await workers.stop() });
}

async function nodeWith(...names: readonly string[]): Promise<{ node: StoredNode; digests: readonly Digest[] }> {
  const node = await StoredNode.started();
  const digests: Digest[] = [];
  for (const name of names) digests.push(await storeOn(node, name));
  return { node, digests: digests.toSorted() };
}

describe("the scrubber", () => {
  test("hashes every blob once per round at its configured pace, reports its progress, and rests until the next round", async () => {
    const { node } = await nodeWith("a", "b", "c", "d");
    const scrubber = scrubberOf(node);

    await node.world.runFor(SCRUB_START_MS - 1);
    expect(scrubber.progress.blobs).toBe(0);
    await node.world.runFor(2_500);
    expect(scrubber.progress).toMatchObject({ blobs: 2, bytes: 2 * BLOB_BYTES });
    await node.world.runFor(3_000);

    const round = { startedMs: expect.any(Number), after: undefined, blobs: 4, bytes: 4 * BLOB_BYTES, corrupt: 0 };
    expect(scrubber.progress).toEqual(round);
    expect(node.telemetry.read("meridian_scrubbed_blobs_total", { result: "sound" })).toBe(4);
    expect(node.telemetry.read("meridian_scrubbed_bytes_total")).toBe(4 * BLOB_BYTES);
    await node.world.runFor(SCRUB_ROUND_MS - 10_000);
    expect(node.telemetry.read("meridian_scrubbed_blobs_total", { result: "sound" })).toBe(4);
    await node.world.runFor(20_000);
    expect(node.telemetry.read("meridian_scrubbed_blobs_total", { result: "sound" })).toBe(8);
    await scrubber.stop();
  });

  test("leaves a blob that is removed meanwhile, whose open file would keep its space", async () => {
    const { node, digests } = await nodeWith("a", "b");
    const scrubber = scrubberOf(node, { scrubBytesPerSecond: BLOB_BYTES / 8 });
    await node.world.runFor(SCRUB_START_MS + 1_000);

    await node.world.run(node.blobs.remove(parseDigest(digests[0] ?? ""), async () => await Promise.resolve(true)));
    await node.world.runFor(1_500);

    expect(scrubber.progress).toMatchObject({ after: digests[0], corrupt: 0 });
    await node.world.runFor(10_000);
    expect(node.telemetry.read("meridian_scrubbed_blobs_total", { result: "sound" })).toBe(1);
    await scrubber.stop();
  });

  test("finishes a round within 30 days, even where its pace alone would take 90", async () => {
    const names = Array.from({ length: 24 }, (_, index) => `blob ${index}`);
    const { node } = await nodeWith(...names);
    const scrubBytesPerSecond = (names.length * BLOB_BYTES * 1000) / (3 * BLOB_VERIFIED_MS_MAX);
    const scrubber = scrubberOf(node, { scrubBytesPerSecond });

    await node.world.runFor(BLOB_VERIFIED_MS_MAX / 3);
    expect(scrubber.progress.blobs).toBeLessThan(names.length / 2);
    await node.world.runFor((2 * BLOB_VERIFIED_MS_MAX) / 3);

    expect(node.telemetry.read("meridian_scrubbed_blobs_total", { result: "sound" })).toBeGreaterThanOrEqual(24);
    await scrubber.stop();
  });

  test("yields to other work on a busy machine, unless its round is days behind", async () => {
    const blobs: number[] = [];
    for (const beganMsAgo of [0, 2 * BLOB_VERIFIED_MS_MAX]) {
      const { node } = await nodeWith("a", "b", "c", "d", "e", "f", "g", "h");
      const { timers } = node;
      const startedMs = node.clock.wallMs() - beganMsAgo;
      const after = parseDigest(`sha256:${"0".repeat(64)}`);
      await node.metadata.transact("tester", async (transaction) => {
        await Promise.resolve(transaction.putScrub({ startedMs, after, blobs: 0, bytes: 0, corrupt: 0 }));
      });
      const late = async (ms: number, signal?: AbortSignal): Promise<void> => await timers.sleep(ms + 100, signal);
      const busy = { after: timers.after.bind(timers), sleep: late, yieldIfDue: timers.yieldIfDue };
      const scrubber = scrubberOf(node, { timers: busy });

      await node.world.runFor(SCRUB_START_MS + 9_900);

      blobs.push(scrubber.progress.blobs);
      await scrubber.stop();
    }

    expect(blobs).toEqual([3, 6]);
  });

  test("finds corrupt and missing blobs, and continues with the rest", async () => {
    const { node, digests } = await nodeWith("a", "b", "c", "d");
    const [first = digestOf(Buffer.alloc(0)), second = first, third = first] = digests;
    node.disk.damage(first, Buffer.alloc(BLOB_BYTES, "rot"));
    node.disk.damage(second, Buffer.alloc(BLOB_BYTES - 1, "short"));
    await node.disk.remove(third);
    const scrubber = scrubberOf(node);

    await node.world.runFor(SCRUB_START_MS + 10_000);

    expect(scrubber.progress).toMatchObject({ after: undefined, blobs: 4, corrupt: 3 });
    expect([...node.blobs.lost].toSorted()).toEqual([first, second, third]);
    await scrubber.stop();
  });

  test("counts a blob that the disk can't read as unreadable, not as valid", async () => {
    let hasStorageFault = false;
    const fault = (operation: string): Error | undefined =>
      hasStorageFault && operation === "read" ? new Error("EIO") : undefined;
    const node = await StoredNode.started({ fault });
    await storeOn(node, "a");
    hasStorageFault = true;
    const scrubber = scrubberOf(node);

    await node.world.runFor(SCRUB_START_MS + 10_000);

    expect(node.telemetry.read("meridian_scrubbed_blobs_total", { result: "unreadable" })).toBe(1);
    await scrubber.stop();
  });

  test("resumes after a restart from its last saved progress, and not from the beginning", async () => {
    const { node, digests } = await nodeWith("a", "b", "c");
    const startedMs = node.clock.wallMs();
    await node.metadata.transact("tester", async (transaction) => {
      transaction.putScrub({ startedMs, after: digests[1], blobs: 2, bytes: 2 * BLOB_BYTES, corrupt: 0 });
      await Promise.resolve();
    });
    node.kill();
    await node.start();
    const scrubber = scrubberOf(node);

    await node.world.runFor(SCRUB_START_MS + 5_000);

    expect(scrubber.progress).toEqual({ startedMs, after: undefined, blobs: 3, bytes: 3 * BLOB_BYTES, corrupt: 0 });
    expect(node.telemetry.read("meridian_scrubbed_blobs_total", { result: "sound" })).toBe(1);
    expect(await node.metadata.reader.nodeState.scrub()).toEqual(scrubber.progress);
    await scrubber.stop();
  });

  test("finishes a round on a node that never runs for long, and whose clock was set back", async () => {
    const { node } = await nodeWith("a", "b", "c", "d");
    const startedMs = node.clock.wallMs() + SCRUB_ROUND_MS;
    await node.metadata.transact("tester", async (transaction) =>
      transaction.putScrub({ startedMs, after: undefined, blobs: 0, bytes: 0, corrupt: 0 }),
    );

    for (let starts = 0; starts < 2; starts += 1) {
      const scrubber = scrubberOf(node);
      await node.world.runFor(SCRUB_START_MS + 2_500);
      await node.world.run(scrubber.stop());
    }

    expect(await node.metadata.reader.nodeState.scrub()).toMatchObject({ after: undefined, blobs: 4 });
  });

  test("starts the next round even if the disk was full at the end of the last one", async () => {
    const { node } = await nodeWith("a", "b");
    const { metadata } = node;
    const disk = { isFull: true };
    const record: typeof metadata.transact = async (...change) => {
      if (disk.isFull) throw new DiskFullError("no space left for the metadata");
      return await metadata.transact(...change);
    };
    const { reader, self } = metadata;
    const scrubber = scrubberOf(node, { metadata: { reader, self, transact: record, fenceReason: () => undefined } });
    await node.world.runFor(SCRUB_START_MS + 10_000);
    disk.isFull = false;

    await node.world.runFor(SCRUB_ROUND_MS);

    expect(node.telemetry.read("meridian_scrubbed_blobs_total", { result: "sound" })).toBe(4);
    expect(await reader.nodeState.scrub()).toEqual(scrubber.progress);
    await scrubber.stop();
  });

  test("starts over when the record of its progress is damaged", async () => {
    const { node } = await nodeWith("a", "b");
    await node.kv.commit([{ kind: "put", key: keys.bytesOf(keys.SCRUB), value: Buffer.from("not what was written") }]);
    const scrubber = scrubberOf(node);

    await node.world.runFor(SCRUB_START_MS + 10_000);

    expect(scrubber.progress).toMatchObject({ after: undefined, blobs: 2 });
    expect(await node.metadata.reader.nodeState.scrub()).toEqual(scrubber.progress);
    await scrubber.stop();
  });

  test("continues after a blob whose record is damaged", async () => {
    const { node, digests } = await nodeWith("a", "b", "c");
    const [, second = digestOf(Buffer.of())] = digests;
    await node.kv.commit([
      { kind: "put", key: keys.bytesOf(keys.BLOBS.row(second)), value: Buffer.from("not what was written") },
    ]);
    const scrubber = scrubberOf(node);

    await node.world.runFor(SCRUB_START_MS + 10_000);

    expect(scrubber.progress).toMatchObject({ after: undefined, blobs: 2 });
    expect(node.telemetry.logs.filter(({ event }) => event === "scrubbing was interrupted")).toHaveLength(1);
    await scrubber.stop();
  });

  test("stops at once, even in the middle of a blob", async () => {
    const { node } = await nodeWith("a");
    const scrubber = scrubberOf(node);
    await node.world.runFor(SCRUB_START_MS + 400);

    await node.world.run(scrubber.stop());

    expect(scrubber.progress.blobs).toBe(0);
  });
});
