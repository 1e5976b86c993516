/**
 * Grants claims on immutable tags, at the member that owns their repository. See `claim-tags.ts` for the claimant.
 *
 * A claim lasts as long as its stream, so it needs no message for its release and cannot outlive its claimant. Claims are
 * kept only in memory: what decides in the end is the committed tag.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Claim, ClaimFrame, TagTarget } from "../../ports/region.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { Notifier } from "../runtime/notifier.ts";
import { untilCommitted } from "../runtime/until-committed.ts";

/** The time between two `waiting` frames. */
export const WAITING_PERIOD_MS = 250;

type Deps = Pick<Ports, "timers"> & {
  readonly metadata: Pick<Metadata, "reader" | "lookup" | "onCommitted">;
  readonly directory: Pick<PeerDirectory, "peer">;
};

type Grant = Claim & { readonly claimant: NodeId };

export class ClaimTable {
  readonly #deps: Deps;
  readonly #grants = new Set<Grant>();
  readonly #waiters = new Set<Notifier>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Answers `PeerCalls.claimTags`. Ends when the claimed tags have arrived here, or when `signal` aborts. */
  async *claim(claimant: NodeId, claim: Claim, signal: AbortSignal): AsyncGenerator<ClaimFrame, void, void> {
    const { metadata, timers } = this.#deps;
    const { repo } = claim;
    const grant = { ...claim, claimant };
    const released = new Notifier();
    this.#waiters.add(released);
    try {
      while (this.#hasRival(claim)) {
        yield { kind: "waiting" };
        await released.nextWithin(timers, WAITING_PERIOD_MS, signal);
        signal.throwIfAborted();
      }
      // Granted before the tags are read, so that no rival can come in between.
      this.#grants.add(grant);
      this.#waiters.delete(released);
      for (const { tag, digest } of claim.tags) {
        const existing = await metadata.reader.lastWrittenTo(repo, tag);
        if (existing === undefined || existing.digest === digest) continue;
        yield { kind: "exists", changes: await metadata.lookup(repo, { kind: "tag", tag }) };
      }
      yield { kind: "granted" };
      await untilCommitted(metadata, async () => (await absentTags(metadata, claim)).length === 0, signal);
    } finally {
      this.#waiters.delete(released);
      if (this.#grants.delete(grant)) for (const waiter of this.#waiters) waiter.notify();
    }
  }

  /** A stream takes long to notice that its machine is gone, so the grants of an unreachable node do not count. */
  #hasRival({ repo, tags }: Claim): boolean {
    return this.#grants
      .values()
      .filter(
        (grant) => grant.repo === repo && this.#deps.directory.peer(grant.claimant)?.reachability !== "unreachable",
      )
      .some((grant) => grant.tags.some((held) => tags.some((wanted) => conflicts(held, wanted))));
  }
}

function conflicts(left: TagTarget, right: TagTarget): boolean {
  return left.tag === right.tag && left.digest !== right.digest;
}

/** Returns the tags of the claim that do not exist on this node. */
export async function absentTags(
  { reader }: Pick<Metadata, "reader">,
  { repo, tags }: Claim,
): Promise<readonly TagTarget[]> {
  const absent: TagTarget[] = [];
  for (const target of tags) if ((await reader.lastWrittenTo(repo, target.tag)) === undefined) absent.push(target);
  return absent;
}
