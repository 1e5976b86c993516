/**
 * A region's side of the reservations that `quorum-write.ts` explains. The node that is asked answers for its region: it
 * repeats the request at each neighbour that it reaches, and names those that have stored it, for the pusher to count.
 *
 * Reservations are kept in memory. One row, the *ceiling*, durably holds a time by which all of them end. Whatever a node
 * has forgotten, by a restart or for lack of room, counts as a rival's reservation of every tag until that time. This
 * delays a release by little more than one lease, and leaves no rows to expire.
 *
 * A window from a clock that is ahead would block its tag until that time has come, so no node agrees to one that is
 * ahead of the cluster's time. A node that could not tell, or whose cluster was wrong as a whole, shortens such windows
 * as soon as most members agree on the time again. A release is therefore safe while most clocks are right.
 */
import { LRUCache } from "lru-cache";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { decodeChange } from "../../../shared/crdt/change.ts";
import { isCovered, type Register, targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import { formatDuration } from "../../../shared/format.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { retryableError } from "../../../shared/oci/errors.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Reservation, ReservationAnswer } from "../../ports/region.ts";
import type { ClusterTime } from "../../protocol/clock-watch.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { putMark, readMark } from "../../storage/metadata/node-marks.ts";
import { writeIfPossible } from "../../storage/metadata/saved-state.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { askPeer, type PeerCall } from "../membership/ask-members.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { type ChangeSender, commitReceived } from "../replication/commit-received.ts";
import { unlessAborted } from "../runtime/deadline.ts";
import type { Workers } from "../runtime/worker.ts";
import type { ConfirmedTags } from "./confirmed-tags.ts";
import { NEIGHBOUR_WAIT_MS } from "./neighbour-acks.ts";
import type { NeighbourCatchUp } from "./neighbour-catch-up.ts";
import { tagChanges } from "./tag-changes.ts";

export const LEASE_MS_MAX = 16_000;
export const RESERVED_TAGS_MAX = 10_000;
const MISSED_MAX = 1_000;
/** How far a window may begin after the cluster's time. It is generous, because a node may reach only one other. */
export const WINDOW_AHEAD_MS_MAX = 10_000;
/** The ceiling is raised this far beyond a window, so that a burst of releases shares one write to the disk. */
export const CEILING_SLACK_MS = 1_000;
/** How long after its reservation a ceiling may end, with a second for the difference between right clocks. */
const WINDOW_END_MS_MAX = WINDOW_AHEAD_MS_MAX + LEASE_MS_MAX + CEILING_SLACK_MS + 1_000;

type Deps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly directory: Pick<PeerDirectory, "reachable" | "peers">;
  readonly membership: Pick<Membership, "members">;
  readonly watchClock: { readonly clusterTime: () => ClusterTime };
  readonly confirmedTags: Pick<ConfirmedTags, "hasAll">;
  readonly workers: Pick<Workers, "add">;
  readonly neighbourCatchUp: Pick<NeighbourCatchUp, "hadNeighbours" | "wait">;
};

/** The latest reservation of a tag. `rivalUntilMs` is the end of the last one for another digest. */
type Entry = { readonly digest: Digest; untilMs: number; rivalUntilMs: number };

