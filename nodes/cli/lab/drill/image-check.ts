import type { RequestRecord } from "../../../../cluster-sim/lab/request-log.ts";
import { parseRegion } from "../../../../shared/cluster/identity.ts";
import { forEachConcurrently } from "../../../../shared/collections/for-each-concurrently.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { parseRepositoryName } from "../../../../shared/oci/reference.ts";
import { bansRegion } from "../../../../shared/policy/evaluate.ts";
import type { Policy } from "../../../../shared/policy/policy.ts";
import type { DrillDeps, Recorder } from "./recorder.ts";

const PULL_CONCURRENCY = 16;

export type MissingImage = {
  readonly push: RequestRecord;
  /** True if no surviving node serves the image, false if only some do. */
  readonly isLost: boolean;
  readonly error: string;
};

/** Pulls and hashes each acknowledged image from every surviving node that may serve it, including its layers. */
export class ImageCheck {
  readonly #deps: DrillDeps;
  readonly #recorder: Recorder;
  readonly #policy: Policy;
  /** Cached until the next fault, which may destroy copies. `undefined` means all survivors served the image. */
  readonly #outcomes = new Map<RequestRecord, MissingImage | undefined>();
  #faultsSeen = 0;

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
    const unchecked = acknowledged.filter((push) => !this.#outcomes.has(push));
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
    return error === undefined ? undefined : { push, isLost: errors.length === pulls.length, error };
  }
}
