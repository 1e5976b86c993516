/**
 * Budgets the process's file descriptors. If connections could use them all, no request could open a blob, and LevelDB
 * would reject all writes once it had failed to open a table.
 */
import { readFile } from "node:fs/promises";

import type { NodeConfig } from "../../../shared/config/config.ts";
import { OPS_CONNECTIONS_MAX, PEER_CONNECTIONS_MAX, POOL_CONNECTIONS_DEFAULT } from "../../../shared/limits.ts";

/** Descriptors reserved for the runtime, its threads, the journal and the store. */
const RESERVED_FILES = 128;
/** The socket, a blob, an open upload, and one set aside for peer, monitoring and rejected connections. */
const FILES_PER_CONNECTION = 4;
const CONNECTIONS_MIN = 8;
/** Connections that one client leaves to all others when descriptors are scarce. */
const OTHER_CLIENTS_CONNECTIONS = 512;
/** Client connections per pooled outbound connection to a peer. Pools use the descriptors that clients leave idle. */
const CLIENT_TO_POOL_RATIO = 14;

type Limits = NodeConfig["limits"];

export type OtherConnections = { readonly peer: number; readonly ops: number };

/** Returns the soft `RLIMIT_NOFILE`, which Node has raised to the hard one; infinity if it is unknown. */
export async function openFilesMax(): Promise<number> {
  const limits = await readFile("/proc/self/limits", "latin1").catch(() => "");
  return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
}

/** Lowers the connection limit to fit `filesMax` descriptors, and the per-client limit with it. */
export function clampToFileLimit(limits: Limits, filesMax: number): Limits {
  const connections = connectionsFor(filesMax);
  if (connections >= limits.connections) return limits;
  const proportional = Math.ceil((connections * limits.connectionsPerClient) / limits.connections);
  // One address may be a whole fleet behind NAT, so it loses no more than the others need.
  const connectionsPerClient = Math.max(
    proportional,
    Math.min(limits.connectionsPerClient, connections - OTHER_CLIENTS_CONNECTIONS),
  );
  return { ...limits, connections, connectionsPerClient };
}

/** Returns the limits of the peer and ops listeners, from the descriptor set aside per client connection. */
export function otherConnections(filesMax: number): OtherConnections {
  const files = connectionsFor(filesMax);
  return {
    peer: Math.min(PEER_CONNECTIONS_MAX, Math.floor(files / 2)),
    ops: Math.min(OPS_CONNECTIONS_MAX, Math.floor(files / 4)),
  };
}

/** Returns the size of the pool of blob connections to one peer. 1,024 descriptors suffice for the default. */
export function poolConnections(filesMax: number, wanted = POOL_CONNECTIONS_DEFAULT): number {
  return Math.min(wanted, Math.ceil(connectionsFor(filesMax) / CLIENT_TO_POOL_RATIO));
}

function connectionsFor(filesMax: number): number {
  return Math.max(CONNECTIONS_MIN, Math.floor((filesMax - RESERVED_FILES) / FILES_PER_CONNECTION));
}
