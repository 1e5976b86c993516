import { unreachable } from "../../shared/invariant.ts";
import type { NodeHost } from "../host/node-host.ts";
import { WELL } from "../host/storage-fault.ts";

type HostFault = "stop" | "exit" | "power" | "pause" | "slow disk";

/** Strikes all of `hosts` at once, and returns the function that ends the fault. A slow disk syncs in `syncMs`. */
export async function beginHostFault(
  kind: HostFault,
  hosts: readonly NodeHost[],
  syncMs: number,
): Promise<() => Promise<unknown>> {
  const start = async () => await Promise.all(hosts.map(async (host) => await host.start()));
  switch (kind) {
    case "stop":
      await Promise.all(hosts.map(async (host) => await host.stop()));
      return start;
    case "exit":
    case "power":
      for (const host of hosts) host.kill(kind);
      return start;
    case "pause":
      for (const host of hosts) host.pause();
      return async () => await Promise.all(hosts.map(async (host) => host.resume()));
    case "slow disk":
      for (const host of hosts) host.fallIll({ ...WELL, syncMs });
      return async () => await Promise.all(hosts.map(async (host) => await host.recover()));
    default:
      return unreachable(kind);
  }
}
