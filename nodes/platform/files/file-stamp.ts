import type { BigIntStats } from "node:fs";
import { lstat } from "node:fs/promises";
import { unlessMissing } from "../system/system-error.ts";
import { withDiskErrors } from "./disk-failure.ts";

/** Returns a fingerprint of a file's metadata, which changes when the file is written, truncated or replaced. */
export function stampOf({ ino, size, mtimeNs, ctimeNs }: BigIntStats): string {
  return `${ino}:${size}:${mtimeNs}:${ctimeNs}`;
}

/** Returns `undefined` when there is no file. */
export async function stampAt(path: string): Promise<string | undefined> {
  const found = await withDiskErrors("looking for a file", () => unlessMissing(lstat(path, { bigint: true })));
  return found && stampOf(found);
}
