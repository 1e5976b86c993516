/**
 * One run of the scenario `drills`. Commands begin drills, also two at once, renew them at any surviving node, and end
 * them or are killed. Operators drain and undrain. Throughout, no node stays drained by a drill that is not renewed, or
 * while its clients have nowhere to go. After the faults, every drill has one end, and a new one works.
 */
import type { DrillJson } from "../../shared/api/drills.ts";
import { invariant } from "../../shared/invariant.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { DrillStep } from "../model/drill-plan.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import { DrillFaults } from "./drill-faults.ts";

export const DRAINS_JUDGED = "drains judged";
export const EXPIRIES_JUDGED = "expiries judged";

/** The promise is a minute, of which load balancers and DNS get the rest. */
const DRAINED_MS_MAX = 31_000;
/** A few rounds of calls that time out. */
const STRANDED_MS_MAX = 15_000;
const SETTLE_MS = 10_000;
/** A restarted node waits for a lease before it ends a drill. */
const RECOVERY_MS = 70_000;
const POLL_MS = 100;
const SIGNAL = new AbortController().signal;
const actor = "operator";

export class DrillsRun {
  readonly #run: StepRun;
  readonly #hosts: readonly NodeHost[];
  readonly #faults: DrillFaults;
  /** When each drill began, or a node last got a renewal of it. */
  readonly #renewedMs = new Map<string, number>();
  /** Since when a node has been drained while no node of another region could take its clients. */
  readonly #strandedMs = new Map<NodeHost, number>();
  readonly #judged = new Set<string>();
  #isOver = false;

  constructor(story: Story, telling: Telling) {
    this.#run = new StepRun(story, telling);
    this.#hosts = this.#run.createCluster();
    this.#faults = new DrillFaults(this.#run.deps, this.#hosts);
  }

  mistake(what: string, cause: unknown): void {
    this.#run.mistake(what, cause);
  }

  async play(): Promise<RunOutcome> {
    return await this.#run.outcomeOf(this.#phases());
  }

