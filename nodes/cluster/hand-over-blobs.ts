/**
 * Finds nodes that keep what a leaving node holds: blobs that manifests name, and manifests too large to travel in
 * their op. For each, a node that stays must promise to keep it; one that lacks it is asked to fetch it. That another
 * node merely *has* it is not enough: its copy may have rotted, and two nodes may leave at once and each rely on the
 * other. So a node hashes what it promises, and never promises while it is leaving itself (`keep-blobs.ts`).
 *
 * A blob counts as named if any node that stays says so. This node may not know yet, or ever: it may lag, hold an
 * origin back, or be unable to store anything.
 *
 * The bytes are not pushed. The nodes that will keep them pull them, like all bytes, so a hand-over that is not
 * finished in time goes on by itself, and the next attempt to leave finds less to do.
 */
import type { Digest } from "../../shared/digest.ts";
import type { NodeId } from "../../shared/identity.ts";
import { DIGESTS_ASKED_MAX, KEPT_WAITING_MAX, MANIFEST_INLINE_BYTES_MAX } from "../../shared/limits.ts";
import { PeerError } from "../../shared/peer-error.ts";
import type { Clock } from "../ports/clock.ts";
import type { PeerLink } from "../ports/peers.ts";
import type { Timers } from "../ports/timers.ts";
import type { Blobs } from "../storage/blobs.ts";
import type { MetadataReader } from "../storage/metadata-reader.ts";
import { within } from "./deadline.ts";
import type { PeerDirectory, ReachablePeer } from "./peer-directory.ts";

const ASK_TIMEOUT_MS = 2_000;
/** Time after which a node that has promised nothing is passed over: its disk may be full. */
const KEEPER_PATIENCE_MS = 20_000;

export type HandOverBlobsDeps = {
  readonly reader: Pick<MetadataReader, "blobs" | "repositoryOfBlob" | "largeManifests">;
  readonly blobs: Pick<Blobs, "unnamed">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly clock: Clock;
  readonly timers: Timers;
};

type Held = {
  readonly digest: Digest;
  readonly size: number;
  readonly isManifest?: true;
  /** For a blob that no manifest here names: the nodes that know of one, or may, because they have not answered. */
  readonly namers?: readonly NodeId[];
};
type Call = (link: PeerLink, limit: AbortSignal) => Promise<readonly Digest[]>;

export class HandOverBlobs {
  readonly #deps: HandOverBlobsDeps;
  /** What has not been looked at yet, in batches. */
  readonly #batches: AsyncGenerator<readonly Held[], void>;
  /** What was looked at, may be needed, and no node that stays has promised to keep. */
  readonly #left = new Map<Digest, Held>();
  /** The monotonic time from which each node is passed over, unless it promises something before. */
  readonly #deadlines = new Map<NodeId, number>();
  #isAllSeen = false;

  constructor(deps: HandOverBlobsDeps) {
    this.#deps = deps;
    this.#batches = batchesOf(everything(deps));
  }

  get isOver(): boolean {
    return this.#isAllSeen && this.#left.size === 0;
  }

