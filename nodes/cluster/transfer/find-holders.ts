import { HOLDER_SEARCH_TIMEOUT_MS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { BlobFound } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import { askHave } from "../membership/ask-have.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { within } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";

export type HolderFound = { readonly member: ReachablePeer; readonly blob: BlobFound };

type SearchDeps = {
  readonly directory: Pick<PeerDirectory, "reachable" | "peers" | "onChanged">;
  readonly timers: Timers;
};

export type HolderQuestion = {
  readonly repo: RepositoryName | undefined;
  readonly digest: Digest;
  /** In the order in which they are to be asked. */
  readonly peers: readonly ReachablePeer[];
  readonly askedAtOnce: number;
  /** Called with each positive answer as it comes. Returns whether it is what was looked for. */
  readonly onFound: (holder: HolderFound) => boolean;
};

/**
 * Asks peers whether they hold a blob: the nearest ones at once, and the next group only when none of these does, so
 * that a pull in a large cluster doesn't ask everybody. Resolves when all that were asked have answered or had their
 * time. A peer that fails to answer counts as one that does not hold the blob. Never rejects.
 * @returns the number of peers that were not asked.
 */
export async function findHolders(question: HolderQuestion, timers: Timers, signal: AbortSignal): Promise<number> {
  let left = question.peers;
  while (left.length > 0 && !signal.aborted) {
    const group = left.slice(0, question.askedAtOnce);
    left = left.slice(group.length);
    const answers = await askAll(group, question, timers, signal);
    if (answers.includes(true)) break;
  }
  return left.length;
}

/**
 * Goes on after `findHolders` with the peers that are being greeted for the first time, each as soon as it has answered.
 * A node is ready, and may have heard of an image, before it has met the one that holds its layers. Resolves when one
 * holds the blob, nobody is left to wait for, or the time of a search is over. Never rejects.
 */
export async function findHoldersAmongNew(
  question: HolderQuestion,
  { directory, timers }: SearchDeps,
  signal: AbortSignal,
): Promise<void> {
  const asked = new Set(question.peers.map(({ nodeInfo }) => nodeInfo.node));
  const changed = new Notifier();
  const search = async (either: AbortSignal): Promise<void> => {
    while (!either.aborted) {
      const met = directory.reachable().filter(({ nodeInfo }) => !asked.has(nodeInfo.node));
      for (const { nodeInfo } of met) asked.add(nodeInfo.node);
      if (met.length > 0) {
        if ((await askAll(met, question, timers, either)).includes(true)) return;
        continue;
      }
      if (directory.peers().every(({ reachability }) => reachability !== "connecting")) return;
      await changed.next(either);
    }
  };
  const stopListening = directory.onChanged(() => changed.notify());
  try {
    await within(timers, HOLDER_SEARCH_TIMEOUT_MS, search, signal);
  } finally {
    stopListening();
  }
}

async function askAll(
  group: readonly ReachablePeer[],
  { repo, digest, onFound }: HolderQuestion,
  timers: Timers,
  signal: AbortSignal,
): Promise<readonly boolean[]> {
  const question = { repo, digests: [digest], timeoutMs: HOLDER_SEARCH_TIMEOUT_MS };
  const asking = group.map(async (member) => {
    const { found } = await askHave(timers, member, question, signal);
    const blob = found.find((answer) => answer.digest === digest);
    return blob !== undefined && !signal.aborted && onFound({ member, blob });
  });
  return await Promise.all(asking);
}