export class ReservationTable {
  readonly #deps: Deps;
  readonly #entries = new LRUCache<string, Entry>({
    maxSize: RESERVED_TAGS_MAX,
    sizeCalculation: () => 1,
    noDisposeOnSet: true,
    dispose: ({ untilMs }) => this.#forgetUntil(untilMs),
  });
  readonly #missed = new Set<{ readonly sender: ChangeSender; readonly reservation: Reservation }>();
  readonly #caughtUp = Promise.withResolvers<undefined>();
  #forgottenUntilMs = 0;
  /** `undefined` until the row has been read. */
  #ceilingMs: number | undefined;
  #durableCeilingMs = 0;
  /** The monotonic time at which this node last agreed to a window, or learned of some. */
  #agreedAtMs: number;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#agreedAtMs = deps.clock.monotonicMs();
    if (!deps.neighbourCatchUp.hadNeighbours) this.#caughtUp.resolve(undefined);
    else deps.workers.add({ name: "reservations", work: this.#catchUp.bind(this), waitForWork: async () => {} });
  }

  /** Answers `PeerCalls.reserveTags`. @throws {RegistryError} `UNAVAILABLE` if this node cannot agree to anything now. */
  async reserve(sender: ChangeSender, reservation: Reservation, signal: AbortSignal): Promise<ReservationAnswer> {
    this.expectNotAhead(reservation.fromMs);
    if (reservation.isFromNeighbour) return await this.#reserveForNeighbour(sender, reservation);
    await unlessAborted(this.#caughtUp.promise, signal);
    for (const missed of this.#missed) {
      await this.#reserveHere(missed.sender, missed.reservation);
      this.#missed.delete(missed);
    }
    const [own, others] = await Promise.all([
      this.#reserveHere(sender, reservation),
      this.#askNeighbours(async (link, deadline) => {
        return await link.reserveTags({ ...reservation, isFromNeighbour: true }, deadline);
      }, signal),
    ]);
    signal.throwIfAborted();
    const answers = [own, ...others.values()];
    const rivalUntilMs = Math.max(...answers.map((one) => one.rivalUntilMs));
    const changes = answers.find((one) => one.changes.length > 0)?.changes ?? [];
    const isAgreed = rivalUntilMs === 0 && changes.length === 0;
    const answer = { rivalUntilMs, changes, storedBy: isAgreed ? [...own.storedBy, ...others.keys()] : [] };
    return answers.some(({ isConfirmed }) => isConfirmed) ? { ...answer, isConfirmed: true } : answer;
  }

  /** Answers `PeerCalls.reservationCeiling`. */
  async ceilingMs(): Promise<number> {
    const stored = this.#ceilingMs ?? (await readMark(this.#deps.metadata, "reserved")) ?? 0;
    if (this.#ceilingMs === undefined) {
      this.#ceilingMs = stored;
      this.#forgetUntil(stored);
    }
    this.#shortenFarWindows();
    return this.#ceilingMs;
  }

  /** @throws {RegistryError} `UNAVAILABLE` for the start of a window to which no node may agree. */
  expectNotAhead(fromMs: number): void {
    const { watchClock, directory, membership } = this.#deps;
    const { wallMs, clocks } = watchClock.clusterTime();
    const aheadMs = fromMs - wallMs;
    if (aheadMs <= WINDOW_AHEAD_MS_MAX) return;
    // One or two members cannot tell whose clock is wrong. A tag's writer is in each of their quorums, and shows the tag.
    if (clocks < 2 && otherMembers(directory, membership).length < 2) return;
    const cause = `the tag's timestamp would be ${formatDuration(aheadMs)} ahead of the other nodes' clocks`;
    throw retryableError(`${cause}; no tag was set; correct the clocks`, { tagMayExist: false });
  }

  /** The neighbour goes on without a node that fails, as on a full disk. That node makes up for it before it answers. */
  async #reserveForNeighbour(sender: ChangeSender, reservation: Reservation): Promise<ReservationAnswer> {
    try {
      return await this.#reserveHere(sender, reservation);
    } catch (cause) {
      const [oldest] = this.#missed.add({ sender, reservation });
      if (oldest !== undefined && this.#missed.size > MISSED_MAX) this.#missed.delete(oldest);
      throw cause;
    }
  }

  async #reserveHere(sender: ChangeSender, reservation: Reservation): Promise<ReservationAnswer> {
    const { metadata } = this.#deps;
    const known = new Map<Tag, Register>();
    for (const { key, register } of reservation.changes.map((bytes) => decodeChange(bytes))) {
      if (key.kind === "tag") known.set(key.tag, register);
    }
    if (!(await this.#holds(reservation, known))) {
      await commitReceived(this.#deps, sender, { kind: "live", changes: reservation.changes });
      if (!(await this.#holds(reservation, known))) throw retryableError("this node cannot store the tags");
    }
    await this.ceilingMs();
    // One transaction reads the tags and reserves them, so no rival's tag can arrive in between.
    const decide = async (transaction: Transaction) => await this.#decide(transaction, reservation, known);
    const { result } = await metadata.transact(metadata.self.node, decide);
    const { answer, ceilingMs = 0 } = result;
    this.#durableCeilingMs = Math.max(this.#durableCeilingMs, Math.min(ceilingMs, this.#ceilingMs ?? 0));
    return (await this.#deps.confirmedTags.hasAll(reservation)) ? { ...answer, isConfirmed: true } : answer;
  }

  async #holds({ repo }: Reservation, registers: ReadonlyMap<Tag, Register>): Promise<boolean> {
    for (const [tag, { versions }] of registers) {
      const { context } = await this.#deps.metadata.reader.register({ kind: "tag", repo, tag });
      if (!versions.every(({ dot }) => isCovered(dot, context))) return false;
    }
    return true;
  }

  /** `known` are the pusher's registers. A rival that it knows of is for its own transaction to judge. */
  async #decide(
    transaction: Transaction,
    { repo, tags, fromMs, untilMs }: Reservation,
    known: ReadonlyMap<Tag, Register>,
  ): Promise<{ readonly answer: ReservationAnswer; readonly ceilingMs?: number }> {
    for (const { tag, digest } of tags) {
      const winner = winnerOf(await transaction.register({ kind: "tag", repo, tag }));
      if (winner === undefined || targetOf(winner) === digest) continue;
      if (isCovered(winner.dot, known.get(tag)?.context ?? new Map())) continue;
      return { answer: { rivalUntilMs: 0, changes: await tagChanges(transaction, { repo, tags }), storedBy: [] } };
    }

    const entries = new Map<string, Entry>();
    for (const { tag, digest } of tags) {
      const last = this.#entries.get(`${repo}:${tag}`);
      const rivalUntilMs = (last?.digest === digest ? last.rivalUntilMs : last?.untilMs) ?? 0;
      entries.set(`${repo}:${tag}`, { digest, untilMs: Math.max(untilMs, last?.untilMs ?? 0), rivalUntilMs });
    }
    const rivalUntilMs = Math.max(this.#forgottenUntilMs, ...entries.values().map((entry) => entry.rivalUntilMs));
    if (rivalUntilMs >= fromMs) return { answer: { rivalUntilMs, changes: [], storedBy: [] } };

    for (const [name, entry] of entries) this.#entries.set(name, entry);
    this.#agreedAtMs = this.#deps.clock.monotonicMs();
    const answer = { rivalUntilMs: 0, changes: [], storedBy: [this.#deps.metadata.self.node] };
    if (untilMs <= this.#durableCeilingMs) return { answer };
    return { answer, ceilingMs: this.#raiseCeiling(transaction, untilMs + CEILING_SLACK_MS) };
  }

  /** Takes over what the neighbours have reserved while this node was down, because they may be the next to stop. */
  async #catchUp(signal: AbortSignal): Promise<"done"> {
    const { metadata, neighbourCatchUp } = this.#deps;
    await unlessAborted(neighbourCatchUp.wait(), signal);
    const ceilings = await this.#askNeighbours(
      async (link, deadline) => await link.reservationCeiling(deadline),
      signal,
    );
    const latestMs = Math.max(0, ...ceilings.values());
    this.#forgetUntil(latestMs);
    this.#agreedAtMs = this.#deps.clock.monotonicMs();
    this.#caughtUp.resolve(undefined);
    if (latestMs <= (await this.ceilingMs())) return "done";
    await writeIfPossible(metadata, async (transaction) => void this.#raiseCeiling(transaction, latestMs));
    return "done";
  }

  /** Leaves out a neighbour that does not answer, because a release must not need every node of a region. */
  async #askNeighbours<Answer>(call: PeerCall<Answer>, signal: AbortSignal): Promise<ReadonlyMap<NodeId, Answer>> {
    const { directory, metadata } = this.#deps;
    const options = { timeoutMs: NEIGHBOUR_WAIT_MS, signal };
    const neighbours = directory.reachable().filter(({ nodeInfo }) => nodeInfo.region === metadata.self.region);
    const ask = async (peer: ReachablePeer) => {
      const result = await askPeer(this.#deps, peer, options, call);
      return result.failure === undefined ? [[peer.nodeInfo.node, result.answer] as const] : [];
    };
    return new Map((await Promise.all(neighbours.map(ask))).flat());
  }

  /** Writes the row even if it is unchanged: the batch that last raised it may have failed. */
  #raiseCeiling(transaction: Transaction, untilMs: number): number {
    this.#ceilingMs = Math.max(this.#ceilingMs ?? 0, untilMs);
    putMark(transaction, "reserved", this.#ceilingMs);
    return this.#ceilingMs;
  }

  /** A quorum has a right clock, which has refused any window that ends later, or the writer of any tag in one. */
  #shortenFarWindows(): void {
    const { clock, watchClock, directory, membership } = this.#deps;
    const { wallMs, clocks } = watchClock.clusterTime();
    // Over a long time, the monotonic clock may drift from the wall clocks.
    const sinceAgreedMs = Math.min(clock.monotonicMs() - this.#agreedAtMs, 2 * WINDOW_END_MS_MAX);
    const latestMs = Math.ceil(wallMs - sinceAgreedMs + WINDOW_END_MS_MAX);
    if (Math.max(this.#ceilingMs ?? 0, this.#forgottenUntilMs) <= latestMs) return;
    if (2 * clocks <= otherMembers(directory, membership).length + 1) return;

    for (const entry of this.#entries.values()) {
      entry.untilMs = Math.min(entry.untilMs, latestMs);
      entry.rivalUntilMs = Math.min(entry.rivalUntilMs, latestMs);
    }
    this.#forgottenUntilMs = Math.min(this.#forgottenUntilMs, latestMs);
    this.#ceilingMs = Math.min(this.#ceilingMs ?? 0, latestMs);
    this.#durableCeilingMs = 0;
  }

  #forgetUntil(untilMs: number): void {
    this.#forgottenUntilMs = Math.max(this.#forgottenUntilMs, untilMs);
  }
}
