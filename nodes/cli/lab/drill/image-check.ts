import type { RequestRecord } from "../../../../cluster-sim/lab/request-log.ts";
import { nodesCalled } from "../../../../cluster-sim/lab/topology.ts";
import { parseRegion } from "../../../../shared/cluster/identity.ts";
import { forEachConcurrently } from "../../../../shared/collections/for-each-concurrently.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { parseRepositoryName } from "../../../../shared/oci/reference.ts";
import { bansRegion } from "../../../../shared/policy/evaluate.ts";
import type { Policy } from "../../../../shared/policy/policy.ts";
import type { DrillDeps, Recorder } from "./recorder.ts";
import { isPlacedOnlyOnLost, type NodeFate } from "./unbounded-rpo.ts";

const PULL_CONCURRENCY = 16;

export type MissingImage = {
  readonly push: RequestRecord;
  /** True if no surviving node serves the image, false if only some do. */
  readonly isLost: boolean;
  readonly error: string;
};

/** Pulls and hashes each acknowledged image from every surviving node that may serve it, including its layers. */
export class ImageCheck {
  /** The pushes whose tags retention has deleted. They are neither missing nor checked again. */
  readonly expired = new Set<RequestRecord>();
  readonly #deps: DrillDeps;
  readonly #recorder: Recorder;
  readonly #policy: Policy;
  /** Cached until the next fault, which may destroy copies. `undefined` means all survivors served the image. */
  readonly #outcomes = new Map<RequestRecord, MissingImage | undefined>();
  #faultsSeen = 0;
  /** The names of the nodes that ran at the last check. */
  #survivors: ReadonlySet<string> = new Set();

  constructor(deps: DrillDeps, recorder: Recorder, policy: Policy) {
    this.#policy = policy;
    this.#deps = deps;
    this.#recorder = recorder;
  }

  /** Pulls the images that have no outcome yet. Returns all that are missing, the oldest first. */
  async missing(): Promise<readonly MissingImage[]> {
    const { faults, acknowledged } = this.#recorder;
    if (faults.length > this.#faultsSeen) this.#outcomes.clear();
    this.#faultsSeen = faults.length;
    const survivors = await this.#recorder.survivors();
    this.#survivors = new Set(survivors.map(({ name }) => name));
    const unchecked = acknowledged.filter((push) => !this.#outcomes.has(push) && !this.expired.has(push));
    await forEachConcurrently(unchecked, PULL_CONCURRENCY, async (push) => {
      const repo = parseRepositoryName(push.repository);
      const allowed = survivors.filter(({ region }) => !bansRegion(this.#policy, repo, parseRegion(region)));
      const registries = allowed.map(({ registry }) => registry);
      this.#outcomes.set(push, await this.#pull(push, registries));
    });
    return acknowledged.flatMap((push) => this.#outcomes.get(push) ?? []);
  }

  /** Like `missing`, but also retries the images that were missing before. */
  async stillMissing(): Promise<readonly MissingImage[]> {
    for (const [push, outcome] of this.#outcomes) if (outcome !== undefined) this.#outcomes.delete(push);
    return await this.missing();
  }

  /** Whether the policy keeps the image only on what the drill took down, however long it waits. */
  isNeverCopied(push: RequestRecord): boolean {
    const { nodes } = this.#deps.lab;
    const later = this.#recorder.faults.filter(({ endMs }) => endMs >= push.startMs);
    const downed = new Set(later.flatMap((fault) => fault.downed));
    const destroyed = later.flatMap(({ command }) => {
      const [verb, target = ""] = command.split(" ");
      return verb === "destroy" ? nodesCalled(target, nodes).map(({ name }) => name) : [];
    });
    const fateOf = (name: string): NodeFate["fate"] => {
      if (this.#survivors.has(name)) return destroyed.includes(name) ? "lost" : "survived";
      // The faults before this drill are unknown, so any of them may have followed an earlier push.
      return downed.has(name) || push.startMs < 0 ? "lost" : "absent";
    };
    const fates = nodes.map(({ name, region }) => ({ name, region, fate: fateOf(name) }));
    return isPlacedOnlyOnLost(this.#policy, push, fates);
  }

  async #pull(push: RequestRecord, registries: readonly string[]): Promise<MissingImage | undefined> {
    const { client, signal } = this.#deps;
    if (registries.length === 0) return { push, isLost: true, error: "no node that may serve it is running" };
    const image = { repository: push.repository, tag: push.tag, digest: push.digest ?? "" };
    const pulls = await Promise.allSettled(
      registries.map(async (registry) => await client.pull(registry, image, signal)),
    );
    signal.throwIfAborted();
    const errors = pulls.flatMap((pull) => (pull.status === "rejected" ? [messageOf(pull.reason)] : []));
    const [error] = errors;
    if (error === undefined) return undefined;
    const deletes = registries.map(async (registry) => await client.deletedByRetentionAt(registry, image, signal));
    const deletedAtMs = (await Promise.all(deletes)).find((atMs) => atMs !== undefined);
    if (deletedAtMs === undefined) return { push, isLost: errors.length === pulls.length, error };
    // Retention also deletes the tag of an image whose layers are lost. Layers outlive their tag, so they can tell.
    if (this.#mayHaveLost(push, deletedAtMs) && !(await client.isStored(registries, image, signal))) {
      return {
        push,
        isLost: true,
        error: "no survivor has its layers; retention deleted its tag only after the fault",
      };
    }
    this.expired.add(push);
    return undefined;
  }

  /** Whether a disk may have been destroyed between the push and `untilMs`, a Unix time. Earlier faults are unknown. */
  #mayHaveLost({ startMs: pushedMs }: RequestRecord, untilMs: number): boolean {
    const { faults, startedAt } = this.#recorder;
    const destroys = faults.filter(({ command }) => command.startsWith("destroy "));
    return (
      pushedMs < 0 ||
      destroys.some(({ startMs, endMs }) => endMs >= pushedMs && startMs <= untilMs - startedAt.getTime())
    );
  }
}
