/**
 * Removes group and other permissions from the directories that hold password hashes and the cluster's keys. The
 * mode of the data directory itself is left to the operator: it may be a volume that the node does not own.
 */
import { chmod, readdir, stat } from "node:fs/promises";
import { join } from "node:path";

import { messageOf } from "../../../shared/oci/errors.ts";
import type { Telemetry } from "../../ports/telemetry.ts";

const METADATA_DIRECTORY = /^(?:meta|meta\.damaged-.+|journal|keys|format-\d+\.backup)$/;
const GROUP_AND_OTHERS = 0o077;

/** A failure is only a warning: some volumes have a fixed owner or no file modes, and the node still works on them. */
export async function restrictMetadata(root: string, telemetry: Telemetry): Promise<void> {
  for (const name of (await readdir(root)).filter((found) => METADATA_DIRECTORY.test(found))) {
    const directory = join(root, name);
    try {
      const { mode } = await stat(directory);
      if ((mode & GROUP_AND_OTHERS) !== 0) await chmod(directory, mode & 0o7777 & ~GROUP_AND_OTHERS);
    } catch (cause) {
      const event = "cannot keep other users from reading the metadata; make the node's user own the directory";
      telemetry.log("warn", event, { folder: directory, problem: messageOf(cause) });
    }
  }
}
