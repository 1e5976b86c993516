/** What the scenarios with their own steps share: a world with its network, the log, the findings and the outcome. */
import { RegistryError } from "../../shared/oci/errors.ts";
import { Bounds } from "../host/bounds.ts";
import { Footprints } from "../host/footprint.ts";
import { type HostDeps, NodeHost, ProcessGoneError } from "../host/node-host.ts";
import { Findings } from "../model/findings.ts";
import { Probes } from "../model/probes.ts";
import { latencyMsBetween } from "../network/regions.ts";
import { SimNetwork } from "../network/sim-network.ts";
import { SimUpstreams } from "../ports/sim-upstreams.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import type { Story } from "../stories/story.ts";
import { Trace } from "../trace.ts";
import { World } from "../world.ts";

const ignore = (): void => undefined;

export class StepRun {
  readonly findings: Findings;
  readonly deps: HostDeps &
    Pick<Story, "settings"> & { readonly network: SimNetwork; readonly upstreams: SimUpstreams };
  readonly #story: Story;
  readonly #trace: Trace;
  readonly #counts: Record<string, number> = {};
  #foundAtMs: number | undefined;

  constructor(story: Story, { eventLog }: Telling) {
    const world = new World(story.seed);
    this.#story = story;
    this.#trace = new Trace(() => world.nowMs);
    const note: HostDeps["note"] = (subject, event) => {
      this.#trace.note(subject, event);
      eventLog?.note({ atMs: world.nowMs, subject, event });
    };
    this.findings = new Findings(({ invariant, what }) => {
      this.#foundAtMs ??= world.nowMs;
      note("FOUND", `${invariant}: ${what}`);
    });
    const unused = { onDurable: ignore, onHeld: ignore, onStarted: ignore, onNamed: ignore };
    this.deps = {
      world,
      network: new SimNetwork(world, { witness: eventLog?.carried }),
      upstreams: new SimUpstreams(world),
      settings: story.settings,
      note,
      probes: new Probes(),
      bounds: new Bounds(this.findings),
      footprints: new Footprints(this.findings),
      onRisk: (what) => this.findings.add("I3 no lost acknowledged op", what),
      ...unused,
    };
  }

  isClean(): boolean {
    return this.#foundAtMs === undefined;
  }

  /** Makes a machine for each place of the story, and the lines between them. */
  createCluster(deps: Partial<HostDeps> = {}): readonly NodeHost[] {
    const { places, jitterMs } = this.#story.settings;
    for (const left of places) {
      for (const right of places) {
        const latencyMs = latencyMsBetween(left.region, right.region);
        this.deps.network.set(left.name, right.name, { latencyMs, jitterMs });
      }
    }
    const join = places.map(({ name }) => `${name}:7000`);
    return places.map((place) => new NodeHost({ ...this.deps, ...deps }, place, join));
  }

  /** Ends every partition between `host` and the rest of the cluster. */
  heal(host: NodeHost): void {
    for (const { name } of this.#story.settings.places) this.deps.network.heal(host.name, name);
  }

  readonly count = (what: string): void => {
    this.#counts[what] = (this.#counts[what] ?? 0) + 1;
  };

  mistake(what: string, cause: unknown): void {
    if (cause instanceof ProcessGoneError) return;
    this.findings.add("no mistake of ours", `${what}: ${cause instanceof Error ? cause.stack : String(cause)}`);
  }

  /** A refusal is no finding. */
  async attempt(kind: string, request: () => Promise<unknown>): Promise<void> {
    try {
      await request();
      this.count(kind);
    } catch (cause) {
      if (!(cause instanceof RegistryError)) return this.mistake(`${kind} failed`, cause);
      this.deps.note(kind, `refused: ${cause.message}`);
      this.count("refused");
    }
  }

  /** Begins each step at its time, until something is found. Returns them, since some are still under way. */
  async begin<Step extends { readonly atMs: number; readonly kind: string }>(
    steps: readonly Step[],
    perform: (step: Step) => Promise<unknown>,
  ): Promise<readonly Promise<void>[]> {
    const begun: Promise<void>[] = [];
    let lastMs = 0;
    for (const step of steps) {
      await this.deps.world.delay(step.atMs - lastMs);
      lastMs = step.atMs;
      if (!this.isClean()) break;
      begun.push(this.attempt(step.kind, async () => await perform(step)));
    }
    return begun;
  }

  async outcomeOf(phases: Promise<void>): Promise<RunOutcome> {
    const { world, probes } = this.deps;
    // Here a dead process is a finding too, because the checks after it have not run.
    await world.run(phases).catch((cause: unknown) => {
      this.mistake("the run came to no end", cause instanceof ProcessGoneError ? cause.message : cause);
    });
    return {
      story: this.#story,
      findings: this.findings.all,
      lines: this.#trace.lines(),
      traceHash: this.#trace.end(),
      virtualMs: world.nowMs,
      ops: 0,
      requests: this.#counts,
      probes: probes.counts,
      agreedAfterMs: undefined,
      foundAtMs: this.#foundAtMs,
    };
  }
}
