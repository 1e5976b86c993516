import { setTimeout as sleep } from "node:timers/promises";
import type { LabStatus } from "../../../../cluster-sim/lab/control.ts";
import { type Fault, isSuccess, type Outage, type UnsentImages } from "../../../../cluster-sim/lab/drill/measures.ts";
import type { LagSample } from "../../../../cluster-sim/lab/drill/result.ts";
import { timeUntil } from "../../../../cluster-sim/lab/drill/run-steps.ts";
import type { RequestKind, RequestRecord } from "../../../../cluster-sim/lab/request-log.ts";
import { Mutex } from "../../../../shared/collections/mutex.ts";
import type { LabControl } from "../lab-control.ts";
import type { LabClient } from "../load-client.ts";

const SAMPLE_PERIOD_MS = 250;

export type DrillDeps = { readonly lab: LabControl; readonly client: LabClient; readonly signal: AbortSignal };

/** Records what happens in the lab during a drill, with times since its start. */
export class Recorder {
  readonly startedAt = new Date();
  readonly faults: Fault[] = [];
  readonly lag: LagSample[] = [];
  readonly outages: Outage[] = [];
  readonly unsentImages: UnsentImages[] = [];
  /** The kinds of load that the drill's steps have started. */
  readonly startedKinds = new Set<RequestKind>();
  /** Successful pushes, including those since the previous drill if this one starts no load. */
  readonly acknowledged: RequestRecord[] = [];
  /** The requests that began during the drill. */
  readonly #requests: RequestRecord[] = [];
  readonly #deps: DrillDeps;
  readonly #collectMutex = new Mutex();

  constructor(deps: DrillDeps) {
    this.#deps = deps;
  }

  nowMs(): number {
    return Date.now() - this.startedAt.getTime();
  }

  /** Returns the requests of a region's clients; without a region, those that went straight to a node. */
  requestsFrom(region: string | undefined): readonly RequestRecord[] {
    return this.#requests.filter(({ from }) => from === region);
  }

  async survivors(): Promise<LabStatus["nodes"]> {
    const { lab, signal } = this.#deps;
    return (await lab.status(signal)).nodes.filter(({ state }) => state === "up");
  }

  async perform(words: readonly string[]): Promise<string> {
    const { lab, signal } = this.#deps;
    if (words[0] === "load" || words[0] === "pulls") {
      if (words[1] !== "stop") this.startedKinds.add(words[0] === "load" ? "push" : "pull");
      const counters = await lab.perform(words, signal);
      // The load's counters follow only tags, so its "lost 0" would contradict the result. Only a bare `load` shows them.
      return words[0] === "load" && words.length > 1 ? words.join(" ") : counters;
    }
    const before = await this.survivors();
    const startMs = this.nowMs();
    const done = await lab.perform(words, signal);
    const doneMs = this.nowMs();
    const survivors = await this.survivors();
    // Measure a restart's recovery from when the node starts listening: it can fail requests before it is ready.
    const listenedMs = Math.max(...survivors.map(({ startedAtMs = 0 }) => startedAtMs)) - this.startedAt.getTime();
    const endMs = words[0] === "restart" && listenedMs > startMs ? listenedMs : doneMs;
    const after = new Set(survivors.map(({ name }) => name));
    const downed = before.map(({ name }) => name).filter((name) => !after.has(name));
    this.faults.push({ command: words.join(" "), startMs, endMs, downed });
    return done;
  }

  /** Waits for the requests that have begun so far. Returns whether all of them have ended. */
  async settle(withinMs: number): Promise<boolean> {
    const calledAtMs = Date.now();
    const hasEnded = async (): Promise<boolean> => (await this.#collect()) >= calledAtMs;
    return (await hasEnded()) || (await timeUntil(hasEnded, withinMs, this.#deps.signal)) !== undefined;
  }

  /** Samples until `done` aborts. A lab that does not answer leaves a gap here, and fails the next step. */
  async sample(done: AbortSignal): Promise<void> {
    while (!done.aborted) {
      await Promise.allSettled([
        this.sampleNodes(),
        this.#collect(),
        sleep(SAMPLE_PERIOD_MS, undefined, { signal: done }),
      ]);
    }
  }

  /** Fetches new request records. Returns the Unix time up to which they are complete. */
  async #collect(): Promise<number> {
    const { lab, signal } = this.#deps;
    const zeroMs = this.startedAt.getTime();
    return await this.#collectMutex.run(async () => {
      for (;;) {
        const page = await lab.takeRequests(signal);
        for (const record of page.records) {
          const request = { ...record, startMs: record.startMs - zeroMs, endMs: record.endMs - zeroMs };
          if (request.startMs >= 0) this.#requests.push(request);
          if (request.kind === "push" && isSuccess(request)) this.acknowledged.push(request);
        }
        if (!page.hasMore) return page.completeUpToMs;
      }
    });
  }

  /** Records outages, unsent images and lag. The lag is the load generator's, because a partitioned node does not know what it lacks. */
  async sampleNodes(atMs?: number): Promise<LabStatus> {
    const status = await this.#deps.lab.status(this.#deps.signal);
    const nowMs = atMs ?? this.nowMs();
    for (const { name: node, region, state, lagMs } of status.nodes) {
      const open = this.outages.find((outage) => outage.node === node && outage.endMs === undefined);
      if (state === "up") this.lag.push({ atMs: nowMs, region, lagMs });
      if (open === undefined && state !== "up") {
        this.outages.push({ node, region, startMs: nowMs, hasDisk: state === "down" });
      }
      if (open !== undefined && state === "destroyed") open.hasDisk = false;
      if (open !== undefined && state === "up") open.endMs = nowMs;
    }
    this.#recordUnsent(status.unsentImages ?? [], nowMs);
    return status;
  }

  #recordUnsent(patterns: readonly string[], nowMs: number): void {
    const open = this.unsentImages.filter(({ endMs }) => endMs === undefined);
    for (const period of open) if (!patterns.includes(period.pattern)) period.endMs = nowMs;
    for (const pattern of new Set(patterns)) {
      if (open.every((period) => period.pattern !== pattern)) this.unsentImages.push({ pattern, startMs: nowMs });
    }
  }
}
