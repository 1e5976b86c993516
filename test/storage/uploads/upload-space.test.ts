import { expect, test } from "vitest";

import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { World } from "../../../cluster-sim/world.ts";
import { DISK_SPACE_CACHED_MS_MAX, UploadSpace } from "../../../nodes/storage/blobs/upload-space.ts";
import { UPLOAD_FREE_BYTES_MIN, UPLOAD_SPACE_CHECK_BYTES } from "../../../shared/limits.ts";

/** A disk with `spareBytes` more than uploads must leave free. It counts how often it is asked. */
function spaceOf(spareBytes: number) {
  const world = new World(1);
  const disk = { spareBytes, asked: 0 };
  const freeBytes = async (): Promise<number> => {
    disk.asked += 1;
    return await Promise.resolve(UPLOAD_FREE_BYTES_MIN + disk.spareBytes);
  };
  return { world, disk, room: new UploadSpace({ disk: { freeBytes }, clock: new SimClock(world) }) };
}

test("the free space is read once for all concurrent uploads, and again after a moment", async () => {
  const { world, disk, room } = spaceOf(1_000_000);

  await Promise.all(Array.from({ length: 64 }, async () => await room.reserve(100)));
  await room.reserve(100);
  expect(disk.asked).toBe(1);
  await world.runFor(DISK_SPACE_CACHED_MS_MAX + 1);
  await room.reserve(100);

  expect(disk.asked).toBe(2);
});

test("space that was promised is not promised again, and no upload is refused before the disk was asked again", async () => {
  const { disk, room } = spaceOf(1_000);
  await room.reserve(900);

  disk.spareBytes = 100;
  await expect(room.reserve(101)).rejects.toMatchObject({ code: "UNAVAILABLE", message: "disk full" });
  expect(disk.asked).toBe(2);
  disk.spareBytes = 2_000;
  await room.reserve(1_500);

  expect(disk.asked).toBe(3);
});

test("one reading of the free space promises no more than an upload may write between two of its own checks", async () => {
  const { disk, room } = spaceOf(10 * UPLOAD_SPACE_CHECK_BYTES);

  for (let count = 0; count < 4; count += 1) await room.reserve(UPLOAD_SPACE_CHECK_BYTES / 2);

  expect(disk.asked).toBe(2);
});
