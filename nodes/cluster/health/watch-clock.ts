import type { AlertJson } from "../../../shared/api/cluster.ts";
import { isBelievedAlive } from "../../../shared/cluster/member.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { formatDuration } from "../../../shared/format.ts";
import { unreachable } from "../../../shared/invariant.ts";
import { CLOCK_OFFSET_REFUSED_MS, HLC_AHEAD_MS_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import {
  ClockWatch,
  type ClockWatchEffect,
  type ClockWatchInput,
  type ClusterTime,
} from "../../protocol/clock-watch.ts";
import { TICK_MS } from "../../protocol/outcomes.ts";
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { PeerGauge } from "../membership/peer-gauge.ts";
import type { ProbeSample } from "../membership/swim-driver.ts";
import { Driver } from "../runtime/driver.ts";
import type { Workers } from "../runtime/worker.ts";

export type WatchClockDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "self" | "writeGate" | "lastHlc" | "stepBackHlc">;
  readonly ageClock: Pick<AgeClock, "setBackMs">;
  readonly directory: Pick<PeerDirectory, "peers">;
  readonly membership: Pick<Membership, "driver" | "members">;
  readonly workers: Workers;
};

/**
 * Blocks writes while this node's clock is wrong, by performing the effects of the `ClockWatch` state machine. Once it
 * is right, sets the hybrid clock back if a write has moved that far ahead.
 */
export class WatchClock {
  /** Called on each periodic check. The health checks share this timer, so that an idle node needs no other. */
  onRound: () => void = () => undefined;
  readonly #deps: WatchClockDeps;
  readonly #watch = new ClockWatch();
  readonly #driver: Driver<ClockWatchInput, ClockWatchEffect>;
  readonly #offsetGauge: PeerGauge;
  #isSteppingBack = false;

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

  /** Without a majority, as among two nodes, no node refuses writes. The one whose clock is ahead reports it. */
  alerts(): readonly AlertJson[] {
    const { clock, metadata } = this.#deps;
    const { wallMs, clocks } = this.clusterTime();
    const aheadMs = clock.wallMs() - wallMs;
    if (aheadMs <= CLOCK_OFFSET_REFUSED_MS || clocks > 1 || metadata.writeGate.reason("clock") !== undefined) return [];
    const summary = `the clock of ${metadata.self.node} is ${formatDuration(aheadMs)} ahead of another node's`;
    const cause = "too few clocks agree to tell which is wrong";
    return [{ kind: "clocks-differ", severity: "warning", summary, cause, advice: "correct the clock that is wrong" }];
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
    this.#stepBackIfAhead();
  }

  /**
   * A clock that was set back wrongly would date pushes too early for retention, so most members must agree. A cluster's
   * only node trusts a step that undoes a jump ahead, or a clock that has outlasted a restart.
   */
  #stepBackIfAhead(): void {
    const { clock, ageClock, metadata, directory, membership, telemetry, workers } = this.#deps;
    const aheadMs = wallMsOf(metadata.lastHlc) - clock.wallMs();
    if (aheadMs <= HLC_AHEAD_MS_MAX || this.#isSteppingBack || metadata.writeGate.reason("clock") !== undefined) return;
    const { wallMs, clocks } = this.clusterTime();
    const others = otherMembers(directory, membership).length;
    const isRight = others === 0 ? ageClock.setBackMs() <= HLC_AHEAD_MS_MAX : 2 * clocks > others + 1;
    if (!isRight || Math.abs(clock.wallMs() - wallMs) > CLOCK_OFFSET_REFUSED_MS) return;

    this.#isSteppingBack = true;
    // Not awaited, because the health checks share the timer, and must go on while the disk hangs.
    workers.begin(async () => {
      try {
        await metadata.stepBackHlc();
        telemetry.log("warn", "this node's clock was set back: its timestamps follow it again", { aheadMs });
      } catch (cause) {
        // A full or failed disk is reported elsewhere, and the next round tries again.
        if (!(cause instanceof RegistryError)) throw cause;
      } finally {
        this.#isSteppingBack = false;
      }
    });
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
    this.#stepBackIfAhead();
  }

  #perform(effect: ClockWatchEffect): void {
    const { metadata, telemetry, clock } = this.#deps;
    const { writeGate } = metadata;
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
