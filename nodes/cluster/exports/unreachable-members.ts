/**
 * Tells which writes the unreachable members cannot have seen: those made since this node last lost or regained a member.
 * A member that returns counts too, because it may bring writes that it has shared with the others before.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { type Hlc, nextHlc } from "../../../shared/crdt/hlc.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";

type UnreachableMembersDeps = Pick<Ports, "clock"> & {
  readonly metadata: Pick<Metadata, "lastHlc">;
  readonly directory: Pick<PeerDirectory, "reachable" | "onChanged">;
};

export class UnreachableMembers {
  readonly #deps: UnreachableMembersDeps;
  #reached: ReadonlySet<NodeId> = new Set();
  #since: Hlc;

  constructor(deps: UnreachableMembersDeps) {
    this.#deps = deps;
    const update = (): void => {
      const reached = new Set(deps.directory.reachable().map(({ nodeInfo }) => nodeInfo.node));
      if (reached.symmetricDifference(this.#reached).size > 0) [this.#reached, this.#since] = [reached, this.#now()];
    };
    this.#since = this.#now();
    update();
    deps.directory.onChanged(update);
  }

  haveMissed(members: readonly NodeId[], written: Hlc): boolean {
    const now = this.#now();
    // A time in the future is from a wrong clock, and says nothing about the order.
    if (this.#since > now) this.#since = now;
    return written >= this.#since && written < now && !members.some((node) => this.#reached.has(node));
  }

  /** The hybrid clock has adopted the timestamps of the writes that are here, even if the wall clock is behind. */
  #now(): Hlc {
    return nextHlc(this.#deps.metadata.lastHlc, this.#deps.clock.wallMs());
  }
}
