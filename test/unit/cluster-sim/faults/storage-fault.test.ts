import { describe, expect, test } from "vitest";
import { hostKv } from "../../../../cluster-sim/host/host-kv.ts";
import { diskError, type StorageFault, WELL } from "../../../../cluster-sim/host/storage-fault.ts";
import { SimDisk } from "../../../../cluster-sim/ports/sim-disk.ts";
import { SimKv } from "../../../../cluster-sim/ports/sim-kv.ts";
import { Prng } from "../../../../cluster-sim/prng.ts";
import { World } from "../../../../cluster-sim/world.ts";
import type { Kv } from "../../../../nodes/ports/kv.ts";
import { addChecksum, verifyChecksum } from "../../../../nodes/storage/schema/envelope.ts";
import { DiskFullError, DurabilityError } from "../../../../shared/disk-errors.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";
import { staged } from "../../../contract/disk-contract.ts";

const KEY = Buffer.from("key");
const OTHER = Buffer.from("other");
const HELLO = Buffer.from("hello, world");

type Store = { readonly world: World; readonly kv: Kv; readonly wrongTries: () => number; readonly kept: SimKv };

/** A store with two rows, on a machine that is as ill as `storageFault` says. */
async function store(storageFault: Partial<StorageFault>, seed = 1): Promise<Store> {
  const [world, kept] = [new World(seed), new SimKv()];
  for (const key of [KEY, OTHER]) await kept.commit([{ kind: "put", key, value: addChecksum(key, HELLO) }]);
  let wrongTries = 0;
  const kv = hostKv(
    {
      kv: kept,
      rows: () => kept.image(),
      prng: new Prng(seed),
      isDead: () => false,
      sleep: world.delay,
      commitMsMax: 0,
      storageFault: () => ({ ...WELL, ...storageFault }),
      commit: async (writes) => await kept.commit(writes),
      onWrongTry: () => {
        wrongTries += 1;
      },
    },
    () => undefined,
  );
  return { world, kv, wrongTries: () => wrongTries, kept };
}

describe("a simulated store with faults", () => {
  test("returns wrong values, which the checksum around each value reveals", async () => {
    const { kv } = await store({ kvMisreads: 1 });
    const seen = new Set<string>();

    for (let read = 0; read < 40; read += 1) {
      const sealed = await kv.get(KEY);
      try {
        seen.add(Buffer.from(verifyChecksum(KEY, sealed ?? new Uint8Array())).toString());
      } catch (error) {
        seen.add(error instanceof Error ? error.name : "");
      }
    }

    // Another row's value may be the row's own, when there are only two.
    expect(seen).toEqual(new Set(["DamagedRowError", HELLO.toString()]));
  });

  test("fails reads, and leaves the stored data unchanged", async () => {
    const { kv, kept } = await store({ kvReadErrors: 1 });

    await expect(kv.get(KEY)).rejects.toThrow("EIO");

    expect(await kept.get(KEY)).toEqual(addChecksum(KEY, HELLO));
  });

  test("may or may not have written a batch that it failed; writing again after a failure is reported", async () => {
    const fates = new Set<boolean>();
    for (let seed = 1; seed <= 12; seed += 1) {
      const { world, kv, kept, wrongTries } = await store({ kvWriteErrors: 1 }, seed);

      const write = world.run(kv.commit([{ kind: "put", key: KEY, value: HELLO }]));

      await expect(write).rejects.toThrow(DurabilityError);
      fates.add(Buffer.compare((await kept.get(KEY)) ?? HELLO, HELLO) === 0);
      expect(wrongTries()).toBe(0);
      await expect(world.run(kv.commit([]))).rejects.toThrow(DurabilityError);
      expect(wrongTries()).toBe(1);
    }

    expect(fates).toEqual(new Set([true, false]));
  });

  test("takes long to sync, but succeeds", async () => {
    const { world, kv, kept } = await store({ syncMs: 10_000 });

    await world.run(kv.commit([{ kind: "put", key: KEY, value: HELLO }]));

    expect(world.nowMs).toBeGreaterThan(500);
    expect(await kept.get(KEY)).toEqual(HELLO);
  });
});

describe("a simulated disk with faults", () => {
  test("can be full for writers while readers are served", () => {
    const full = { ...WELL, isFull: true };

    expect(diskError("append", full, new Prng(1))).toBeInstanceOf(DiskFullError);
    expect(diskError("read", full, new Prng(1))).toBeUndefined();
  });

  test("fails writes and reads as a broken disk does, and openings for reasons that pass", () => {
    const failing = { ...WELL, blobWriteErrors: 1, blobReadErrors: 1 };

    expect(diskError("commit", failing, new Prng(1))).toBeInstanceOf(DurabilityError);
    expect(diskError("read", failing, new Prng(1))).toBeInstanceOf(DurabilityError);
    expect(diskError("open", failing, new Prng(1))).not.toBeInstanceOf(DurabilityError);
    expect(diskError("read", undefined, new Prng(1))).toBeUndefined();
  });

  test("flips single bits, and only where it is allowed to", async () => {
    const disk = new SimDisk();
    const [one, two] = [HELLO, Buffer.from("another")];
    for (const bytes of [one, two]) await (await staged(disk, "a", bytes)).commit(digestOf(bytes));

    const corrupt = disk.rot((digest) => digest === digestOf(one));

    expect([corrupt, disk.isWhole(digestOf(one)), disk.isWhole(digestOf(two))]).toEqual([1, false, true]);
    expect(await disk.stat(digestOf(one))).toBe(one.length);
  });
});
