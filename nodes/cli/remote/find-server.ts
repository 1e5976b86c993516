import type { ServerOptions } from "../options.ts";
import type { Session } from "../terminal/session.ts";
import { type HttpSettings, httpClientFor, resolveServer } from "./connect.ts";
import { ManagementClient } from "./management-client.ts";

/** Returns the management API of the node to ask when a command names no image. */
export async function findServer(options: ServerOptions & HttpSettings, session: Session): Promise<ManagementClient> {
  const base = await resolveServer(options.server, options, session);
  return new ManagementClient(base, httpClientFor(options, session), options.node);
}
