/** The faults of the scenario `edges`. Each ends by itself, but an edge keeps the route that it was given last. */
import { UpstreamError } from "../../shared/cluster/upstream-error.ts";
import type { NodeHost } from "../host/node-host.ts";
import { WELL } from "../host/storage-fault.ts";
import type { EdgeFault } from "../model/edge-plan.ts";
import type { HubServer } from "../network/hub-link.ts";
import type { SimNetwork } from "../network/sim-network.ts";
import type { SimTarget } from "../ports/sim-export-targets.ts";
import type { World } from "../world.ts";
import type { EdgeSite } from "./edge-site.ts";

/** A layer takes about two seconds. */
const SLOW = { bytesPerMs: 0.3, roundTripMs: 200 };
const SLOW_FOR_GZIP = { ...SLOW, bytesPerMs: 2 };
const FAST = { bytesPerMs: 50_000, roundTripMs: 40 };
/** Long enough for the edge to reconnect and compare. */
const STALE_MS = 3_000;

type FaultDeps = {
  readonly world: World;
  readonly network: SimNetwork;
  readonly target: SimTarget;
  readonly hosts: readonly NodeHost[];
};

type Fault = { readonly kind: EdgeFault; readonly host: NodeHost; readonly site: EdgeSite; readonly forMs: number };

export function serverOn(host: NodeHost): HubServer {
  return {
    get listening() {
      return host.node;
    },
  };
}

/** Resolves when the fault is over. */
export async function inject(deps: FaultDeps, fault: Fault): Promise<void> {
  const { world, network, target, hosts } = deps;
  const { kind, host, site, forMs } = fault;
  const { link } = site;
  const machine = kind === "crash-edge" || kind === "fill-edge" ? site.host : host;
  switch (kind) {
    case "failover":
      return link.routeTo(serverOn(host));
    case "balance": {
      const prng = world.prngFor(`balancer at ${world.nowMs}`);
      return link.balance(() => serverOn(prng.pick(hosts)));
    }
    case "offline":
      link.routeTo(undefined);
      await world.delay(forMs);
      return link.routeTo(serverOn(host));
    case "slow":
      Object.assign(link, site.hasDeltas ? SLOW_FOR_GZIP : SLOW);
      await world.delay(forMs);
      Object.assign(link, FAST);
      return;
    case "stale":
      link.routeTo(serverOn(hosts.find((other) => other !== host) ?? host));
      world.after(forMs, () => link.routeTo(serverOn(host)));
      return await inject(deps, { ...fault, kind: "cut", forMs: forMs + STALE_MS });
    case "cut":
      for (const other of hosts) if (other !== host) network.cut(host.name, other.name);
      await world.delay(forMs);
      for (const other of hosts) network.heal(host.name, other.name);
      return;
    case "crash":
    case "crash-edge":
      machine.kill("power");
      await world.delay(forMs / 4);
      return await machine.start();
    case "fill":
    case "fill-edge":
      machine.fallIll({ ...WELL, isFull: true });
      await world.delay(forMs);
      return await machine.recover();
    case "target-down":
      target.fault = () => new UpstreamError("unreachable", "connection refused");
      await world.delay(forMs);
      target.fault = () => undefined;
  }
}
