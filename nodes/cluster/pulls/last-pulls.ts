/** Asks every member when its clients last pulled tags and manifests. */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import { CRASH_PAUSE_MS, DIGESTS_PER_CALL_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { PeerCalls } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Ages } from "../../protocol/ages.ts";
import { NO_PULLS, type PullFacts } from "../../protocol/retention.ts";
import type { AskMembersDeps } from "../membership/ask-members.ts";
import { askMembers } from "../membership/ask-members.ts";
import { withTimeout } from "../runtime/deadline.ts";
import { MergedPulls } from "./merged-pulls.ts";
import type { PullRecorder } from "./pull-recorder.ts";

const CALL_TIMEOUT_MS = 2_000;
const DATE_MS_MAX = 8.64e15;

/** A clock that differs from this one by more shows that one of the two is wrong. */
const SKEW_MS_MAX = 60_000;

export type LastPullsDeps = AskMembersDeps & Pick<Ports, "clock"> & { readonly pulls: Pick<PullRecorder, "lastPulls"> };

export type LastPulls = PullFacts & {
  /** The last pulls as users see them: `pulledMs` without those whose layers are refused. */
  readonly servedMs: PullFacts["pulledMs"];
  /** Like `completeSinceMs`, but without the crashes that cause only a short pause. */
  readonly lostMs: number;
  /** Members whose pulls are missing, because they did not answer. */
  readonly unanswered: readonly NodeId[];
  /**
   * Members whose clocks are far from this node's, if they are at least half of all. Nobody can then tell which dates are
   * right, and the latest push may look the oldest. A minority with wrong clocks blocks its own writes.
   */
  readonly skewedFrom: readonly NodeId[];
};

export async function askLastPulls(
  deps: LastPullsDeps,
  repo: RepositoryName,
  wanted: Iterable<Tag | Digest>,
  signal: AbortSignal,
): Promise<LastPulls & { readonly isLosing: boolean }> {
  const { pulls, clock, timers } = deps;
  const names = [...new Set(wanted)];
  const merged = new MergedPulls<Tag | Digest>();
  let isLosing = false;
  const ask = async (node: Pick<PeerCalls, "lastPulls">): Promise<{ readonly skewMs: number }> => {
    let skewMs = 0;
    for (let offset = 0; offset < names.length; offset += DIGESTS_PER_CALL_MAX) {
      const page = names.slice(offset, offset + DIGESTS_PER_CALL_MAX);
      const requestedAtMs = clock.wallMs();
      const answer = await withTimeout(
        timers,
        CALL_TIMEOUT_MS,
        async (deadline) => await node.lastPulls(repo, page, deadline),
        signal,
      );
      const withNames = (times: readonly number[]) => page.map((name, index) => [name, times[index] ?? 0] as const);
      const [pulledMs, servedMs, pushedMs, waitedMs] = [
        withNames(answer.pulledMs),
        withNames(answer.servedMs ?? answer.pulledMs),
        withNames(answer.pushedMs),
        withNames(answer.waitedMs),
      ];
      isLosing ||= answer.isLosing === true;
      const behindMs = merged.add(requestedAtMs, { ...answer, pulledMs, servedMs, pushedMs, waitedMs });
      skewMs = Math.max(behindMs, answer.wallMs - clock.wallMs());
    }
    return { skewMs };
  };

  const { answers, unanswered } = await askMembers(deps, { signal }, ask);
  await ask(pulls);
  const skewed = [...answers].flatMap(([node, { skewMs }]) => (skewMs > SKEW_MS_MAX ? node : []));
  const skewedFrom = 2 * skewed.length >= answers.size + unanswered.size + 1 ? skewed.toSorted() : [];
  const { pulledMs, servedMs, pushedMs, waitedMs, completeSinceMs, lostMs } = merged;
  return {
    pulledMs,
    servedMs,
    pushedMs,
    waitedMs,
    completeSinceMs,
    lostMs,
    unanswered: [...unanswered.keys()].toSorted(),
    isLosing,
    skewedFrom,
  };
}

/** Returns the Unix time until which lost records pause a rule that keeps pulled images for `pulledForMs`, or 0. */
export function pauseEndMs({ completeSinceMs, lostMs }: LastPulls, pulledForMs: number, ages: Ages): number {
  if (completeSinceMs === 0 || pulledForMs === 0) return 0;
  const afterCrashMs = ages.dueMs(completeSinceMs, Math.min(pulledForMs, CRASH_PAUSE_MS));
  return Math.min(DATE_MS_MAX, Math.max(afterCrashMs, lostMs === 0 ? 0 : ages.dueMs(lostMs, pulledForMs)));
}

/** Fetches only push and `meridian wait` times, for retention that ignores pulls. */
export async function askLastPushes(
  deps: LastPullsDeps,
  repo: RepositoryName,
  wanted: Iterable<Tag | Digest>,
  signal: AbortSignal,
): Promise<LastPulls> {
  const { pushedMs, waitedMs, unanswered, skewedFrom } = await askLastPulls(deps, repo, wanted, signal);
  return { ...NO_PULLS, servedMs: NO_PULLS.pulledMs, lostMs: 0, pushedMs, waitedMs, unanswered, skewedFrom };
}
