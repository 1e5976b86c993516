/** The reader of pieces and its pool, on a simulated line whose connections can fail one by one. */
import { describe, expect, test } from "vitest";
import { type LineQuality, SimLine } from "../../../cluster-sim/network/sim-line.ts";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../cluster-sim/world.ts";
import { unlessAborted } from "../../../nodes/cluster/runtime/deadline.ts";
import { ConnectionPool } from "../../../nodes/cluster/transfer/pool/connection-pool.ts";
import { PieceReader, type PieceReadOptions, WINDOW_BYTES } from "../../../nodes/cluster/transfer/pool/piece-reader.ts";
import { POOL_IDLE_MS } from "../../../shared/limits.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";
import { bytesOf } from "../../support/simulated/pulling-node.ts";

const MIB = 1024 * 1024;
const CHUNK_BYTES = 64 * 1024;
/** Blobs repeat this pattern, whose length is no multiple of a piece's. */
const PERIOD = 1_000_003;
const PATTERN = Buffer.concat([bytesOf(PERIOD), bytesOf(PERIOD)]);
const BROKEN = new Error("the connection broke");
const CHUNK_DELAYS_MS = { slow: 1_000, retransmitting: 9_000, silent: 1e7 };
const LONG = { bytesPerSecond: 32 * MIB, connectionBytesPerSecond: 2 * MIB };

type Layers = { readonly length: number; readonly size: number; readonly isBackground?: boolean };

function bytesAt(offset: number, length: number): Buffer {
  return PATTERN.subarray(offset % PERIOD, (offset % PERIOD) + length);
}

function link(quality: Partial<LineQuality> = LONG, seed = 1, timeoutMsMin = 250) {
  const world = new World(seed);
  const deps = { clock: new SimClock(world), timers: new SimTimers(world) };
  const line = new SimLine(world, world.prngFor("line"));
  line.set({ latencyMs: 100, ...quality });
  const pool = new ConnectionPool(deps, {
    roundTripMs: () => 100,
    timeoutMsMin: () => timeoutMsMin,
    isConnectionError: (cause) => cause === BROKEN,
  });
  const reader = new PieceReader(deps, pool);
  const faults = new Map<number, "broken" | keyof typeof CHUNK_DELAYS_MS>();
  const seen = { requestedBytes: 0, backgroundBytes: 0, running: 0 };

  const open: PieceReadOptions["open"] = async function* ({ start, end }, { connection, isBackground }, signal) {
    if (faults.get(connection) === "broken") throw BROKEN;
    seen.requestedBytes += end - start;
    if (isBackground) seen.backgroundBytes += end - start;
    seen.running += 1;
    using _ = { [Symbol.dispose]: () => void (seen.running -= 1) };
    const carry = line.transport(connection);
    const arrivals = Array.from({ length: Math.ceil((end - start) / CHUNK_BYTES) }, async (__, index) => {
      const at = start + index * CHUNK_BYTES;
      const chunk = bytesAt(at, Math.min(CHUNK_BYTES, end - at));
      await new Promise<void>((resolve) => {
        carry(resolve, chunk.length);
      });
      return chunk;
    });
    for (const arrival of arrivals) {
      const chunk = await unlessAborted(arrival, signal);
      const fault = faults.get(connection);
      if (fault === "broken") throw BROKEN;
      if (fault !== undefined) await deps.timers.sleep(CHUNK_DELAYS_MS[fault], signal);
      yield chunk;
    }
  };
  const begin = (size: number, isBackground = false, isClientPaced = false) =>
    reader.read({ span: { start: 0, end: size }, isBackground, isClientPaced, open }, new AbortController().signal);
  /** Returns the ms that it took. */
  const read = async (size: number, isBackground = false): Promise<number> => {
    const startedMs = world.nowMs;
    let at = 0;
    for await (const chunk of begin(size, isBackground).chunks()) {
      if (!bytesAt(at, chunk.length).equals(chunk)) throw new Error(`wrong bytes at ${at}`);
      at += chunk.length;
    }
    expect(at).toBe(size);
    return world.nowMs - startedMs;
  };
  return { world, line, pool, faults, seen, begin, read };
}

