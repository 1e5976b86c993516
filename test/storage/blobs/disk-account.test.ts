import { describe, expect, test } from "vitest";

import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { World } from "../../../cluster-sim/world.ts";
import { DISK_SPACE_CACHED_MS_MAX, DiskAccount } from "../../../nodes/storage/blobs/disk-account.ts";
import {
  RESERVATION_IDLE_MS,
  type Reservation,
  SPACE_PRIORITIES,
  type SpacePriority,
} from "../../../nodes/storage/blobs/reservation.ts";
import { ScratchFiles } from "../../../nodes/storage/blobs/scratch-files.ts";
import { UPLOAD_FREE_BYTES_MIN, UPLOAD_SPACE_CHECK_BYTES } from "../../../shared/limits.ts";

const [MIB, GIB] = [1024 ** 2, 1024 ** 3];
const PRIORITIES = ["upload", "transfer", "background", "prefetch"] as const;
const DISK_FULL = { code: "UNAVAILABLE", status: 503, message: expect.stringMatching(/^disk full/) };

/** A disk with `spareBytes` more than uploads must leave free, and with lazy copies that go a gibibyte at a time. */
function accountOf(spareBytes: number, lazyBytes = 0) {
  const world = new World(1);
  const disk = { spareBytes, lazyBytes, asked: 0 };
  const freeBytes = async (): Promise<number> => {
    disk.asked += 1;
    return await Promise.resolve(UPLOAD_FREE_BYTES_MIN + disk.spareBytes);
  };
  const account = new DiskAccount({ disk: { freeBytes }, clock: new SimClock(world) });
  account.reclaimers["lazy-copies"] = {
    reclaimableBytes: async () => await Promise.resolve(disk.lazyBytes),
    reclaim: async () => {
      const bytes = Math.min(GIB, disk.lazyBytes);
      disk.lazyBytes -= bytes;
      disk.spareBytes += bytes;
      return await Promise.resolve(bytes > 0);
    },
  };
  const reserve = async (priority: SpacePriority, bytes: number): Promise<Reservation> => {
    const reservation = account.open(priority);
    await reservation.reserve(bytes);
    return reservation;
  };
  const write = async (reservation: Reservation, bytes: number): Promise<void> => {
    for (let left = bytes; left > 0; left -= 64 * MIB) {
      await reservation.spend(Math.min(left, 64 * MIB));
      disk.spareBytes -= Math.min(left, 64 * MIB);
    }
  };
  /** Whether `bytes` fit, and whether one more does. */
  const fitsUpTo = async (bytes: number, priority: SpacePriority) => [
    await account.fits(bytes, priority),
    await account.fits(bytes + 1, priority),
  ];
  return { world, disk, account, reserve, write, fitsUpTo };
}

describe("the free space", () => {
  test("is read once for all concurrent writes, and again after a moment", async () => {
    const { world, disk, account } = accountOf(1_000_000);
    const upload = account.open("upload");

    await Promise.all(Array.from({ length: 64 }, async () => await account.open("upload").spend(100)));
    await upload.spend(100);
    expect(disk.asked).toBe(1);
    await world.runFor(DISK_SPACE_CACHED_MS_MAX + 1);
    await upload.spend(100);

    expect(disk.asked).toBe(2);
  });

  test("is not given out twice, and is read again before a refusal", async () => {
    const { disk, account, write } = accountOf(1_000);
    await write(account.open("upload"), 900);

    await expect(account.open("upload").spend(101)).rejects.toMatchObject(DISK_FULL);
    disk.spareBytes = 2_000;
    await account.open("upload").spend(1_500);

    expect(disk.asked).toBe(3);
  });

  test("is read again after a bounded number of bytes", async () => {
    const { disk, account } = accountOf(10 * UPLOAD_SPACE_CHECK_BYTES);

    for (let count = 0; count < 4; count += 1) await account.open("upload").spend(UPLOAD_SPACE_CHECK_BYTES / 2);

    expect(disk.asked).toBe(2);
  });
});

describe("a layer of 200 GiB", () => {
  test.each(PRIORITIES)("fits as %s to the byte, beside that margin", async (priority) => {
    const { fitsUpTo } = accountOf(200 * GIB + SPACE_PRIORITIES[priority].marginBytes - UPLOAD_FREE_BYTES_MIN);

    expect(await fitsUpTo(200 * GIB, priority)).toEqual([true, false]);
  });

  test("is refused with the figures, and nothing is evicted for it", async () => {
    const { disk, reserve } = accountOf(20 * GIB, 100 * GIB);

    await expect(reserve("upload", 200 * GIB)).rejects.toMatchObject({
      message: "disk full: needs at least 200GiB, has room for 120GiB",
      detail: { neededBytes: 200 * GIB, availableBytes: 120 * GIB, freeBytes: 20 * GIB + UPLOAD_FREE_BYTES_MIN },
    });
    expect(disk.lazyBytes).toBe(100 * GIB);
  });

  test("evicts only as its bytes arrive, and ends on a disk that holds exactly that much", async () => {
    const { disk, reserve, write } = accountOf(GIB, 199 * GIB);

    const upload = await reserve("upload", 200 * GIB);
    expect(disk.lazyBytes).toBe(199 * GIB);
    await write(upload, 50 * GIB);
    expect(disk.lazyBytes).toBe(150 * GIB);
    await write(upload, 150 * GIB);

    expect([disk.lazyBytes, disk.spareBytes]).toEqual([0, 0]);
    await expect(upload.spend(1)).rejects.toMatchObject(DISK_FULL);
  });

  test.each(["upload", "transfer"] as const)("counts once while half of its %s has arrived", async (priority) => {
    const { reserve, write, fitsUpTo } = accountOf(250 * GIB);

    await write(await reserve(priority, 200 * GIB), 100 * GIB);

    expect(await fitsUpTo(50 * GIB, priority)).toEqual([true, false]);
  });

  test("keeps its space at 100 Mbit/s from an upload that states no size, without evicting for that", async () => {
    const { world, disk, account, reserve, write } = accountOf(100 * GIB, 101 * GIB);
    const [large, other] = [await reserve("upload", 200 * GIB), account.open("upload")];
    for (let second = 0; second < 30; second += 1) {
      await write(large, 12_500_000);
      await world.runFor(1_000);
    }

    await write(other, GIB);

    await expect(other.spend(1)).rejects.toMatchObject(DISK_FULL);
    expect(disk.lazyBytes).toBe(101 * GIB);
  });
});

