/**
 * Budgets the process's file descriptors. If connections could use them all, no request could open a blob, and LevelDB
 * would reject all writes once it had failed to open a table.
 *
 * After `RESERVED_FILES`, they are divided into 64 shares. No use can take another's, so long requests never keep a new
 * connection out, such as a health check or a tunnel. Connections to peers use what the others leave free.
 *
 *   32  clients' connections
 *   18  the `DescriptorBudget`: what their requests have open
 *    2  clients' connections that wait or are being refused
 *    1  the files of uploads between two requests
 *    8  the peer listener
 *    3  the ops listener
 */
import { readFile } from "node:fs/promises";

import type { NodeConfig } from "../../../shared/config/config.ts";
import { OPS_CONNECTIONS_MAX, PEER_CONNECTIONS_MAX, POOL_CONNECTIONS_DEFAULT } from "../../../shared/limits.ts";

/** Descriptors reserved for the runtime, its threads, the journal and the store. */
const RESERVED_FILES = 128;
const SHARES = { all: 64, connections: 32, budget: 18, waiting: 1.5, idleUploads: 1, peer: 8, ops: 3 } as const;
/** With fewer descriptors than this, a node cannot work anyway. */
const SHARED_FILES_MIN = 64;
/** Connections that one client leaves to all others when descriptors are scarce. */
const OTHER_CLIENTS_CONNECTIONS = 512;
/** Client connections per pooled outbound connection to a peer. Pools use the descriptors that clients leave idle. */
const CLIENT_TO_POOL_RATIO = 28;

type Limits = NodeConfig["limits"];

export type OtherConnections = { readonly peer: number; readonly ops: number };

/** Returns the soft `RLIMIT_NOFILE`, which Node has raised to the hard one; infinity if it is unknown. */
export async function openFilesMax(): Promise<number> {
  const limits = await readFile("/proc/self/limits", "latin1").catch(() => "");
  return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
}

/** Lowers the connection limit to fit `filesMax` descriptors, and the per-client limit with it. */
export function clampToFileLimit(limits: Limits, filesMax: number): Limits {
  const connections = shareOf(filesMax, "connections");
  if (connections >= limits.connections) return limits;
  const proportional = Math.ceil((connections * limits.connectionsPerClient) / limits.connections);
  // One address may be a whole fleet behind NAT, so it loses no more than the others need.
  const connectionsPerClient = Math.max(
    proportional,
    Math.min(limits.connectionsPerClient, connections - OTHER_CLIENTS_CONNECTIONS),
  );
  return { ...limits, connections, connectionsPerClient };
}

/** Returns the limits of the peer and ops listeners. */
export function otherConnections(filesMax: number): OtherConnections {
  return {
    peer: Math.min(PEER_CONNECTIONS_MAX, shareOf(filesMax, "peer")),
    ops: Math.min(OPS_CONNECTIONS_MAX, shareOf(filesMax, "ops")),
  };
}

/** Returns the size of the pool of blob connections to one peer. 1,024 descriptors suffice for the default. */
export function poolConnections(filesMax: number, wanted = POOL_CONNECTIONS_DEFAULT): number {
  return Math.min(wanted, Math.ceil(shareOf(filesMax, "connections") / CLIENT_TO_POOL_RATIO));
}

/** Returns how many of `filesMax` descriptors are for `use`. */
export function shareOf(filesMax: number, use: keyof typeof SHARES): number {
  return Math.floor((Math.max(SHARED_FILES_MIN, filesMax - RESERVED_FILES) * SHARES[use]) / SHARES.all);
}
