/**
 * One run of the scenario `edges`. Clients push, sign, roll back and delete at a hub that edges follow and that exports,
 * while nodes are cut off, crash and run out of disk, and edges fail over to nodes that are behind. When the faults are
 * over, the edges and the export's target must come to hold what the hub shows, and the edges must serve it offline.
 */
import { parseReference, parseRepositoryName, parseTag } from "../../shared/oci/reference.ts";
import { awaitLastFloor, checkRowsBounded, countForgetting } from "../checkers/forgetting.ts";
import type { NodeHost } from "../host/node-host.ts";
import { type EdgePlan, type EdgeStep, isFault } from "../model/edge-plan.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import type { Checking } from "./checking.ts";
import { statusOf } from "./current-state.ts";
import { DeltaFaults } from "./delta-faults.ts";
import { differencesOfEdge } from "./differences.ts";
import { inject, serverOn } from "./edge-faults.ts";
import { EdgeSite } from "./edge-site.ts";
import { checkWait } from "./edge-waits.ts";
import { ExportedTags } from "./exported-tags.ts";
import { gateRule, ScannedCopies, scannerOn } from "./hub-gate.ts";
import { HubHistory } from "./hub-history.ts";
import { checkLaterBlocks } from "./later-blocks.ts";
import { pull, releaseOf, write } from "./releases.ts";

const MEET_MS = 2_000;
const LOOK_MS = 400;
/** The pauses after failures add up: between the hub's nodes, before calls to the hub, and for each image. */
const CONVERGE_MS_MAX = 180_000;
const { signal } = new AbortController();

export class EdgesRun {
  readonly #run: StepRun;
  readonly #plan: EdgePlan;
  readonly #checking: Checking;
  readonly #export: ExportedTags;
  readonly #hosts: readonly NodeHost[];
  readonly #sites: readonly EdgeSite[];
  readonly #deltaFaults: readonly DeltaFaults[];
  #agreedAfterMs: number | undefined;

