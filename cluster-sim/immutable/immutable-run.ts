/** One run of the scenario `immutable`, which checks I30 by what the clients got. Each contest has a repository of its own. */

import type { Node } from "../../nodes/node.ts";
import type { Operations } from "../../nodes/wiring/operations.ts";
import { documentOf } from "../../shared/crdt/document.ts";
import { boundDigestOf, contextDots, winnerOf } from "../../shared/crdt/register.ts";
import { isJsonObject } from "../../shared/encoding/json.ts";
import { FLOOR_KEY, FLOOR_NAME, FLOORS, floorOf } from "../../shared/floor/floor.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { parseRepositoryName, parseTag, type RepositoryName } from "../../shared/oci/reference.ts";
import { type NodeHost, ProcessGoneError } from "../host/node-host.ts";
import { type Image, imageOf } from "../model/images.ts";
import type { ImmutableStep, Stage } from "../model/immutable-plan.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import { ImmutableFaults } from "./immutable-faults.ts";

/** Counts the tags that got 201 while the faults lasted, and to which another build was pushed too. */
export const RELEASES_JUDGED = "releases judged";
/** Counts the pushes whose 503 came after the commit. */
export const LAST_STEP_FAILURES = "failures in the last step";
/** Counts the tags that got 201 and then expired, and whose name refused another build at the end. */
export const EXPIRED_JUDGED = "expired names judged";
/** Counts those of them whose delete was below the floor by then. */
export const FORGOTTEN_JUDGED = "expired names judged below the floor";

const INVARIANT = "I30 a release keeps its digest";
const SETTLE_MS = 3_000;
const HEALED_MS = 20_000;
const RETENTION_EVERY_MS = 4_000;
const AIM_POLL_MS = 20;
const AIM_MS_MAX = 2_000;
const IMAGE_AFTER_FAULTS = 3;
const tag = parseTag("v1");
const actor = "client";
const { signal } = new AbortController();

type Result = "acknowledged" | "no tag" | "tag may exist";
type Push = { readonly image: Image; readonly result: Result };

export class ImmutableRun {
  readonly #run: StepRun;
  readonly #steps: readonly ImmutableStep[];
  readonly #hosts: readonly NodeHost[];
  readonly #faults: ImmutableFaults;
  readonly #pushes = new Map<RepositoryName, Push[]>();
  #isOver = false;

