/**
 * One run of the scenario `pulls`, which checks I27. No node's opinion counts: the disks say who holds a blob, the
 * faults say which links work, and the client says what it got. Lasting faults are never healed.
 */
import type { NodeId } from "../../shared/cluster/identity.ts";
import { InvariantError, unreachable } from "../../shared/invariant.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { ImagePull, ImagePush, PullPlan, PullStep } from "../model/pull-plan.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import { ClientImage, hasBytesOf } from "./client-image.ts";
import { PATHS, type Path, Paths } from "./paths.ts";

/** Counts the pulls that needed another node, and had a path to it. */
export const PULLS_JUDGED = "pulls judged";

const SETTLE_MS = 3_000;
const POLL_MS = 250;
/** How long a client waits for a node to serve a tag. */
const TAG_MS_MAX = 20_000;
const PULL_MS_MAX = 60_000;
/** Longer than two passes over the pending images. */
const COPY_MS_MAX = 150_000;
const MIN_REGIONS = { lazy: 1, durable: 2, restricted: 2 };

/** For each blob of an image, the nodes that hold it. */
type Holders = readonly (readonly NodeId[])[];

export class PullsRun {
  readonly #run: StepRun;
  readonly #plan: PullPlan;
  readonly #hosts: readonly NodeHost[];
  readonly #paths: Paths;
  readonly #images = new Map<number, ClientImage>();

