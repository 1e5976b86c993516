/** The steps of a drill, from the probe's first request to the removal of its image. */
import { setTimeout as sleep } from "node:timers/promises";
import { REGION_LOSS_API } from "../../../shared/api/region-loss.ts";
import { defined } from "../../../shared/defined.ts";
import { formatDuration, formatSize, pluralize } from "../../../shared/format.ts";
import { errorOf } from "../probe/clean-up.ts";
import type { Probe } from "../probe/prepare-probe.ts";
import { timedLine } from "../probe/watch.ts";
import { Clients } from "./clients.ts";
import { regionFailoverOf } from "./failover.ts";
import { Lease, type Outcome } from "./lease.ts";
import type { NodeRoutes } from "./node-routes.ts";
import { failuresOf, warningsOf } from "./report/findings.ts";
import type { Failure, Observations, Plan } from "./report/observations.ts";

const POLL_MS = 100;
/** How long the probe may take to be served by the region, before the drain. */
const ARRIVAL_MS_MAX = 10_000;
/** How long clients may take to come back. Hosted DNS needs about a minute. */
const RETURN_MS_MAX = 180_000;
/** How long a drain may leave the probe unserved. Real clients are then unserved too. */
const OUTAGE_MS_MAX = 10_000;

export type DrillDeps = {
  readonly plan: Plan;
  readonly routes: NodeRoutes;
  readonly probe: Probe | undefined;
  readonly onLine: (line: string) => void;
  /** Ctrl-C. */
  readonly interrupt: AbortSignal;
};

export class DrillRun {
  readonly #deps: DrillDeps;
  readonly #originMs = performance.now();
  readonly #seen: Observations = { startedAt: new Date().toISOString(), events: [], stillDrained: [], silentNodes: [] };
  readonly #stopping = new AbortController();
  /** Aborts when the drill has to end early. */
  readonly #signal: AbortSignal;
  #clients: Clients | undefined;
  #lease: Lease | undefined;

  constructor(deps: DrillDeps) {
    this.#deps = deps;
    this.#signal = AbortSignal.any([deps.interrupt, this.#stopping.signal]);
  }

