/** Finds the parts of a data directory that the node's user may not use, as after a restore or a start by root. */
import { access, constants } from "node:fs/promises";
import { join } from "node:path";
import { listIfExists } from "../files/directories.ts";
import { codeOf } from "../system/system-error.ts";

const { R_OK, W_OK, X_OK } = constants;
const PERMISSION_ERRORS: ReadonlySet<string> = new Set(["EACCES", "EPERM"]);
/** The start reads the files of these directories. */
const METADATA_DIRECTORIES = ["meta", "journal", "keys"];
/** These can have millions of files, which the start does not read. */
const BLOB_DIRECTORIES = ["blobs", "staging", "quarantine", "reserve"];

export function isPermissionError(cause: unknown): cause is Error {
  return cause instanceof Error && PERMISSION_ERRORS.has(codeOf(cause) ?? "");
}

/** @throws only permission errors. A running node deletes files meanwhile, and the start repairs other damage. */
export async function expectAccess(root: string): Promise<void> {
  for (const name of [...METADATA_DIRECTORIES, ...BLOB_DIRECTORIES]) {
    const directory = join(root, name);
    await access(directory, R_OK | W_OK | X_OK).catch(throwIfDenied);
    if (!METADATA_DIRECTORIES.includes(name)) continue;
    for (const file of (await listIfExists(directory).catch(throwIfDenied)) ?? []) {
      // The directory may be a volume of its own.
      if (file !== "lost+found") await access(join(directory, file), R_OK | W_OK).catch(throwIfDenied);
    }
  }
}

function throwIfDenied(cause: unknown): undefined {
  if (isPermissionError(cause)) throw cause;
  return undefined;
}