  constructor(story: Story, plan: PullPlan, telling: Telling) {
    this.#run = new StepRun(story, telling);
    this.#plan = plan;
    const { world, network } = this.#run.deps;
    this.#paths = new Paths(world, network);
    this.#hosts = this.#run.createCluster({
      onSent: (chunk, { node, region }) => {
        const isLeaked = region === plan.barred && hasBytesOf("restricted", chunk);
        this.#run.findings.expect(!isLeaked, "never is obeyed", () => `a restricted layer was sent to ${node}`);
      },
    });
    for (const { source, target, ...link } of plan.thinLinks) network.throttle(source, target, link);
  }

  mistake(what: string, cause: unknown): void {
    this.#run.mistake(what, cause);
  }

  async play(): Promise<RunOutcome> {
    return await this.#run.outcomeOf(this.#phases());
  }

  async #phases(): Promise<void> {
    const { world } = this.#run.deps;
    await Promise.all(this.#hosts.map(async (host) => await host.start()));
    await world.delay(SETTLE_MS);
    const policy = { text: policyOf(this.#plan), actor: "operator" };
    await this.#hosts[0]?.ask(async ({ operations }) => await operations.applyPolicy.run(policy));
    await world.delay(SETTLE_MS);

    await Promise.all(await this.#run.begin(this.#plan.steps, async (step) => await this.#perform(step)));
    if (!this.#run.isClean()) return;
    await Promise.all(this.#images.values().map(async (image) => await this.#expectCopies(image)));
    await Promise.all(this.#hosts.map(async (host) => await host.stop()));
  }

  async #perform(step: PullStep): Promise<void> {
    this.#run.deps.note("step", JSON.stringify(step));
    const host = this.#hosts.find(({ name }) => name === ("node" in step ? step.node : step.source));
    if (host === undefined) return;
    switch (step.kind) {
      case "cut":
      case "one-way cut":
      case "drop large":
        return this.#paths.break(step);
      case "silence":
        return this.#silence(step.source, step.target, step.forMs);
      case "pause":
        for (const { name } of this.#hosts) this.#silence(step.node, name, step.forMs);
        host.pause();
        await this.#run.deps.world.delay(step.forMs);
        return host.resume();
      case "push":
        return await this.#push(host, step);
      case "pull":
      case "ranged pull":
        return await this.#judgePull(host, step);
      default:
        unreachable(step);
    }
  }

  #silence(left: NodeId, right: NodeId, forMs: number): void {
    this.#run.deps.network.stall(left, right, forMs);
    this.#run.deps.network.stall(right, left, forMs);
  }

  async #push(host: NodeHost, step: ImagePush): Promise<void> {
    const image = new ClientImage(step);
    await host.ask(async (node) => await image.push(node));
    this.#images.set(step.image, image);
  }

  async #judgePull(host: NodeHost, step: ImagePull): Promise<void> {
    const { count, findings } = this.#run;
    const { world, note } = this.#run.deps;
    const image = await this.#awaitTag(host, step.image);
    if (image === undefined) return count("pulls without a tag");

    const sinceMs = world.nowMs;
    const holders = this.#holdersOf(image);
    const failure = await this.#pull(host, image, step.kind === "ranged pull");
    const path = this.#pathTo(host, image, holders, sinceMs);
    const what = `${step.kind} of ${image.repo} (path: ${path}) after ${Math.round(world.nowMs - sinceMs)} ms`;
    note(host.name, `${what}: ${failure ?? "done"}`);
    count(`pulls by path ${path}`);
    if (path === "none") return;
    if (path !== "local") count(PULLS_JUDGED);
    if (failure === undefined) return;
    count("pulls failed");
    findings.add("I27 pull availability", `${host.name} failed a ${what}: ${failure}`);
  }

  async #awaitTag(host: NodeHost, number: number): Promise<ClientImage | undefined> {
    const { world } = this.#run.deps;
    const untilMs = world.nowMs + TAG_MS_MAX;
    while (world.nowMs < untilMs) {
      const image = this.#images.get(number);
      if (image !== undefined && (await host.ask(async (node) => await image.isServed(node)))) return image;
      await world.delay(POLL_MS);
    }
    return undefined;
  }

  /** Returns why the pull failed, if it did. */
  async #pull(host: NodeHost, image: ClientImage, isPartial: boolean): Promise<string | undefined> {
    const client = new AbortController();
    const late = Promise.withResolvers<never>();
    const timer = this.#run.deps.world.after(PULL_MS_MAX, () => late.reject(new Error("it did not end")));
    try {
      const pulling = host.ask(async (node) => await image.pull(node, isPartial, client.signal));
      const isRight = await Promise.race([pulling, late.promise]);
      this.#run.findings.expect(isRight, "I12 blob integrity", () => `${host.name} sent wrong bytes of ${image.repo}`);
      return undefined;
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      return messageOf(cause);
    } finally {
      timer.cancel();
      client.abort();
    }
  }

  /** Any allowed node may be the one that is to keep a copy, so each must have a path. */
  async #expectCopies(image: ClientImage): Promise<void> {
    if (image.kind === "lazy") return;
    const { world } = this.#run.deps;
    const allowed = this.#allowedFor(image);
    const holders = this.#holdersOf(image);
    if (allowed.some((host) => this.#pathTo(host, image, holders, world.nowMs) === "none")) {
      return this.#run.count("placements without a path");
    }
    const regions = [...Map.groupBy(allowed, ({ region }) => region).values()];
    const wanted = image.kind === "eager" ? regions.length : Math.min(MIN_REGIONS[image.kind], regions.length);
    const copies = (): number =>
      regions.filter((hosts) => image.blobs.keys().every((blob) => hosts.some((host) => host.holdsWhole(blob)))).length;
    const untilMs = world.nowMs + COPY_MS_MAX;
    while (copies() < wanted && world.nowMs < untilMs) await world.delay(4 * POLL_MS);
    this.#run.count("placements judged");
    const what = (): string => `${image.repo} stays in ${copies()} of ${wanted} regions`;
    this.#run.findings.expect(copies() >= wanted, "I27 pull availability", what);
  }

  #holdersOf({ blobs }: ClientImage): Holders {
    return [...blobs.keys()].map((blob) => this.#hosts.filter((host) => host.holdsWhole(blob)).map(({ name }) => name));
  }

  /** Returns the path of the blob that is hardest to reach. */
  #pathTo(host: NodeHost, image: ClientImage, holdersOfBlobs: Holders, sinceMs: number): Path {
    const relays = this.#allowedFor(image).map(({ name }) => name);
    const paths = new Set(
      holdersOfBlobs.map((holders) => this.#paths.best({ holders, relays, reader: host.name }, sinceMs)),
    );
    return PATHS.findLast((path) => paths.has(path)) ?? "none";
  }

  #allowedFor({ kind }: ClientImage): readonly NodeHost[] {
    return this.#hosts.filter(({ region }) => kind !== "restricted" || region !== this.#plan.barred);
  }
}

function policyOf({ barred }: PullPlan): string {
  return JSON.stringify({
    replication: [
      { match: "lazy/**", minRegions: MIN_REGIONS.lazy },
      { match: "durable/**", minRegions: MIN_REGIONS.durable },
      { match: "eager/**", regions: { "*": "eager" } },
      { match: "restricted/**", regions: { [barred]: "never" }, minRegions: MIN_REGIONS.restricted },
    ],
  });
}
