/**
 * SWIM probes in progress. A probe first calls its target. When that fails or takes too long, three other nodes
 * (helpers) probe it indirectly. The result comes as soon as all of them have answered, and at the end of the period at
 * the latest. A helper that does not even report a failure says more about this node than about the target, so each
 * missing report counts against this node's own health (Lifeguard's nack).
 */
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import type { MemberUpdate } from "../../../shared/cluster/member.ts";
import type { SeededRandom } from "../seeded-random.ts";
import { isLiveMember, type MemberEntry, type MemberTable } from "./member-table.ts";
import { INDIRECT_PROBES, type LocalHealth, PROBE_PERIOD_MS, probeTimeoutMs } from "./suspicion.ts";
import type { SwimEffect } from "./swim-io.ts";

/** Weight of a new round trip. Source: RFC 6298, alpha. */
const RTT_SMOOTHING = 1 / 8;
/** Fraction of the probe's remaining time that a helper gets, so that its reply arrives before the deadline. */
const HELPER_TIME_FRACTION = 0.6;

type Probe = {
  readonly number: number;
  readonly target: NodeId;
  /** Deadline of the direct probe, after which the indirect probes start. */
  directUntilMs: number;
  endMs: number;
  helpersAsked: number | undefined;
  helperReplies: number;
};

export type ProbeResult = {
  readonly effects: readonly SwimEffect[];
  /** Nodes that neither this node nor any helper could reach. */
  readonly silent: readonly NodeId[];
};

const NO_RESULT: ProbeResult = { effects: [], silent: [] };

export class Probes {
  readonly #table: MemberTable;
  readonly #health: LocalHealth;
  readonly #random: SeededRandom;
  readonly #region: Region;
  readonly #running = new Map<number, Probe>();
  readonly #roundTrips = new Map<NodeId, number>();
  #lastNumber = 0;

  constructor(table: MemberTable, health: LocalHealth, random: SeededRandom, region: Region) {
    this.#table = table;
    this.#health = health;
    this.#random = random;
    this.#region = region;
  }

  /** The next timeout; infinite when no probe is in progress. */
  get nextMs(): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { directUntilMs, endMs, helpersAsked } of this.#running.values()) {
      nextMs = Math.min(nextMs, helpersAsked === undefined ? directUntilMs : endMs);
    }
    return nextMs;
  }

  isRunning(target: NodeId): boolean {
    return [...this.#running.values()].some((probe) => probe.target === target);
  }

  /**
   * Starts a probe, replacing any earlier one of the same target, whose result would be stale.
   */
  begin({ node, description }: MemberEntry, news: readonly MemberUpdate[], nowMs: number): SwimEffect {
    for (const { number, target } of this.#running.values()) if (target === node) this.#running.delete(number);
    this.#lastNumber += 1;
    const timeoutMs = this.#health.scale(PROBE_PERIOD_MS);
    this.#running.set(this.#lastNumber, {
      number: this.#lastNumber,
      target: node,
      directUntilMs: nowMs + this.#health.scale(probeTimeoutMs(this.#roundTrips.get(node))),
      endMs: nowMs + timeoutMs,
      helpersAsked: undefined,
      helperReplies: 0,
    });
    const address = description.advertise.peer;
    return { kind: "probe", probeNumber: this.#lastNumber, target: node, address, timeoutMs, news };
  }

  onAnswered(number: number, roundTripMs: number): void {
    const probe = this.#running.get(number);
    if (probe === undefined) return;
    const smoothed = this.#roundTrips.get(probe.target) ?? roundTripMs;
    this.#roundTrips.set(probe.target, smoothed + RTT_SMOOTHING * (roundTripMs - smoothed));
    this.#succeed(probe);
  }

  onFailed(number: number, nowMs: number): ProbeResult {
    const probe = this.#running.get(number);
    if (probe === undefined) return NO_RESULT;
    const effects = probe.helpersAsked === undefined ? this.#askHelpers(probe, nowMs) : [];
    return { effects, silent: this.#failIfAllReplied(probe) };
  }

  onHelperReply(number: number, isReached: boolean): ProbeResult {
    const probe = this.#running.get(number);
    if (probe === undefined) return NO_RESULT;
    probe.helperReplies += 1;
    if (isReached) this.#succeed(probe);
    return { effects: [], silent: isReached ? [] : this.#failIfAllReplied(probe) };
  }

  /** Handles the probes whose timeouts have expired. */
  due(nowMs: number): ProbeResult {
    const effects: SwimEffect[] = [];
    const silent: NodeId[] = [];
    for (const probe of this.#running.values()) {
      if (nowMs >= probe.endMs) silent.push(this.#fail(probe));
      else if (nowMs >= probe.directUntilMs && probe.helpersAsked === undefined) {
        effects.push(...this.#askHelpers(probe, nowMs));
      }
    }
    return { effects, silent };
  }

  /** Extends all deadlines by the time for which the local process was paused and could not read responses. */
  extend(byMs: number): void {
    for (const probe of this.#running.values()) {
      probe.directUntilMs += byMs;
      probe.endMs += byMs;
    }
  }

  forget(node: NodeId): void {
    this.#roundTrips.delete(node);
  }

  #succeed(probe: Probe): void {
    this.#running.delete(probe.number);
    this.#health.adjust(-1);
  }

  #failIfAllReplied(probe: Probe): readonly NodeId[] {
    // When all helpers have replied, the target has had three of its usual round trips to respond.
    return probe.helperReplies === probe.helpersAsked ? [this.#fail(probe)] : [];
  }

  #fail(probe: Probe): NodeId {
    this.#running.delete(probe.number);
    const { helpersAsked = 0, helperReplies } = probe;
    this.#health.adjust(helpersAsked === 0 ? 1 : helpersAsked - helperReplies);
    return probe.target;
  }

  #askHelpers(probe: Probe, nowMs: number): readonly SwimEffect[] {
    const helpers = this.#pickHelpers(probe.target);
    probe.helpersAsked = helpers.length;
    const withinMs = Math.max(1, Math.round((probe.endMs - nowMs) * HELPER_TIME_FRACTION));
    const { number: probeNumber, target } = probe;
    return helpers.map((helper) => ({ kind: "help", probeNumber, helper, target, withinMs }));
  }

  /**
   * Draws three helpers, of different regions if possible. Those of the local region come last, because they share this
   * node's network paths.
   */
  #pickHelpers(target: NodeId): readonly NodeId[] {
    const eligible = this.#table
      .all()
      .filter((member) => isLiveMember(member) && member.standing === "alive" && member.node !== target);
    const byRegion = new Map<Region, NodeId[]>();
    for (const { node, description } of this.#random.shuffled(eligible)) {
      byRegion.set(description.region, [...(byRegion.get(description.region) ?? []), node]);
    }
    const remoteRegions = [...byRegion].filter(([region]) => region !== this.#region).map(([, nodes]) => nodes);
    const ranked = [...remoteRegions, byRegion.get(this.#region) ?? []];
    const first = ranked.flatMap(([node]) => node ?? []);
    const others = ranked.flatMap(([, ...rest]) => rest);
    return [...first, ...others].slice(0, INDIRECT_PROBES);
  }
}
