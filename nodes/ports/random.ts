/** Unpredictable in production, seeded in the simulator. */
export type Random = {
  /** Returns `count` random bytes, suitable for unguessable IDs. */
  readonly bytes: (count: number) => Uint8Array;
  /** Evenly distributed in [0, 1). */
  readonly fraction: () => number;
};
