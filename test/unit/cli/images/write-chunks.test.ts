import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { writeChunks } from "../../../../nodes/cli/images/write/write-chunks.ts";
import { inChunks } from "../../../../nodes/platform/registry-client/chunks.ts";
import { noise } from "../../../support/fixtures/oci-fixtures.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

const folder = await temporaryFolder();
afterAll(folder.remove);

test.for([0, 1, 2 ** 20, 5 * 2 ** 20 + 1])("%i bytes are written in order, and only then released", async (size) => {
  const [path, bytes] = [join(folder.path, String(size)), Buffer.from(noise(size, "a layer"))];
  await using file = await open(path, "wx");
  let released = 0;

  await writeChunks(file, inChunks(ReadableStream.from([bytes]), 65_536), (chunk) => {
    released += chunk.fill(0).length;
  });

  expect([(await readFile(path)).equals(bytes), released]).toEqual([true, size]);
});

test("a write that fails ends the download", async () => {
  await using file = await open(import.meta.filename, "r");
  const chunks = inChunks(ReadableStream.from([noise(5 * 2 ** 20, "a layer")]), 65_536);

  await expect(writeChunks(file, chunks, undefined)).rejects.toThrow("EBADF");
});
