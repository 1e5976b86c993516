import { describe, expect, test } from "vitest";

import { withDiskErrors } from "../../../../nodes/platform/files/disk-failure.ts";
import { DiskFullError, DurabilityError, TooManyFilesError } from "../../../../shared/disk-errors.ts";

function failingWith(code: string): () => Promise<never> {
  return async () => await Promise.reject(Object.assign(new Error(`${code}: it failed`), { code }));
}

describe("a write to the disk", () => {
  test("that succeeds returns its result", async () => {
    expect(await withDiskErrors("a name", async () => await Promise.resolve(7))).toBe(7);
  });

  test.each(["ENOSPC", "EDQUOT"])("that fails with %s is reported as a full disk", async (code) => {
    await expect(withDiskErrors("a name", failingWith(code))).rejects.toEqual(
      new DiskFullError("no space left for a name"),
    );
  });

  test.each(["EIO", "EROFS"])(
    "that fails with %s is reported as a disk that cannot be trusted any more",
    async (code) => {
      await expect(withDiskErrors("a name", failingWith(code))).rejects.toEqual(
        new DurabilityError(`disk error on a name (${code})`),
      );
    },
  );

  test.each(["EMFILE", "ENFILE"])("that fails with %s is reported as too many open files", async (code) => {
    await expect(withDiskErrors("a name", failingWith(code))).rejects.toEqual(
      new TooManyFilesError("too many files are open"),
    );
  });

  test("that fails for another reason keeps its error", async () => {
    await expect(withDiskErrors("a name", failingWith("EEXIST"))).rejects.toMatchObject({ code: "EEXIST" });
  });
});
