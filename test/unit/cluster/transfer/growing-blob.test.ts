import { describe, expect, test } from "vitest";
import { SimDisk } from "../../../../cluster-sim/ports/sim-disk.ts";
import { Prng } from "../../../../cluster-sim/prng.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { GrowingBlob } from "../../../../nodes/cluster/transfer/growing-blob.ts";
import { BLOB_READ_CHUNK_BYTES as CHUNK } from "../../../../shared/limits.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";

const BYTES = Buffer.alloc(40 * CHUNK);

/** A blob that has landed, and what its reader has got, counted in chunks. */
async function landed() {
  const disk = new SimDisk({ prng: new Prng(1) });
  const staging = await disk.stage("growing");
  const blob = new GrowingBlob(staging, BYTES.length, {
    openStored: async () => await disk.open(digestOf(BYTES)),
    refusalOf: (cause) => cause,
  });
  const got: number[] = [];
  await blob.append(BYTES);
  const chunks = blob.read({ start: 0, end: blob.size }, blob.size, new AbortController().signal);
  const reading = Array.fromAsync(chunks, ({ length }) => got.push(length / CHUNK));
  await new World().runUntilIdle();
  return { blob, staging, got, reading };
}

describe("a reader of a growing blob", () => {
  test("does not get the last chunk before the transfer has vouched for the blob", async () => {
    const { blob, staging, got, reading } = await landed();
    const before = got.splice(0);

    await staging.commit(digestOf(BYTES));
    blob.complete();
    await reading;

    expect([before, got]).toEqual([Array.from({ length: 39 }, () => 1), [1]]);
  });

  test("gets the last chunk once the blob is verified, although it is not durable", async () => {
    const { blob, got, reading } = await landed();

    blob.verified();
    await reading;

    expect(got).toHaveLength(40);
  });

  test("gets the last chunk from the store if the commit has closed the staging file first", async () => {
    const { blob, staging, got, reading } = await landed();

    await staging.commit(digestOf(BYTES));
    blob.verified();
    await new World().runUntilIdle();
    const before = got.length;
    blob.complete();
    await reading;

    expect([before, got.length]).toEqual([39, 40]);
  });

  test("fails when the bytes turn out to be wrong", async () => {
    const { blob, reading } = await landed();

    await expect(Promise.all([reading, blob.restart()])).rejects.toMatchObject({ code: "UNAVAILABLE" });
  });
});
