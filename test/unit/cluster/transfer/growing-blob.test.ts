import { describe, expect, onTestFinished, test } from "vitest";
import { SimDisk } from "../../../../cluster-sim/ports/sim-disk.ts";
import { Prng } from "../../../../cluster-sim/prng.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { GrowingBlob } from "../../../../nodes/cluster/transfer/growing-blob.ts";
import { openDataDirectory } from "../../../../nodes/platform/data-directory/data-directory.ts";
import type { Sendfile } from "../../../../nodes/ports/sendable.ts";
import { BUFFERED_PREFIX_BYTES } from "../../../../nodes/storage/blobs/sendfile.ts";
import { BLOB_READ_CHUNK_BYTES as CHUNK } from "../../../../shared/limits.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";
import { SILENT } from "../../../support/fixtures/metadata-fixture.ts";
import { noise } from "../../../support/fixtures/oci-fixtures.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

const BYTES = Buffer.alloc(40 * CHUNK);

/** A blob that has landed, and what its reader has got, counted in chunks. */
async function landed() {
  const disk = new SimDisk({ prng: new Prng(1) });
  const staging = await disk.stage("growing");
  const blob = new GrowingBlob(staging, BYTES.length, {
    openStored: async () => await disk.open(digestOf(BYTES)),
    toReaderError: (cause) => cause,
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

    blob.markVerified();
    await reading;

    expect(got).toHaveLength(40);
  });

  test("gets the last chunk from the store if the commit has closed the staging file first", async () => {
    const { blob, staging, got, reading } = await landed();

    await staging.commit(digestOf(BYTES));
    blob.markVerified();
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

describe("a reader to whose connection the system can send", () => {
  async function sending() {
    const disk = new SimDisk({ prng: new Prng(1) });
    const staging = Object.assign(await disk.stage("growing"), { fileUpTo: async () => await Promise.resolve({}) });
    const blob = new GrowingBlob(staging, BYTES.length, {
      openStored: async () => await disk.open(digestOf(BYTES)),
      toReaderError: (cause) => cause,
    });
    const got: string[] = [];
    const sendfile: Sendfile = async (_file, { start, end }) => {
      got.push(`${(end - start) / CHUNK} by the system`);
      return await Promise.resolve(true);
    };
    await blob.append(BYTES);
    const chunks = blob.read({ start: 0, end: blob.size }, blob.size, new AbortController().signal, sendfile);
    const reading = Array.fromAsync(chunks, ({ length }) => got.push(`${length / CHUNK} by hand`));
    await new World().runUntilIdle();
    return { blob, got, reading };
  }

  test("gets the first chunk from the node, and the last only once the blob is verified", async () => {
    const { blob, got, reading } = await sending();
    const before = got.splice(0);

    blob.markVerified();
    await reading;

    const prefix = BUFFERED_PREFIX_BYTES / CHUNK;
    expect([before, got]).toEqual([[`${prefix} by hand`, `${39 - prefix} by the system`], ["1 by the system"]]);
  });

  test("fails when the bytes turn out to be wrong, even if a right copy follows at once", async () => {
    const { blob, got, reading } = await sending();
    const replacing = blob
      .restart()
      .then(async () => await blob.append(BYTES))
      .then(() => blob.markVerified());

    await expect(Promise.all([reading, replacing])).rejects.toMatchObject({ code: "UNAVAILABLE" });
    expect(got).toHaveLength(2);
  });
});

test.for([
  ["succeeds", (blob: GrowingBlob) => blob.complete()],
  ["fails", (blob: GrowingBlob) => blob.fail(new Error("the bucket is down"))],
] as const)("a queued client finishes from the verified file when the upload to the bucket %s", async ([, settle]) => {
  const folder = await temporaryFolder();
  const { disk, close } = await openDataDirectory(folder.path, SILENT);
  onTestFinished(async () => {
    await close();
    await folder.remove();
  });
  const bytes = noise(4 * CHUNK, "a layer");
  const staging = await disk.stage("growing");
  const blob = new GrowingBlob(staging, bytes.length, {
    openStored: async () => undefined,
    toReaderError: (cause) => cause,
  });
  await blob.append(bytes);

  const got: Buffer[] = [];
  for await (const chunk of blob.read(
    { start: 0, end: blob.size },
    blob.size,
    new AbortController().signal,
    async () => false,
  )) {
    got.push(Buffer.from(chunk));
    if (got.length > 1) continue;
    blob.markVerified();
    await staging.discard();
    settle(blob);
  }

  expect(digestOf(Buffer.concat(got))).toBe(digestOf(bytes));
});
