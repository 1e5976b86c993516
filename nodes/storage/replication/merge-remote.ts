/**
 * Merges what a peer has sent, inside one transaction: ops of one origin, whole registers of a catch-up session, or the
 * session's end. It must contain no op of this node that is missing here. Ops of a quarantined origin are stored but
 * not merged.
 */

import type { NodeId, Origin } from "../../../shared/cluster/identity.ts";
import { asOp, type Change, dotOf, type Op } from "../../../shared/crdt/change.ts";
import type { HistoryGaps } from "../../../shared/crdt/history-gaps.ts";
import { absorbHlc, hlcOf } from "../../../shared/crdt/hlc.ts";
import { sameDot } from "../../../shared/crdt/register.ts";
import { type Dot, type VectorEntry, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { CLOCK_AHEAD_MS_MAX, UNAPPLIED_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { HistoriesPage } from "../../ports/histories.ts";
import type { OpBatch, PullFrame } from "../../ports/peers.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { EventWriter } from "../events/event-rows.ts";
import { eventsOf } from "../events/register-events.ts";
import { markBehindFloor, noteSkippedDeletes, readFloor, withoutForgotten } from "../registers/floor-rows.ts";
import { recordRepairs, recordSiblings, recordSkippedOps } from "../registers/history-gaps.ts";
import { type KeyedChange, MergeChange, rowsReadFor, withRowKey } from "../registers/merge-change.ts";
import { changeHistory, recountMoves } from "../registers/merge-moves.ts";
import { fetchForRemovals } from "../registers/non-deleted-index.ts";
import { readOrigin } from "../rows/origins.ts";
import type { Overlay } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeHlc, encodeHlc } from "../schema/rows.ts";
import { mergeHistoriesPage } from "./history-pages.ts";
import { chainAt, type EquivocationError, type OpLog } from "./op-log.ts";
import { type ForkProof, Quarantine } from "./quarantine.ts";
import { type QuarantinedEntry, SessionClaims } from "./session-claims.ts";
import { ApplyError, deleteUnapplied, putUnapplied, type Unapplied, unappliedReason } from "./unapplied.ts";

/** Everything that a peer can send. Ops and registers also arrive outside catch-up sessions. */
export type RemoteData =
  | Exclude<PullFrame, { readonly kind: "end" }>
  /** A peer has reported the hash chain `told` at `dot`, which differs from this node's. */
  | { readonly kind: "dispute"; readonly dot: Dot; readonly told: Uint8Array }
  | (Extract<PullFrame, { readonly kind: "end" }> & {
      /** Value of the quarantine release counter when the session began; omitted for a session that just began. */
      readonly begunAt?: number;
    })
  /** Whole registers in which anti-entropy found a difference. */
  | { readonly kind: "repairs"; readonly changes: readonly Uint8Array[] }
  | { readonly kind: "histories"; readonly page: HistoriesPage; readonly left: HistoryGaps }
  /** A manifest too large to travel inside its op. */
  | { readonly kind: "content"; readonly digest: Digest; readonly bytes: Uint8Array };

/** A peer holds ops of this node's origin that are not here: an old copy of this node's directory was restored. */
export class OwnPastError extends Error {
  override readonly name = "OwnPastError";
}

export type MergeRemoteDeps = {
  readonly rows: Overlay;
  readonly log: OpLog;
  readonly node: NodeId;
  /** This node's origin, and the sequence number of its last op that a peer may have. */
  readonly self: Origin;
  readonly ownHead: number;
  readonly wallMs: number;
  readonly telemetry: Pick<Telemetry, "count">;
  /** Whether the origin left quarantine since the release counter was `releases`, so a session may have skipped ops. */
  readonly isReleasedSince: (origin: Origin, releases: number) => boolean;
  /** Decodes a change, like `decodeChange`. */
  readonly read: (bytes: Uint8Array) => Change;
  /** Number of changes that are already stored as unapplied. */
  readonly unapplied: number;
  /** Whether to apply each change separately, so that a failing one can be stored as unapplied. Set on a retry. */
  readonly isolatesChanges: boolean;
};

/** A change, and what it was read from: an op, or a whole register. */
type DecodedChange = { readonly change: Change; readonly dot: Dot | undefined; readonly bytes: Uint8Array };

/** Merge batch size. A catch-up delivers thousands of changes, and must not starve other work. */
const MERGE_BATCH_SIZE = 500;

export class MergeRemote {
  readonly #deps: MergeRemoteDeps;
  readonly #unapplied: Unapplied[] = [];
  readonly #merge: MergeChange;
  readonly #quarantine: Quarantine;

  constructor(deps: MergeRemoteDeps) {
    this.#deps = deps;
    this.#merge = new MergeChange(deps.rows);
    this.#quarantine = new Quarantine(deps.rows);
  }

  /** The changes that this transaction has stored as unapplied. */
  get held(): readonly Unapplied[] {
    return this.#unapplied;
  }

  /** @throws as `Metadata.applyRemote` does, {EquivocationError}, and {ApplyError} unless `isolatesChanges` is set. */
  async merge(incoming: RemoteData): Promise<void> {
    switch (incoming.kind) {
      case "ops":
        return await this.#mergeOps(incoming.batch);
      case "live":
        await this.#mergeLive(incoming.changes);
        return;
      case "repairs":
        return await recordRepairs(this.#deps.rows, await this.#mergeLive(incoming.changes, true));
      case "histories":
        return await mergeHistoriesPage(this.#deps.rows, incoming.page, incoming.left);
      case "unapplied":
        return await this.#mergeUnapplied(incoming);
      case "dispute":
        return await this.#checkForFork(incoming.dot, incoming.told);
      case "end":
        return await this.#endSession(incoming);
      case "content":
        return await this.#deps.rows.decide(() => {
          this.#merge.storeContent(incoming.digest, incoming.bytes);
          this.#merge.finish();
        });
    }
  }

  /** Quarantines an origin whose history has forked. Neither branch is merged any further. */
  async quarantineFork({ origin, proof }: EquivocationError, batch: OpBatch): Promise<void> {
    if ((await this.#quarantine.get(origin)) === undefined) await this.#recordFork(origin, proof);
    await this.#quarantine.storeOps(batch);
  }

  /** Quarantines an origin if a peer has a different hash chain for it, unless an operator has resolved that fork. */
  async #checkForFork(dot: Dot, told: Uint8Array): Promise<void> {
    const { origin, seq } = dot;
    const isQuarantined = (await this.#quarantine.get(origin)) !== undefined;
    if (isQuarantined || origin === this.#deps.self || (await this.#quarantine.isForkResolved(dot))) return;
    const held = await chainAt(this.#deps.rows, dot);
    if (held.length > 0 && Buffer.compare(held, told) !== 0) {
      await this.#recordFork(origin, { seq, held, told, ops: [] });
    }
  }

  async #recordFork(origin: Origin, proof: ForkProof): Promise<void> {
    const { upto } = await readOrigin(this.#deps.rows, origin);
    const row = { reason: "equivocation", sinceMs: this.#deps.wallMs, untilMs: 0, proof } as const;
    // The quarantine stores the branch that the origin sends from now on, whose hash chain is not known yet.
    const unknown = new Uint8Array();
    this.#quarantine.put(origin, { ...row, at: upto + 1, upto, base: unknown, chain: unknown });
  }

  /**
   * Merges one batch of the origin's quarantined ops, and releases it when none is left.
   * @returns whether there may be more.
   */
  async release(origin: Origin): Promise<boolean> {
    const quarantined = await this.#quarantine.get(origin);
    if (quarantined === undefined) return false;
    if (quarantined.reason === "equivocation") await this.#deps.log.forgetChain(origin, quarantined.base);
    const batch = await this.#quarantine.next(origin);
    if (batch === undefined) {
      await this.#quarantine.release(origin);
      return false;
    }

    await this.#appendAndMerge(batch);
    // The version vector is not used here: whole registers may have advanced it to where no hash chain is known.
    await this.#quarantine.dropMerged(origin, batch.from + batch.ops.length - 1, batch.chain);
    return true;
  }

  async #mergeOps(batch: OpBatch): Promise<void> {
    const { origin, from, ops } = batch;
    // An origin is the only source of its own ops, so any that come back are an echo.
    if (origin === this.#deps.self) return this.#expectOwnOpKnown(from + ops.length - 1);
    if ((await this.#quarantine.get(origin)) !== undefined) return await this.#quarantine.storeOps(batch);
    await this.#appendAndMerge(batch);
  }

  async #appendAndMerge(batch: OpBatch): Promise<void> {
    const readable: DecodedChange[] = [];
    await this.#deps.log.appendBatch(batch, (bytes, dot) => {
      const change = this.#readOp(bytes, dot);
      if (change !== undefined) readable.push({ change, dot, bytes });
    });
    await this.#mergeAll(readable);
  }

  /** Returns `undefined` for an op that cannot be decoded. It is stored as unapplied, and later ops proceed. */
  #readOp(bytes: Uint8Array, dot: Dot): Op | undefined {
    try {
      const op = asOp(this.#deps.read(bytes));
      if (sameDot(dotOf(op), dot)) return op;
      throw new MalformedBytesError(`another op stands where ${dot.origin}:${dot.seq} belongs`);
    } catch (cause) {
      this.#storeUnapplied({ dot, bytes }, cause);
      return undefined;
    }
  }

  /**
   * Returns `undefined` for a register of a newer release, which is stored as unapplied.
   * @throws {MalformedBytesError} for any other undecodable register, because no hash chain authenticates it.
   */
  #readRegister(bytes: Uint8Array): Change | undefined {
    try {
      return this.#deps.read(bytes);
    } catch (cause) {
      if (unappliedReason(cause) === "unreadable") throw cause;
      this.#storeUnapplied({ dot: undefined, bytes }, cause);
      return undefined;
    }
  }

  /** Stores a change as unapplied. @throws `cause` when the change itself did not cause the failure. */
  #storeUnapplied({ dot, bytes }: Pick<Unapplied, "dot" | "bytes">, cause: unknown): void {
    const reason = unappliedReason(cause);
    if (reason === undefined) throw cause;
    if (this.#deps.unapplied + this.#unapplied.length >= UNAPPLIED_MAX) {
      throw new MalformedBytesError(`more than ${UNAPPLIED_MAX} changes can't be applied by this version`, { cause });
    }
    const held = { dot, bytes, reason, sinceMs: this.#deps.wallMs };
    putUnapplied(this.#deps.rows, held);
    this.#unapplied.push(held);
  }

  /**
   * Merges whole registers, even versions of a quarantined origin: the context covers what any of the writers had seen,
   * so without one version it would hide what only that version has replaced. The peer has merged it already, and only
   * the dots of these versions are counted.
   */
  async #mergeLive(changes: readonly Uint8Array[], isRepair = false): Promise<readonly Change[]> {
    const decoded = changes.flatMap((bytes): readonly DecodedChange[] => {
      const change = this.#readRegister(bytes);
      return change === undefined ? [] : [{ change, dot: undefined, bytes }];
    });
    const readable = await withoutForgotten(this.#deps.rows, decoded, isRepair);
    const merged = readable.map(({ change }) => change);
    await recordSiblings(this.#deps.rows, merged);
    await this.#mergeAll(readable);
    await this.#addDots(merged.flatMap(({ register }) => register.versions.map(({ dot }) => dot)));
    return merged;
  }

  async #addDots(dots: readonly Dot[]): Promise<void> {
    for (const { origin, seq } of dots) if (origin === this.#deps.self) this.#expectOwnOpKnown(seq);
    await this.#deps.log.addDots(dots.filter(({ origin }) => origin !== this.#deps.self));
  }

  /** Applies what the peer could not apply, if this version can. */
  async #mergeUnapplied({ ops, registers }: RemoteData & { readonly kind: "unapplied" }): Promise<void> {
    const readable: DecodedChange[] = [];
    const dots: Dot[] = [];
    for (const { dot, bytes } of ops) {
      const row = await readOrigin(this.#deps.rows, dot.origin);
      const isHere = VersionVector.from([{ origin: dot.origin, ...row }]).includes(dot);
      if (isHere || (await this.#quarantine.get(dot.origin)) !== undefined) continue;
      const change = this.#readOp(bytes, dot);
      if (change !== undefined) readable.push({ change, dot, bytes });
      dots.push(dot);
    }
    await this.#mergeAll(readable);
    await this.#addDots(dots);
    await this.#mergeLive(registers);
  }

  /** Retries an unapplied change. @returns whether it is applied now. @throws {ApplyError} */
  async retry(held: Unapplied): Promise<boolean> {
    const { dot, bytes } = held;
    let change: Change;
    try {
      change = this.#deps.read(bytes);
    } catch (cause) {
      if (unappliedReason(cause) === undefined) throw cause;
      return false;
    }
    const { versions } = change.register;
    const { rows } = this.#deps;
    // A salvage has found that this register was forgotten.
    if (versions.length === 0) {
      await rows.decide(() => {
        this.#merge.overwrite(change.key, change.register);
        this.#merge.finish();
      });
      deleteUnapplied(rows, held);
      return true;
    }
    await this.#mergeAll([{ change, dot, bytes }]);
    if (dot === undefined) {
      const { key } = change;
      await this.#addDots(versions.map((version) => version.dot));
      await recordRepairs(rows, [change]);
      // A salvage brings back registers in this way, and cannot always tell those that were forgotten since.
      if ((await readFloor(rows)) !== undefined) markBehindFloor(rows);
      if (key.kind === "tag") await rows.decide(() => changeHistory(rows, key, (row) => recountMoves(rows, key, row)));
    }
    deleteUnapplied(rows, held);
    return true;
  }

  async #endSession({ held, chains, begunAt }: RemoteData & { readonly kind: "end" }): Promise<void> {
    const claims: VectorEntry[] = [];
    const untrusted: QuarantinedEntry[] = [];
    for (const entry of held.entries()) {
      const { origin } = entry;
      if (origin === this.#deps.self) {
        this.#expectOwnOpKnown(entry.beyond.at(-1)?.to ?? entry.upto);
        continue;
      }
      const chain = chains.get(origin);
      if (chain !== undefined && entry.upto > 0) await this.#checkForFork({ origin, seq: entry.upto }, chain);
      // The end frame claims all that the session sent, but ops of a quarantined origin were not merged.
      const isReleased = begunAt !== undefined && this.#deps.isReleasedSince(origin, begunAt);
      const quarantined = await this.#quarantine.get(origin);
      if (isReleased || quarantined !== undefined) untrusted.push({ entry, chain, quarantined });
      else claims.push(entry);
    }
    const holes = await new SessionClaims(this.#deps.rows, this.#deps.read).holesIn(claims, untrusted);
    if (holes === undefined) return;
    await noteSkippedDeletes(this.#deps.rows, claims);
    await recordSkippedOps(this.#deps.rows, claims, held);
    for (const entry of claims) await this.#deps.log.advance(entry, chains.get(entry.origin), holes.get(entry.origin));
  }

  async #mergeAll(readable: readonly DecodedChange[]): Promise<void> {
    await this.#deps.rows.fetch([keys.CLOCK, keys.COUNTERS]);
    await this.#absorbClock(readable.map(({ change }) => change));
    for (let at = 0; at < readable.length; at += MERGE_BATCH_SIZE) {
      await this.#mergeBatch(readable.slice(at, at + MERGE_BATCH_SIZE));
    }
  }

  async #mergeBatch(readable: readonly DecodedChange[]): Promise<void> {
    const changes = readable.map(({ change }) => withRowKey(change));
    await this.#deps.rows.fetch(rowsReadFor(changes));
    if (this.#deps.isolatesChanges) {
      for (const one of readable) await this.#applyAlone(one);
      return;
    }
    const removed = changes.flatMap(({ change: { key, register } }) =>
      key.kind === "tag" && register.versions.some(({ value }) => value.kind === "removed") ? [key] : [],
    );
    try {
      if (removed.length > 0) await fetchForRemovals(this.#deps.rows, removed);
      await this.#applyAll(changes);
    } catch (cause) {
      throw unappliedReason(cause) === undefined ? cause : new ApplyError(cause);
    }
  }

  /** Applies the changes in one `Overlay.decide`. If a change needs an unread row, only that change is retried. */
  async #applyAll(changes: readonly KeyedChange[]): Promise<void> {
    const { rows, telemetry, isolatesChanges: isIsolated, node, self: origin, wallMs } = this.#deps;
    const events = new EventWriter(rows, wallMs);
    const left = changes.values();
    let next = left.next();
    await rows.decide(() => {
      for (; next.done !== true; next = left.next()) {
        const transition = this.#merge.run(next.value);
        for (const event of eventsOf(transition, { node, origin })) events.append(event);
        // A failure to write the counters must roll back the change that caused it.
        if (isIsolated) this.#merge.finish();
        rows.savepoint();
        if (transition.isNewConflict) telemetry.count("meridian_conflicts_total", {});
      }
      this.#merge.finish();
    });
  }

  /** Applies one change. If that throws, rolls it back and stores it as unapplied. */
  async #applyAlone({ change, dot, bytes }: DecodedChange): Promise<void> {
    try {
      await this.#applyAll([withRowKey(change)]);
    } catch (cause) {
      this.#storeUnapplied({ dot, bytes }, cause);
    }
  }

  /**
   * @throws {OwnPastError} when the own op `seq` is beyond `ownHead`. A session that brings such ops must not end as
   * if they had been stored; it is repeated under the node's next origin.
   */
  #expectOwnOpKnown(seq: number): void {
    if (seq <= this.#deps.ownHead) return;
    throw new OwnPastError(`a peer holds change ${seq} of this node, which is missing here`);
  }

  async #absorbClock(changes: readonly Change[]): Promise<void> {
    if (changes.length === 0) return;
    const { rows, wallMs } = this.#deps;
    const row = await rows.get(keys.CLOCK);
    let hlc = row === undefined ? hlcOf(0n) : decodeHlc(row);
    for (const { register } of changes) {
      for (const version of register.versions) hlc = absorbHlc(hlc, version.hlc, wallMs, CLOCK_AHEAD_MS_MAX);
    }
    rows.put(keys.CLOCK, encodeHlc(hlc));
  }
}
