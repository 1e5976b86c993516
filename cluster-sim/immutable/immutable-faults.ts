/** Causes the faults of the scenario `immutable`. */

import { beginHostFault } from "../faults/host-fault.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { ImmutableFault } from "../model/immutable-plan.ts";
import type { StepRun } from "../steps/step-run.ts";

const SLOW_SYNC_MS = 2_500;
const FAR_SHIFT_MS = 10_000;

type Link = readonly [NodeHost, NodeHost];

export class ImmutableFaults {
  readonly #deps: StepRun["deps"];
  readonly #hosts: readonly NodeHost[];
  /** The nodes that are down, paused or slow. */
  readonly #impaired = new Set<NodeHost>();
  /** The links of each cut that lasts. */
  readonly #cuts = new Set<readonly Link[]>();
  #hasFarClock = false;

  constructor(deps: StepRun["deps"], hosts: readonly NodeHost[]) {
    this.#deps = deps;
    this.#hosts = hosts;
  }

  async cause(fault: ImmutableFault, host: NodeHost): Promise<void> {
    const { world } = this.#deps;
    const region = this.#hosts.filter((one) => one.region === host.region);
    const named = (names: readonly string[]) => this.#hosts.filter(({ name }) => names.includes(name));
    if (fault.kind === "partition" || fault.kind === "split") {
      const side = fault.kind === "split" ? named(fault.side) : this.#sideOf(host, region);
      const others = this.#hosts.filter((one) => !side.includes(one));
      return await this.#cut(side, others, fault.forMs);
    }
    if (fault.kind === "cut") return await this.#cut([host], named([fault.other]), fault.forMs);
    if (fault.kind === "clock") return await this.#shiftClock(host, fault);

    const victims = (fault.kind === "region power" ? region : [host]).filter((one) => !this.#impaired.has(one));
    for (const victim of victims) this.#impaired.add(victim);
    const end = await beginHostFault(fault.kind === "region power" ? "power" : fault.kind, victims, SLOW_SYNC_MS);
    await world.delay(fault.forMs);
    await end();
    for (const victim of victims) this.#impaired.delete(victim);
  }

  #sideOf(host: NodeHost, region: readonly NodeHost[]): readonly NodeHost[] {
    return region.length === this.#hosts.length ? [host] : region;
  }

  /** The promise needs most clocks to be right, so only one at a time is wrong by more than a window may be ahead. */
  async #shiftClock({ clock }: NodeHost, { shiftMs, forMs }: ImmutableFault): Promise<void> {
    const isFar = Math.abs(shiftMs) > FAR_SHIFT_MS;
    if (isFar && this.#hasFarClock) return;
    if (isFar) this.#hasFarClock = true;
    clock.shift(shiftMs);
    await this.#deps.world.delay(forMs);
    clock.shift(-shiftMs);
    if (isFar) this.#hasFarClock = false;
  }

  async #cut(side: readonly NodeHost[], others: readonly NodeHost[], forMs: number): Promise<void> {
    const { network, world } = this.#deps;
    const links = side.flatMap((one) => others.map((other): Link => [one, other]));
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
