import { readdir, statfs, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";

import { ReserveFiles } from "../../../../nodes/platform/blobs/reserve-files.ts";
import { RESERVE_BYTES, RESERVE_PARTS } from "../../../../shared/limits.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

const PART_BYTES = RESERVE_BYTES / RESERVE_PARTS;

describe("the disk reserve", () => {
  let root: string;
  let remove: () => Promise<void>;
  beforeEach(async () => {
    ({ path: root, remove } = await temporaryFolder());
  });
  afterEach(async () => await remove());

  test("is allocated one part at a time, kept over a restart, and released all at once", async () => {
    const before = await ReserveFiles.open(root);
    expect(before.heldBytes()).toBe(0);
    await before.take();
    await before.take();

    const after = await ReserveFiles.open(root);
    expect(after.heldBytes()).toBe(2 * PART_BYTES);
    expect(after.isFullyAllocated()).toBe(false);
    await after.release();

    expect(after.heldBytes()).toBe(0);
    expect(await readdir(join(root, "reserve"))).toEqual([]);
  });

  test("is completed when parts are missing, and never exceeds its size", async () => {
    const reserve = await ReserveFiles.open(root);
    for (let part = 0; part < RESERVE_PARTS + 1; part += 1) await reserve.take();

    expect(reserve.heldBytes()).toBe(RESERVE_BYTES);
    expect(reserve.isFullyAllocated()).toBe(true);
    expect(await readdir(join(root, "reserve"))).toHaveLength(RESERVE_PARTS);
  });

  test("does not include a part that a crash has left unfinished", async () => {
    const before = await ReserveFiles.open(root);
    await before.take();
    await truncate(join(root, "reserve", "0"), PART_BYTES - 1);

    const after = await ReserveFiles.open(root);

    expect(after.heldBytes()).toBe(0);
    await after.take();
    expect([after.heldBytes(), await readdir(join(root, "reserve"))]).toEqual([PART_BYTES, ["0"]]);
  });

  test("keeps a part that another process is allocating, until everything is released", async () => {
    await ReserveFiles.open(root);
    await writeFile(join(root, "reserve", "new"), "");

    const second = await ReserveFiles.open(root);

    expect(await readdir(join(root, "reserve"))).toEqual(["new"]);
    await second.release();
    expect(await readdir(join(root, "reserve"))).toEqual([]);
  });

  test("reports how much other space is free on its disk", async () => {
    const reserve = await ReserveFiles.open(root);
    const { bavail, frsize, blocks } = await statfs(root);

    expect(Math.abs(reserve.freeBytes() - bavail * frsize)).toBeLessThan(blocks * frsize * 0.05);
  });
});
