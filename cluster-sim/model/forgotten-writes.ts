/**
 * The oracle's model of the floor of tombstones. When a floor rises, it covers the writes of each register that they
 * leave deleted. Those count as never made once the floor is removable, or as soon as the register is written again.
 *
 * A register that is written again may keep traces of them, depending on the order in which things arrived. Any such
 * outcome is correct if all nodes have the same one: see `allows`.
 */
import { isDeepStrictEqual } from "node:util";
import { documentOf } from "../../shared/crdt/document.ts";
import {
  contextDots,
  hasDot,
  isCovered,
  type Register,
  type RegisterKey,
  sameDot,
  type Version,
} from "../../shared/crdt/register.ts";
import type { Dot } from "../../shared/crdt/version-vector.ts";
import {
  FLOOR_NAME,
  FLOORS,
  type Floor,
  floorOf,
  isForgettableKind,
  isTombstone,
  joinFloors,
} from "../../shared/floor/floor.ts";

/** Time that a healthy cluster needs to forget a delete, in a run with `forgetDeletesAfter`. */
export const FORGETTING_MS = 8_000;

type Write = { readonly key: RegisterKey; readonly version: Version; readonly received: readonly Dot[] };

/** The writes of one register that one floor has covered. */
type Covered = { readonly writes: readonly Write[]; readonly floor: Floor };

export class ForgottenWrites<Written extends Write> {
  readonly #fold: (writes: readonly Written[]) => Register;
  readonly #covered = new Map<Written, Covered>();
  /** The join of all floors so far, also of those that were lost with a disk. */
  #highest: Floor | undefined;

  constructor(fold: (writes: readonly Written[]) => Register) {
    this.#fold = fold;
  }

  /**
   * Takes in a new floor. `registers` are the writes of each register so far. Its author may be cut off from other floors and
   * writes, and then forgets by what it has.
   */
  raise(raised: Floor, registers: readonly (readonly Written[])[], authorHolds: (dot: Dot) => boolean): void {
    const joined = joinFloors(raised, this.#highest);
    this.#highest = joined;
    for (const all of registers) {
      this.#cover(all, raised, authorHolds);
      this.#cover(all, joined, () => true);
    }
  }

  #cover(all: readonly Written[], floor: Floor, isHeld: (dot: Dot) => boolean): void {
    const uncovered = all.filter((write) => this.#coverOf(write, all) === undefined);
    const writes = uncovered.filter(({ version: { dot } }) => floor.settled.includes(dot) && isHeld(dot));
    if (!writes.some(({ key }) => isForgettableKind(key))) return;
    const register = this.#fold(writes);
    if (!isTombstone(register) || !contextDots(register).every((dot) => floor.known.includes(dot))) return;
    for (const write of writes) this.#covered.set(write, { writes, floor });
  }

  /** `all` are the writes of its register, and `current` is the floor in force. */
  has(write: Written, all: readonly Written[], current: Floor | undefined): boolean {
    const covered = this.#coverOf(write, all);
    if (covered === undefined || current === undefined) return false;
    return (
      covered.writes.every(({ version }) => current.removable.includes(version.dot)) ||
      all.some(({ version }) => !covered.floor.settled.includes(version.dot))
    );
  }

  /**
   * Whether `found` is the fold of `remembered` with traces of the `forgotten` writes. Its context may name them, or lack
   * a write below the floor, because a node cannot tell which version of a peer's register has seen what. A delete may
   * stay the sibling of a write whose author had not received it, as without a floor.
   */
  allows(found: Register, remembered: readonly Written[], forgotten: readonly Written[]): boolean {
    const expected = this.#fold(remembered);
    const isForgotten = (dot: Dot): boolean => forgotten.some(({ version }) => sameDot(version.dot, dot));
    const wasMissed = (dot: Dot): boolean =>
      remembered.some(({ received }) => !received.some((one) => sameDot(one, dot)));
    const siblings = this.#fold(forgotten).versions.filter(
      ({ dot }) => wasMissed(dot) && !isCovered(dot, expected.context),
    );
    const allowed = { ...expected, versions: [...expected.versions, ...siblings] };
    return (
      expected.versions.length > 0 &&
      expected.versions.every(({ dot }) => hasDot(found, dot)) &&
      found.versions.every((version) => allowed.versions.some((one) => isDeepStrictEqual(one, version))) &&
      contextDots(expected).every(
        (dot) => isCovered(dot, found.context) || this.#highest?.known.includes(dot) === true,
      ) &&
      contextDots(found).every((dot) => isCovered(dot, expected.context) || isForgotten(dot))
    );
  }

  /** A floor can outlast the last disk that had a delete. That delete is then lost, and covers nothing. */
  #coverOf(write: Written, all: readonly Write[]): Covered | undefined {
    const covered = this.#covered.get(write);
    return covered?.writes.every((one) => all.includes(one)) === true ? covered : undefined;
  }
}

export function floorIn(register: Register): Floor | undefined {
  return floorOf(documentOf(FLOORS, FLOOR_NAME, register));
}
