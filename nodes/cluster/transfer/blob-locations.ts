/** Asks for the holders of all blobs of an image at once, so that their transfers need not ask one by one. */
import { LRUCache } from "lru-cache";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { HOLDER_SEARCH_TIMEOUT_MS, HOLDERS_ASKED_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { BlobFound } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { askHave } from "../membership/ask-have.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { unlessAborted } from "../runtime/deadline.ts";
import type { HolderQuestion } from "./find-holders.ts";

/** Short, because reading from a holder that has been cut off since takes far longer to fail than a search. */
export const LOCATION_KEPT_MS = 5_000;
const LOCATIONS_MAX = 2_000;

type BlobLocationsDeps = Pick<Ports, "clock" | "timers"> & { readonly directory: Pick<PeerDirectory, "reachable"> };

type Location = {
  readonly askedMs: number;
  /** Grows until `answered` resolves. */
  readonly holders: Map<NodeId, BlobFound>;
  readonly answered: Promise<unknown>;
};

export class BlobLocations {
  readonly #deps: BlobLocationsDeps;
  readonly #locations = new LRUCache<Digest, Location>({ maxSize: LOCATIONS_MAX, sizeCalculation: () => 1 });

  constructor(deps: BlobLocationsDeps) {
    this.#deps = deps;
  }

  /** Calls `onFound` once for each blob that is found. Resolves when the nearest peers have answered or had their time. */
  async locate(
    repo: RepositoryName,
    digests: readonly Digest[],
    onFound: (blob: BlobFound) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const { directory, clock, timers } = this.#deps;
    const holdersOf = new Map(digests.map((digest) => [digest, new Map<NodeId, BlobFound>()]));
    const peers = directory.reachable().slice(0, HOLDERS_ASKED_MAX);
    const answered = Promise.all(
      peers.map(async (peer) => {
        const { found } = await askHave(timers, peer, { repo, digests, timeoutMs: HOLDER_SEARCH_TIMEOUT_MS }, signal);
        for (const blob of found) {
          const holders = holdersOf.get(blob.digest)?.set(peer.nodeInfo.node, blob);
          if (holders?.size === 1) onFound(blob);
        }
      }),
    );
    const askedMs = clock.monotonicMs();
    for (const [digest, holders] of holdersOf) this.#locations.set(digest, { askedMs, holders, answered });
    await answered;
  }

  /**
   * Like `findHolders`, but from the answers to `locate`, and only once for a blob: a second search means that they
   * were of no use. Returns `undefined` when no holder is known yet.
   */
  recall({ digest, peers, onFound }: HolderQuestion, signal: AbortSignal): Promise<number> | undefined {
    const location = this.#locations.get(digest);
    this.#locations.delete(digest);
    if (location === undefined || this.#deps.clock.monotonicMs() - location.askedMs > LOCATION_KEPT_MS) {
      return undefined;
    }

    const left = new Set(peers);
    const report = (): number => {
      for (const member of left) {
        const blob = location.holders.get(member.nodeInfo.node);
        if (blob !== undefined && onFound({ member, blob })) left.delete(member);
      }
      return left.size;
    };
    if (report() === peers.length) return undefined;
    return unlessAborted(location.answered, signal).then(report, () => left.size);
  }
}
