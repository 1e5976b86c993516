/**
 * Decides which failover drill runs, and whether it drains this node.
 *
 * A drill's document alone drains nobody, because it may be of any age: it can come from a backup, or arrive after a
 * partition. The node also needs a live lease. A renewal extends that only in the memory of the node that takes it.
 * The others ask for the time that is left, and count it by their own monotonic clocks from when they asked. So no wall
 * clock matters, a late answer extends nothing, and a renewal writes nothing that could undo an end.
 *
 * A lease is taken outside its region, and of several live ones a node obeys only the oldest. So the node that renews
 * the oldest is drained by none, even while other nodes know only some of them.
 */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import { formatDuration } from "../../../shared/format.ts";
import type { DrillLeaseReport, NodeReport } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { type AskMembersDeps, askMembers } from "../membership/ask-members.ts";
import type { Drain } from "../membership/drain.ts";
import { otherMembers } from "../membership/other-members.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";
import { type Drill, DrillRecords, type DrillRecordsDeps, type EndRequest } from "./drill-records.ts";
import { whyNoSurvivor } from "./survivors.ts";

/** Leaves half of a minute for load balancers and DNS to notice that the region is back. */
export const DRILL_LEASE_MS = 30_000;
export const DRILL_RENEW_MS = 5_000;
const POLL_MS = 1_000;
const CALL_TIMEOUT_MS = 2_000;
/** How long survivors may be silent. One round of late answers must not end a drill. */
export const SURVIVOR_SILENCE_MS = 4_000;
/** Nodes record an expiry one after another, so that the first is usually the only one. */
const EXPIRY_TURN_MS = 2_000;
const EXPIRY_TURNS_MAX = 5;

export type Reports = ReadonlyMap<NodeId, NodeReport>;

/** A drill whose end this node has not stored. Times are monotonic. */
type OpenDrill = {
  readonly drill: Drill;
  /** When this process learned of it. */
  readonly seenMs: number;
  /** `undefined` until a renewal or a peer has confirmed the lease. */
  untilMs?: number;
  /** The last healthy survivors that this node found. Only a node that the drill drains looks for them. */
  survivors?: { readonly nodes: readonly NodeId[]; readonly atMs: number };
  /** An end that this node has decided. It takes effect at once, even if the node cannot write. */
  ending?: EndRequest;
};

type Deps = DrillRecordsDeps &
  AskMembersDeps &
  Pick<Ports, "telemetry"> & { readonly drain: Pick<Drain, "isDrained">; readonly workers: Workers };

export class DrillLeases {
  readonly records: DrillRecords;
  readonly #deps: Deps;
  readonly #open = new Map<string, OpenDrill>();
  readonly #opened = new Notifier();

