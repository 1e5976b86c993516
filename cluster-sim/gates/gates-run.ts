/**
 * One run of the scenario `gates`. One or two of four nodes scan, with databases that change, under a gate with a grace period
 * and bans that are edited at any node. No node may serve an image that its own rows block, or postpone a deadline. After
 * the faults all nodes decide alike, and each block has been announced.
 */
import type { Node } from "../../nodes/node.ts";
import { invariant } from "../../shared/invariant.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName, type RepositoryName } from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { GateStep } from "../model/gate-plan.ts";
import { SimClock } from "../ports/sim-clock.ts";
import type { Prng } from "../prng.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { pushImage } from "../steps/push-image.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import { Advisories, VULNERABILITIES } from "./advisories.ts";
import { GRACE_MS, REPOSITORIES, whyRefused } from "./own-verdict.ts";

export const GATE_COUNTS = ["pulls judged", "deadlines judged", "blocks judged"] as const;

const SECURITY = [{ match: "prod/**", blockSeverity: "high", grace: `${GRACE_MS / 1000}s` }];
const SCANNER = { trivy: {}, concurrency: 2, timeout: "10s", refresh: "2s" };
const IMAGES_MAX = 5;
const SETTLE_MS = 6_000;
/** A scan that has failed several times in a row waits for its backoff. */
const AGREE_MS_MAX = 240_000;
const POLL_MS = 2_000;
const { signal } = new AbortController();

type Pushed = { readonly repo: RepositoryName; readonly digest: Digest; readonly number: number };

export class GatesRun {
  readonly #run: StepRun;
  readonly #hosts: readonly NodeHost[];
  readonly #clock: SimClock;
  readonly #prng: Prng;
  readonly #advisories: Advisories;
  readonly #images = new Map<string, Pushed>();
  readonly #stopped = new Set<NodeHost>();
  /** By node, digest and vulnerability. */
  readonly #deadlines = new Map<string, string>();