describe("the pool", () => {
  test.each([
    ["a thin link", { bytesPerSecond: MIB }, 10 * MIB, 2],
    ["a wide link that two connections fill", { bytesPerSecond: 8 * MIB }, 80 * MIB, 2],
    ["a link with small windows", LONG, 200 * MIB, 16],
    ["a lossy link, which looks thin at first", { ...LONG, connectionBytesPerSecond: 300_000 }, 50 * MIB, 16],
  ])("finds its size on %s", async (_, quality, size, connections) => {
    const { world, pool, seen, read } = link(quality);

    const reading = read(size);
    while (seen.requestedBytes < 0.9 * size) await world.runFor(100);

    expect(pool.usable()).toHaveLength(connections);
    await world.run(reading);
    expect(seen.requestedBytes / size).toBeLessThan(1.05);
  });

  test.each([
    ["at once when the link has become thin", MIB, 12 * MIB],
    ["in a long transfer when two connections fill the link", 3 * MIB, 90 * MIB],
  ])("shrinks %s, and measures it anew", async (_, bytesPerSecond, size) => {
    const { world, line, pool, read } = link();
    await world.run(read(200 * MIB));
    expect(((pool.meter.typicalBytesPerMs ?? 0) * 1000) / LONG.bytesPerSecond).toBeCloseTo(1, 1);

    line.set({ bytesPerSecond });
    await world.runFor(10_000);
    await world.run(read(size));

    expect(pool.usable()).toHaveLength(2);
    expect(((pool.meter.typicalBytesPerMs ?? 0) * 1000) / bytesPerSecond).toBeCloseTo(1, 1);
  });

  test.each([
    ["a connection for each layer that a client waits for", 8 * MIB, { length: 10, size: MIB / 8 }, 10],
    ["several connections for a layer that ends before a trial", 8 * MIB, { length: 1, size: MIB }, 8],
    ["no more connections for a layer that lasts for a trial", 8 * MIB, { length: 1, size: 5 * MIB }, 2],
    ["only as many connections as a thin link can start", MIB, { length: 10, size: MIB / 4 }, 7],
    ["no more connections for background copies", 8 * MIB, { length: 10, size: MIB / 4, isBackground: true }, 2],
  ])("takes %s", async (_, bytesPerSecond, { length, size, isBackground }: Layers, connections) => {
    const { world, pool, read } = link({ bytesPerSecond });
    await world.run(read(10 * bytesPerSecond));
    expect(pool.usable()).toHaveLength(2);

    const reading = Promise.all(Array.from({ length }, async () => await read(size, isBackground)));

    expect(pool.usable()).toHaveLength(connections);
    await world.run(reading);
  });

  test("gives a small layer a connection of its own only if that needs no handshake", async () => {
    const { world, pool, begin, read } = link();
    begin(1_000);
    expect(pool.leastLoaded().number).toBe(0);

    await world.run(read(4 * MIB));
    begin(1_000);
    expect(pool.leastLoaded().number).toBe(1);

    await world.runFor(POOL_IDLE_MS + 1_000);
    begin(1_000);
    expect(pool.leastLoaded().number).toBe(0);
  });

  test("does without the connections that the source refuses", async () => {
    const { world, pool, faults, read } = link();
    for (let number = 4; number < 16; number += 1) faults.set(number, "broken");

    expect(await world.run(read(24 * MIB))).toBeLessThan(4_000);

    expect(pool.usable().map(({ number }) => number)).toEqual([0, 1, 2, 3]);
  });
});

