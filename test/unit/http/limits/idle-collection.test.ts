import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { expect, test } from "vitest";

const MIB = 1024 * 1024;
const MODULE = new URL("../../../../nodes/http/limits/idle-collection.ts", import.meta.url).href;
/** Holds a buffer that is too small to make V8 collect by itself. */
const THREAD = `
  const { parentPort } = require("node:worker_threads");
  import(${JSON.stringify(MODULE)}).then(({ collectWhenIdle }) => {
    const buffers = [];
    collectWhenIdle(() => buffers.splice(0), 50);
    parentPort.on("message", (bytes) => {
      buffers.push(Buffer.alloc(bytes));
      parentPort.postMessage(process.memoryUsage().arrayBuffers);
    });
  });`;

test("an idle thread drops its buffers and collects them", async () => {
  await using thread = new Worker(THREAD, { eval: true });
  const heldAfterAllocating = async (bytes: number): Promise<unknown> => {
    thread.postMessage(bytes, []);
    const [held]: readonly unknown[] = await once(thread, "message");
    return held;
  };

  expect(await heldAfterAllocating(20 * MIB)).toBeGreaterThan(20 * MIB);

  await expect.poll(async () => await heldAfterAllocating(0)).toBeLessThan(10 * MIB);
});

/** Holds a buffer through a collection, drops it, and reports the buffers that are left after each further call. */
const STALLED_THREAD = `
  const { parentPort, workerData } = require("node:worker_threads");
  import(${JSON.stringify(MODULE)}).then(async ({ IdleCollector }) => {
    const collector = new IdleCollector(workerData);
    const buffers = [Buffer.alloc(${20 * MIB})];
    await collector.collectIfGrown();
    await collector.collectIfGrown();
    buffers.length = 0;
    const isHeld = [];
    for (let call = 0; call < 2; call += 1) {
      await collector.collectIfGrown();
      isHeld.push(process.memoryUsage().arrayBuffers > ${10 * MIB});
    }
    parentPort.postMessage(isHeld);
  });
  setInterval(() => undefined, 10);`;

test.for([
  { growthMiBMin: 10, isHeld: [true, false] },
  { growthMiBMin: 40, isHeld: [true, true] },
])(
  "20 MiB that stalled clients held during a collection are collected later, if $growthMiBMin MiB are worth it",
  async ({ growthMiBMin, isHeld }) => {
    await using thread = new Worker(STALLED_THREAD, { eval: true, workerData: growthMiBMin * MIB });

    expect(await once(thread, "message")).toEqual([isHeld]);
  },
);