  /** What no other node has promised to keep yet, and the nodes on whose word alone some of it is needed. */
  get left(): { readonly blobs: number; readonly bytes: number; readonly namers: readonly NodeId[] } {
    const left = [...this.#left.values()];
    const namers = [...new Set(left.flatMap((held) => held.namers ?? []))];
    return { blobs: left.length, bytes: left.reduce((sum, { size }) => sum + size, 0), namers };
  }

  /**
   * Asks once about everything that is left, then about what was not looked at yet. Resolves early when `signal`
   * aborts.
   */
  async advance(signal: AbortSignal): Promise<void> {
    const left = [...this.#left.values()];
    for (let at = 0; at < left.length && !signal.aborted; at += DIGESTS_ASKED_MAX) {
      await this.#ask(left.slice(at, at + DIGESTS_ASKED_MAX), signal);
    }
    // What others keep costs no memory here, and of the rest there is only as much as another node can take on.
    while (!this.#isAllSeen && this.#left.size < KEPT_WAITING_MAX && !signal.aborted) {
      const { done, value: batch } = await this.#batches.next();
      this.#isAllSeen = done === true;
      if (batch === undefined) continue;
      for (const held of batch) this.#left.set(held.digest, held);
      await this.#ask(batch, signal);
    }
  }

  /** Stops looking for more. */
  async close(): Promise<void> {
    await this.#batches.return();
  }

  async #ask(batch: readonly Held[], signal: AbortSignal): Promise<void> {
    const members = this.#deps.directory.reachable();
    if (members.length === 0) return;
    await this.#dropUnnamed(batch, members, signal);
    const digests = digestsOf(batch).filter((digest) => this.#left.has(digest));
    if (digests.length === 0) return;

    const have: Call = async (link, limit) => digestsOf(await link.have(undefined, digests, limit));
    const looking = members.map(
      async (member) => [member, new Set(await this.#answered(member, have, signal))] as const,
    );
    const held = new Map(await Promise.all(looking));

    const candidates = this.#candidatesAmong(members);
    const shares = Map.groupBy(digests, (digest) => {
      const holders = candidates.filter((member) => held.get(member)?.has(digest) === true);
      // A node fetches only what its own manifests name.
      const namers = candidates.filter(
        ({ greeting }) => this.#left.get(digest)?.namers?.includes(greeting.node) === true,
      );
      return keeperAmong([holders, namers].find(({ length }) => length > 0) ?? candidates, digest);
    });
    const asking = [...held].map(async ([member, itsOwn]) => {
      // A node that was passed over may only have been slow, so it is still asked for what it has.
      const wanted = candidates.includes(member) ? (shares.get(member) ?? []) : [...itsOwn];
      if (wanted.length > 0) await this.#askToKeep(member, wanted, signal);
    });
    await Promise.all(asking);
  }

  /** Forgets the blobs of `batch` that nobody can miss, and notes who names those that this node does not. */
  async #dropUnnamed(batch: readonly Held[], members: readonly ReachablePeer[], signal: AbortSignal): Promise<void> {
    const blobs = batch.filter(({ isManifest }) => isManifest !== true);
    const namedHere = new Set(await namedAmong(this.#deps.reader, digestsOf(blobs)));
    const others = blobs.filter(({ digest }) => !namedHere.has(digest));
    if (others.length === 0) return;
    const digests = digestsOf(others);
    const named: Call = async (link, limit) => await link.named(digests, limit);
    const asking = members.map(async (member) => ({
      node: member.greeting.node,
      named: new Set((await this.#answered(member, named, signal)) ?? digests),
    }));
    const answers = await Promise.all(asking);
    for (const held of others) {
      const namers = answers.filter((answer) => answer.named.has(held.digest)).map(({ node }) => node);
      if (namers.length === 0) this.#left.delete(held.digest);
      else this.#left.set(held.digest, { ...held, namers });
    }
  }

  async #askToKeep(keeper: ReachablePeer, digests: readonly Digest[], signal: AbortSignal): Promise<void> {
    const { node } = keeper.greeting;
    const keep: Call = async (link, limit) => digestsOf(await link.keep(digests, limit));
    const promised = (await this.#answered(keeper, keep, signal)) ?? [];
    for (const digest of promised) this.#left.delete(digest);
    if (promised.length > 0) this.#deadlines.delete(node);
    else this.#deadlines.getOrInsert(node, this.#deps.clock.monotonicMs() + KEEPER_PATIENCE_MS);
  }

  /** Returns the nodes that are not passed over, by name. When all have been, all get another chance. */
  #candidatesAmong(members: readonly ReachablePeer[]): readonly ReachablePeer[] {
    const nowMs = this.#deps.clock.monotonicMs();
    const isCandidate = ({ greeting }: ReachablePeer): boolean =>
      nowMs < (this.#deadlines.get(greeting.node) ?? Number.POSITIVE_INFINITY);
    if (!members.some(isCandidate)) this.#deadlines.clear();
    return members.filter(isCandidate).toSorted((left, right) => (left.greeting.node < right.greeting.node ? -1 : 1));
  }

  /** Returns `undefined` when the call fails. A node that refuses it is passed over at once. */
  async #answered(
    { link, greeting }: ReachablePeer,
    call: Call,
    signal: AbortSignal,
  ): Promise<readonly Digest[] | undefined> {
    try {
      return await within(this.#deps.timers, ASK_TIMEOUT_MS, async (limit) => await call(link, limit), signal);
    } catch (cause) {
      if (!(cause instanceof PeerError)) throw cause;
      if (cause.kind === "refused") this.#deadlines.set(greeting.node, Number.NEGATIVE_INFINITY);
      return undefined;
    }
  }
}

/** Spreads the work evenly, and picks the same of the same members in every round. */
function keeperAmong(members: readonly ReachablePeer[], digest: Digest): ReachablePeer | undefined {
  return members[Number.parseInt(digest.slice(-4), 16) % members.length];
}

/** Returns those of `digests` that a manifest names, as this node knows it. */
export async function namedAmong(
  reader: Pick<MetadataReader, "repositoryOfBlob">,
  digests: readonly Digest[],
): Promise<readonly Digest[]> {
  const named: Digest[] = [];
  for (const digest of digests) if ((await reader.repositoryOfBlob(digest)) !== undefined) named.push(digest);
  return named;
}

function digestsOf(all: readonly { readonly digest: Digest }[]): readonly Digest[] {
  return all.map(({ digest }) => digest);
}

async function* everything({ reader, blobs }: HandOverBlobsDeps): AsyncGenerator<Held, void> {
  // Files without a row come first, because they get one meanwhile. Their size is not known before that.
  yield* [...blobs.unnamed].map((digest) => ({ digest, size: 0 }));
  yield* reader.blobs();
  for await (const manifest of reader.largeManifests(MANIFEST_INLINE_BYTES_MAX)) {
    yield { ...manifest, isManifest: true };
  }
}

async function* batchesOf(all: AsyncIterable<Held>): AsyncGenerator<readonly Held[], void> {
  let batch: Held[] = [];
  for await (const one of all) {
    batch.push(one);
    if (batch.length < DIGESTS_ASKED_MAX) continue;
    yield batch;
    batch = [];
  }
  if (batch.length > 0) yield batch;
}