describe("an upload", () => {
  test("holds nothing before its first byte, after a silence, or once it has ended", async () => {
    const { world, account, reserve, write } = accountOf(200 * GIB);
    const upload = await reserve("upload", 101 * GIB);
    const held = [account.reservedBytes()];

    await write(upload, GIB);
    await world.runFor(RESERVATION_IDLE_MS);
    held.push(account.reservedBytes());
    await world.runFor(1);
    held.push(account.reservedBytes());
    await write(upload, GIB);
    held.push(account.reservedBytes());
    upload[Symbol.dispose]();

    expect([...held, account.reservedBytes()]).toEqual([0, 100 * GIB, 0, 99 * GIB, 0]);
  });

  test("that trickles holds what it would send in a day", async () => {
    const { world, account, reserve, write } = accountOf(200 * GIB);
    const upload = await reserve("upload", 200 * GIB);

    for (let second = 0; second < 100; second += 1) {
      await write(upload, 1_000);
      await world.runFor(1_000);
    }

    expect(account.reservedBytes()).toBe(86_400_000);
  });

  test("that was idle does not get back the space that another has begun to use", async () => {
    const { reserve, write } = accountOf(10 * GIB);
    const [idle, busy] = [await reserve("upload", 8 * GIB), await reserve("upload", 8 * GIB)];
    await write(busy, GIB);

    await write(idle, 2 * GIB);

    await expect(idle.spend(1)).rejects.toMatchObject(DISK_FULL);
    await write(busy, 7 * GIB);
  });
});

describe("background work", () => {
  test("gets the space for one of two needs that are made at once", async () => {
    const { reserve } = accountOf(GIB, 10 * GIB);

    const results = await Promise.allSettled([reserve("background", 6 * GIB), reserve("background", 6 * GIB)]);

    expect(results.map(({ status }) => status)).toEqual(["fulfilled", "rejected"]);
  });

  test("yields its reservation to a later upload, and stops short of that upload's space", async () => {
    const { reserve, write } = accountOf(10 * GIB + UPLOAD_FREE_BYTES_MIN);
    const copy = await reserve("background", 10 * GIB);
    const upload = await reserve("upload", 8 * GIB);
    await write(upload, GIB);

    await write(copy, 2 * GIB);
    expect(copy.hasYielded()).toBe(false);
    await expect(copy.spend(1)).rejects.toMatchObject(DISK_FULL);

    expect(copy.hasYielded()).toBe(true);
    await write(upload, 7 * GIB);
  });

  test("counts on lazy copies, unless it only prefetches", async () => {
    const { account } = accountOf(GIB, 10 * GIB);

    expect([await account.fits(GIB, "background"), await account.fits(GIB, "prefetch")]).toEqual([true, false]);
  });

  test("is no shortage when it is refused, but an upload is", async () => {
    const { account } = accountOf(MIB);

    await account.fits(2 * MIB, "background");
    expect(await account.shortage()).toBeUndefined();
    await account.fits(2 * MIB, "upload");

    expect(await account.shortage()).toBe("257MiB free, which was too little for a blob");
  });

  test("loses its scratch files to the bytes of an upload, after the lazy copies, and to nothing else", async () => {
    const { disk, account, reserve, write, fitsUpTo } = accountOf(0, GIB);
    const scratchFiles = new ScratchFiles();
    account.reclaimers["scratch-files"] = scratchFiles;
    const scan = scratchFiles.add(() => 2 * GIB);
    scan.signal.addEventListener("abort", () => {
      disk.spareBytes += 2 * GIB;
      scan[Symbol.dispose]();
    });

    expect(await fitsUpTo(GIB, "transfer")).toEqual([true, false]);
    const upload = await reserve("upload", 3 * GIB);
    await write(upload, GIB);
    await expect(account.open("transfer").spend(1)).rejects.toMatchObject(DISK_FULL);
    expect(scan.signal.aborted).toBe(false);
    await write(upload, 2 * GIB);

    expect(scan.signal.reason).toMatchObject({ message: "disk full: a push needed the space" });
  });
});
