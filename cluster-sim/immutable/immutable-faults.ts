/** Causes the faults of the scenario `immutable`. It leaves out what the promise excludes: a region that is split within. */

import type { Region } from "../../shared/cluster/identity.ts";
import { beginHostFault } from "../faults/host-fault.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { ImmutableFault } from "../model/immutable-plan.ts";
import type { StepRun } from "../steps/step-run.ts";

/** The longest that a started node waits for its neighbours. */
const CATCH_UP_MS = 3_000;
const SLOW_SYNC_MS = 2_500;

type Link = readonly [NodeHost, NodeHost];

export class ImmutableFaults {
  readonly #deps: StepRun["deps"];
  readonly #hosts: readonly NodeHost[];
  /** The regions in which a node is down, or has not caught up with its neighbours since. */
  readonly #impaired = new Set<Region>();
  /** The links of each cut that lasts. */
  readonly #cuts = new Set<readonly Link[]>();

  constructor(deps: StepRun["deps"], hosts: readonly NodeHost[]) {
    this.#deps = deps;
    this.#hosts = hosts;
  }

  async cause(fault: ImmutableFault, host: NodeHost): Promise<void> {
    const { world } = this.#deps;
    const region = this.#hosts.filter((one) => one.region === host.region);
    const others = this.#hosts.filter((one) => one.region !== host.region);
    if (fault.kind === "partition") {
      return await this.#cut(
        region.flatMap((one) => others.map((other): Link => [one, other])),
        fault.forMs,
      );
    }
    if (fault.kind === "cut") {
      return await this.#cut(
        others.filter(({ name }) => name === fault.other).map((other) => [host, other]),
        fault.forMs,
      );
    }
    if (fault.kind === "clock") {
      host.clock.shift(fault.shiftMs);
      await world.delay(fault.forMs);
      return host.clock.shift(-fault.shiftMs);
    }

    if (this.#impaired.has(host.region)) return;
    this.#impaired.add(host.region);
    const end = await impair(fault.kind, host, region);
    await world.delay(fault.forMs);
    await end();
    if (region.length > 1) await world.delay(CATCH_UP_MS);
    this.#impaired.delete(host.region);
  }

  async #cut(links: readonly Link[], forMs: number): Promise<void> {
    const { network, world } = this.#deps;
    this.#cuts.add(links);
    for (const [left, right] of links) network.cut(left.name, right.name);
    await world.delay(forMs);
    this.#cuts.delete(links);
    const lasting = [...this.#cuts].flat();
    for (const [left, right] of links) {
      if (!lasting.some((link) => link.includes(left) && link.includes(right))) network.heal(left.name, right.name);
    }
  }
}

/** Returns the function that ends the fault. A pause or a slow disk strikes the whole region, or it would split it. */
async function impair(
  kind: Exclude<ImmutableFault["kind"], "partition" | "cut" | "clock">,
  host: NodeHost,
  region: readonly NodeHost[],
): Promise<() => Promise<unknown>> {
  if (kind === "region power") return await beginHostFault("power", region, SLOW_SYNC_MS);
  return await beginHostFault(kind, kind === "pause" || kind === "slow disk" ? region : [host], SLOW_SYNC_MS);
}