  constructor(story: Story, telling: Telling) {
    this.#run = new StepRun(story, telling);
    const { world } = this.#run.deps;
    this.#clock = new SimClock(world);
    this.#prng = world.prngFor("gates");
    this.#advisories = new Advisories(world.prngFor("advisories"));
    this.#hosts = this.#run.createCluster({ scannerOn: (timers, node) => this.#advisories.scannerOf(node, timers) });
    for (const host of this.#hosts.slice(0, this.#prng.integer(1, 2))) host.configure({ scanner: SCANNER });
  }

  mistake(what: string, cause: unknown): void {
    this.#run.mistake(what, cause);
  }

  async play(): Promise<RunOutcome> {
    return await this.#run.outcomeOf(this.#phases());
  }

  async #phases(): Promise<void> {
    const { world, settings } = this.#run.deps;
    const [first] = this.#hosts;
    invariant(first !== undefined, "a run has nodes");
    await Promise.all(this.#hosts.map(async (host) => await host.start()));
    await world.delay(SETTLE_MS);
    await this.#apply(first, []);
    await world.delay(POLL_MS);

    await Promise.all(await this.#run.begin(settings.gateSteps ?? [], async (step) => await this.#perform(step)));
    for (const { name } of this.#hosts) await this.#perform({ atMs: world.nowMs, node: name, kind: "heal" });
    await world.delay(SETTLE_MS);
    if (this.#run.isClean()) await this.#expectAgreement();
    await Promise.all(this.#hosts.map(async (host) => await host.stop()));
  }

  async #perform({ kind, node }: GateStep): Promise<void> {
    const { network, note } = this.#run.deps;
    const host = this.#hosts.find(({ name }) => name === node);
    if (host === undefined) return;
    note(node, kind);
    const images = [...this.#images.values()];
    const image = images.length === 0 ? undefined : this.#prng.pick(images);
    switch (kind) {
      case "partition":
        for (const other of this.#hosts.filter((one) => one !== host)) {
          network.cut(node, other.name);
          network.reset(node, other.name, false);
        }
        return;
      case "heal":
        this.#advisories.broken.delete(node);
        this.#run.heal(host);
        return await (this.#stopped.delete(host) ? host.start() : undefined);
      case "stop-scanner":
        if (this.#hosts.indexOf(host) > 1) return;
        await host.stop();
        return void this.#stopped.add(host);
      case "crash":
        host.kill("power");
        return await host.start();
      case "restart":
        await host.stop();
        return await host.start();
      case "break-scanner":
        return void this.#advisories.broken.add(node);
      case "publish":
        this.#advisories.newest += 1;
        return;
      case "download":
        return void this.#advisories.downloaded.set(node, this.#advisories.newest);
      case "push":
      case "copy":
        return await this.#push(host, kind === "push" ? 0 : 1);
      case "rescan":
        if (image !== undefined) await host.ask(async ({ operations }) => await operations.requestScan(image));
        return;
      case "edit": {
        const bans = [
          { vulnerability: this.#prng.pick(VULNERABILITIES) },
          ...(image ? [{ digest: image.digest }] : []),
        ];
        return await this.#apply(
          host,
          bans.filter(() => this.#prng.chance(0.3)),
        );
      }
      case "pull":
        if (image !== undefined) await this.#pull(host, image);
    }
  }

  async #apply(host: NodeHost, bans: readonly object[]): Promise<void> {
    const text = JSON.stringify({ security: SECURITY, bans });
    await host.ask(async ({ operations }) => await operations.applyPolicy.run({ text, actor: "operator" }));
  }

  async #push(host: NodeHost, repository: 0 | 1): Promise<void> {
    const [repo, number] = [parseRepositoryName(REPOSITORIES[repository]), this.#prng.integer(1, IMAGES_MAX)];
    const blobs = [Buffer.from(`the config of ${number}`), Buffer.from(`the layer of ${number}`)];
    const image = { repo, reference: parseReference(`v${number}`), blobs, isRunnable: true };
    const digest = await host.ask(async (node) => await pushImage(node, image));
    this.#images.set(`${repo}@${digest}`, { repo, digest, number });
  }

  /**
   * The rows may change during the pull, so it is wrong only if they block the image before and after it. A pull in a
   * grace period is repeated at its end.
   */
  async #pull(host: NodeHost, image: Pushed, repeats = true): Promise<void> {
    const { repo, digest, number } = image;
    const endsAt = await host.ask(async (node) => {
      const startMs = this.#clock.wallMs();
      const before = whyRefused(host, digest, startMs, this.#advisories);
      const { gateWarning = "" } = await node.operations.pullManifest.run(repo, parseReference(digest));
      const after = whyRefused(host, digest, startMs, this.#advisories);
      this.#run.count("pulls judged");
      this.#run.findings.expect(
        before === undefined || after === undefined,
        "no node serves what it blocks",
        () => `${host.name} has served ${repo}:v${number}, although ${after}`,
      );
      const [, deadline, id] = /from (\S+): the image has (\S+)/.exec(gateWarning) ?? [];
      if (deadline !== undefined) this.#judgeDeadline(`${host.name}: v${number} with ${id}`, deadline);
      return deadline;
    });
    if (endsAt === undefined || !repeats) return;
    await this.#run.deps.world.delay(Math.max(0, Date.parse(endsAt) - this.#clock.wallMs()) + 1);
    await this.#pull(host, image, false);
  }

  #judgeDeadline(subject: string, deadline: string): void {
    const earlier = this.#deadlines.get(subject) ?? deadline;
    this.#deadlines.set(subject, deadline);
    this.#run.count("deadlines judged");
    this.#run.findings.expect(
      deadline <= earlier,
      "no grace period is renewed",
      () => `${subject} had until ${earlier}, and now has until ${deadline}`,
    );
  }

  async #expectAgreement(): Promise<void> {
    const { world } = this.#run.deps;
    for (const untilMs = world.nowMs + AGREE_MS_MAX; ; await world.delay(POLL_MS)) {
      const problems = await Array.fromAsync(this.#images.values(), async (image) => await this.#disagreement(image));
      const problem = problems.find((one) => one !== undefined);
      if (problem !== undefined && world.nowMs < untilMs) continue;
      return this.#run.findings.expect(problem === undefined, "verdicts converge", () => `${problem}`);
    }
  }

  async #disagreement(image: Pushed): Promise<string | undefined> {
    const name = `${image.repo}:v${image.number}`;
    const gates = await Array.fromAsync(this.#hosts, async (host) => {
      return await host.ask(async ({ operations }) => (await operations.describeScan(image, false, signal)).gate);
    });
    const [gate] = gates;
    if (new Set(gates.map((one) => JSON.stringify(one))).size > 1) return `${name}: ${JSON.stringify(gates)}`;
    if (gate === undefined || gate.isWaiting === true) return `${name} has no result`;
    if (gate.graceEndsAt !== undefined) return `${name} is in its grace period until ${gate.graceEndsAt}`;
    if (!gate.blocked) return undefined;
    this.#run.count("blocks judged");
    const sent = await Array.fromAsync(
      this.#hosts,
      async (host) => await host.ask(async (node) => await hasSent(node, image)),
    );
    return sent.includes(true) ? undefined : `no node has an event for its webhooks that ${name} is blocked`;
  }
}

async function hasSent({ operations }: Node, { repo, digest }: Pushed): Promise<boolean> {
  return (await operations.events.store.after(0, Number.MAX_SAFE_INTEGER)).some(
    ({ type, isLocal, data }) =>
      type === "image.blocked" &&
      isLocal &&
      data.repository === repo &&
      data.digest === digest &&
      data.status === "blocked",
  );
}
