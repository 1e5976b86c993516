/** Logs a follower's errors, and converts them to the problems that `meridian sync status` shows. */
import type { SyncRule } from "../../../shared/api/sync.ts";
import { isBlockedAtUpstream, UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { Followed } from "../../../shared/policy/follow-capacity.ts";
import type { Ports } from "../../ports/ports.ts";
import { OutOfSpaceError } from "../../storage/writer/disk-full.ts";
import { QuotaExceededError } from "../policy/quotas.ts";
import { isBanRefusal } from "../security/gate/check-bans.ts";
import { describeRule, followsUntagged } from "./listing.ts";

const MESSAGE_LENGTH_MAX = 500;
const UNTAGGED_ADVICE = '; this edge keeps the untagged images of its hub: delete them there, or set follow.tags: "*"';

/** A safety check has stopped the follower from deleting images that the upstream no longer lists. */
export class PruneRefusedError extends Error {}

/** The responding upstream node is stale: it is missing a tag move that this node has seen. */
export class StaleUpstreamError extends Error {}

/** What a problem is about. With neither field, it is about the whole rule. */
type Subject = { readonly repository?: string; readonly reference?: string };
export type Problem = Subject & { readonly kind: string; readonly message: string; readonly sinceMs: number };

export class ProblemLog {
  readonly #deps: Pick<Ports, "clock" | "telemetry">;
  readonly #rule: SyncRule;
  readonly #diskAdvice: string;
  #lastLogged: string | undefined;

  constructor(deps: Pick<Ports, "clock" | "telemetry">, followed: Followed) {
    this.#deps = deps;
    this.#rule = describeRule(followed);
    this.#diskAdvice = followsUntagged(followed) ? UNTAGGED_ADVICE : "";
  }

  /** Logs an error and returns its problem. `before` is the subject's previous one. Rethrows an `InvariantError`. */
  note(subject: Subject, cause: unknown, before: Problem | undefined): Problem {
    if (cause instanceof InvariantError) throw cause;
    const { rule, remote } = this.#rule;
    const isExplained = [RegistryError, PruneRefusedError, StaleUpstreamError].some((type) => cause instanceof type);
    const why =
      isExplained || isBlockedAtUpstream(cause) ? messageOf(cause) : `cannot follow ${remote}: ${messageOf(cause)}`;
    const kind = kindOf(cause);
    // Repeats are logged at debug level, because one outage can fail thousands of tags.
    const level = before?.kind === kind || this.#lastLogged === why ? "debug" : "warn";
    this.#lastLogged = why;
    const { repository: repo = "", reference = "" } = subject;
    this.#deps.telemetry.log(level, "following failed", { rule, repo, reference, problem: why });
    // A blob download in backoff fails without its original cause, so keep the earlier message.
    const hasNoCause = cause instanceof RegistryError && cause.code === "UNAVAILABLE" && cause.cause === undefined;
    const isRepeated = hasNoCause && cause.detail !== undefined;
    // A gate's refusal starts no backoff. Keeping it would hide the failure, because blocked images are not behind.
    const mayBeCause = before !== undefined && !["disk", "blocked"].includes(before.kind);
    if (isRepeated && mayBeCause && kind !== "disk") return before;
    const sinceMs = before?.sinceMs ?? this.#deps.clock.wallMs();
    return {
      ...subject,
      kind,
      message: `${rule}: ${why}${kind === "disk" ? this.#diskAdvice : ""}`.slice(0, MESSAGE_LENGTH_MAX),
      sinceMs,
    };
  }

  /** The next failure is logged even if it repeats the last. */
  reset(): void {
    this.#lastLogged = undefined;
  }
}

/** Returns the `kind` of a problem in `sync status`. */
export function kindOf(cause: unknown): string {
  if (isBanRefusal(cause) || isBlockedAtUpstream(cause instanceof RegistryError ? cause.cause : cause)) {
    return "blocked";
  }
  if (cause instanceof UpstreamError) return cause.kind;
  if (cause instanceof PruneRefusedError) return "unpruned";
  if (cause instanceof StaleUpstreamError) return "outdated";
  if (cause instanceof OutOfSpaceError) return "disk";
  if (cause instanceof QuotaExceededError) return "quota";
  if (!(cause instanceof RegistryError)) return "unreachable";
  if (cause.cause instanceof UpstreamError) return cause.cause.kind;
  if (cause.code === "DENIED") return "denied";
  return cause.status >= 500 || cause.status === 429 ? "unreachable" : "invalid";
}