  constructor(story: Story, plan: EdgePlan, telling: Telling) {
    this.#run = new StepRun(story, telling);
    this.#plan = plan;
    const { deps, findings, count } = this.#run;
    const hub = new HubHistory(plan);
    this.#checking = { ...deps, hub, findings, count };
    this.#export = new ExportedTags(this.#checking, plan.stripsPrefix);
    this.#hosts = this.#run.createCluster({
      target: this.#export.target,
      scannerOn: (timers) => scannerOn(timers, plan.gate?.scanMs ?? 0, hub),
      onDurable: (op) => void hub.oracle.learn(op),
    });
    const rule = { every: plan.every, deltas: plan.deltaFaults !== undefined };
    this.#sites = plan.filters.map(
      (filter, at) => new EdgeSite({ ...deps, ...this.#checking }, `edge${at}`, { ...filter, ...rule }),
    );
    const faultDeps = { ...this.#checking, run: this.#run, hosts: this.#hosts };
    this.#deltaFaults = this.#sites.map((site) => {
      const faults = new DeltaFaults(faultDeps, site, plan.deltaFaults ?? []);
      site.link.deltasAt = faults.deltasAt;
      return faults;
    });
    if (plan.gate !== undefined) this.#addGate(plan.gate.scanners);
  }

  mistake(what: string, cause: unknown): void {
    this.#run.mistake(what, cause);
  }

  async play(): Promise<RunOutcome> {
    const outcome = await this.#run.outcomeOf(this.#phases());
    const { oracle } = this.#checking.hub;
    const requests = { ...outcome.requests, ...countForgetting(oracle, this.#run.deps.probes) };
    return { ...outcome, requests, ops: oracle.size, agreedAfterMs: this.#agreedAfterMs };
  }

  #addGate(scanners: readonly string[]): void {
    const scanner = { trivy: {}, concurrency: 2, timeout: "10s", refresh: "1h" };
    for (const host of this.#hosts) if (scanners.includes(host.name)) host.configure({ scanner });
    const copies = new ScannedCopies(this.#checking);
    this.#export.target.onManifest = (digest) => copies.check("the export's target", digest);
    for (const { host, store, onCommit } of this.#sites) {
      onCommit.add(() => {
        for (const { digest } of store.oracle.manifestKeys()) copies.check(host.name, digest);
      });
    }
  }

  async #phases(): Promise<void> {
    const run = this.#run;
    await this.#found();
    this.#look();
    const blocking = this.#changeBlocks();
    const begun = await run.begin(this.#plan.steps, async (step) => await this.#perform(step));
    if (run.isClean()) await Promise.all([...begun, blocking]);
    if (run.isClean() && this.#checking.hub.hasBlocked) await this.#applyHealed(false);
    for (const faults of this.#deltaFaults) await faults.stop();
    if (run.isClean() && run.deps.settings.forgetDeletesAfter !== undefined) await this.#forgetAll();
    if (run.isClean()) await this.#converge();
    if (run.isClean()) await this.#waitHealed();
    if (run.isClean() && this.#plan.gate !== undefined) {
      const setBlocking = async (isBlocking: boolean) => await this.#applyHealed(isBlocking);
      await checkLaterBlocks({ ...this.#checking, hosts: this.#hosts, sites: this.#sites, setBlocking });
    }
    if (!run.isClean()) return;
    for (const site of this.#sites) await this.#pullOffline(site);
    await Promise.all([...this.#sites.map(({ host }) => host), ...this.#hosts].map(async (host) => await host.stop()));
  }

  async #found(): Promise<void> {
    const { world } = this.#checking;
    await Promise.all(this.#hosts.map(async (host) => await host.start()));
    await world.delay(MEET_MS);
    await this.#apply(false);
    for (const { host, link } of this.#sites) {
      link.routeTo(serverOn(world.prngFor(`route of ${host.name}`).pick(this.#hosts)));
      await host.start();
    }
    await world.delay(MEET_MS);
  }

  /** Always at the same node, so that no two policies conflict. */
  async #apply(isBlocking: boolean): Promise<void> {
    this.#checking.hub.hasBlocked ||= isBlocking;
    const rule = { match: "shop/**", to: "https://target.test/mirror" };
    const exports = [this.#plan.stripsPrefix ? { ...rule, stripPrefix: "shop" } : rule];
    const security = this.#plan.gate && [gateRule(isBlocking)];
    const text = JSON.stringify({ exports, security, forgetDeletesAfter: this.#run.deps.settings.forgetDeletesAfter });
    await this.#hosts[0]?.ask(async ({ operations }) => await operations.applyPolicy.run({ text, actor: "operator" }));
  }

  /** A node that has just restarted or had a full disk may still refuse writes. */
  async #applyHealed(isBlocking: boolean): Promise<void> {
    const { world } = this.#checking;
    for (const endMs = world.nowMs + CONVERGE_MS_MAX; ; await world.delay(MEET_MS)) {
      try {
        return await this.#apply(isBlocking);
      } catch (cause) {
        if (world.nowMs >= endMs) throw cause;
      }
    }
  }

  async #changeBlocks(): Promise<void> {
    const { world, note } = this.#checking;
    const startedMs = world.nowMs;
    for (const [at, atMs] of (this.#plan.gate === undefined ? [] : (this.#plan.blockChangesMs ?? [])).entries()) {
      await world.delay(Math.max(0, startedMs + atMs - world.nowMs));
      note("run", at % 2 === 0 ? "the gate blocks" : "the block ends");
      await this.#apply(at % 2 === 0).catch(() => note("run", "the hub has not taken the policy"));
    }
  }

  #look(): void {
    for (const { state } of this.#sites) {
      state.check().catch((cause: unknown) => this.mistake("a status failed", cause));
    }
    this.#checking.world.after(LOOK_MS, () => this.#look());
  }

  async #perform(step: EdgeStep): Promise<unknown> {
    const { kind, forMs } = step;
    const [host, site] = [this.#hosts.find(({ name }) => name === step.node), this.#sites[step.edge]];
    if (host === undefined || site === undefined) return undefined;
    const { deps } = this.#run;
    const key = { kind: "tag", repo: parseRepositoryName(step.repo), tag: parseTag(step.tag) } as const;
    const release = releaseOf(this.#plan, step.image);
    const { image } = release;
    const reference = parseReference(kind === "wait-digest" ? image.digest : key.tag);
    const subject = isFault(kind) ? `for ${forMs} ms` : `${key.repo}:${key.tag} ${image.name}`;
    deps.note(host.name, `${kind} ${subject} (${site.host.name})`);
    if (isFault(kind)) {
      return await inject({ ...deps, target: this.#export.target, hosts: this.#hosts }, { kind, host, site, forMs });
    }
    if (kind === "pull") return await site.pull(key);
    if (kind === "pull-digest") return await site.host.ask(async (node) => await pull(node, key.repo, image.digest));
    if (kind === "head") {
      return await site.host.ask(async ({ operations }) => await operations.pullManifest.head(key.repo, reference));
    }
    if (kind === "sync") return await site.host.ask(async (node) => await node.operations.describeSync.runNow(signal));
    if (kind === "wait" || kind === "wait-digest") {
      return await checkWait(this.#checking, this.#sites, host, {
        repo: key.repo,
        reference,
        timeoutMs: forMs + MEET_MS,
      });
    }
    return await host.ask(async (node) => await write(node, kind, step, release));
  }

  async #forgetAll(): Promise<void> {
    const deps = { ...this.#checking, hosts: this.#hosts, oracle: this.#checking.hub.oracle };
    await awaitLastFloor(deps);
    if (this.#run.isClean()) await checkRowsBounded(deps);
  }

  async #converge(): Promise<void> {
    const { world, hub, findings, note } = this.#checking;
    note("run", "everything is healed");
    const healedMs = world.nowMs;
    while (this.#run.isClean()) {
      await world.delay(MEET_MS);
      const ops = [...hub.oracle.all()];
      const behind = this.#hosts.filter((host) => !ops.every(({ version }) => host.holds(version.dot)));
      const edges = await this.#differencesOfEdges();
      const isForgetting = this.#run.deps.settings.forgetDeletesAfter !== undefined;
      const status = isForgetting ? await this.#hosts[0]?.ask(statusOf) : undefined;
      const target = [...this.#export.differences(status?.problems ?? [])];
      if (behind.length + edges.length + target.length === 0) {
        this.#agreedAfterMs = world.nowMs - healedMs;
        return;
      }
      if (world.nowMs - healedMs < CONVERGE_MS_MAX) continue;
      for (const { name } of behind) findings.add("I1 convergence", `${name} lacks ops`);
      for (const what of edges) findings.add("edges converge", what);
      for (const what of target) findings.add("exports converge", what);
    }
  }

  async #differencesOfEdges(): Promise<readonly string[]> {
    const { hub } = this.#checking;
    const differences: string[] = [];
    for (const { host, store } of this.#sites) {
      const status = await host.ask(statusOf);
      // A rule that matches nothing is not `current`.
      const hasTags = hub.tags().some((key) => store.matches(key) && hub.oracle.shown(key) !== undefined);
      if (hasTags && status?.state !== "current") differences.push(`${host.name} says ${JSON.stringify(status)}`);
      differences.push(...differencesOfEdge(hub, store));
    }
    return differences;
  }

  async #waitHealed(): Promise<void> {
    const { world, hub, findings } = this.#checking;
    const key = hub.tags().find((one) => this.#sites.every(({ store }) => store.served(one) !== undefined));
    if (key === undefined) return;
    const host = world.prngFor("last wait").pick(this.#hosts);
    const wait = { repo: key.repo, reference: parseReference(key.tag), timeoutMs: CONVERGE_MS_MAX };
    const isReached = await checkWait(this.#checking, this.#sites, host, wait);
    findings.expect(isReached, "a wait for edges is true", () => `all edges serve ${key.tag}, but the wait times out`);
  }

  async #pullOffline(site: EdgeSite): Promise<void> {
    const { link, store } = site;
    link.routeTo(undefined);
    for (const key of this.#checking.hub.tags()) {
      if (store.matches(key) && store.served(key) !== undefined) await site.pull(key);
    }
  }
}
