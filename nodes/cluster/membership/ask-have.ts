import { InvariantError } from "../../../shared/invariant.ts";
import { DIGESTS_ASKED_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { BlobFound, PeerCalls } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import { within } from "../runtime/deadline.ts";

const BATCH_TIMEOUT_MS = 15_000;

export type HaveQuestion = {
  readonly digests: readonly Digest[];
  readonly repo?: RepositoryName | undefined;
  readonly pinMs?: number | undefined;
  /** For each batch. */
  readonly timeoutMs?: number;
};

/**
 * Asks a peer which of any number of digests it holds. The first batch that fails, is late or is aborted ends the
 * question: `failure` says why, and `found` has the answers before it.
 */
export async function askHave(
  timers: Timers,
  link: Pick<PeerCalls, "have">,
  { digests, repo, pinMs, timeoutMs = BATCH_TIMEOUT_MS }: HaveQuestion,
  signal: AbortSignal,
): Promise<{ readonly found: readonly BlobFound[]; readonly failure?: unknown }> {
  const found: BlobFound[] = [];
  try {
    for (let at = 0; at < digests.length; at += DIGESTS_ASKED_MAX) {
      const batch = digests.slice(at, at + DIGESTS_ASKED_MAX);
      const ask = async (limit: AbortSignal) => await link.have(repo, batch, limit, pinMs);
      found.push(...(await within(timers, timeoutMs, ask, signal)));
    }
    return { found };
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    return { found, failure: cause };
  }
}
