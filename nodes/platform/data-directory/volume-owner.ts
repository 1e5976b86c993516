/**
 * A node adopts every file in `blobs/`, and collects those that it does not need. If two nodes were given one volume for
 * `blobs/`, each would delete the other's layers and uploads. So such a volume names its node, and a new node with
 * another name refuses it. A node with the same name is taken for the owner on a new disk.
 */
import { lstat } from "node:fs/promises";
import { join } from "node:path";
import { DataDirectoryError } from "../files/data-directory-error.ts";
import { listIfExists } from "../files/directories.ts";
import { readJson, writeJson } from "../files/json-files.ts";

const FILE = "owner.json";

/** `name` is `CLUSTER/NODE`. @throws {DataDirectoryError} if the volume names another node. */
export async function expectOwnVolume(root: string, name: string): Promise<void> {
  const blobs = join(root, "blobs");
  const owner = await ownerOf(blobs);
  if (owner === undefined || owner === name) return;
  throw new DataDirectoryError(
    `${blobs} has the layers of ${owner}, and nodes cannot share it; ` +
      `give ${name} a volume of its own, or remove ${join(blobs, FILE)} if that node is gone for good`,
  );
}

/** Does nothing unless `blobs/` is a link or a mount of its own, in which case `staging/` is inside it. */
export async function claimVolume(root: string, name: string): Promise<void> {
  const blobs = join(root, "blobs");
  const isVolume = (await lstat(blobs)).isSymbolicLink() || (await listIfExists(blobs))?.includes("staging") === true;
  if (!isVolume || (await ownerOf(blobs)) === name) return;
  // A full volume must not keep its node from starting. The next start tries again.
  await writeJson(blobs, FILE, { owner: name }).catch(() => undefined);
}

async function ownerOf(blobs: string): Promise<string | undefined> {
  const record = await readJson(blobs, FILE);
  const owner = typeof record === "object" ? record["owner"] : undefined;
  return typeof owner === "string" ? owner : undefined;
}
