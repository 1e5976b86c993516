import { decodeChange } from "../../../shared/crdt/change.ts";
import { InvariantError, unreachable } from "../../../shared/invariant.ts";
import { AUDIT_PERIOD_MS, AUDIT_SCAN_PAUSE_MS, AUDIT_TIMEOUT_MS } from "../../../shared/limits.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type { AuditAnswer, AuditQuestion, LaneFrame } from "../../ports/peers.ts";
import type { Random } from "../../ports/random.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Timers } from "../../ports/timers.ts";
import { Audit, type AuditEffect, type AuditInput } from "../../protocol/audit.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { RegisterRow } from "../../storage/metadata/replication-source.ts";
import { StateSums } from "../../storage/repair/state-sums.ts";
import { DamagedRowError } from "../../storage/schema/envelope.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { commitReceived } from "../replication/commit-received.ts";
import { Alarm } from "../runtime/alarm.ts";
import { within } from "../runtime/deadline.ts";
import { Driver } from "../runtime/driver.ts";
import { Tasks } from "../runtime/tasks.ts";
import { whileRead } from "../runtime/while-read.ts";
import { compareState } from "./compare-state.ts";

/** How often the sums are computed anew from the store, whose contents may have changed without a write. */
const AUDIT_REBUILD_MS = 6 * 60 * 60 * 1000;

export type AuditStateDeps = {
  readonly metadata: Metadata;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly telemetry: Telemetry;
  /** `AUDIT_PERIOD_MS` unless a simulation draws another. */
  readonly periodMs?: number | undefined;
  /** `AUDIT_LANE_REGISTERS_MAX` unless a simulation chooses another. */
  readonly laneRegistersMax?: number | undefined;
};

/**
 * Compares this node's registers with a peer's once a minute, and repairs what differs without a reason. `Audit`
 * decides when a difference is real. In a correct system the counter of repairs stays 0.
 */
export class AuditState {
  readonly #deps: AuditStateDeps;
  readonly #periodMs: number;
  readonly #state: StateSums;
  readonly #driver: Driver<AuditInput, AuditEffect>;
  readonly #alarm: Alarm;
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  #summing: Promise<void> | undefined;
  #summedAtMs: number | undefined;
  #isLaneBeingRead = false;

  constructor(deps: AuditStateDeps) {
    this.#deps = deps;
    this.#state = new StateSums(deps.metadata, deps.laneRegistersMax);
    this.#periodMs = deps.periodMs ?? AUDIT_PERIOD_MS;
    this.#driver = new Driver(new Audit(this.#periodMs), (effect) => this.#perform(effect));
    this.#alarm = new Alarm(deps, () => this.#tasks.begin(async () => await this.#wake()));
  }

  /** The sums that are compared; `VerifyState` uses them as well. */
  get state(): StateSums {
    return this.#state;
  }

  /** Schedules the first audit for a random time after the start, so that not all nodes audit at once. */
  start(): void {
    this.#alarm.setTo(this.#nowMs() + this.#periodMs * (0.5 + this.#deps.random.fraction()));
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    this.#alarm.cancel();
    await this.#tasks.ended();
  }

