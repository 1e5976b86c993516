/** The time. Nothing below `nodes/platform` and `nodes/rpc` has another way to read a clock. */
export type Clock = {
  /** Milliseconds since the epoch. May jump either way, so only the hybrid logical clock and displayed times use it. */
  readonly wallMs: () => number;
  /** Milliseconds since an arbitrary start, with a fraction. Never goes back; every timeout and duration uses it. */
  readonly monotonicMs: () => number;
};
