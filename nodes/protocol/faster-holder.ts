/** Decides when a blob transfer switches from a slow holder (a node that has the blob) to a faster one. */

/** Assumed speed of a holder without a recent measurement. Without it, that holder would never be tried. */
const UNMEASURED_BYTES_PER_MS = 20_000;
/** A transfer leaves the local region (`isNear`) only below this speed, since that costs a second copy over the WAN. */
const LOCAL_BYTES_PER_MS_MIN = 1_000;
/** The cost of a switch: handshakes, slow start and dropped bytes. */
const SWITCH_COST = { ms: 1_000, roundTrips: 10 };
const SPEEDUP_MIN = 2;

type HolderStats = {
  readonly isNear: boolean;
  readonly roundTripMs: number | undefined;
  readonly bytesPerMs: number | undefined;
};

/** Returns the one of `others` that should deliver `bytesLeft` soonest, if that is much sooner than `current` will. */
export function fasterHolder<Holder extends HolderStats>(
  current: Holder,
  others: readonly Holder[],
  bytesLeft: number,
): Holder | undefined {
  if (current.bytesPerMs === undefined) return undefined;
  const currentEtaMs = bytesLeft / current.bytesPerMs;
  const mayLeaveRegion = !current.isNear || current.bytesPerMs < LOCAL_BYTES_PER_MS_MIN;
  const expectedMs = ({ roundTripMs = 0, bytesPerMs = UNMEASURED_BYTES_PER_MS }: Holder): number =>
    SWITCH_COST.ms + SWITCH_COST.roundTrips * roundTripMs + bytesLeft / bytesPerMs;
  return others
    .filter((other) => (other.isNear || mayLeaveRegion) && SPEEDUP_MIN * expectedMs(other) < currentEtaMs)
    .toSorted((left, right) =>
      left.isNear === right.isNear ? expectedMs(left) - expectedMs(right) : Number(right.isNear) - Number(left.isNear),
    )
    .at(0);
}
