import { markAsUntransferable } from "node:worker_threads";
import { expect, test } from "vitest";
import { freeMemory } from "../../../shared/free-memory.ts";

test("frees a buffer at once, and leaves one that cannot be detached to the garbage collector", () => {
  const [ordinary, pinned] = [new ArrayBuffer(8), new ArrayBuffer(8)];
  markAsUntransferable(pinned);

  freeMemory(ordinary);
  freeMemory(pinned);

  expect([ordinary.byteLength, pinned.byteLength]).toEqual([0, 8]);
});
