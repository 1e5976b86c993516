import { decodeChange } from "../../../shared/crdt/change.ts";
import { unreachable } from "../../../shared/invariant.ts";
import { ANTI_ENTROPY_PERIOD_MS, ANTI_ENTROPY_SCAN_PAUSE_MS, ANTI_ENTROPY_TIMEOUT_MS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { AuditAnswer, AuditQuery, LaneFrame } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import {
  type AntiEntropyEffect,
  type AntiEntropyInput,
  AntiEntropyMachine,
  type Observation,
} from "../../protocol/anti-entropy.ts";
import type { FloorView } from "../../storage/floor/floor-view.ts";
import { noteEqualToPeer } from "../../storage/floor/forgotten-writes.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { RegisterRow } from "../../storage/metadata/replication-source.ts";
import { StateSums } from "../../storage/repair/state-sums.ts";
import type { PeerCall } from "../membership/ask-members.ts";
import { askPeer } from "../membership/ask-members.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { commitReceived } from "../replication/commit-received.ts";
import { Notifier } from "../runtime/notifier.ts";
import { withReaderTimeout } from "../runtime/reader-timeout.ts";
import { untilDueMs } from "../runtime/schedule.ts";
import type { Workers } from "../runtime/worker.ts";
import { compareState } from "./compare-state.ts";

/** How often the checksums are recomputed from the store, whose contents can change without a write. */
const RECOMPUTE_PERIOD_MS = 6 * 60 * 60 * 1000;
const RETRY_FIRST_MS = 5_000;

export type AntiEntropyDeps = Pick<Ports, "clock" | "timers" | "random" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly floor: Pick<FloorView, "isApplied">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly workers: Pick<Workers, "add" | "signal">;
  /** `ANTI_ENTROPY_PERIOD_MS` unless a simulation chooses another. */
  readonly periodMs?: number | undefined;
  /** `LANE_REGISTERS_MAX` unless a simulation chooses another. */
  readonly laneRegistersMax?: number | undefined;
};

/**
 * Compares checksums of this node's registers with a peer's once a minute, and repairs differences that ops in flight
 * do not explain. A *lane* is one hash bucket of registers. In a correct system the repair counter stays 0.
 */
export class AntiEntropy {
  readonly #deps: AntiEntropyDeps;
  readonly #checksums: StateSums;
  readonly #machine: AntiEntropyMachine;
  readonly #sumsRequested = new Notifier();
  #nextRoundAtMs: number;
  #computation: Promise<void> | undefined;
  /** `atMs` is Unix time, `dueAtMs` monotonic. `isResumed`: loaded from disk, so it misses data lost offline. */
  #lastComputation: { readonly atMs: number; readonly dueAtMs: number; readonly isResumed: boolean } | undefined;
  #needsChecksums = false;
  #isLaneBeingRead = false;

  private constructor(deps: AntiEntropyDeps) {
    const { periodMs = ANTI_ENTROPY_PERIOD_MS } = deps;
    this.#deps = deps;
    this.#checksums = new StateSums(deps.metadata, deps.floor, deps.laneRegistersMax);
    this.#machine = new AntiEntropyMachine(periodMs);
    // Jitter, so that the nodes do not all compare at the same time.
    this.#nextRoundAtMs = this.#nowMs() + periodMs * (0.5 + deps.random.fraction());
    deps.workers.add({
      name: "audit",
      retry: { firstMs: Math.min(periodMs, RETRY_FIRST_MS), maxMs: periodMs },
      work: async () => await this.#work(),
      waitForWork: async (signal) =>
        await this.#sumsRequested.nextWithin(deps.timers, Math.max(1, this.#nextRoundAtMs - this.#nowMs()), signal),
      close: async () => {
        if (this.#lastComputation !== undefined) await this.#checksums.save(this.#lastComputation.atMs);
      },
    });
  }

  /** Must be called before any register is written, or the checksums saved by the last process are invalid. */
  static async open(deps: AntiEntropyDeps): Promise<AntiEntropy> {
    const antiEntropy = new AntiEntropy(deps);
    const atMs = await antiEntropy.#checksums.resume();
    if (atMs !== undefined) {
      antiEntropy.#lastComputation = {
        atMs,
        dueAtMs: antiEntropy.#nowMs() + untilDueMs(deps.clock, atMs, RECOMPUTE_PERIOD_MS),
        isResumed: true,
      };
    }
    return antiEntropy;
  }

  get state(): StateSums {
    return this.#checksums;
  }