  /** @throws {UserError} only before the drill has begun: if the probe does not work, or the nodes refuse. */
  async run(): Promise<Observations> {
    const { probe } = this.#deps;
    try {
      if (probe === undefined || (await this.#startClients(probe))) await this.#rehearse();
    } finally {
      const watched = await this.#clients?.stop();
      this.#seen.brokenOff = watched?.brokenOff.count;
      await probe?.steps.cleanUp();
    }
    const { outcome, detail } = this.#verdict();
    const error = await this.#lease?.correct(outcome, `after the undrain, ${detail}`);
    if (error !== undefined) this.#record(`the audit log still has the drill as passed: ${error.message}`);
    return this.#seen;
  }

  /** Resolves with whether the region serves the probe. If not, a drain would show nothing. */
  async #startClients(probe: Probe): Promise<boolean> {
    const { plan, onLine, interrupt } = this.#deps;
    await probe.steps.examine(interrupt);
    interrupt.throwIfAborted();
    const failure = probe.steps.firstFailure(probe.name);
    if (failure !== undefined && !probe.steps.hasSucceeded("pull")) throw failure;

    const clients = new Clients(probe, { onLine, originMs: this.#originMs }, this.#signal);
    this.#clients = clients;
    const hasArrived = await this.#until(() => clients.areServedIn(plan.region, 0), ARRIVAL_MS_MAX);
    interrupt.throwIfAborted();
    return hasArrived;
  }

  async #rehearse(): Promise<void> {
    const { plan, routes } = this.#deps;
    const { region, isDrain } = plan;
    const fromMs = this.#nowMs();
    const lease = await Lease.begin(
      { region, drain: isDrain },
      { routes, onEvent: (text) => this.#record(text), onStop: (stop) => this.#stop(stop) },
    );
    this.#lease = lease;
    this.#seen.lease = { id: lease.state.id, fromMs };
    const names = lease.state.nodes.map(({ node }) => node).join(", ");
    const span = formatDuration(plan.forMs);
    this.#record(isDrain ? `draining ${names}` : `measuring for ${span}, in which you stop ${names}`, fromMs);

    const ending = new AbortController();
    const signal = AbortSignal.any([this.#signal, ending.signal]);
    const guard = isDrain ? this.#endOnOutage(ending, signal) : undefined;
    try {
      const isDrained = isDrain && (await this.#until(() => lease.isDrained, Infinity, signal));
      if (isDrained) this.#record(`every node of ${region} is drained`);
      if (!signal.aborted) await this.#checkImages(signal);
      await this.#until(() => this.#nowMs() >= fromMs + plan.forMs, Infinity, signal);
    } catch (cause) {
      await lease.end("cancelled", "the command has failed");
      throw cause;
    } finally {
      ending.abort();
      await guard;
    }
    await this.#end(lease, fromMs);
    if (!isDrain) return;
    if (!this.#signal.aborted) await this.#awaitReturn(lease);
    this.#noticeInterrupt();
  }

  /** Ends only the drain. The probe goes on, so that the report has the whole outage and the clients' return. */
  async #endOnOutage(ending: AbortController, signal: AbortSignal): Promise<void> {
    const clients = this.#clients;
    if (clients === undefined) return;
    if (!(await this.#until(() => this.#nowMs() - clients.lastServedMs() > OUTAGE_MS_MAX, Infinity, signal))) return;
    const message = `no region has served the clients for ${formatDuration(OUTAGE_MS_MAX)}`;
    this.#seen.stop = { kind: "clients-unserved", message };
    this.#record(message);
    ending.abort();
  }

  async #checkImages(ending: AbortSignal): Promise<void> {
    const { plan, routes, probe } = this.#deps;
    const json = {
      region: plan.region,
      images: plan.loss.images,
      ...defined({ except: probe?.image.manifest.digest }),
    };
    // Progress events keep the connection from timing out.
    const progress = { show: () => undefined, end: () => undefined };
    const check = async (): Promise<void> => {
      this.#seen.check = await routes.inTurn(
        "outside",
        async (client, signal) =>
          await client.request(REGION_LOSS_API.check, { json, progress, attemptsMax: 1 }, signal),
        ending,
      );
      const { read, failed } = this.#seen.check;
      const amount = `${pluralize(read.images, "image")} (${formatSize(read.bytes)})`;
      this.#record(`read ${amount} outside ${plan.region}; ${pluralize(failed.count, "image")} failed the check`);
    };
    this.#seen.checkError = (await errorOf(this.#unlessStopped(check(), ending)))?.message;
  }

  async #end(lease: Lease, fromMs: number): Promise<void> {
    const { plan } = this.#deps;
    this.#noticeInterrupt();
    const untilMs = this.#nowMs();
    this.#seen.lease = { id: lease.state.id, fromMs, untilMs };
    this.#seen.silentNodes = [...lease.silentNodes];
    // The audit log gets the outcome so far: clients can come back only after the end.
    const { outcome, detail } = this.#verdict();
    const error = await lease.end(outcome, detail);
    const expiry = `the lease expires within ${formatDuration(lease.state.leaseMs)}`;
    if (error !== undefined) this.#record(`no node could be told of the end (${error.message}); ${expiry}`, untilMs);
    else this.#record(plan.isDrain ? `undraining ${plan.region}` : "the measurement has ended", untilMs);
  }

  async #awaitReturn(lease: Lease): Promise<void> {
    const { region } = this.#deps.plan;
    const [clients, sinceMs] = [this.#clients, this.#nowMs()];
    this.#seen.stillDrained = (await this.#unlessStopped(lease.untilUndrained(this.#signal))) ?? [];
    if (clients !== undefined) {
      const areBack = await this.#until(() => clients.areServedIn(region, sinceMs), RETURN_MS_MAX);
      if (areBack) this.#deps.onLine(timedLine(this.#nowMs(), `${region} serves the clients`));
      else if (!this.#signal.aborted) this.#seen.awaitedInVainMs = RETURN_MS_MAX;
    }
  }

  #verdict(): { readonly outcome: Outcome; readonly detail: string } {
    const { plan } = this.#deps;
    this.#measure();
    const [failure] = failuresOf(plan, this.#seen);
    if (failure !== undefined) {
      return { outcome: failure.kind === "interrupted" ? "cancelled" : "failed", detail: failure.message };
    }
    const checked = `every image of ${plan.loss.images} has a copy outside ${plan.region}`;
    return { outcome: "passed", detail: [checked, ...warningsOf(plan, this.#seen)].join("; warning: ") };
  }

  #measure(): void {
    const { plan, probe } = this.#deps;
    if (probe === undefined || this.#clients === undefined) return;
    const { attempts } = this.#clients;
    const { fromMs = Infinity, untilMs = Infinity } = this.#seen.lease ?? {};
    const failover = regionFailoverOf(attempts, { region: plan.region, isDrain: plan.isDrain, fromMs, untilMs });
    this.#seen.clients = { through: probe.name, steps: probe.steps.done, ...failover, attempts };
  }

  #noticeInterrupt(): void {
    if (this.#deps.interrupt.aborted) this.#stop({ kind: "interrupted", message: "the command was interrupted" });
  }

  /** Keeps the first reason. */
  #stop(stop: Failure): void {
    if (this.#seen.stop !== undefined) return;
    this.#seen.stop = stop;
    this.#record(stop.message);
    this.#stopping.abort();
  }

  /** Resolves with false if the drill stops, or `limitMs` passes, before the condition is met. */
  async #until(isMet: () => boolean, limitMs: number, signal = this.#signal): Promise<boolean> {
    const endMs = this.#nowMs() + limitMs;
    while (!signal.aborted && this.#nowMs() < endMs) {
      if (isMet()) return true;
      await sleep(POLL_MS);
    }
    return false;
  }

  async #unlessStopped<Value>(work: Promise<Value>, signal = this.#signal): Promise<Value | undefined> {
    try {
      return await work;
    } catch (cause) {
      if (signal.aborted) return undefined;
      throw cause;
    }
  }

  /** The report sorts an event back to `atMs`. The terminal cannot, so its line has the time of printing. */
  #record(text: string, atMs = this.#nowMs()): void {
    this.#seen.events.push({ atMs, text });
    this.#deps.onLine(timedLine(this.#nowMs(), text));
  }

  #nowMs(): number {
    return Math.round(performance.now() - this.#originMs);
  }
}
