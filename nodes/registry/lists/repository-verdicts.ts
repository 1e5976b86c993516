/**
 * The gate's verdicts on all manifests of a repository, for the registries that follow it. All followers share one
 * evaluation, so its cost does not grow with their number.
 */
import { createHash } from "node:crypto";
import { NO_BLOCKS, type Refusal } from "../../../shared/api/blocks.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { singleFlight } from "../../../shared/collections/single-flight.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { waitAtMost } from "../../cluster/runtime/deadline.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import type { ManifestVersions } from "../../storage/reader/manifest-versions.ts";
import type { Gate } from "../security/gate/gate.ts";

const CONCURRENCY = 8;
const PAUSE_FACTOR = 10;
const PAUSE_MS_MAX = 60_000;

export type RepositoryVerdictsDeps = Pick<Ports, "clock" | "timers"> & {
  readonly manifestVersions: Pick<ManifestVersions, "of">;
  readonly policy: Pick<PolicyView, "current">;
  readonly gate: Pick<Gate, "check" | "comingBlock">;
  readonly workers: Pick<Workers, "signal">;
};

export type Verdicts = {
  /** The manifests that were examined. Those that `refusals` lacks have passed. */
  readonly examined: readonly { readonly digest: Digest }[];
  readonly refusals: ReadonlyMap<Digest, Refusal>;
  /** Of `refusals`, and equal at all nodes that agree on them. */
  readonly hash: string;
};

type Evaluation = Verdicts & { readonly policy: Policy; readonly freshUntilMs: number };

/** Returns how long to wait before repeating an evaluation, so that it takes a tenth of the node's time at most. */
export function pauseAfter(tookMs: number): number {
  return Math.min(PAUSE_MS_MAX, PAUSE_FACTOR * tookMs);
}

export class RepositoryVerdicts {
  readonly #deps: RepositoryVerdictsDeps;
  readonly #latest = new Map<RepositoryName, Evaluation>();
  readonly #running = new Map<RepositoryName, Promise<Evaluation>>();

  constructor(deps: RepositoryVerdictsDeps) {
    this.#deps = deps;
  }

  get latest(): ReadonlyMap<RepositoryName, Verdicts> {
    return this.#latest;
  }

  /** Evaluates the repository if that is due. After `waitMs` it returns the previous verdicts, if there are any. */
  async of(repo: RepositoryName, waitMs: number): Promise<Verdicts | undefined> {
    const { clock, timers, policy } = this.#deps;
    const last = this.#latest.get(repo);
    if (last?.policy === policy.current() && clock.monotonicMs() < last.freshUntilMs) return last;
    const evaluation = singleFlight(this.#running, repo, async () => await this.#evaluate(repo));
    return (await waitAtMost(timers, waitMs, evaluation)) ?? last;
  }

  keepOnly(repos: ReadonlySet<RepositoryName>): void {
    for (const repo of this.#latest.keys()) if (!repos.has(repo)) this.#latest.delete(repo);
  }

  async #evaluate(repo: RepositoryName): Promise<Evaluation> {
    const { clock, timers, manifestVersions, workers } = this.#deps;
    const [policy, startedMs] = [this.#deps.policy.current(), clock.monotonicMs()];
    const examined = await manifestVersions.of(repo);
    const refusals = new Map<Digest, Refusal>();
    await forEachConcurrently(examined, CONCURRENCY, async ({ digest }) => {
      workers.signal.throwIfAborted();
      const refusal = await this.#refusalOf(repo, digest);
      if (refusal !== undefined) refusals.set(digest, refusal);
      await timers.yieldIfDue();
    });

    const endedMs = clock.monotonicMs();
    const freshUntilMs = endedMs + pauseAfter(endedMs - startedMs);
    const evaluation = { examined, refusals, hash: hashOf(refusals), policy, freshUntilMs };
    // Any name can be listed, so a repository without manifests must take no memory.
    if (examined.length === 0) this.#latest.delete(repo);
    else this.#latest.set(repo, evaluation);
    return evaluation;
  }

  async #refusalOf(repo: RepositoryName, digest: Digest): Promise<Refusal | undefined> {
    const { gate } = this.#deps;
    try {
      const found = (await gate.check("manifest", repo, digest)) ?? (await gate.comingBlock("manifest", repo, digest));
      if (found === undefined) return undefined;
      if (found.reason === "pending" || found.reason === "unverified") return "undecided";
      const { reason, why } = found.upstream ?? found;
      const { graceEndsMs } = found;
      return { reason, why, ...(graceEndsMs !== undefined && { graceEndsAt: new Date(graceEndsMs).toISOString() }) };
    } catch (cause) {
      // The gate cannot decide, as under a policy that this node cannot read.
      if (cause instanceof RegistryError) return "undecided";
      throw cause;
    }
  }
}

function hashOf(refusals: ReadonlyMap<Digest, Refusal>): string {
  if (refusals.size === 0) return NO_BLOCKS;
  const hash = createHash("sha256");
  for (const digest of [...refusals.keys()].toSorted()) hash.update(JSON.stringify([digest, refusals.get(digest)]));
  return hash.digest("hex").slice(0, 16);
}