  async #phases(): Promise<void> {
    const { world, settings } = this.#run.deps;
    await Promise.all(this.#hosts.map(async (host) => await host.start()));
    await world.delay(SETTLE_MS);
    const watching = this.#watch();
    await Promise.all(await this.#run.begin(settings.drillSteps ?? [], async (step) => await this.#perform(step)));
    await world.delay(RECOVERY_MS);

    await this.#expectNewDrillWorks();
    for (const host of this.#hosts) await this.#expectEnded(host);
    this.#isOver = true;
    await watching;
    await Promise.all(this.#hosts.map(async (host) => await host.stop()));
  }

  async #perform(step: DrillStep): Promise<void> {
    const { kind, node, forMs } = step;
    const [host, other] = [node, step.other].map((name) => this.#hosts.find((one) => one.name === name));
    if (host === undefined || other === undefined) return;
    this.#run.deps.note(node, `${kind} (${other.name}) for ${forMs} ms`);
    if (kind === "begin" || kind === "observe") return await this.#command(host, other.region, step);
    if (kind === "begin-two") {
      const second = this.#run.attempt("begin", async () => await this.#command(other, host.region, step));
      await Promise.all([second, this.#command(host, other.region, step)]);
    } else if (kind === "undrain") {
      await host.ask(async ({ operations }) => await operations.manageDrills.endByUndrain(other.name, actor, SIGNAL));
    } else if (kind === "drain") {
      await this.#setDrained(host, true);
      await this.#run.deps.world.delay(forMs);
      await this.#setDrained(host, false);
    } else await this.#faults.run(kind, host, other, forMs);
  }

  async #setDrained(host: NodeHost, isDrained: boolean): Promise<void> {
    await host.ask(async ({ operations }) => await operations.drain.set(host.name, isDrained, actor));
  }

  /** Does not wait for its renewals, so one that a paused node holds arrives late. */
  async #command(host: NodeHost, region: string, { kind, forMs, isKilled }: DrillStep): Promise<void> {
    const { world } = this.#run.deps;
    const { id, renewEveryMs } = await this.#begin(host, region, kind !== "observe");
    const prng = world.prngFor(`command ${id}`);
    const survivors = this.#hosts.filter((one) => one.region !== region);
    const renewals: Promise<void>[] = [];
    for (let ms = 0; ms < forMs; ms += renewEveryMs) {
      await world.delay(Math.min(renewEveryMs, forMs - ms));
      renewals.push(this.#run.attempt("renew", async () => await this.#renew(prng.pick(survivors), id)));
    }
    const request = { reason: "passed", actor } as const;
    const end = async () =>
      await prng.pick(survivors).ask(async ({ operations }) => await operations.manageDrills.end(id, request, SIGNAL));
    await Promise.all([...renewals, ...(isKilled ? [] : [this.#run.attempt("end", end)])]);
  }

  async #begin(host: NodeHost, region: string, drain: boolean): Promise<DrillJson> {
    return await host.ask(async ({ operations }) => {
      const drill = await operations.manageDrills.begin({ region, drain, actor }, SIGNAL);
      this.#renewedMs.set(drill.id, this.#run.deps.world.nowMs);
      this.#run.deps.note(host.name, `began drill ${drill.id} of ${region}`);
      return drill;
    });
  }

  async #renew(host: NodeHost, id: string): Promise<void> {
    await host.ask(async ({ operations }) => {
      this.#renewedMs.set(id, this.#run.deps.world.nowMs);
      await operations.manageDrills.renew(id, SIGNAL);
    });
  }

  async #watch(): Promise<void> {
    const { world } = this.#run.deps;
    while (!this.#isOver) {
      const drained = this.#hosts.filter((host) => failingChecks(host)?.includes("drill") === true);
      const isAnyLeft = drained.length < this.#hosts.length;
      this.#run.findings.expect(isAnyLeft, "a drill leaves a region", () => "drills drain every node");
      for (const host of this.#hosts) if (!drained.includes(host) || host.isPaused) this.#strandedMs.delete(host);
      for (const host of drained) {
        this.#expectRenewed(host);
        this.#expectSurvivor(host);
      }
      await world.delay(POLL_MS);
    }
  }

  #expectRenewed({ name, node }: NodeHost): void {
    const id = node?.operations.manageDrills.running()?.id ?? "";
    const ageMs = this.#run.deps.world.nowMs - (this.#renewedMs.get(id) ?? 0);
    if (!this.#judged.has(id)) this.#run.count(DRAINS_JUDGED);
    this.#judged.add(id);
    const what = () => `${name} is drained by drill ${id}, ${ageMs} ms after its last renewal`;
    this.#run.findings.expect(ageMs <= DRAINED_MS_MAX, "a drill's drain ends", what);
  }

  #expectSurvivor(host: NodeHost): void {
    const { nowMs } = this.#run.deps.world;
    const isGreen = (other: NodeHost) => !other.isPaused && failingChecks(other)?.length === 0;
    if (this.#hosts.some((other) => other.region !== host.region && isGreen(other))) this.#strandedMs.delete(host);
    const forMs = nowMs - this.#strandedMs.getOrInsert(host, nowMs);
    const what = () => `${host.name} is drained, and no node of another region has been healthy for ${forMs} ms`;
    this.#run.findings.expect(forMs <= STRANDED_MS_MAX, "a drill leaves a region", what);
  }

  async #expectNewDrillWorks(): Promise<void> {
    const { world } = this.#run.deps;
    for (const host of this.#hosts) await this.#setDrained(host, false);
    const [first] = this.#hosts;
    const survivor = this.#hosts.find(({ region }) => region !== first?.region);
    invariant(first !== undefined && survivor !== undefined, "a run has two regions");
    await world.delay(SETTLE_MS);
    const { id } = await this.#begin(survivor, first.region, true);
    await world.delay(SETTLE_MS);
    const { nodes } = await survivor.ask(async ({ operations }) => await operations.manageDrills.describe(id, SIGNAL));
    const isDrained = nodes.every(({ drained }) => drained);
    this.#run.findings.expect(isDrained, "I22 liveness", () => `the last drill has ${JSON.stringify(nodes)}`);
    await survivor.ask(async ({ operations }) => await operations.manageDrills.endByUndrain(first.name, actor, SIGNAL));
    await world.delay(SETTLE_MS);
  }

  /** A drill that only a replaced disk knew has no entry at all. */
  async #expectEnded(host: NodeHost): Promise<void> {
    const entries = await host.ask(
      async ({ operations }) => await operations.accounts.auditLog.list({ limit: 1_000 }, { action: "drill" }),
    );
    this.#run.findings.expect(entries.length > 0, "a drill ends once", () => `${host.name} lists no drill`);
    for (const [drill, own] of Map.groupBy(entries, ({ detail = "" }) => detail.split(":")[0])) {
      const actions = own.map(({ action }) => action).toSorted();
      const what = () => `${host.name} lists ${actions.join()} for ${drill}`;
      this.#run.findings.expect(actions.join() === "drill.end,drill.start", "a drill ends once", what);
      const hasExpired = own.some(({ detail = "" }) => detail.includes("expired"));
      if (hasExpired && host === this.#hosts[0]) this.#run.count(EXPIRIES_JUDGED);
    }
  }
}

/** `undefined` while the node is down. */
function failingChecks({ node }: NodeHost): readonly string[] | undefined {
  const health = node?.health();
  return health && [...health.checks, ...health.traffic].flatMap(({ name, isPassing }) => (isPassing ? [] : name));
}
