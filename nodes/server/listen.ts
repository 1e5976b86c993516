/** Finds free ports, and explains why a listener cannot be opened. */
import { once } from "node:events";
import { createServer } from "node:net";
import type { HostPort } from "../../shared/host-port.ts";
import { invariant } from "../../shared/invariant.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import { codeOf } from "../platform/system/system-error.ts";
import { StartError } from "./start-error.ts";

export async function explainListenFailure<Listening>(
  address: string,
  listening: Promise<Listening>,
): Promise<Listening> {
  try {
    return await listening;
  } catch (cause) {
    throw new StartError({
      kind: "conflict",
      what: `cannot listen on ${address}: ${listenFailureReason(cause)}`,
      where: address,
      hint: "stop what listens there, or give this node other addresses with `listen:` (port 0 takes a free one)",
      cause,
    });
  }
}

/** Returns the innermost cause: its wrappers only repeat the address. */
function rootCause(cause: unknown): unknown {
  return cause instanceof Error && cause.cause !== undefined ? rootCause(cause.cause) : cause;
}

function listenFailureReason(wrapped: unknown): string {
  const cause = rootCause(wrapped);
  switch (codeOf(cause)) {
    case "EADDRINUSE":
      return "the port is in use";
    case "EACCES":
      return "not allowed to use the port";
    case "EADDRNOTAVAIL":
      return "this machine has no such address";
    default:
      return messageOf(cause);
  }
}

export function isPortInUse(cause: unknown): boolean {
  return codeOf(rootCause(cause)) === "EADDRINUSE";
}

export async function withFreePort(address: HostPort): Promise<HostPort> {
  if (address.port !== 0) return address;
  const server = createServer();
  server.listen({ host: address.host, port: 0 });
  await once(server, "listening");
  const bound = server.address();
  invariant(typeof bound === "object" && bound !== null, "a listening server has a port");
  server.close();
  await once(server, "close");
  return { host: address.host, port: bound.port };
}