  /** Computes the checksums, unless this process did so recently. Concurrent callers share one computation. */
  async prepare(): Promise<void> {
    if (this.#lastComputation?.isResumed === false && this.#nowMs() < this.#lastComputation.dueAtMs) return;
    this.#computation ??= this.#computeSums().finally(() => {
      this.#computation = undefined;
    });
    await this.#computation;
  }

  /** Yields to other work between two steps of a long scan. @throws when the node stops. */
  readonly pause = async (): Promise<void> => {
    await this.#deps.timers.sleep(ANTI_ENTROPY_SCAN_PAUSE_MS, this.#deps.workers.signal);
  };

  /** Handles `PeerCalls.audit`. If the checksums are not ready, schedules them and returns `isReady: false`. */
  answer(request: AuditQuery): AuditAnswer {
    const sums = this.#checksums.sums();
    const needsFreshSums = request.kind === "groups" && request.isRoutine !== true;
    if (sums === undefined || (needsFreshSums && this.#lastComputation?.isResumed === true)) {
      this.#needsChecksums = true;
      this.#sumsRequested.notify();
      return { isReady: false, held: this.#deps.metadata.versionVector(), sums: [] };
    }
    const { lanes, held } = sums;
    switch (request.kind) {
      case "groups":
        return { isReady: true, held, sums: lanes.root() === request.root ? [] : lanes.groups() };
      case "lanes":
        return { isReady: true, held, sums: request.groups.flatMap((group) => lanes.lanesOf(group)) };
      default:
        return unreachable(request);
    }
  }

  /** Handles `PeerCalls.auditLane`. @throws {RegistryError} `TOOMANYREQUESTS` while another lane is being scanned. */
  async *answerLane(
    lane: number,
    known: readonly bigint[],
    signal: AbortSignal,
  ): AsyncGenerator<LaneFrame, void, void> {
    if (this.#isLaneBeingRead) throw new RegistryError("TOOMANYREQUESTS", { lanesMax: 1 });
    this.#isLaneBeingRead = true;
    const release = (): void => {
      this.#isLaneBeingRead = false;
    };
    const frames = this.#checksums.diffLane(lane, known, this.pause);
    yield* withReaderTimeout(this.#deps, frames, release, { signal, stopping: this.#deps.workers.signal });
  }

  #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  async #computeSums(): Promise<void> {
    await this.#checksums.sum(this.pause);
    this.#lastComputation = {
      atMs: this.#deps.clock.wallMs(),
      dueAtMs: this.#nowMs() + RECOMPUTE_PERIOD_MS,
      isResumed: false,
    };
  }

  async #work(): Promise<"idle"> {
    const { directory, random } = this.#deps;
    if (this.#needsChecksums) await this.prepare();
    this.#needsChecksums = false;
    if (this.#nowMs() < this.#nextRoundAtMs) return "idle";
    if (this.#lastComputation === undefined || this.#nowMs() >= this.#lastComputation.dueAtMs) await this.prepare();
    const peers = directory.reachable().map(({ address }) => address);
    await this.#dispatch({ kind: "woke", peers, chance: random.fraction(), nowMs: this.#nowMs() });
    return "idle";
  }

  async #dispatch(input: AntiEntropyInput): Promise<void> {
    await Promise.all(this.#machine.step(input).map(async (effect) => await this.#perform(effect)));
  }

  async #perform(effect: AntiEntropyEffect): Promise<void> {
    switch (effect.kind) {
      case "compare":
        return await this.#compare(effect.peer);
      case "repair":
        return await this.#repair(effect.peer, effect.lanes);
      case "wake":
        this.#nextRoundAtMs = effect.atMs;
        return;
      default:
        unreachable(effect);
    }
  }

  #member(peer: string): ReachablePeer | undefined {
    return this.#deps.directory.reachable().find(({ address }) => address === peer);
  }

  async #compare(peer: string): Promise<void> {
    const { workers, telemetry } = this.#deps;
    const options = { timeoutMs: ANTI_ENTROPY_TIMEOUT_MS, signal: workers.signal };
    const compare: PeerCall<Observation | undefined> = async (link, deadline) =>
      await compareState(this.#checksums, link, deadline, { isRoutine: true });
    let observation: Observation | undefined;
    try {
      // A peer that does not answer is retried in a later round.
      observation = (await askPeer(this.#deps, this.#member(peer), options, compare)).answer;
    } finally {
      if (observation === undefined) {
        telemetry.count("meridian_audits_total", { result: "failed" });
        await this.#dispatch({ kind: "failed", peer, nowMs: this.#nowMs() });
      }
    }
    if (observation === undefined) return;
    telemetry.count("meridian_audits_total", { result: observation.lanes.size === 0 ? "equal" : "different" });
    await this.#dispatch({ kind: "compared", peer, observation, nowMs: this.#nowMs() });
    // Resumed checksums say nothing about rows that were lost while the node was down.
    const isEqual = observation.lanes.size === 0 && this.#lastComputation?.isResumed === false;
    if (isEqual) await noteEqualToPeer(this.#deps.metadata);
  }

  /** Merges the peer's registers in `lanes`. The peer repairs the other direction in its own round. */
  async #repair(peer: string, lanes: readonly number[]): Promise<void> {
    const { telemetry } = this.#deps;
    const member = this.#member(peer);
    if (member === undefined) return;
    telemetry.log("error", "diverged: a peer's metadata differs from this node's for no known reason", {
      peer: member.nodeInfo.node,
      lanes,
    });
    for (const lane of lanes) await this.#repairLane(member, lane);
  }

  async #repairLane(member: ReachablePeer, lane: number): Promise<void> {
    const { keys: own } = await this.#checksums.registersIn(lane, this.pause);
    for await (const frame of member.link.auditLane(lane, [...own.keys()], this.#deps.workers.signal)) {
      if (frame.kind === "changes") await this.#merge(member, frame.changes);
    }
  }

  async #merge(member: ReachablePeer, changes: readonly Uint8Array[]): Promise<void> {
    const { metadata, telemetry } = this.#deps;
    const sent = await this.#checksums.differing(changes.map((bytes) => ({ ...decodeChange(bytes), bytes })));
    if (sent.length === 0) return;
    const before: RegisterRow[] = [];
    for (const { key } of sent) before.push({ key, register: await metadata.reader.register(key) });
    if (!(await commitReceived(this.#deps, member, { kind: "repairs", changes: sent.map(({ bytes }) => bytes) }))) {
      return;
    }
    for (const row of await this.#checksums.differing(before)) {
      telemetry.count("meridian_audit_repairs_total", {});
      telemetry.log("error", "repaired diverged metadata from a peer", { peer: member.nodeInfo.node, ...row.key });
    }
  }
}