describe("a read", () => {
  test.each([
    ["broken", 2_500],
    ["slow", 3_000],
    ["silent", 5_000],
  ] as const)("goes on elsewhere when a connection is %s", async (fault, limitMs) => {
    const { world, faults, read } = link();
    world.after(700, () => void faults.set(0, fault));

    expect(await world.run(read(32 * MIB))).toBeLessThan(limitMs);
  });

  test.each([0, 1])("that is short leaves little to connection %i, which turns out slow", async (slow) => {
    const { world, faults, read } = link();
    await world.run(read(16 * MIB));
    await world.runFor(2_000);
    faults.set(slow, "slow");

    expect(await world.run(read(MIB))).toBeLessThan(1_500);
  });

  test("leaves a silent connection even if it is too short to have a slow piece repeated", async () => {
    const { world, faults, read } = link();
    faults.set(1, "silent");

    expect(await world.run(read(2 * MIB))).toBeLessThan(5_000);
  });

  test("in the background leaves a silent connection, but not a slow one, which may be paced", async () => {
    const [silent, slow] = [link(), link()];
    silent.faults.set(1, "silent");
    slow.faults.set(1, "slow");

    expect(await silent.world.run(silent.read(32 * MIB, true))).toBeLessThan(5_000);
    const background = slow.read(32 * MIB, true);
    // A client's pieces on the slow connection are repeated, and must not take those of the background along.
    await slow.world.runFor(700);
    await slow.world.run(Promise.all([background, slow.read(16 * MIB)]));

    expect(slow.seen.backgroundBytes).toBe(32 * MIB);
  });

  test("behind a queue of 3 s waits for a retransmission, and still leaves a silent connection", async () => {
    const [retransmitting, silent] = [link(LONG, 1, 7_500), link(LONG, 1, 7_500)];
    retransmitting.faults.set(1, "retransmitting");
    silent.faults.set(1, "silent");

    await retransmitting.world.run(retransmitting.read(2 * MIB, true));

    expect(retransmitting.seen.requestedBytes).toBe(2 * MIB);
    expect(await silent.world.run(silent.read(2 * MIB, true))).toBeLessThan(20_000);
  });

  test("behind a queue of 3 s does not repeat a client's pieces for being seconds late", async () => {
    const { world, faults, seen, read } = link(LONG, 1, 7_500);
    faults.set(1, "slow");

    await world.run(read(16 * MIB));

    expect(seen.requestedBytes).toBe(16 * MIB);
  });

  test("fails when every connection does", async () => {
    const { world, faults, seen, read } = link();
    world.after(700, () => {
      for (let number = 0; number < 16; number += 1) faults.set(number, "broken");
    });

    await expect(world.run(read(32 * MIB))).rejects.toBe(BROKEN);

    await world.runFor(1);
    expect(seen.running).toBe(0);
  });

  test("holds a bounded window while nobody takes its bytes, and leaves room for another", async () => {
    const { world, seen, begin, read } = link();
    for (let count = 0; count < 3; count += 1) begin(1_000 * MIB);

    await world.runFor(60_000);

    expect(seen.requestedBytes).toBeLessThanOrEqual(WINDOW_BYTES.total);
    expect(await world.run(read(4 * MIB))).toBeLessThan(2_000);
  });

  test("at a client's pace takes little of the window, and is no measurement of the link", async () => {
    const { world, pool, seen, begin } = link();
    const chunks = begin(100 * MIB, false, true).chunks();

    for (let second = 0; second < 20; second += 1) {
      await world.run(chunks.next());
      await world.runFor(1_000);
    }

    expect(seen.requestedBytes).toBeLessThan(6 * MIB);
    expect(pool.meter.typicalBytesPerMs).toBeUndefined();
  });

  test("in the background requests next to nothing while a client waits", async () => {
    const { world, seen, read } = link({ bytesPerSecond: MIB });
    const background = read(8 * MIB, true);
    await world.runFor(1_000);
    const before = seen.backgroundBytes;

    const client = read(4 * MIB);
    await world.runFor(4_000);

    expect(seen.backgroundBytes - before).toBeLessThan(200 * 1024);
    await world.run(Promise.all([background, client]));
  });
});

test.each(sampleSeeds(5, 500))(
  "reads stay whole and in order while connections fail at random (seed %i)",
  async (seed) => {
    const { world, faults, seen, read } = link({ ...LONG, jitterMs: 50, loss: 0.01 }, seed);
    const prng = world.prngFor("faults");
    for (let number = 1; number < 16; number += 1) {
      const fault = prng.pick(["broken", "silent", "slow", "none"] as const);
      if (fault !== "none") world.after(1_500 * prng.fraction(), () => void faults.set(number, fault));
    }

    const reads = Array.from({ length: 4 }, async () => await read(Math.ceil(12 * MIB * prng.fraction())));

    expect(Math.max(...(await world.run(Promise.all(reads))))).toBeLessThan(60_000);
    await world.runFor(1);
    expect(seen.running).toBe(0);
  },
);