  constructor(story: Story, steps: readonly ImmutableStep[], telling: Telling) {
    this.#run = new StepRun(story, telling);
    this.#steps = steps;
    this.#hosts = this.#run.createCluster();
    this.#faults = new ImmutableFaults(this.#run.deps, this.#hosts);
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
    const text = JSON.stringify(policyOf(this.#run.deps.settings));
    await this.#hosts[0]?.ask(async ({ operations }) => await operations.applyPolicy.run({ text, actor: "operator" }));
    await world.delay(SETTLE_MS);

    const retention = this.#hosts.map(async (host) => await this.#runRetention(host));
    await Promise.all(await this.#run.begin(this.#steps, async (step) => await this.#perform(step)));
    await world.delay(HEALED_MS);
    this.#isOver = true;
    await Promise.all(retention);
    await world.delay(SETTLE_MS);
    await Promise.all(this.#pushes.entries().map(async ([repo, pushes]) => await this.#judge(repo, pushes)));
    if (this.#run.isClean()) await Promise.all(this.#hosts.map(async (host) => await host.stop()));
  }

  /** A node by itself would run retention only twice a minute. */
  async #runRetention(host: NodeHost): Promise<void> {
    const { world, settings } = this.#run.deps;
    const run = async () => await host.ask(async ({ operations }) => await operations.retention.run(signal));
    while (settings.expireAfter !== undefined && !this.#isOver) {
      await world.delay(RETENTION_EVERY_MS);
      if (host.node !== undefined) await this.#run.attempt("retention", run);
    }
  }

  async #perform(step: ImmutableStep): Promise<void> {
    this.#run.deps.note("step", JSON.stringify(step));
    const host = this.#hosts.find(({ name }) => name === step.node);
    if (host?.node === undefined) return;
    const repo = parseRepositoryName(`prod/app-${step.contest}`);
    const image = imageOf(step.image, "small");
    const [result] = await Promise.all([this.#push(host, repo, image, step.skipsKnown), this.#aim(step, host, repo)]);
    this.#pushes.getOrInsert(repo, []).push({ image, result });
  }

  /** Causes the step's fault once the push has reached its stage. A push that is refused before that causes none. */
  async #aim({ aimed, image }: ImmutableStep, pusher: NodeHost, repo: RepositoryName): Promise<void> {
    const { world } = this.#run.deps;
    const victim = this.#hosts.find(({ name }) => name === aimed?.node);
    if (aimed === undefined || victim === undefined) return;
    const progress = async () =>
      await pusher.ask(async (node) => await progressOf(node, aimed.stage, repo, imageOf(image, "small")));
    try {
      const [before, endMs] = [await progress(), world.nowMs + AIM_MS_MAX];
      while (aimed.stage !== "request" && (await progress()) === before) {
        if (world.nowMs > endMs) return;
        await world.delay(AIM_POLL_MS);
      }
    } catch (cause) {
      if (cause instanceof ProcessGoneError) return;
      throw cause;
    }
    await world.delay(aimed.delayMs);
    this.#run.count(`faults after the ${aimed.stage}`);
    this.#run.deps.note("fault", JSON.stringify(aimed));
    await this.#faults.cause(aimed, victim);
  }

  async #push(host: NodeHost, repo: RepositoryName, image: Image, skipsKnown = false): Promise<Result> {
    const { count, deps } = this.#run;
    const { name, blobs, bytes } = image;
    const precondition = { oneOf: undefined, noneOf: undefined };
    const request = { repo, reference: { kind: "tag", tag }, tags: [], bytes, contentType: undefined } as const;
    try {
      await host.ask(async (node) => {
        const { pushBlob, pushManifest } = node.operations;
        for (const blob of blobs) await pushBlob({ repo, digest: digestOf(blob), body: once(blob), actor }, signal);
        if (skipsKnown && (await isFoundByHead(node.operations, repo, image))) count("pushes skipped after a HEAD");
        else await pushManifest.run({ ...request, precondition, actor }, signal);
        host.expectAlive(node);
      });
      deps.note(host.name, `${repo}: ${name} is acknowledged`);
      return "acknowledged";
    } catch (cause) {
      if (cause instanceof ProcessGoneError) return "tag may exist";
      if (!(cause instanceof RegistryError)) throw cause;
      deps.note(host.name, `${repo}: ${name} gets ${cause.status}: ${cause.message}`);
      if (!isJsonObject(cause.detail) || cause.detail["tagMayExist"] !== true) return "no tag";
      count(LAST_STEP_FAILURES);
      return "tag may exist";
    }
  }

  async #judge(repo: RepositoryName, pushes: readonly Push[]): Promise<void> {
    const { findings, count, deps } = this.#run;
    const released = new Set(pushes.filter(({ result }) => result === "acknowledged").map(({ image }) => image.digest));
    findings.expect(released.size < 2, INVARIANT, () => `${repo}:${tag} got 201 for ${[...released].join(" and ")}`);
    const shown = new Set<Digest | undefined>();
    for (const host of this.#hosts) {
      const digest = await host.ask(async ({ operations }) => await resolve(operations, repo));
      shown.add(digest);
      const mayHaveExpired = digest === undefined && deps.settings.expireAfter !== undefined;
      for (const one of released) {
        const finding = (): string => `${repo}:${tag} got 201 for ${one}, and is ${digest} at ${host.name}`;
        findings.expect(digest === one || mayHaveExpired, INVARIANT, finding);
      }
      const isAllowed = pushes.some(({ image, result }) => image.digest === digest && result !== "no tag");
      const finding = (): string => `a push that failed has left ${repo}:${tag} at ${host.name}`;
      findings.expect(digest === undefined || isAllowed, INVARIANT, finding);
    }
    findings.expect(shown.size === 1, "I1 convergence", () => `${repo}:${tag} is ${[...shown].join(" or ")}`);
    if (released.size > 0 && pushes.some(({ image }) => !released.has(image.digest))) count(RELEASES_JUDGED);

    const host = this.#hosts[pushes.length % this.#hosts.length];
    if (!shown.has(undefined) || host === undefined) return;
    const image = pushes.find(({ result }) => result === "acknowledged")?.image;
    await (image === undefined ? this.#judgeUnreleased(host, repo) : this.#judgeExpired(host, repo, image));
  }

  /** A tag whose 503 said that it may exist can have expired too, and then binds the name. */
  async #judgeUnreleased(host: NodeHost, repo: RepositoryName): Promise<void> {
    const { versions } = await host.ask(async ({ operations }) => await registerOf(operations, repo));
    if (versions.some((version) => boundDigestOf(version) !== undefined)) return;
    this.#run.count("unused tags released");
    const result = await this.#push(host, repo, imageOf(IMAGE_AFTER_FAULTS, "small"));
    const finding = (): string => `${repo}:${tag} is unused, and cannot be released`;
    this.#run.findings.expect(result === "acknowledged", INVARIANT, finding);
  }

  async #judgeExpired(host: NodeHost, repo: RepositoryName, image: Image): Promise<void> {
    const { findings, count } = this.#run;
    count(EXPIRED_JUDGED);
    if (await host.ask(async ({ operations }) => await isBelowFloor(operations, repo))) count(FORGOTTEN_JUDGED);
    const rival = await this.#push(host, repo, imageOf(IMAGE_AFTER_FAULTS, "small"));
    findings.expect(rival === "no tag", INVARIANT, () => `${repo}:${tag} has expired, and took another image`);
    const again = await this.#push(host, repo, image);
    findings.expect(again === "acknowledged", INVARIANT, () => `${repo}:${tag} has expired, and refuses its image`);
  }
}

function policyOf({ concernRegions: regions, concernDegrades, expireAfter, forgetDeletesAfter }: Story["settings"]) {
  const writeConcern = { regions, timeout: "4s", onTimeout: concernDegrades === true ? "degrade" : "fail" };
  const replication = regions === undefined ? [] : [{ match: "**", tags: "v*", writeConcern }];
  if (expireAfter === undefined) return { replication, immutable: [{ match: "**" }] };
  const retention = [{ match: "**", keepFor: expireAfter, untagged: expireAfter }];
  return { replication, immutable: [{ match: "**", expirable: true }], retention, forgetDeletesAfter };
}

async function registerOf({ manifestTags }: Operations, repo: RepositoryName) {
  return await manifestTags.register({ kind: "tag", repo, tag });
}

/** Whether the floor would have removed an ordinary tombstone with the tag's writes. */
async function isBelowFloor(operations: Operations, repo: RepositoryName): Promise<boolean> {
  const floor = floorOf(documentOf(FLOORS, FLOOR_NAME, await operations.manifestTags.register(FLOOR_KEY)));
  const writes = contextDots(await registerOf(operations, repo));
  return floor !== undefined && writes.every((dot) => floor.removable.includes(dot));
}

/** Returns a value that changes when a push reaches the stage at this node. */
async function progressOf(node: Node, stage: Stage, repo: RepositoryName, { digest }: Image) {
  if (stage === "reservation") return await node.peerService(node.self).reservationCeiling(signal);
  const key = stage === "tag" ? ({ kind: "tag", repo, tag } as const) : ({ kind: "manifest", repo, digest } as const);
  return winnerOf(await node.operations.manifestTags.register(key))?.hlc;
}

async function resolve({ pullManifest }: Operations, repo: RepositoryName): Promise<Digest | undefined> {
  try {
    return (await pullManifest.run(repo, { kind: "tag", tag })).digest;
  } catch (cause) {
    if (cause instanceof RegistryError && cause.status === 404) return undefined;
    throw cause;
  }
}

async function isFoundByHead(operations: Operations, repo: RepositoryName, { digest }: Image): Promise<boolean> {
  try {
    const found = await operations.pullManifest.head(repo, { kind: "tag", tag });
    await operations.checkRepeatedPush({ repo, found, pusher: "possible" }, signal);
    return found.digest === digest;
  } catch (cause) {
    if (cause instanceof RegistryError && cause.status === 404) return false;
    throw cause;
  }
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
