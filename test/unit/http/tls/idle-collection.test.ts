import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { expect, test } from "vitest";

const MIB = 1024 * 1024;
const MODULE = new URL("../../../../nodes/http/tls/idle-collection.ts", import.meta.url).href;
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
