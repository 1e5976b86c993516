/**
 * The counters of the node and of its repositories while changes are merged. Nearly every change updates some, so they
 * are added up in memory and written once.
 */

import type { RegisterKind } from "../../../shared/crdt/register-kinds.ts";
import { SUM_BITS } from "../../../shared/encoding/sha256.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Overlay } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import {
  decodeCounters,
  decodeRepository,
  EMPTY_REPOSITORY,
  encodeCounters,
  encodeRepository,
  NO_COUNTERS,
  type RepositoryRow,
  sumOfKind,
} from "../schema/rows.ts";

/** The delta of one change, which may be negative. */
type CounterDelta = { readonly repo: RepositoryName; readonly manifests: number; readonly tags: number };

/** Call all methods inside `Overlay.decide`, a synchronous step that may be rolled back and retried. */
export class Counters {
  readonly #rows: Overlay;
  #additions: CounterDelta[] = [];
  /** Deltas of the additive checksums over image registers and over documents. */
  #sums = { stateSum: 0n, documentSum: 0n };

  constructor(rows: Overlay) {
    this.#rows = rows;
  }

  add(addition: CounterDelta): void {
    this.#additions.push(addition);
    this.#rows.onUndone(() => this.#additions.pop());
  }

  addToStateSum(kind: RegisterKind, delta: bigint): void {
    const sum = sumOfKind(kind);
    this.#sums[sum] += delta;
    this.#rows.onUndone(() => {
      this.#sums[sum] -= delta;
    });
  }

  /** Writes what was added since the last call. */
  write(): void {
    const [additions, delta] = [this.#additions, this.#sums];
    if (additions.length === 0 && delta.stateSum === 0n && delta.documentSum === 0n) return;
    const byRepository = Map.groupBy(additions, ({ repo }) => repo);
    this.#rows.expect([keys.COUNTERS, ...byRepository.keys().map((repo) => keys.REPOSITORIES.row(repo))]);
    const row = this.#rows.at(keys.COUNTERS);
    const before = row === undefined ? NO_COUNTERS : decodeCounters(row);
    let { repositories } = before;
    for (const [repo, repoDeltas] of byRepository) repositories += this.#writeRepository(repo, repoDeltas);
    const tags = additions.reduce((sum, addition) => sum + addition.tags, before.tags);
    const stateSum = BigInt.asUintN(SUM_BITS, before.stateSum + delta.stateSum);
    const documentSum = BigInt.asUintN(SUM_BITS, before.documentSum + delta.documentSum);
    this.#rows.put(keys.COUNTERS, encodeCounters({ repositories, tags, stateSum, documentSum }));

    [this.#additions, this.#sums] = [[], { stateSum: 0n, documentSum: 0n }];
    this.#rows.onUndone(() => {
      [this.#additions, this.#sums] = [additions, delta];
    });
  }

  /** @returns the change in the repository count: 1 if created, -1 if removed, otherwise 0. */
  #writeRepository(repo: RepositoryName, additions: readonly CounterDelta[]): number {
    const key = keys.REPOSITORIES.row(repo);
    const row = this.#rows.at(key);
    const after = additions.reduce<RepositoryRow>(
      (sum, { manifests, tags }) => ({ manifests: sum.manifests + manifests, tags: sum.tags + tags }),
      row === undefined ? EMPTY_REPOSITORY : decodeRepository(row),
    );
    const exists = after.manifests !== 0 || after.tags !== 0;
    if (exists) this.#rows.put(key, encodeRepository(after));
    else this.#rows.delete(key);
    return Number(exists) - Number(row !== undefined);
  }
}
