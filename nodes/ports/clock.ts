/** The only time source for the node's core. Only adapters (`nodes/platform`, `nodes/rpc`) read the system clock. */
export type Clock = {
  /** Milliseconds since the epoch. May jump either way, so only the hybrid logical clock and displayed times use it. */
  readonly wallMs: () => number;
  /** Milliseconds since an arbitrary start, with a fraction. Never goes back; every timeout and duration uses it. */
  readonly monotonicMs: () => number;
};
