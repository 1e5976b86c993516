/**
 * Tells followers in which repositories the gate's verdicts have changed. A block can begin or end without any write, as
 * when an exception expires, so events cannot announce it. Instead, this node evaluates the followed repositories again
 * and again while anybody asks. A follower polls their hashes, and lists a repository whose hash is not the one that its
 * last listing had. So no change is lost, whichever node behind a load balancer answers.
 */
import { createHash } from "node:crypto";
import { LRUCache } from "lru-cache";
import { type BlocksJson, NO_BLOCKS } from "../../../shared/api/blocks.ts";
import { edgePeriodMs } from "../../../shared/api/edges.ts";
import type { Caller } from "../../../shared/auth/caller.ts";
import { defined } from "../../../shared/defined.ts";
import { compileGlob, type Glob, isWellFormedGlob } from "../../../shared/glob/glob.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { bansHashOf } from "../../../shared/policy/listed-bans.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { EdgeTable } from "../../cluster/edges/edge-table.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Lists } from "../../storage/reader/lists.ts";
import { pauseAfter, type RepositoryVerdicts } from "./repository-verdicts.ts";

const PAUSE_MS_MIN = 5_000;
/** A repository whose signatures are out of reach must not hold up the others. Its evaluation goes on. */
const REPOSITORY_WAIT_MS = 2_000;
/** How long after its last poll a glob is still evaluated. */
const FOLLOWED_MS = 10 * 60_000;
/** Each edge of a hub may follow another glob. */
const GLOBS_MAX = 10_000;
const PAGE_REPOSITORIES = 500;

type Deps = Pick<Ports, "clock" | "timers"> & {
  readonly verdicts: RepositoryVerdicts;
  readonly lists: Pick<Lists, "repositories">;
  readonly policy: Pick<PolicyView, "current" | "onChange">;
  readonly edgeTable: Pick<EdgeTable, "size">;
  readonly workers: Pick<Workers, "add">;
};

type Followed = { readonly glob: Glob; askedMs: number };

export class BlockSummary {
  readonly #deps: Deps;
  readonly #followed = new LRUCache<string, Followed>({ maxSize: GLOBS_MAX, sizeCalculation: () => 1 });
  readonly #due = new Notifier();

  constructor(deps: Deps) {
    this.#deps = deps;
    const { clock, timers, policy, workers } = deps;
    policy.onChange(() => this.#due.notify());
    let pauseMs = PAUSE_MS_MIN;
    workers.add({
      name: "judge-followed",
      work: async (signal) => {
        const startedMs = clock.monotonicMs();
        await this.#evaluateFollowed(signal);
        pauseMs = Math.max(PAUSE_MS_MIN, pauseAfter(clock.monotonicMs() - startedMs));
        return "idle";
      },
      waitForWork: async (signal) =>
        await (this.#followed.size === 0 ? this.#due.next(signal) : this.#due.nextWithin(timers, pauseMs, signal)),
    });
  }

  /** Answers from memory. @throws {RegistryError} 400 for a bad glob. */
  poll(match: string, known: string | undefined, caller: Pick<Caller, "mayList">): BlocksJson {
    const { verdicts, edgeTable, clock, policy } = this.#deps;
    const followed = this.#followed.get(match) ?? this.#follow(match);
    followed.askedMs = clock.monotonicMs();
    // Permissions come first, because timing the glob could reveal hidden names.
    const repositories = verdicts.latest
      .entries()
      .filter(([name, { hash }]) => hash !== NO_BLOCKS && caller.mayList(name) && followed.glob.matches(name))
      .map(([name, { hash }]) => ({ name, blocksHash: hash }))
      .toArray()
      .toSorted((left, right) => (left.name < right.name ? -1 : 1));
    const hash = createHash("sha256").update(JSON.stringify(repositories)).digest("hex").slice(0, 16);
    const bans = defined({ bansHash: bansHashOf(policy.current()) });
    return { periodMs: edgePeriodMs(edgeTable.size), hash, ...bans, ...(hash !== known && { repositories }) };
  }

  #follow(match: string): Followed {
    if (!isWellFormedGlob(match, "repository")) {
      const message = 'match must be a glob on repositories, such as "prod/**"';
      throw new RegistryError("UNSUPPORTED", undefined, { status: 400, message });
    }
    if (this.#followed.size === 0) this.#due.notify();
    const followed = { glob: compileGlob(match), askedMs: 0 };
    this.#followed.set(match, followed);
    return followed;
  }

  async #evaluateFollowed(signal: AbortSignal): Promise<void> {
    const { verdicts, lists, clock, timers } = this.#deps;
    const globs: Glob[] = [];
    for (const { glob, askedMs } of this.#followed.values().toArray()) {
      if (clock.monotonicMs() - askedMs < FOLLOWED_MS) globs.push(glob);
      else this.#followed.delete(glob.pattern);
    }

    const followed = new Set<RepositoryName>();
    let page: readonly RepositoryName[] = [];
    while (globs.length > 0) {
      page = await lists.repositories({ after: page.at(-1), limit: PAGE_REPOSITORIES });
      for (const repo of page) {
        signal.throwIfAborted();
        if (globs.some((glob) => glob.matches(repo))) followed.add(repo);
        if (followed.has(repo)) await verdicts.of(repo, REPOSITORY_WAIT_MS);
        await timers.yieldIfDue();
      }
      if (page.length < PAGE_REPOSITORIES) break;
    }
    verdicts.keepOnly(followed);
  }
}
