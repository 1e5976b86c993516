/** How many registers a store has, and how many of them are tombstones that a floor removes. */
import type { RegisterCountsJson } from "../../../shared/api/usage.ts";
import type { Register, RegisterKey } from "../../../shared/crdt/register.ts";
import { isTemporaryTombstone } from "../../../shared/floor/floor.ts";
import type { Replacement } from "../rows/view.ts";

export function tombstonesIn(key: RegisterKey, register: Register): 0 | 1 {
  return isTemporaryTombstone(key, register) ? 1 : 0;
}

export class RegisterCounts {
  #total: number;
  #tombstones: number;

  constructor({ total, tombstones }: RegisterCountsJson = { total: 0, tombstones: 0 }) {
    this.#total = total;
    this.#tombstones = tombstones;
  }

  add(key: RegisterKey, register: Register): void {
    if (register.context.size > 0) this.#total += 1;
    this.#tombstones += tombstonesIn(key, register);
  }

  replace({ before, after, addedTombstones }: Replacement): void {
    this.#total += Number(after !== undefined) - Number(before !== undefined);
    this.#tombstones += addedTombstones;
  }

  toJson(): RegisterCountsJson {
    return { total: this.#total, tombstones: this.#tombstones };
  }
}
