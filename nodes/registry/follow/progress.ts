/** What one follow rule has still to copy, and what has failed. It is kept in memory, and a round finds it all again. */
import { SYNC_PROBLEMS_MAX, type SyncReport, type SyncRule } from "../../../shared/api/sync.ts";
import { isBlockedAtUpstream, UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import { QuotaExceededError } from "../policy/quotas.ts";

const MESSAGE_LENGTH_MAX = 500;
/** In place of a repository: the whole rule. In place of a reference: the whole repository. */
export const WHOLE = "";

/** A guard has stopped `prune`. */
export class UnprunedError extends Error {}

/** The upstream lists an image to this login, but a gate there holds it back. Nothing is behind. */
export class BlockedError extends Error {}

/** The upstream's node that answers lacks a move of a tag that is known here. */
export class OutdatedError extends Error {}

type Entry = {
  readonly sinceMs: number;
  isWaiting: boolean;
  problem?: { readonly kind: string; readonly message: string };
};

export class FollowProgress {
  copied = 0;
  pruned = 0;
  readonly #deps: Pick<Ports, "clock" | "telemetry">;
  readonly #rule: SyncRule;
  /** By repository, and then by tag or digest. */
  readonly #entries = new Map<string, Map<string, Entry>>();
  #checkedMs: number | undefined;
  #lastLogged: string | undefined;

  constructor(deps: Pick<Ports, "clock" | "telemetry">, rule: SyncRule) {
    this.#deps = deps;
    this.#rule = rule;
  }

  wait(repo: string, reference: string): void {
    this.#entry(repo, reference).isWaiting = true;
  }

  /** Runs `work`, and keeps its failure until the same thing succeeds. Returns `undefined` after a failure. */
  async attempt<Value>(
    [repo, reference]: readonly [string, string],
    work: () => Promise<Value>,
    signal: AbortSignal,
  ): Promise<Value | undefined> {
    try {
      const value = await work();
      const entries = this.#entries.get(repo);
      if (entries?.delete(reference) === true && entries.size === 0) this.#entries.delete(repo);
      return value;
    } catch (cause) {
      if (cause instanceof InvariantError || signal.aborted) throw cause;
      const { rule, remote } = this.#rule;
      const isExplained = [RegistryError, UnprunedError, BlockedError, OutdatedError].some(
        (type) => cause instanceof type,
      );
      const why = isExplained ? messageOf(cause) : `cannot follow ${remote}: ${messageOf(cause)}`;
      const entry = this.#entry(repo, reference);
      const problem = { kind: kindOf(cause), message: `${rule}: ${why}`.slice(0, MESSAGE_LENGTH_MAX) };
      // An outage amid a round fails thousands of tags alike.
      const level = entry.problem?.kind === problem.kind || this.#lastLogged === why ? "debug" : "warn";
      this.#lastLogged = why;
      this.#deps.telemetry.log(level, "following failed", { rule, repo, reference, problem: why });
      // A blob whose download is paused fails without saying why again.
      const isVague = cause instanceof RegistryError && cause.code === "UNAVAILABLE" && cause.cause === undefined;
      entry.problem = isVague ? (entry.problem ?? problem) : problem;
      return undefined;
    }
  }

  /** The kinds of the problems of a repository. */
  failuresOf(repo: string): readonly string[] {
    return [...(this.#entries.get(repo)?.values() ?? [])].flatMap(({ problem }) => problem?.kind ?? []);
  }

  /** Drops the entries of what the rule no longer matches. */
  keepOnly(repo: string, references: ReadonlySet<string>): void {
    const entries = this.#entries.get(repo);
    for (const reference of entries?.keys() ?? []) {
      if (reference !== WHOLE && !references.has(reference)) entries?.delete(reference);
    }
  }

  keepRepositories(repositories: ReadonlySet<string>): void {
    for (const repo of this.#entries.keys()) if (repo !== WHOLE && !repositories.has(repo)) this.#entries.delete(repo);
  }

  noteChecked(): void {
    this.#checkedMs = this.#deps.clock.wallMs();
    this.#lastLogged = undefined;
  }

  /** Sorts no entry that only waits: a first round may have hundreds of thousands. */
  report(): SyncReport {
    const failed: (Required<Entry> & { readonly repo: string; readonly reference: string })[] = [];
    let [behind, oldestMs] = [0, Number.POSITIVE_INFINITY];
    for (const [repo, entries] of this.#entries) {
      for (const [reference, { sinceMs, isWaiting, problem }] of entries) {
        if (problem !== undefined) failed.push({ repo, reference, sinceMs, isWaiting, problem });
        if (problem?.kind === "blocked") continue;
        if (isWaiting) behind += 1;
        oldestMs = Math.min(oldestMs, sinceMs);
      }
    }
    // Blocked images come last, so that they hide no failure.
    const rank = ({ problem }: Required<Entry>): number => Number(problem.kind === "blocked");
    const problems = failed
      .toSorted((left, right) => (rank(left) === rank(right) ? left.sinceMs - right.sinceMs : rank(left) - rank(right)))
      .slice(0, SYNC_PROBLEMS_MAX)
      .map(({ repo, reference, problem, sinceMs }) => ({
        ...(repo === WHOLE ? {} : { repository: repo }),
        ...(reference === WHOLE ? {} : { reference }),
        ...problem,
        since: new Date(sinceMs).toISOString(),
      }));
    return {
      ...this.#rule,
      ...(this.#checkedMs === undefined ? {} : { checkedAt: new Date(this.#checkedMs).toISOString() }),
      behind,
      ...(Number.isFinite(oldestMs) ? { behindSince: new Date(oldestMs).toISOString() } : {}),
      copied: this.copied,
      pruned: this.pruned,
      problems,
    };
  }

  #entry(repo: string, reference: string): Entry {
    const entries = this.#entries.getOrInsertComputed(repo, () => new Map<string, Entry>());
    return entries.getOrInsert(reference, { sinceMs: this.#deps.clock.wallMs(), isWaiting: false });
  }
}

/** Returns the `kind` of a problem in `sync status`. */
export function kindOf(cause: unknown): string {
  if (isBlockedAtUpstream(cause instanceof RegistryError ? cause.cause : cause)) return "blocked";
  if (cause instanceof UpstreamError) return cause.kind;
  if (cause instanceof UnprunedError) return "unpruned";
  if (cause instanceof OutdatedError) return "outdated";
  if (cause instanceof BlockedError) return "blocked";
  if (cause instanceof QuotaExceededError) return "quota";
  if (!(cause instanceof RegistryError)) return "unreachable";
  if (cause.cause instanceof UpstreamError) return cause.cause.kind;
  if (cause.code === "DENIED") return "denied";
  return cause.status >= 500 || cause.status === 429 ? "unreachable" : "invalid";
}
