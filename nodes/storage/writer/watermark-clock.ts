/** Advances this node's watermark (*closed timestamp*), and persists its *ceiling*, a bound that survives a crash. */

import type { Origin } from "../../../shared/cluster/identity.ts";
import type { Hlc } from "../../../shared/crdt/hlc.ts";
import { hlcAt, hlcOf, wallMsOf } from "../../../shared/crdt/hlc.ts";
import { CLOCK_QUARANTINE_MS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import { ClosedTimestamp } from "../replication/closed-timestamp.ts";
import * as keys from "../schema/keys.ts";
import { encodeHlc } from "../schema/rows.ts";
import type { CommittedState } from "./committed-state.ts";
import type { GroupCommit } from "./group-commit.ts";

type ClosedClockDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly state: CommittedState;
  readonly writer: GroupCommit;
};

export class WatermarkClock {
  readonly #deps: ClosedClockDeps;
  readonly #closed: ClosedTimestamp;

  /** An earlier process may have announced any watermark up to `formerCeiling`. */
  constructor(deps: ClosedClockDeps, formerCeiling: Hlc, ceiling: Hlc) {
    const { lastHlc } = deps.state;
    this.#deps = deps;
    this.#closed = new ClosedTimestamp(lastHlc > formerCeiling ? lastHlc : formerCeiling, ceiling);
  }

  get promised(): Hlc {
    return this.#closed.promised;
  }

  get #isFenced(): boolean {
    return this.#deps.writer.fenceReason() !== undefined;
  }

  /** Advances and returns the watermark: every future op of this node will have a later timestamp. */
  closedHlc(): Hlc {
    // A fenced node cannot raise the ceiling, and the ops of a failed batch may reappear at the next start.
    if (this.#isFenced) return this.#closed.promised;
    const { state, writer, clock } = this.#deps;
    const wallMs = clock.wallMs();
    const now = hlcOf(hlcAt(wallMs) - 1n);
    // Transactions that are in progress may be stamped anywhere after the last durable op.
    const closed = writer.hasTransactionsInFlight || now < state.lastHlc ? state.lastHlc : now;
    const promised = this.#closed.promise(closed, state.lastHlc);
    const ceiling = this.#closed.nextCeiling(wallMs, clock.monotonicMs());
    if (ceiling !== undefined) this.#raiseCeiling(ceiling);
    return promised;
  }

  /**
   * Returns an age in ms: every op that this node acknowledged longer ago is already in its log. It is the age of the
   * closed timestamp, but 0 while no ceiling can be written, or one dead or full disk would make every node stale.
   * Unlike a timestamp, an age refers only to the past, so a clock that is set back can't make it untrue.
   */
  closedAgoMs(): number {
    // Always called, because it retries raising the ceiling.
    const closed = this.closedHlc();
    if (this.#isFenced || this.#closed.isStuck) return 0;
    return Math.max(0, this.#deps.clock.wallMs() - wallMsOf(closed));
  }

  /**
   * Warns if the node's clock was far ahead in an earlier process, or is behind now. The node still accepts writes:
   * peers may quarantine them, but none is lost, and an operator can release them.
   */
  warnIfAhead(origin: Origin): void {
    const { clock, telemetry } = this.#deps;
    const untilMs = wallMsOf(this.promised) - CLOCK_QUARANTINE_MS;
    if (untilMs <= clock.wallMs()) return;
    const event =
      "this node's clock was far ahead, or is behind now: other nodes may hold back its changes for a while, or until `meridian release`";
    telemetry.log("warn", event, { origin, until: new Date(untilMs).toISOString() });
  }

  /** Persists a higher ceiling. Until that succeeds, the closed timestamp cannot pass the old one. */
  #raiseCeiling(ceiling: Hlc): void {
    const raising = this.#deps.writer.run(async (rows) => {
      rows.put(keys.WATERMARK_CEILING, encodeHlc(ceiling));
      return await Promise.resolve();
    });
    raising.then(
      () => this.#closed.confirmRaise(ceiling),
      (cause: unknown) => {
        // A store that can't be written has fenced the node or is full, and the node has reported that.
        if (!(cause instanceof RegistryError)) throw cause;
        this.#closed.markStuck();
      },
    );
  }
}
