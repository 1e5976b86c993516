/**
 * Keeps the other members' addresses in `joinFile`, outside the data directory, and uses them as seeds. A node that has
 * lost its data then waits for its cluster instead of starting a new one, even if it was the first node.
 */
import { readFile } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { isPeerAddress } from "../../shared/config/sections/join.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { Node, RunConfig } from "../node.ts";
import { writeAtomically } from "../platform/files/directories.ts";
import { StartError } from "./start-error.ts";

const UPDATE_MS = 500;

/** Returns the seeds of `join` and `joinFile`. @throws {StartError} also for a missing file, which may have had some. */
export async function readSeeds({ join, joinFile }: RunConfig): Promise<readonly string[]> {
  if (joinFile === undefined) return join;
  try {
    const addresses = (await readFile(joinFile, "utf8")).split(/\s+/).filter((word) => word !== "");
    if (!addresses.every(isPeerAddress)) throw new Error("a line is not host:port");
    return [...new Set([...join, ...addresses])];
  } catch (cause) {
    const hint = "write another member's peer address into it; leave it empty only for the first node of a new cluster";
    throw new StartError({ kind: "usage", what: `cannot use joinFile: ${messageOf(cause)}`, where: joinFile, hint });
  }
}

export function updateJoinFile({ joinFile }: RunConfig, { workers, memberAddresses }: Node): void {
  if (joinFile === undefined) return;
  let written: string | undefined;
  workers.every(UPDATE_MS, {
    name: "join-file",
    work: async () => {
      const text = memberAddresses()
        ?.map((address) => `${address}\n`)
        .join("");
      if (text === undefined || text === written) return;
      await writeAtomically(dirname(joinFile), basename(joinFile), Buffer.from(text));
      written = text;
    },
  });
}
