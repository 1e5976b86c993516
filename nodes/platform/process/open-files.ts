/**
 * Shares out the files that the process may open. If connections could take them all, no request could open a blob, and
 * LevelDB would take no more writes once it had failed to open a table.
 */
import { readFile } from "node:fs/promises";

import type { NodeConfig } from "../../../shared/config/config.ts";
import { OPS_CONNECTIONS_MAX, PEER_CONNECTIONS_MAX, POOL_CONNECTIONS_DEFAULT } from "../../../shared/limits.ts";

/** Files of the runtime, its threads, the journal and the store. */
const OWN_FILES = 128;
/** The socket, a blob, an upload that waits for its next request, and one towards peers, monitoring and refusals. */
const FILES_PER_CONNECTION = 4;
const CONNECTIONS_MIN = 8;
/** One pool may open a connection for so many of clients, which seldom use all their files at once. */
const CONNECTIONS_PER_POOLED = 14;

type Limits = NodeConfig["limits"];

export type OtherConnections = { readonly peer: number; readonly ops: number };

/** Returns the soft `RLIMIT_NOFILE`, which Node has raised to the hard one; infinity where the system does not tell. */
export async function openFilesMax(): Promise<number> {
  const limits = await readFile("/proc/self/limits", "latin1").catch(() => "");
  return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
}

/** Returns `limits` with no more connections than `filesMax` files can serve. A client keeps its share of them. */
export function withinOpenFiles(limits: Limits, filesMax: number): Limits {
  const connections = connectionsFor(filesMax);
  if (connections >= limits.connections) return limits;
  const connectionsPerClient = Math.ceil((connections * limits.connectionsPerClient) / limits.connections);
  return { ...limits, connections, connectionsPerClient };
}

/** Returns how many connections the other two listeners may take. With refusals, they share the fourth file of each. */
export function otherConnections(filesMax: number): OtherConnections {
  const files = connectionsFor(filesMax);
  return {
    peer: Math.min(PEER_CONNECTIONS_MAX, Math.floor(files / 2)),
    ops: Math.min(OPS_CONNECTIONS_MAX, Math.floor(files / 4)),
  };
}

/** Returns how many connections for blobs the node may open to one peer. 1,024 files allow for the default. */
export function poolConnections(filesMax: number, wanted = POOL_CONNECTIONS_DEFAULT): number {
  return Math.min(wanted, Math.ceil(connectionsFor(filesMax) / CONNECTIONS_PER_POOLED));
}

function connectionsFor(filesMax: number): number {
  return Math.max(CONNECTIONS_MIN, Math.floor((filesMax - OWN_FILES) / FILES_PER_CONNECTION));
}
