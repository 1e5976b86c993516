/**
 * The registry ports of one world, as isolated nodes ask them. A cut between two nodes blocks only their peer ports, so
 * the questions always arrive.
 */
import type { Node } from "../../nodes/node.ts";
import type { AskRegistry } from "../../nodes/ports/ask-registry.ts";
import type { World } from "../world.ts";

const ROUND_TRIP_MS = 2;

export class SimRegistries {
  /** Number of questions so far. */
  asked = 0;
  readonly #world: World;
  readonly #listeners = new Map<string, () => Node | undefined>();

  constructor(world: World) {
    this.#world = world;
  }

  /** `choose` returns the node that answers the next request to `url`, if any does. */
  listen(url: string, choose: () => Node | undefined): void {
    this.#listeners.set(url, choose);
  }

  readonly ask: AskRegistry = async (url) => {
    this.asked += 1;
    await this.#world.delay(ROUND_TRIP_MS);
    const node = this.#listeners.get(url)?.();
    if (node === undefined) return undefined;
    const { self, operations, health } = node;
    return { node: self.node, region: self.region, reachesMember: operations.isolation.answer(health()) };
  };
}
