/** Tells a prune which images of its repository may be running, by the rule that retention and `unusedFor` use. */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { InUseLists } from "../../cluster/in-use/in-use-lists.ts";
import { askLastPulls, type LastPullsDeps } from "../../cluster/pulls/last-pulls.ts";
import { type AwaitedEdgesDeps, waitForEdgeReports } from "../../cluster/retention/awaited-edges.ts";
import { reportedMsIn, whyIncomplete } from "../../cluster/retention/retention-scan.ts";
import { NO_PULLS } from "../../protocol/retention.ts";
import { type CacheFacts, runningManifests } from "../../protocol/unused-images.ts";
import { PruneRefusedError } from "./problems.ts";

/** Deleting thousands of images takes a while, during which clients pull and lists change. */
const VALID_MS = 1_000;

export type RunningImagesDeps = LastPullsDeps &
  AwaitedEdgesDeps & { readonly inUse: Pick<InUseLists, "namesIn" | "oldestReport"> };

type Scope = {
  readonly repo: RepositoryName;
  readonly readFacts: () => Promise<CacheFacts>;
  readonly signal: AbortSignal;
};

export class RunningImages {
  readonly #deps: RunningImagesDeps;
  readonly #scope: Scope;
  #facts: CacheFacts | undefined;
  #running: ReadonlySet<Digest> = new Set();
  #validUntilMs = Number.NEGATIVE_INFINITY;

  constructor(deps: RunningImagesDeps, scope: Scope) {
    this.#deps = deps;
    this.#scope = scope;
  }

  /** @throws {PruneRefusedError} while there is a list, and a member's pulls are unknown. */
  async has(digest: Digest): Promise<boolean> {
    const deps = this.#deps;
    const { repo, readFacts, signal } = this.#scope;
    if (deps.clock.monotonicMs() < this.#validUntilMs) return this.#running.has(digest);
    // Read before the list, because a report in between must not release what was pulled before it.
    const reportedMs = deps.inUse.oldestReport()?.atMs;
    const listed = deps.inUse.namesIn(repo);
    if (reportedMs === undefined && listed.size === 0) return false;

    if (this.#facts === undefined) await waitForEdgeReports(deps, { reportedMs, repos: [repo] }, signal);
    this.#facts ??= await readFacts();
    const pulls =
      reportedMs === undefined ? undefined : await askLastPulls(deps, repo, this.#facts.manifests.keys(), signal);
    const unknown = whyIncomplete(pulls);
    if (unknown !== undefined) {
      throw new PruneRefusedError(`nothing is pruned, because any image may be running: ${unknown}`);
    }
    const facts = {
      ...this.#facts,
      listed: listed.union(deps.inUse.namesIn(repo)),
      reportedMs: reportedMsIn(deps, repo, reportedMs),
    };
    this.#running = runningManifests(facts, pulls ?? NO_PULLS);
    this.#validUntilMs = deps.clock.monotonicMs() + VALID_MS;
    return this.#running.has(digest);
  }
}
