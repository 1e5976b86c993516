/**
 * Anti-entropy checksums, by which two nodes detect that their registers differ although both claim to hold the same
 * ops. Repositories are spread over *lanes* (buckets) by a hash of their name. The sum of a lane adds up a keyed hash
 * of every register in it, modulo 2^128. So a write changes one sum, the order of writes does not matter, and the few
 * lanes that differ lead to the few registers that do.
 *
 * The sums are kept in memory: durable ones would cost a second row for every write, and would not reveal damage to the
 * first. They are computed from the store from time to time, are updated by every durable batch in between, and are
 * saved at a clean stop. So rows that the disk has lost show when the sums are next computed.
 *
 * The key is derived from the cluster's name, so that collisions which were precomputed for another cluster do not fit.
 * It is no secret: nodes share none yet. Merkle trees were the alternative: they cost several rows for each write.
 *
 * Source: Bellare and Micciancio, "A New Paradigm for Collision-Free Hashing" (Eurocrypt 1997), for sums as hashes of
 * sets.
 */

import type { ClusterId } from "../../../shared/cluster/identity.ts";
import { encodeKey, encodeRegister } from "../../../shared/crdt/change.ts";
import type { Register, RegisterKey } from "../../../shared/crdt/register.ts";
import { scopeOf } from "../../../shared/crdt/register-kinds.ts";
import { SUM_BITS, sha128, sha256 } from "../../../shared/encoding/sha256.ts";
import { invariant } from "../../../shared/invariant.ts";
import { ANTI_ENTROPY_GROUPS, ANTI_ENTROPY_LANES, ANTI_ENTROPY_LANES_PER_GROUP } from "../../../shared/limits.ts";
import type { Replacement } from "../rows/view.ts";

export class LaneSums {
  readonly #secret: Buffer;
  readonly #sums: bigint[] = Array.from({ length: ANTI_ENTROPY_LANES }, () => 0n);
  #root = 0n;

  #last: { readonly scope: string; readonly lane: number } | undefined;

  constructor(cluster: ClusterId, saved: readonly string[] = []) {
    this.#secret = sha256(Buffer.from(`meridian audit of ${cluster}`));
    for (const [lane, sum] of saved.entries()) this.#change(lane, BigInt(sum));
  }

  /** Serializes the sums for the constructor's `saved`. */
  toSaved(): readonly string[] {
    return this.#sums.map(String);
  }

  laneOf(scope: string): number {
    // Memoized, because consecutive writes mostly concern one repository.
    if (this.#last?.scope !== scope) {
      this.#last = { scope, lane: sha256(this.#secret, Buffer.from(scope)).readUInt32BE(0) % ANTI_ENTROPY_LANES };
    }
    return this.#last.lane;
  }

  /** Returns 128 bits that identify the key and the contents of the register; 0 if it was never written. */
  fingerprint(key: RegisterKey, register: Register): bigint {
    return register.context.size === 0 ? 0n : sha128(this.#secret, encodeKey(key), encodeRegister(register));
  }

  add(key: RegisterKey, register: Register): void {
    this.#change(this.laneOf(scopeOf(key)), this.fingerprint(key, register));
  }

  replace({ scope, key, before, after }: Replacement): void {
    const hashOf = (register?: Uint8Array): bigint =>
      register === undefined ? 0n : sha128(this.#secret, key, register);
    this.#change(this.laneOf(scope), hashOf(after) - hashOf(before));
  }

  root(): bigint {
    return this.#root;
  }

  /** Returns the sum of each group of lanes, in order. */
  groups(): readonly bigint[] {
    return Array.from({ length: ANTI_ENTROPY_GROUPS }, (_, group) =>
      this.lanesOf(group).reduce((total, sum) => BigInt.asUintN(SUM_BITS, total + sum), 0n),
    );
  }

  lanesOf(group: number): readonly bigint[] {
    invariant(
      Number.isInteger(group) && group >= 0 && group < ANTI_ENTROPY_GROUPS,
      "a group is one of those there are",
    );
    return this.#sums.slice(group * ANTI_ENTROPY_LANES_PER_GROUP, (group + 1) * ANTI_ENTROPY_LANES_PER_GROUP);
  }

  #change(lane: number, by: bigint): void {
    this.#sums[lane] = BigInt.asUintN(SUM_BITS, (this.#sums[lane] ?? 0n) + by);
    this.#root = BigInt.asUintN(SUM_BITS, this.#root + by);
  }
}
