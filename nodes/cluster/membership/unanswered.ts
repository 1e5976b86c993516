/**
 * What a request does when only a member that has not answered could decide it. Clients take a 400 or 404 as final, and
 * most do not retry a 503 either. So the request asks again for as long as its deadline allows, which outlasts a pause
 * or a restart. `Paths.absentMembers` says which unreachable members are worth that wait.
 */
import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import { invariant } from "../../../shared/invariant.ts";
import { HOLDERS_LISTED_MAX, RESPONSE_DEADLINE_MS, UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Timers } from "../../ports/timers.ts";

export const MEMBER_WAIT_MS = 20_000;
/** Longer than a first attempt's, or a member that is merely slow would never be heard. */
const RETRY_TIMEOUT_MS = 4_000;
const RETRY_PAUSE_MS = 250;

invariant(MEMBER_WAIT_MS + RETRY_TIMEOUT_MS < RESPONSE_DEADLINE_MS, "the last attempt ends before the deadline");

export type SilentMember = Pick<NodeIdentity, "node" | "region">;

export class UnansweredError extends RegistryError {
  /** `what` is the thing that the members may have. */
  constructor(what: string, members: readonly SilentMember[], cause?: unknown) {
    const regions = new Map(members.slice(0, HOLDERS_LISTED_MAX).map(({ node, region }) => [node, region]));
    const holders = Array.from(regions, ([node, region]) => ({ node, region, reachable: false }));
    const message = `no answer from ${[...regions.keys()].join(", ")}, which may have ${what}`;
    super("UNAVAILABLE", { holders }, { message, retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS, cause });
  }
}

/**
 * Repeats `attempt` while it throws an `UnansweredError`, so it must have had no effect by then. A repeat is given the
 * timeout for its calls. @throws {UnansweredError} after `MEMBER_WAIT_MS`.
 */
export async function retryUnanswered<Result>(
  timers: Timers,
  attempt: (timeoutMs?: number) => Promise<Result>,
  signal: AbortSignal,
): Promise<Result> {
  const wait = { isOver: false };
  const timer = timers.after(MEMBER_WAIT_MS, () => void (wait.isOver = true));
  try {
    for (let timeoutMs: number | undefined; ; timeoutMs = RETRY_TIMEOUT_MS) {
      try {
        return await attempt(timeoutMs);
      } catch (cause) {
        if (!(cause instanceof UnansweredError) || wait.isOver) throw cause;
      }
      await timers.sleep(RETRY_PAUSE_MS, signal);
    }
  } finally {
    timer.cancel();
  }
}
