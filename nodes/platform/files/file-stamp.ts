import type { BigIntStats } from "node:fs";
import { lstat } from "node:fs/promises";
import { codeOf } from "../system/system-error.ts";
import { failureOf } from "./disk-failure.ts";

/** Writing to a file, truncating it or replacing it changes at least one of these. */
export function stampOf({ ino, size, mtimeNs, ctimeNs }: BigIntStats): string {
  return `${ino}:${size}:${mtimeNs}:${ctimeNs}`;
}

/** Returns `undefined` when there is no file. */
export async function stampAt(path: string): Promise<string | undefined> {
  try {
    return stampOf(await lstat(path, { bigint: true }));
  } catch (error) {
    if (codeOf(error) === "ENOENT") return undefined;
    throw failureOf("looking for a file", error);
  }
}
