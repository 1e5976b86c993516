/** The links of the scenario `away`. Contacts and pauses overlap, so each change recomputes every link. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { Line } from "../faults/lines.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { AwayPlan } from "../model/away-plan.ts";
import type { SimNetwork } from "../network/sim-network.ts";

export class Partition {
  readonly #network: SimNetwork;
  readonly #hosts: readonly NodeHost[];
  readonly #plan: AwayPlan;
  readonly #contacts = new Set<readonly Line[]>();
  readonly #cutLines = new Set<string>();
  #isCut = false;
  #interruptions = 0;

  constructor(network: SimNetwork, hosts: readonly NodeHost[], plan: AwayPlan) {
    this.#network = network;
    this.#hosts = hosts;
    this.#plan = plan;
  }

  /** The directed lines between an absent member and a reachable one. */
  get lines(): readonly Line[] {
    const names = this.#hosts.map(({ name }) => name);
    return names.flatMap((source) =>
      names.filter((target) => this.#crosses(source, target)).map((target) => [source, target] as const),
    );
  }

  cut(): void {
    this.#isCut = true;
    this.update();
  }

  /** Heals `lines`, and returns the function that cuts them again. */
  open(lines: readonly Line[]): () => void {
    this.#contacts.add(lines);
    this.update();
    return () => {
      this.#contacts.delete(lines);
      this.update();
    };
  }

  /** Cuts the open lines again while `work` runs. */
  async interrupt(work: () => Promise<void>): Promise<void> {
    this.#interruptions += 1;
    this.update();
    try {
      await work();
    } finally {
      this.#interruptions -= 1;
      this.update();
    }
  }

  /** Call it after a process has been paused or resumed: nothing reaches a paused one. */
  update(): void {
    const contacts = this.#interruptions > 0 ? [] : [...this.#contacts];
    const open = new Set(contacts.flat().map((line) => line.join()));
    for (const source of this.#hosts) {
      for (const target of this.#hosts.filter((host) => host !== source)) {
        const line = [source.name, target.name] as const;
        const isAcross = this.#isCut && this.#crosses(...line) && !open.has(line.join());
        this.#set(line, isAcross || source.isPaused || target.isPaused, isAcross && this.#plan.resets);
      }
    }
  }

  #set(line: Line, isCut: boolean, resets: boolean): void {
    if (isCut === this.#cutLines.has(line.join())) return;
    if (!isCut) {
      this.#cutLines.delete(line.join());
      return this.#network.healOneWay(...line);
    }
    this.#cutLines.add(line.join());
    this.#network.cutOneWay(...line);
    if (resets) this.#network.reset(...line, false);
  }

  #crosses(source: NodeId, target: NodeId): boolean {
    return this.#plan.absent.includes(source) !== this.#plan.absent.includes(target);
  }
}
