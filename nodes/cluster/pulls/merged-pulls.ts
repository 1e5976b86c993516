/** Merges the members' last-pull times into the latest per name, corrected to this node's clock. */

import type { PullTimes } from "../../ports/peers.ts";

/** 0 stands for never. */
type Times<Name> = Iterable<readonly [Name, number]>;

type Answer<Name> = Pick<PullTimes, "completeSinceMs" | "wallMs"> & {
  readonly pulledMs: Times<Name>;
  readonly pushedMs?: Times<Name>;
  readonly waitedMs?: Times<Name>;
};

export class MergedPulls<Name> {
  readonly pulledMs = new Map<Name, number>();
  readonly pushedMs = new Map<Name, number>();
  readonly waitedMs = new Map<Name, number>();
  #completeSinceMs = 0;

  get completeSinceMs(): number {
    return this.#completeSinceMs;
  }

  /** `askedMs` is this node's wall clock before it asked. Returns how far the member's clock is behind, at least. */
  add(askedMs: number, { wallMs, completeSinceMs, pulledMs, pushedMs = [], waitedMs = [] }: Answer<Name>): number {
    // A node whose clock is behind goes on serving pulls, which must not look older than they are.
    const behindMs = Math.max(0, Math.floor(askedMs) - wallMs);
    if (completeSinceMs > 0) this.#completeSinceMs = Math.max(this.#completeSinceMs, completeSinceMs + behindMs);
    keepLatest(this.pulledMs, pulledMs, behindMs);
    keepLatest(this.pushedMs, pushedMs, behindMs);
    keepLatest(this.waitedMs, waitedMs, behindMs);
    return behindMs;
  }
}

function keepLatest<Name>(latest: Map<Name, number>, reported: Times<Name>, behindMs: number): void {
  for (const [name, atMs] of reported) {
    if (atMs > 0) latest.set(name, Math.max(latest.get(name) ?? 0, atMs + behindMs));
  }
}
