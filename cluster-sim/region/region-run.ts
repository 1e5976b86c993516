/**
 * One run of the scenario `region`, which checks I28 and I29 by what the clients got. Each session and each race has a
 * repository of its own, so the right answer follows from the client's own writes.
 */
import { isDeepStrictEqual } from "node:util";
import { RegistryError } from "../../shared/oci/errors.ts";
import { parseRepositoryName } from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";
import { imageOf, indexOf, referrerOf } from "../model/images.ts";
import { BALANCED_REGION, type Race, type RegionStep, type Rival, type Session } from "../model/region-plan.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import { BalancedClient } from "./balanced-client.ts";
import { FaultLog, isRestart } from "./fault-log.ts";

/** Counts the reads that followed a write at another node while the region was healthy. */
export const READS_JUDGED = "reads judged";
/** Counts the races for an immutable tag in a healthy cluster. */
export const RACES_JUDGED = "races judged";

const SETTLE_MS = 3_000;
const IMAGES = 6;
/** Every other race has no quorum, so that only the claim gives it one winner. */
const POLICY = {
  immutable: [{ match: "race/**" }],
  replication: [{ match: "race/claimed-*", writeConcern: { regions: 1 } }],
};
const IMPOSSIBLE = { oneOf: "any", noneOf: "any" } as const;

/** Compares a read with what the session's writes have left. */
type Judge = (what: string, read: unknown, expected: unknown) => void;

export class RegionRun {
  readonly #run: StepRun;
  readonly #steps: readonly RegionStep[];
  readonly #hosts: readonly NodeHost[];
  readonly #balanced: readonly NodeHost[];
  readonly #faults: FaultLog;

  constructor(story: Story, steps: readonly RegionStep[], telling: Telling) {
    this.#run = new StepRun(story, telling);
    this.#steps = steps;
    this.#hosts = this.#run.createCluster();
    this.#balanced = this.#hosts.filter(({ region }) => region === BALANCED_REGION);
    this.#faults = new FaultLog(this.#run.deps);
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
    const policy = { text: JSON.stringify(POLICY), actor: "operator" };
    await this.#hosts[0]?.ask(async ({ operations }) => await operations.applyPolicy.run(policy));
    await world.delay(SETTLE_MS);

    await Promise.all(await this.#run.begin(this.#steps, async (step) => await this.#perform(step)));
    if (this.#run.isClean()) await Promise.all(this.#hosts.map(async (host) => await host.stop()));
  }

  async #perform(step: RegionStep): Promise<void> {
    this.#run.deps.note("step", JSON.stringify(step));
    if (step.kind === "session") return await this.#session(step);
    if (step.kind === "race") return await this.#race(step);
    const host = this.#hosts.find(({ name }) => name === step.node);
    if (host !== undefined) await this.#faults.cause(step, host);
  }

  /** Faults in other regions excuse nothing. Nor does a restart, unless the request needs a blob of that node. */
  async #session({ number }: Session): Promise<void> {
    const { findings, count } = this.#run;
    const sinceMs = this.#run.deps.world.nowMs;
    const client = new BalancedClient(parseRepositoryName(`session/app-${number}`), this.#balanced, number);
    const nodes = this.#balanced.map(({ name }) => name);
    const judge: Judge = (what, read, expected) => {
      if (!this.#faults.among(nodes, sinceMs).every(isRestart)) return count("reads under faults");
      count(READS_JUDGED);
      const told = `${JSON.stringify(read)}, not ${JSON.stringify(expected)}`;
      const finding = (): string => `${client.lastNode} answers ${what} of ${client.repo} with ${told}`;
      findings.expect(isDeepStrictEqual(read, expected), "I28 regional visibility", finding);
    };
    const isHealthy = (): boolean => this.#faults.among(nodes, sinceMs).length === 0;
    const judgeBlob: Judge = (...read) => (isHealthy() ? judge(...read) : count("reads under faults"));
    try {
      await moveAndDelete(client, number, judge);
      await uploadAgain(client, judgeBlob);
    } catch (cause) {
      if (!(cause instanceof RegistryError) || !isHealthy()) throw cause;
      findings.add("I28 regional visibility", `${client.lastNode} refuses ${client.repo}: ${cause.message}`);
    }
  }

  async #race({ number, rivals }: Race): Promise<void> {
    const { findings, count } = this.#run;
    const sinceMs = this.#run.deps.world.nowMs;
    const repo = parseRepositoryName(`race/${number % 2 === 0 ? "app" : "claimed"}-${number}`);
    const entrants = rivals.map((rival) => {
      const hosts = this.#hosts.filter(({ name }) => name === rival.node);
      return { ...rival, client: new BalancedClient(repo, hosts) };
    });
    await Promise.all(entrants.map(async ({ client, image }) => await client.pushParts(imageOf(image, "small"))));
    const statuses = await Promise.all(entrants.map(async (rival) => await this.#compete(rival, rival.client)));

    const nodes = this.#hosts.map(({ name }) => name);
    if (this.#faults.among(nodes, sinceMs).length > 0) return count("races under faults");
    count(RACES_JUDGED);
    // If no push has won, the first that could have is expected to.
    const winner = rivals[statuses.indexOf(201)] ?? rivals.find(({ isRefused }) => !isRefused);
    const expected = rivals.map(({ image, isRefused }) => {
      if (isRefused) return 412;
      return image === winner?.image ? 201 : 403;
    });
    const finding = (): string => `the pushes to ${repo} got ${statuses.join(", ")}, not ${expected.join(", ")}`;
    findings.expect(isDeepStrictEqual(statuses, expected), "I29 one winner", finding);
  }

  /** Returns the HTTP status of the rival's push. */
  async #compete({ image, delayMs, isRefused }: Rival, client: BalancedClient): Promise<number> {
    await this.#run.deps.world.delay(delayMs);
    try {
      await client.putManifest(imageOf(image, "small"), "v1", isRefused ? IMPOSSIBLE : undefined);
      return 201;
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      return cause.status;
    }
  }
}

async function moveAndDelete(client: BalancedClient, number: number, judge: Judge): Promise<void> {
  const signature = referrerOf(number % IMAGES);
  const first = signature.subject;
  const second = number % 2 === 0 ? imageOf(number % IMAGES, "large") : indexOf(number % IMAGES, IMAGES);

  await client.push(first, "latest");
  judge("the tags", await client.tags(), ["latest"]);
  await client.push(second, "latest");
  judge("a moved tag", await client.resolve("latest"), second.digest);
  await client.putManifest(second, "stable");
  judge("the tags", await client.tags(), ["latest", "stable"]);
  await client.push(signature, signature.digest);
  judge("the referrers", await client.referrers(first), [signature.digest]);

  await client.deleteManifest(signature.digest);
  judge("the referrers", await client.referrers(first), []);
  await client.deleteManifest("latest");
  judge("a deleted tag", await client.resolve("latest"), undefined);
  await client.deleteManifest(second.digest);
  judge("a deleted manifest", await client.resolve(second.digest), undefined);
  judge("the tags", await client.tags(), []);
}

async function uploadAgain(client: BalancedClient, judge: Judge): Promise<void> {
  const blob = Buffer.from(`a blob of ${client.repo}`);
  await client.upload(blob);
  judge("a new blob", await client.hasBlob(blob), true);
  await client.deleteBlob(blob);
  judge("a deleted blob", await client.hasBlob(blob), false);
  await client.upload(blob);
  judge("a blob that was uploaded again", await client.hasBlob(blob), true);
}
