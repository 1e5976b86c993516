/** Asks peers which of some blobs they hold. A peer's failure never makes the search reject. */
import { LATE_ANSWER_MS_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { BlobFound } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import { waitAtMost, withTimeout } from "../runtime/deadline.ts";
import { BATCH_TIMEOUT_MS, type HaveQuery, queryBlobs } from "./ask-have.ts";
import type { CallFailure } from "./ask-members.ts";
import type { ReachablePeer } from "./peer-directory.ts";

export type HolderFound = { readonly member: ReachablePeer; readonly blob: BlobFound };

export type HolderQuery = HaveQuery & {
  /** The peers to ask, in order. */
  readonly peers: readonly ReachablePeer[];
  /** How many peers are asked at once; by default all. The next group is asked only for blobs that have no holder. */
  readonly fanout?: number;
  /** The time for the whole search. `timeoutMs` limits each call. */
  readonly deadlineMs?: number;
  /** `each-blob` cancels the other calls once each blob has a holder. By default, all that were asked are awaited. */
  readonly until?: "each-blob";
  /** Whether only a peer at which `repo` links the blob counts as a holder. */
  readonly needsLink?: boolean;
  /** Called for each peer that reports blobs, including blobs for which a holder was already found. */
  readonly onFound?: (member: ReachablePeer, blobs: readonly [BlobFound, ...BlobFound[]]) => void;
  /**
   * Called for each peer that times out or cannot be reached. With this callback, a late answer still reaches `onFound`
   * after the search has resolved, until its signal aborts.
   */
  readonly onSilent?: (member: ReachablePeer) => void;
};

export type HolderSearch = {
  /** The holders of each blob that has any, in the order of `peers`. */
  readonly holders: ReadonlyMap<Digest, readonly [HolderFound, ...HolderFound[]]>;
  /** The peers whose call has failed, and why, in the same order. They may hold anything. */
  readonly unanswered: ReadonlyMap<ReachablePeer, CallFailure["reason"]>;
  /** The number of peers that were not asked. */
  readonly peersLeft: number;
};

type Answer = { readonly found: readonly BlobFound[]; readonly reason: CallFailure["reason"] | undefined };

const LATE: Answer = { found: [], reason: "late" };

export async function searchHolders(timers: Timers, query: HolderQuery, signal: AbortSignal): Promise<HolderSearch> {
  const { deadlineMs, until } = query;
  const allFound = new AbortController();
  const ending = until === "each-blob" ? AbortSignal.any([signal, allFound.signal]) : signal;
  const onAllFound = (): void => (until === "each-blob" ? allFound.abort() : undefined);
  const search = async (deadline: AbortSignal): Promise<HolderSearch> =>
    await askInGroups(timers, query, onAllFound, deadline);
  return await (deadlineMs === undefined ? search(ending) : withTimeout(timers, deadlineMs, search, ending));
}

async function askInGroups(
  timers: Timers,
  query: HolderQuery,
  onAllFound: () => void,
  signal: AbortSignal,
): Promise<HolderSearch> {
  const { fanout = query.peers.length, timeoutMs = BATCH_TIMEOUT_MS, needsLink = false, onFound, onSilent } = query;
  const missing = new Set(query.digests);
  // Each is recorded on arrival: a late answer can end the search, so the result must have it.
  const answers = new Map<ReachablePeer, Answer>();
  const ask = async (member: ReachablePeer, callTimeoutMs: number): Promise<void> => {
    const asked = new Set(missing);
    const request = { ...query, digests: [...asked], timeoutMs: callTimeoutMs };
    const answer = await queryBlobs(timers, member, request, signal);
    const found = answer.found.filter(({ digest, isLinked }) => asked.delete(digest) && (isLinked || !needsLink));
    answers.set(member, { found, reason: answer.failure?.reason });
    for (const { digest } of found) missing.delete(digest);
    const [first, ...others] = found;
    if (first !== undefined && !signal.aborted) onFound?.(member, [first, ...others]);
    if (missing.size === 0) onAllFound();
  };
  const awaitAnswer = async (member: ReachablePeer): Promise<void> => {
    if (onSilent === undefined) return await ask(member, timeoutMs);
    await waitAtMost(timers, Math.max(timeoutMs, member.timeoutMsMin), ask(member, LATE_ANSWER_MS_MAX));
    const { reason } = answers.get(member) ?? LATE;
    if (reason === "late" || reason === "unreachable") onSilent(member);
  };

  const peers = [...query.peers];
  while (peers.length > 0 && missing.size > 0) {
    await Promise.all(peers.splice(0, fanout).map(awaitAnswer));
    if (signal.aborted) break;
  }

  const holders = new Map<Digest, readonly [HolderFound, ...HolderFound[]]>();
  const unanswered = new Map<ReachablePeer, CallFailure["reason"]>();
  for (const member of query.peers.slice(0, query.peers.length - peers.length)) {
    const { found, reason } = answers.get(member) ?? LATE;
    for (const blob of found) holders.set(blob.digest, [...(holders.get(blob.digest) ?? []), { member, blob }]);
    if (reason !== undefined) unanswered.set(member, reason);
  }
  return { holders, unanswered, peersLeft: peers.length };
}
