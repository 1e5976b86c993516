/**
 * What anti-entropy reads of the metadata: the checksums of {@link LaneSums}, kept up to date with the store, and the
 * registers of a single lane. Every full scan awaits `pause` periodically, so that comparing a million registers does
 * not stall the node. The scan that computes the checksums also counts the registers, so that `status` needs none.
 */

import type { RegisterCountsJson } from "../../../shared/api/usage.ts";
import { encodeRegister } from "../../../shared/crdt/change.ts";
import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { scopeOf } from "../../../shared/crdt/register-kinds.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { ANTI_ENTROPY_SCAN_STEP, LANE_REGISTERS_MAX, OP_BATCH_BYTES_MAX } from "../../../shared/limits.ts";
import type { LaneFrame } from "../../ports/peers.ts";
import type { FloorView } from "../floor/floor-view.ts";
import type { Metadata } from "../metadata/metadata.ts";
import type { RegisterRow } from "../metadata/replication-source.ts";
import { readState, saveState } from "../metadata/saved-state.ts";
import { RegisterCounts } from "../registers/register-counts.ts";
import { LaneSums } from "./lane-sums.ts";

type Pause = () => Promise<void>;

/** The sums and the ops that they include, as of one moment. */
export type Sums = { readonly lanes: LaneSums; readonly held: VersionVector };

type LaneRegisters = { readonly keys: ReadonlyMap<bigint, RegisterKey>; readonly isWhole: boolean };

export class StateSums {
  readonly #metadata: Metadata;
  readonly #floor: Pick<FloorView, "isApplied">;
  readonly #registersMax: number;
  #lanes: LaneSums | undefined;
  #counts: RegisterCounts | undefined;
  #unsubscribe: (() => void) | undefined;

  /** `registersMax` limits the fingerprints in one request to a peer. Simulations lower it. */
  constructor(metadata: Metadata, floor: Pick<FloorView, "isApplied">, registersMax: number = LANE_REGISTERS_MAX) {
    this.#floor = floor;
    this.#metadata = metadata;
    this.#registersMax = registersMax;
  }

  /**
   * Returns `undefined` until the sums have been computed once, and while there are unapplied changes. Also while
   * tombstones are being forgotten, or repairs would bring them back.
   */
  sums(): Sums | undefined {
    return this.#lanes === undefined || this.#metadata.unapplied.size > 0 || !this.#floor.isApplied
      ? undefined
      : { lanes: this.#lanes, held: this.#metadata.versionVector() };
  }

  /** Returns `undefined` until the registers have been counted once. */
  counts(): RegisterCountsJson | undefined {
    return this.#counts?.toJson();
  }

  /** Persists the sums for the next process. `atMs` is when they were computed. */
  async save(atMs: number): Promise<void> {
    if (this.#lanes === undefined) return;
    await saveState(this.#metadata, "audit", {
      atMs,
      stateHash: this.#metadata.stateHash(),
      sums: this.#lanes.toSaved(),
      counts: this.counts(),
    });
  }

  /** Loads the sums that the last process saved, unless a register has changed since. Returns their `atMs`. */
  async resume(): Promise<number | undefined> {
    const saved = await readState(this.#metadata, "audit");
    if (saved?.isOfLastProcess !== true || saved.stateHash !== this.#metadata.stateHash()) return undefined;
    const lanes = new LaneSums(this.#metadata.self.cluster, saved.sums);
    const counts = saved.counts && new RegisterCounts(saved.counts);
    this.#unsubscribe = this.#follow(lanes, counts);
    this.#lanes = lanes;
    this.#counts = counts;
    return saved.atMs;
  }

  /** Recomputes the sums from the store. The previous sums stay in use meanwhile. @throws {DamagedRowError} */
  async sum(pause: Pause): Promise<void> {
    const lanes = new LaneSums(this.#metadata.self.cluster);
    const counts = new RegisterCounts();
    let unsubscribe: (() => void) | undefined;
    try {
      const registers = await this.#metadata.registers(() => {
        unsubscribe = this.#follow(lanes, counts);
      });
      for await (const { key, register } of withPauses(registers, pause)) {
        lanes.add(key, register);
        counts.add(key, register);
      }
    } catch (cause) {
      unsubscribe?.();
      throw cause;
    }
    this.#unsubscribe?.();
    this.#unsubscribe = unsubscribe;
    this.#lanes = lanes;
    this.#counts = counts;
  }

  /**
   * Returns the registers of one lane by their fingerprints, as many as fit into one request. A peer then sends the
   * others as if they were missing, which takes longer and does no harm.
   */
  async registersIn(lane: number, pause: Pause): Promise<LaneRegisters> {
    const keys = new Map<bigint, RegisterKey>();
    for await (const { fingerprint, row } of this.#lane(lane, pause)) {
      if (keys.size === this.#registersMax) return { keys, isWhole: false };
      keys.set(fingerprint, row.key);
    }
    return { keys, isWhole: true };
  }

  /** From one snapshot, yields the lane's registers that are not in `known`, then the fingerprints missing here. */
  async *diffLane(lane: number, known: readonly bigint[], pause: Pause): AsyncGenerator<LaneFrame, void, void> {
    const unknown = new Set(known);
    let changes: Uint8Array[] = [];
    let bytes = 0;
    for await (const { fingerprint, row } of this.#lane(lane, pause)) {
      if (unknown.delete(fingerprint)) continue;
      const change = await this.#metadata.changeOf(row);
      changes.push(change);
      bytes += change.length;
      if (bytes < OP_BATCH_BYTES_MAX) continue;
      yield { kind: "changes", changes };
      changes = [];
      bytes = 0;
    }
    if (changes.length > 0) yield { kind: "changes", changes };
    yield { kind: "unknown", fingerprints: [...unknown] };
  }

  /** Returns those of `rows` that differ from this node's register under the same key. */
  async differing<Row extends RegisterRow>(rows: readonly Row[]): Promise<readonly Row[]> {
    const differing: Row[] = [];
    for (const row of rows) {
      const here = await this.#metadata.reader.register(row.key);
      if (Buffer.compare(encodeRegister(row.register), encodeRegister(here)) !== 0) differing.push(row);
    }
    return differing;
  }

  #follow(lanes: LaneSums, counts: RegisterCounts | undefined): () => void {
    return this.#metadata.onReplaced((replacement) => {
      lanes.replace(replacement);
      counts?.replace(replacement);
    });
  }

  async *#lane(
    lane: number,
    pause: Pause,
  ): AsyncGenerator<{ readonly fingerprint: bigint; readonly row: RegisterRow }, void, void> {
    const lanes = new LaneSums(this.#metadata.self.cluster);
    for await (const row of withPauses(await this.#metadata.registers(), pause)) {
      if (lanes.laneOf(scopeOf(row.key)) === lane) yield { fingerprint: lanes.fingerprint(row.key, row.register), row };
    }
  }
}

async function* withPauses<Item>(items: AsyncIterable<Item>, pause: Pause): AsyncGenerator<Item, void, void> {
  let left = ANTI_ENTROPY_SCAN_STEP;
  for await (const item of items) {
    yield item;
    left -= 1;
    if (left > 0) continue;
    left = ANTI_ENTROPY_SCAN_STEP;
    await pause();
  }
}