  private constructor(deps: Deps, records: DrillRecords) {
    this.#deps = deps;
    this.records = records;
    this.#track(records.ids());
    records.onChange((ids) => this.#track(ids));
    deps.workers.add({
      name: "watch-drills",
      work: async (signal) => await this.#watch(signal),
      waitForWork: async (signal) =>
        await (this.#open.size > 0 ? this.#opened.nextWithin(deps.timers, POLL_MS, signal) : this.#opened.next(signal)),
    });
  }

  static async open(deps: Deps): Promise<DrillLeases> {
    return new DrillLeases(deps, await DrillRecords.open(deps));
  }

  /** The drills without a stored end, whether their leases are live or not. */
  unended(): readonly Drill[] {
    return [...this.#open.values()].map(({ drill }) => drill);
  }

  running(): Drill | undefined {
    return this.#live()[0]?.drill;
  }

  /** Returns the drill that drains this node. It needs no worker to stop doing so. */
  draining(): Drill | undefined {
    if (this.#open.size === 0) return undefined;
    const [open] = this.#live();
    return open?.survivors?.nodes.some((node) => !this.#deps.drain.isDrained(node)) === true ? open.drill : undefined;
  }

  report(): DrillLeaseReport[] {
    const [nowMs, draining] = [this.#deps.clock.monotonicMs(), this.draining()];
    return this.#live().map(({ drill, untilMs = 0 }) => ({
      id: drill.id,
      leftMs: Math.max(0, Math.floor(untilMs - nowMs)),
      isDrained: drill === draining,
    }));
  }

  /** Returns the brief reports of the other members that answer, and adopts any later end of a lease from them. */
  async askMembers(signal: AbortSignal): Promise<Reports> {
    const askedMs = this.#deps.clock.monotonicMs();
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal };
    const { answers } = await askMembers(this.#deps, options, async (link, until) => await link.report(until, "brief"));
    signal.throwIfAborted();
    for (const { id, leftMs } of answers.values().flatMap(({ drillLeases = [] }) => drillLeases)) {
      this.#extend(id, askedMs + Math.min(leftMs, DRILL_LEASE_MS));
    }
    return answers;
  }

  /** Returns the nodes outside `region` that can take its clients. */
  survivorsOf(region: string, reports: Reports): NodeId[] {
    const healthy = [...reports].filter(([node, one]) => whyNoSurvivor(this.#deps.drain, node, one) === undefined);
    return healthy.flatMap(([node, { nodeInfo }]) => (nodeInfo.region === region ? [] : node)).toSorted();
  }

  /** Extends the lease, unless it has run out. */
  async renew(id: string, signal: AbortSignal): Promise<void> {
    const renewedMs = this.#deps.clock.monotonicMs();
    if (await this.#hasLapsed(id, signal)) await this.end(id, this.#expiry(), signal);
    else this.#extend(id, renewedMs + DRILL_LEASE_MS);
  }

  /** Stores the drill's end. If the drill is over already, that is the reason stored. */
  async end(id: string, request: EndRequest, signal: AbortSignal): Promise<void> {
    const open = this.#open.get(id);
    if (open === undefined) return;
    const hasLapsed = request.reason !== "expired" && (await this.#hasLapsed(id, signal));
    await this.records.end(id, this.#decideEnd(open, hasLapsed ? this.#expiry() : request));
  }

  #track(ids: Iterable<string>): void {
    for (const id of ids) {
      const drill = this.records.get(id);
      if (drill === undefined || drill.ended !== undefined) this.#open.delete(id);
      else if (!this.#open.has(id)) {
        this.#open.set(id, { drill, seenMs: this.#deps.clock.monotonicMs() });
        this.#opened.notify();
      }
    }
  }

  #extend(id: string, untilMs: number): void {
    const open = this.#open.get(id);
    if (open !== undefined) open.untilMs = Math.max(open.untilMs ?? untilMs, untilMs);
  }

  /** The oldest first. Any order would do on which all nodes agree. */
  #live(): readonly OpenDrill[] {
    const nowMs = this.#deps.clock.monotonicMs();
    return [...this.#open.values()]
      .filter(({ untilMs = nowMs, ending }) => nowMs < untilMs && ending === undefined)
      .toSorted(({ drill: left }, { drill: right }) => (isOlder(left, right) ? -1 : 1));
  }

  /** Negative after the lease. A node that has heard of no lease yet, as after a restart, waits for the length of one. */
  #leftMs({ seenMs, untilMs = seenMs + DRILL_LEASE_MS }: OpenDrill): number {
    return untilMs - this.#deps.clock.monotonicMs();
  }

  async #hasLapsed(id: string, signal: AbortSignal): Promise<boolean> {
    const open = this.#open.get(id);
    if (open === undefined || open.ending !== undefined) return true;
    // Other nodes may have taken the last renewals.
    if (this.#leftMs(open) <= 0) await this.askMembers(signal);
    return this.#leftMs(open) <= 0;
  }

  #expiry(): EndRequest {
    const detail = `it was not renewed for ${formatDuration(DRILL_LEASE_MS)}`;
    return { reason: "expired", detail, actor: this.#deps.metadata.self.node };
  }

  #decideEnd(open: OpenDrill, request: EndRequest): EndRequest {
    if (open.ending !== undefined) return open.ending;
    const { id, region } = open.drill;
    this.#deps.telemetry.log("info", "ending a drill", { drill: id, region, ...request });
    open.ending = request;
    return request;
  }

  async #watch(signal: AbortSignal): Promise<"idle"> {
    const { metadata } = this.#deps;
    const due = [...this.#open.values()].filter((open) => open.ending === undefined && this.#needsReports(open));
    if (due.length > 0) {
      const reports = await this.askMembers(signal);
      for (const open of due) {
        const end = this.#checkSurvivors(open, reports) ?? this.#checkExpiry(open, reports);
        if (end !== undefined) this.#decideEnd(open, end);
      }
    }
    const [oldest, ...rivals] = this.#live();
    for (const rival of rivals) {
      const detail = `${oldest?.drill.actor} began a drill of ${oldest?.drill.region} at the same time`;
      this.#decideEnd(rival, { reason: "conflict", detail, actor: metadata.self.node });
    }

    const { isOpen, isDeferring } = metadata.writeGate;
    if (!isOpen || isDeferring || metadata.fenceReason() !== undefined) return "idle";
    for (const [id, { ending }] of this.#open) if (ending !== undefined) await this.records.end(id, ending);
    return "idle";
  }

  #needsReports(open: OpenDrill): boolean {
    return this.#isTarget(open.drill) || open.untilMs === undefined || this.#leftMs(open) < DRILL_LEASE_MS / 2;
  }

  #isTarget({ drain, region }: Drill): boolean {
    return drain && region === this.#deps.metadata.self.region;
  }

  #checkSurvivors(open: OpenDrill, reports: Reports): EndRequest | undefined {
    const { clock, metadata } = this.#deps;
    const { region } = open.drill;
    if (!this.#isTarget(open.drill) || this.#live()[0] !== open) return undefined;
    const [nodes, nowMs] = [this.survivorsOf(region, reports), clock.monotonicMs()];
    if (nodes.length > 0) {
      open.survivors = { nodes, atMs: nowMs };
      return undefined;
    }
    const isAnySilent = this.#othersOutside(region).some((node) => !reports.has(node));
    if (isAnySilent && nowMs - (open.survivors?.atMs ?? open.seenMs) < SURVIVOR_SILENCE_MS) return undefined;
    const { node } = metadata.self;
    return { reason: "unhealthy", detail: `${node} reached no healthy node outside ${region}`, actor: node };
  }

  /**
   * A node that is cut off misses the renewals, and must not end the drill for the others when it returns. So it takes
   * a node that was drained, or one that hears most of the nodes at which the drill can be renewed.
   */
  #checkExpiry(open: OpenDrill, reports: Reports): EndRequest | undefined {
    const { self } = this.#deps.metadata;
    const turn = Math.min(EXPIRY_TURNS_MAX, [...reports.keys()].filter((node) => node < self.node).length);
    if (this.#leftMs(open) > -turn * EXPIRY_TURN_MS) return undefined;
    const others = this.#othersOutside(open.drill.region);
    const silent = others.filter((node) => !reports.has(node)).length;
    const heard = others.length - silent + (self.region === open.drill.region ? 0 : 1);
    return open.survivors !== undefined || heard > silent ? this.#expiry() : undefined;
  }

  #othersOutside(region: string): readonly NodeId[] {
    const { directory, membership } = this.#deps;
    return otherMembers(directory, membership).flatMap((member) => (member.region === region ? [] : member.node));
  }
}

function isOlder(left: Drill, right: Drill): boolean {
  return left.sinceMs === right.sinceMs ? left.id < right.id : left.sinceMs < right.sinceMs;
}
