import { isBelievedAlive } from "../../../shared/cluster/member.ts";
import { unreachable } from "../../../shared/invariant.ts";
import type { Ports } from "../../ports/ports.ts";
import {
  ClockWatch,
  type ClockWatchEffect,
  type ClockWatchInput,
  type ClusterTime,
} from "../../protocol/clock-watch.ts";
import { TICK_MS } from "../../protocol/outcomes.ts";
import type { WriteGate } from "../../storage/writer/write-gate.ts";
import type { Membership } from "../membership/membership.ts";
import { PeerGauge } from "../membership/peer-gauge.ts";
import type { ProbeSample } from "../membership/swim-driver.ts";
import { Driver } from "../runtime/driver.ts";
import type { Workers } from "../runtime/worker.ts";

export type WatchClockDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly writeGate: WriteGate;
  readonly membership: Pick<Membership, "driver" | "members">;
  readonly workers: Workers;
};

/** Blocks writes while this node's clock is wrong, by performing the effects of the `ClockWatch` state machine. */
export class WatchClock {
  /** Called on each periodic check. The health checks share this timer, so that an idle node needs no other. */
  onRound: () => void = () => undefined;
  readonly #deps: WatchClockDeps;
  readonly #watch = new ClockWatch();
  readonly #driver: Driver<ClockWatchInput, ClockWatchEffect>;
  readonly #offsetGauge: PeerGauge;

  /** Checks the clock once, so that a clock that was reset is detected before anything is written. */
  constructor(deps: WatchClockDeps) {
    this.#deps = deps;
    this.#offsetGauge = new PeerGauge(deps.telemetry, "meridian_clock_offset_seconds");
    this.#driver = new Driver(this.#watch, (effect) => this.#perform(effect));
    this.#checkClock();
    deps.membership.driver.onProbed((sample) => this.#onProbe(sample));
    deps.workers.every(TICK_MS, { name: "watch-clock", work: () => this.#tick() });
  }

  /** How far this node's clock is ahead of the others'; 0 unless it is known to be wrong. */
  get aheadMs(): number {
    const { clock } = this.#deps;
    return this.#watch.errorMs(clock.wallMs(), clock.monotonicMs());
  }

  clusterTime(): ClusterTime {
    const { clock } = this.#deps;
    return this.#watch.clusterTime(clock.wallMs(), clock.monotonicMs());
  }

  #tick(): void {
    this.#checkClock();
    const probed = this.#deps.membership.members().filter(({ status }) => isBelievedAlive(status));
    this.#offsetGauge.keepOnly(new Set(probed.map(({ node }) => node)));
    this.onRound();
  }

  #checkClock(): void {
    const { clock } = this.#deps;
    this.#driver.dispatch({ kind: "round", wallMs: clock.wallMs(), nowMs: clock.monotonicMs() });
  }

  /** Takes the mean of both directions, in which equal delays cancel out. Source: RFC 5905, section 8. */
  #onProbe({ node, sentWallMs, receivedWallMs, answeredWallMs, arrivedWallMs, roundTripMs }: ProbeSample): void {
    const { clock } = this.#deps;
    const offsetMs = (receivedWallMs - sentWallMs + answeredWallMs - arrivedWallMs) / 2;
    this.#offsetGauge.set(node, offsetMs / 1000);
    const at = { wallMs: clock.wallMs(), nowMs: clock.monotonicMs() };
    // How far the wall clock was stepped during the probe; half of that is in the mean.
    const stepMs = Math.abs(arrivedWallMs - sentWallMs - roundTripMs);
    this.#driver.dispatch({ kind: "probed", peer: node, offsetMs, errorMs: (roundTripMs + stepMs) / 2, ...at });
  }

  #perform(effect: ClockWatchEffect): void {
    const { writeGate, telemetry, clock } = this.#deps;
    switch (effect.kind) {
      case "warn":
        telemetry.log("warn", "this node's clock is off", { aheadMs: effect.aheadMs });
        return;
      case "refuse":
        writeGate.hold(
          "clock",
          effect.why === "epoch"
            ? `its clock says ${new Date(clock.wallMs()).toISOString()}`
            : describeOffset(effect.aheadMs),
        );
        return;
      case "take":
        writeGate.lift("clock");
        return;
      default:
        unreachable(effect);
    }
  }
}

export function describeOffset(aheadMs: number): string {
  return `its clock is ${(Math.abs(aheadMs) / 1000).toFixed(1)} s ${aheadMs > 0 ? "ahead" : "behind"} of the other nodes'`;
}
