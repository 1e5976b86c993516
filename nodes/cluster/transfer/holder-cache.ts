/** Searches for all blobs of an image while its manifest is sent, so that their transfers need not ask one by one. */
import { LRUCache } from "lru-cache";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { HOLDERS_QUERIED_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { BlobFound } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { HolderQuery } from "../membership/search-holders.ts";
import { unlessAborted } from "../runtime/deadline.ts";
import { findHolders } from "./find-holders.ts";
import type { Fetchers } from "./upstream/fetchers.ts";

/** The TTL is short, because reading from a holder that is now unreachable takes far longer to fail than a search. */
export const HOLDERS_TTL_MS = 5_000;
const ENTRIES_MAX = 4_000;
const NEW_BLOBS_MAX = 128;

type HolderCacheDeps = Pick<Ports, "clock" | "timers"> & {
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly fetchers: Pick<Fetchers, "electForNewBlob">;
};

type Entry = {
  readonly askedMs: number;
  /** The holders found so far. The map grows until `answered` resolves. */
  readonly holders: Map<NodeId, BlobFound>;
  readonly answered: Promise<unknown>;
  /** The first positive answer, or `undefined` once it is clear that there is none. */
  readonly first: Promise<BlobFound | undefined>;
  /** The elected fetcher. Set only for blobs of an image whose manifest was just fetched from its upstream. */
  fetcher?: Promise<NodeId>;
  /** Set by the first `find` that uses this entry. A second one bypasses the cache, since these holders failed. */
  onHolder?: () => void;
};

export class HolderCache {
  readonly #deps: HolderCacheDeps;
  readonly #entries = new LRUCache<string, Entry>({ maxSize: ENTRIES_MAX, sizeCalculation: () => 1 });

  constructor(deps: HolderCacheDeps) {
    this.#deps = deps;
  }

  /** Asks the nearest peers, unless `prefetchNew` has just done so. */
  prefetch(repo: RepositoryName, digests: readonly Digest[], signal: AbortSignal): void {
    const unasked = digests.filter((digest) => this.get(repo, digest)?.fetcher === undefined);
    this.#search(repo, unasked, signal);
  }

  /** For an image just fetched from its upstream. Usually no node holds its blobs, so this also picks fetchers. */
  prefetchNew(repo: RepositoryName, digests: readonly Digest[], signal: AbortSignal): void {
    const { directory, fetchers } = this.#deps;
    const peers = directory.reachable().length;
    // A negative result is only reliable if the search covers every peer.
    if (peers === 0 || peers > HOLDERS_QUERIED_MAX) return;
    for (const [digest, entry] of this.#search(repo, digests.slice(0, NEW_BLOBS_MAX), signal)) {
      entry.fetcher = fetchers.electForNewBlob(repo, digest, signal);
    }
  }

  get(repo: RepositoryName | undefined, digest: Digest): Readonly<Pick<Entry, "first" | "fetcher">> | undefined {
    return this.#freshEntry(repo, digest);
  }

  /** Finds a blob's holders, cache first. Returns the number of unqueried peers, including cached negative results. */
  async find(query: HolderQuery & { readonly digests: readonly [Digest] }, signal: AbortSignal): Promise<number> {
    const { repo, digests, peers, onFound } = query;
    const entry = this.#freshEntry(repo, digests[0]);
    if (entry?.fetcher !== undefined && (await entry.first) === undefined) return peers.length;

    const isKnown = entry !== undefined && peers.some(({ nodeInfo }) => entry.holders.has(nodeInfo.node));
    if (!isKnown || entry.onHolder !== undefined) {
      return (await findHolders(query, this.#deps.timers, signal)).peersLeft;
    }

    const remainingPeers = new Set(peers);
    entry.onHolder = () => {
      for (const member of remainingPeers) {
        const blob = entry.holders.get(member.nodeInfo.node);
        if (blob !== undefined && remainingPeers.delete(member)) onFound?.(member, [blob]);
      }
    };
    entry.onHolder();
    await unlessAborted(entry.answered, signal).catch(ignore);
    // The entry must not keep the transfer in memory.
    entry.onHolder = ignore;
    return remainingPeers.size;
  }

  #freshEntry(repo: RepositoryName | undefined, digest: Digest): Entry | undefined {
    const entry = repo === undefined ? undefined : this.#entries.get(`${repo} ${digest}`);
    return entry !== undefined && this.#deps.clock.monotonicMs() - entry.askedMs < HOLDERS_TTL_MS ? entry : undefined;
  }

  #search(repo: RepositoryName, digests: readonly Digest[], signal: AbortSignal): ReadonlyMap<Digest, Entry> {
    const { directory, clock, timers } = this.#deps;
    const entries = new Map<Digest, Entry & { readonly resolve: (first: BlobFound) => void }>();
    const onFound: HolderQuery["onFound"] = ({ nodeInfo }, blobs) => {
      for (const blob of blobs) {
        const entry = entries.get(blob.digest);
        entry?.holders.set(nodeInfo.node, blob);
        entry?.resolve(blob);
        entry?.onHolder?.();
      }
    };
    const peers = directory.reachable().slice(0, HOLDERS_QUERIED_MAX);
    const answered = findHolders({ repo, digests, peers, onFound }, timers, signal).then(ignore);
    for (const digest of digests) {
      const { promise, resolve } = Promise.withResolvers<BlobFound>();
      const first = Promise.race([promise, answered]);
      entries.set(digest, { askedMs: clock.monotonicMs(), holders: new Map(), answered, first, resolve });
      this.#entries.set(`${repo} ${digest}`, entries.get(digest));
    }
    return entries;
  }
}

function ignore(): undefined {
  return undefined;
}
