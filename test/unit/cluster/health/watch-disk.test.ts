import { describe, expect, test } from "vitest";
import { DISK_WATCH_MS, RESERVE_START_MS, WatchDisk } from "../../../../nodes/cluster/health/watch-disk.ts";
import { Workers } from "../../../../nodes/cluster/runtime/worker.ts";
import { RESERVE_BYTES, RESERVE_PARTS, UPLOAD_FREE_BYTES_MIN } from "../../../../shared/limits.ts";
import { StoredNode } from "../../../support/simulated/stored-node.ts";

const PLENTY = UPLOAD_FREE_BYTES_MIN + RESERVE_BYTES;
const TAKEN_MS = RESERVE_START_MS + (RESERVE_PARTS + 1) * DISK_WATCH_MS;

type Watched = { readonly node: StoredNode; readonly watch: WatchDisk; othersTake: number; isGone: boolean };

/** Starts a node on a disk of which others take `othersTake` bytes. */
async function watched(capacityBytes: number): Promise<Watched> {
  const takenBytes = (): number => {
    if (it.isGone) throw new Error("ENOENT: no such file or directory, statfs");
    return it.othersTake;
  };
  const node = await StoredNode.started({ capacityBytes, takenBytes });
  const { clock, timers, telemetry, metadata, disk } = node;
  const workers = new Workers({ clock, timers, telemetry });
  const watch = new WatchDisk({ reserve: disk.reserve, metadata, clock, workers, telemetry });
  const it: Watched = { node, watch, othersTake: 0, isGone: false };
  workers.start();
  return it;
}

describe("the disk monitor", () => {
  test("allocates the reserve once the node has started, one part at a time, and reports it", async () => {
    const { node } = await watched(PLENTY);
    const held = (): number => node.telemetry.read("meridian_storage_reserve_bytes");

    await node.world.runFor(RESERVE_START_MS - 1);
    expect(held()).toBe(0);
    await node.world.runFor(2 * DISK_WATCH_MS);
    expect(held()).toBe(RESERVE_BYTES / RESERVE_PARTS);
    await node.world.runFor(TAKEN_MS);

    expect(held()).toBe(RESERVE_BYTES);
    expect(node.telemetry.read("meridian_storage_free_bytes")).toBe(UPLOAD_FREE_BYTES_MIN);
  });

  test("leaves the space that uploads need", async () => {
    const { node } = await watched(PLENTY - 1);

    await node.world.runFor(TAKEN_MS);

    expect(node.disk.reserve.heldBytes()).toBe(0);
  });

  test("holds the node's own changes once the reserve was needed, says why, and releases them when there is room", async () => {
    const it = await watched(PLENTY);
    const { node } = it;
    const { writeGate } = node.metadata;
    await node.world.runFor(TAKEN_MS);
    it.othersTake = UPLOAD_FREE_BYTES_MIN;
    await node.world.runFor(DISK_WATCH_MS);
    expect(writeGate.reason("disk")).toBeUndefined();

    await node.disk.reserve.release();
    await node.world.runFor(DISK_WATCH_MS);

    expect(writeGate.reason("disk")).toBe("its disk is full: 64MiB free, and the reserve is in use");
    expect(node.telemetry.read("meridian_writes_held", { reason: "disk" })).toBe(1);
    await node.world.runFor(TAKEN_MS);
    expect(writeGate.reason("disk")).toBeDefined();

    it.othersTake = 0;
    await node.world.runFor(TAKEN_MS);

    expect(writeGate.reason("disk")).toBeUndefined();
    expect(node.disk.reserve.isFullyAllocated()).toBe(true);
  });

  test("reports that the reserve was needed, and holds nothing, when there is room again already", async () => {
    const { node } = await watched(PLENTY);
    await node.world.runFor(TAKEN_MS);

    await node.disk.reserve.release();
    await node.world.runFor(DISK_WATCH_MS);

    expect(node.metadata.writeGate.reason("disk")).toBeUndefined();
    expect(node.telemetry.logs.map(({ event }) => event)).toContain("the disk was full: metadata now uses the reserve");
  });

  test("reports once that uploads are refused for lack of space, and once that they are accepted again", async () => {
    const it = await watched(PLENTY);
    const { node, watch } = it;
    const told = (): readonly string[] =>
      node.telemetry.logs.flatMap(({ level, event }) => (event.startsWith("uploads") ? [`${level}: ${event}`] : []));
    await node.world.runFor(3 * DISK_WATCH_MS);
    expect([told(), watch.shortage]).toEqual([[], undefined]);

    it.othersTake = PLENTY / 2;
    await node.world.runFor(3 * DISK_WATCH_MS);
    expect(told()).toEqual(["warn: uploads are refused: the disk is nearly full"]);
    expect(watch.shortage).toBe("160MiB free; uploads are refused below 256MiB");

    it.othersTake = 0;
    await node.world.runFor(3 * DISK_WATCH_MS);
    expect(told().slice(1)).toEqual(["info: uploads are accepted again: the disk has enough free space"]);
    expect(watch.shortage).toBeUndefined();
  });

  test("fences the node when allocating the reserve fails with a disk error", async () => {
    const { node } = await watched(PLENTY);
    node.disk.reserve.fail();

    await node.world.runFor(TAKEN_MS);

    expect(node.metadata.fenceReason()?.message).toBe("EIO: the reserve cannot be written");
  });

  test("fences the node when the data directory has disappeared, and keeps monitoring", async () => {
    const it = await watched(PLENTY);
    const { node } = it;
    it.isGone = true;
    await node.world.runFor(DISK_WATCH_MS);

    expect(node.metadata.fenceReason()?.message).toMatch(/^cannot read the free space of the disk: .*ENOENT/);

    it.isGone = false;
    it.othersTake = PLENTY;
    await node.world.runFor(DISK_WATCH_MS);
    expect(node.telemetry.read("meridian_storage_free_bytes")).toBe(0);
  });
});