  /** Computes the sums, unless recent ones are there. Callers that come meanwhile wait for the same computation. */
  async prepare(): Promise<void> {
    const isFresh = this.#summedAtMs !== undefined && this.#nowMs() < this.#summedAtMs + AUDIT_REBUILD_MS;
    if (isFresh) return;
    this.#summing ??= this.#sum().finally(() => {
      this.#summing = undefined;
    });
    await this.#summing;
  }

  /** Gives way to other work between two steps of a long scan. @throws when the node stops. */
  readonly pause = async (): Promise<void> => {
    await this.#deps.timers.sleep(AUDIT_SCAN_PAUSE_MS, this.#stopping.signal);
  };

  /** Answers `PeerCalls.audit`. A question that comes before there are sums makes this node compute them. */
  answer(question: AuditQuestion): AuditAnswer {
    const sums = this.#state.sums();
    if (sums === undefined) {
      this.#tasks.begin(async () => void (await this.#isPrepared()));
      return { isReady: false, held: this.#deps.metadata.versionVector(), sums: [] };
    }
    const { lanes, held } = sums;
    switch (question.kind) {
      case "groups":
        return { isReady: true, held, sums: lanes.root() === question.root ? [] : lanes.groups() };
      case "lanes":
        return { isReady: true, held, sums: question.groups.flatMap((group) => lanes.lanesOf(group)) };
      default:
        return unreachable(question);
    }
  }

  /**
   * Answers `PeerCalls.auditLane`: one at a time, since each reads the whole store.
   * @throws {RegistryError} `TOOMANYREQUESTS`: the caller tries again.
   */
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
    const frames = this.#state.beside(lane, known, this.pause);
    yield* whileRead(this.#deps, frames, release, { signal, stopping: this.#stopping.signal });
  }

  #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  async #sum(): Promise<void> {
    await this.#state.sum(this.pause);
    this.#summedAtMs = this.#nowMs();
  }

  async #isPrepared(): Promise<boolean> {
    try {
      await this.prepare();
      return true;
    } catch (cause) {
      if (this.#stopping.signal.aborted) return false;
      // A `RegistryError` means a full disk: the scan's turn may share a batch with writes for which there is no room.
      if (!(cause instanceof DamagedRowError || cause instanceof RegistryError)) throw cause;
      this.#deps.telemetry.log("error", "cannot audit: the stored metadata cannot be read", { problem: cause.message });
      return false;
    }
  }

  async #wake(): Promise<void> {
    if (!(await this.#isPrepared())) {
      if (!this.#stopping.signal.aborted) this.#alarm.setTo(this.#nowMs() + this.#periodMs);
      return;
    }
    const peers = this.#deps.directory.reachable().map(({ address }) => address);
    this.#give({ kind: "woke", peers, chance: this.#deps.random.fraction(), nowMs: this.#nowMs() });
  }

  #give(input: AuditInput): void {
    if (!this.#stopping.signal.aborted) this.#driver.give(input);
  }

  #perform(effect: AuditEffect): void {
    switch (effect.kind) {
      case "compare":
        this.#tasks.begin(async () => await this.#compare(effect.peer));
        return;
      case "repair":
        this.#tasks.begin(async () => await this.#repair(effect.peer, effect.lanes));
        return;
      case "wake":
        this.#alarm.setTo(effect.atMs);
        return;
      default:
        unreachable(effect);
    }
  }

  #member(peer: string): ReachablePeer | undefined {
    return this.#deps.directory.reachable().find(({ address }) => address === peer);
  }

  async #compare(peer: string): Promise<void> {
    const { timers, telemetry } = this.#deps;
    const member = this.#member(peer);
    try {
      const compare = async (signal: AbortSignal) =>
        member === undefined ? undefined : await compareState(this.#state, member.link, signal);
      const observation = await within(timers, AUDIT_TIMEOUT_MS, compare, this.#stopping.signal);
      if (observation !== undefined) {
        telemetry.count("meridian_audits_total", { result: observation.lanes.size === 0 ? "equal" : "different" });
        return this.#give({ kind: "compared", peer, observation, nowMs: this.#nowMs() });
      }
    } catch (cause) {
      // A peer that does not answer is asked again some other time.
      if (cause instanceof InvariantError) throw cause;
    }
    telemetry.count("meridian_audits_total", { result: "failed" });
    this.#give({ kind: "failed", peer, nowMs: this.#nowMs() });
  }

  /** Merges what the peer has in `lanes`. The peer fetches what only this node has in its own audit. */
  async #repair(peer: string, lanes: readonly number[]): Promise<void> {
    const { telemetry } = this.#deps;
    const member = this.#member(peer);
    if (member === undefined) return;
    telemetry.log("error", "diverged: a peer's metadata differs from this node's for no known reason", {
      peer: member.nodeInfo.node,
      lanes,
    });
    try {
      for (const lane of lanes) await this.#repairLane(member, lane);
    } catch (cause) {
      if (this.#stopping.signal.aborted) return;
      if (cause instanceof InvariantError) throw cause;
      const problem = messageOf(cause);
      telemetry.log("error", "could not repair diverged metadata", { peer: member.nodeInfo.node, problem });
    }
  }

  async #repairLane(member: ReachablePeer, lane: number): Promise<void> {
    const { keys: own } = await this.#state.registersIn(lane, this.pause);
    for await (const frame of member.link.auditLane(lane, [...own.keys()], this.#stopping.signal)) {
      if (frame.kind === "changes") await this.#merge(member, frame.changes);
    }
  }

  async #merge(member: ReachablePeer, changes: readonly Uint8Array[]): Promise<void> {
    const { metadata, telemetry } = this.#deps;
    const sent = await this.#state.differing(changes.map((bytes) => ({ ...decodeChange(bytes), bytes })));
    if (sent.length === 0) return;
    const before: RegisterRow[] = [];
    for (const { key } of sent) before.push({ key, register: await metadata.reader.register(key) });
    if (!(await commitReceived(this.#deps, member, { kind: "live", changes: sent.map(({ bytes }) => bytes) }))) return;
    for (const row of await this.#state.differing(before)) {
      telemetry.count("meridian_audit_repairs_total", {});
      telemetry.log("error", "repaired diverged metadata from a peer", { peer: member.nodeInfo.node, ...row.key });
    }
  }
}
