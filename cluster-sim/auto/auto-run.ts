/**
 * One run of the scenario `auto`. The first node takes all pushes. Each other region pulls two repositories: a *busy* one
 * throughout, and a *rare* one only before the faults. No layer may reach a region that does not pull its repository.
 * The rare releases that were pushed amid the faults must arrive without a pull, and so must the next busy one
 * once most of the recent ones have been pulled.
 */
import { invariant } from "../../shared/invariant.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { NodeHost } from "../host/node-host.ts";
import { WELL } from "../host/storage-fault.ts";
import type { AutoStep } from "../model/auto-plan.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import { type Release, Service } from "./service.ts";

const POLICY = JSON.stringify({ replication: [{ match: "**", regions: { "*": "auto" }, minRegions: 1 }] });
/** The one that is pulled, and as many as may go unpulled. */
const RARE_RELEASES_MAX = 4;
/** Most of the eight recent images by which `auto` decides. */
const PULLS_TO_RESUME = 5;
const SETTLE_MS = 6_000;
/** Longer than two passes over the pending images. */
const COPY_MS_MAX = 150_000;
const POLL_MS = 20;
const FULL_MS = 2_000;

export class AutoRun {
  readonly #run: StepRun;
  readonly #hosts: readonly NodeHost[];
  readonly #source: NodeHost;
  readonly #busy: readonly Service[];
  readonly #rare: readonly Service[];
  /** Releases that `minRegions` may have placed in another region, while that region took the source for dead. */
  readonly #displaced = new Set<Release>();
  /** Layers that their region has held. A full disk may evict them again, like any lazy copy. */
  readonly #arrived = new Set<Digest>();
  #isOver = false;

  constructor(story: Story, telling: Telling) {
    this.#run = new StepRun(story, telling);
    this.#hosts = this.#run.createCluster();
    const [source, ...others] = this.#hosts;
    invariant(source !== undefined, "a run has nodes");
    const regions = [...new Set(others.map(({ region }) => region))];
    this.#source = source;
    this.#busy = regions.map((region) => new Service("busy", region));
    this.#rare = regions.map((region) => new Service("rare", region));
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
    await this.#source.ask(
      async ({ operations }) => await operations.applyPolicy.run({ text: POLICY, actor: "operator" }),
    );
    await world.delay(SETTLE_MS);
    const watching = this.#watch();
    await this.#releaseAndPull([...this.#busy, ...this.#rare], 1);

    const requests = await this.#run.begin(settings.autoSteps ?? [], async (step) => await this.#perform(step));
    for (const host of this.#hosts) this.#run.heal(host);
    await Promise.all(requests);
    await world.delay(SETTLE_MS);
    for (const service of this.#rare) await this.#expectCopied(service, service.releases.slice(1));

    await this.#releaseAndPull(this.#busy, PULLS_TO_RESUME);
    for (const service of this.#busy) {
      await service.release(this.#source);
      await this.#expectCopied(service, service.releases.slice(-1));
    }
    this.#isOver = true;
    await watching;
    for (const service of [...this.#busy, ...this.#rare]) this.#expectNoOtherCopy(service);
    await Promise.all(this.#hosts.map(async (host) => await host.stop()));
  }

  /** Pulls at one node of each region. Its restart stores the pulls, which a crash in the next minute would lose. */
  async #releaseAndPull(services: readonly Service[], count: number): Promise<void> {
    const { world } = this.#run.deps;
    for (let made = 0; made < count; made += 1) {
      for (const service of services) await service.release(this.#source);
    }
    await world.delay(SETTLE_MS);
    for (const [region, inRegion] of Map.groupBy(services, (service) => service.region)) {
      const host = world.prngFor(`puller at ${world.nowMs}`).pick(this.#hosts.filter((one) => one.region === region));
      for (const service of inRegion) {
        for (const release of service.releases.slice(-count)) await service.pull(host, release);
      }
      await host.stop();
      await host.start();
    }
    await world.delay(SETTLE_MS);
  }

  async #perform({ kind, node }: AutoStep): Promise<void> {
    const { network, world, note } = this.#run.deps;
    const host = this.#hosts.find(({ name }) => name === node);
    if (host === undefined) return;
    const [busy, rare] = [this.#busy, this.#rare].map((all) => all.find(({ region }) => region === host.region));
    note(node, kind);
    switch (kind) {
      case "partition":
        for (const other of this.#hosts) if (other !== host) network.cut(node, other.name);
        return;
      case "heal":
        return this.#run.heal(host);
      case "crash":
        host.kill("power");
        return await host.start();
      case "restart":
        await host.stop();
        return await host.start();
      case "fill":
        host.fallIll({ ...WELL, isFull: true });
        await world.delay(FULL_MS);
        return await host.recover();
      case "release":
        return await busy?.release(this.#source);
      case "release-rare":
        if (rare !== undefined && rare.releases.length < RARE_RELEASES_MAX) await rare.release(this.#source);
        return;
      case "pull":
        return await busy?.pull(host);
      case "inspect":
        for (const service of this.#busy) await service.inspect(host);
    }
  }

  async #watch(): Promise<void> {
    while (!this.#isOver) {
      for (const { repo, region, releases } of [...this.#busy, ...this.#rare]) {
        const hosts = this.#hosts.filter((host) => host.region === region);
        for (const digest of releases.flatMap(({ blobs }) => blobs)) {
          if (!this.#arrived.has(digest) && hosts.some((host) => host.holdsWhole(digest))) this.#arrived.add(digest);
        }
        const rings = this.#hosts.flatMap((host) =>
          host.region === region ? [] : (host.node?.operations.placement.map.ring ?? []),
        );
        if (rings.every((ring) => ring.regionsFor(repo).includes(this.#source.region))) continue;
        for (const release of releases) this.#displaced.add(release);
      }
      await this.#run.deps.world.delay(POLL_MS);
    }
  }

  async #expectCopied({ repo, region }: Service, releases: readonly Release[]): Promise<void> {
    const { world } = this.#run.deps;
    const untilMs = world.nowMs + COPY_MS_MAX;
    for (const { blobs } of releases.filter(({ isAcknowledged }) => isAcknowledged)) {
      const missing = () => blobs.filter((digest) => !this.#arrived.has(digest));
      while (missing().length > 0 && world.nowMs < untilMs) await world.delay(POLL_MS);
      this.#run.count("releases expected in advance");
      this.#run.findings.expect(
        missing().length === 0,
        "auto follows pulls",
        () => `${region} lacks ${missing().join()} of ${repo}`,
      );
    }
  }

  #expectNoOtherCopy({ repo, region, releases }: Service): void {
    const others = this.#hosts.filter((host) => host.region !== region && host !== this.#source);
    for (const { blobs } of releases.filter((release) => !this.#displaced.has(release))) {
      // The first blob is the config, which a bot's read of the manifest prefetches.
      const holder = others.find((host) => blobs.slice(1).some((digest) => host.holdsBlob(digest)));
      this.#run.count("releases expected nowhere else");
      this.#run.findings.expect(
        holder === undefined,
        "auto follows pulls",
        () => `${holder?.name} has a layer of ${repo}`,
      );
    }
  }
}
