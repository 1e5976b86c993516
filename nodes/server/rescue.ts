/**
 * Restrictions of `serve --rescue`. Each is enforced at one choke point, so new features need no check of their own:
 * `createNode` starts no worker and fences the metadata, the blob store rejects writes, and the node gets no client for
 * peers, webhooks or a scanner.
 */
import { resolve } from "node:path";
import { RegistryError } from "../../shared/oci/errors.ts";
import type { Node, RunConfig } from "../node.ts";
import { listIfExists } from "../platform/files/directories.ts";
import type { Ports } from "../ports/ports.ts";
import { StartError } from "./start-error.ts";

export const NO_PEERS: Ports["peers"] = () => ({
  dial: () => {
    throw new RegistryError("UNAVAILABLE", undefined, {
      message: "an edge, or a node in rescue mode, contacts no other node",
    });
  },
});

/** Adapts a live node's configuration so a rescue node can run beside it. @throws {StartError} without data. */
export async function rescueConfig({ scanner: _unused, joinFile: _unread, ...config }: RunConfig): Promise<RunConfig> {
  if ((await listIfExists(config.data))?.includes("journal") !== true) {
    throw new StartError({
      kind: "notFound",
      what: "there is no data directory to rescue from",
      where: resolve(config.data),
      hint: "fill one with meridian restore, and name it with MERIDIAN_DATA or `data:`",
    });
  }
  const standalone = { join: [], peers: undefined, forceSolo: false, labControlPort: undefined };
  return { ...config, ...standalone, webhooks: [], isRescue: true };
}

/** @throws {StartError} when nobody could ever log in: creating accounts needs writes, and replicating them needs peers. */
export function expectUsableAccounts({ operations }: Node, data: string): void {
  if (operations.accounts.phase !== "pending") return;
  throw new StartError({
    kind: "conflict",
    what: "accounts are on, but this data has not got them yet, and rescue mode cannot set them up",
    where: data,
    hint: "if the data is from before accounts were turned on, leave out `auth` and listen on loopback",
  });
}
