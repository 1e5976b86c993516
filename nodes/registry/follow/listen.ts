/**
 * Reads the events of an upstream that is a Meridian, for all rules that follow it. The stream ends with each token. It is
 * resumed by time and not by position, which works at any node behind a balancer. After a longer gap, or at another
 * node, a round takes the place of the events that were missed.
 */
import { backoffMs } from "../../../shared/backoff.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import { pause } from "../../cluster/runtime/deadline.ts";
import type { UpstreamAccess } from "../../cluster/upstreams/upstream-access.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Follower } from "./follower.ts";

/** For the time that an event takes from one node of the upstream to another. */
const OVERLAP_MS = 30_000;
const GAP_MS_MAX = 5 * 60_000;
const RETRY = { firstMs: 1_000, maxMs: 15_000 };
const RECONNECT_MS = 500;
/** How often it looks, in memory, whether the upstream has turned out to be a Meridian. */
const RECOGNIZE = { firstMs: 100, maxMs: 2_000 };

export type ListenDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & { readonly upstreamAccess: UpstreamAccess };

/** Ends when `signal` aborts. */
export async function listen(
  deps: ListenDeps,
  upstream: UpstreamRule,
  followers: readonly Follower[],
  signal: AbortSignal,
): Promise<void> {
  const { upstreamAccess, clock, timers, telemetry } = deps;
  // By the wall clock, which also runs while the machine is suspended.
  let heardMs = clock.wallMs();
  let failures = 0;
  let node: string | undefined;
  const noteGap = (): void => {
    for (const follower of followers) follower.noteGap();
  };
  while (await isRecognized(deps, upstream, signal)) {
    const gapMs = Math.abs(clock.wallMs() - heardMs);
    let isLost = failures > 0 || gapMs > GAP_MS_MAX;
    let isOpen = false;
    let problem = "the stream has ended at once";
    try {
      for await (const change of upstreamAccess.changes(upstream, isLost ? OVERLAP_MS : gapMs + OVERLAP_MS, signal)) {
        if (change !== undefined && "node" in change) {
          // The node before may have been behind by more than the overlap.
          isLost ||= node !== undefined && node !== change.node;
          ({ node } = change);
          continue;
        }
        if (!isOpen && isLost) noteGap();
        isOpen = true;
        heardMs = clock.wallMs();
        for (const follower of followers) follower.note(change);
      }
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      problem = messageOf(cause);
    }
    failures = isOpen ? 0 : failures + 1;
    if (failures === 1 && !signal.aborted) {
      telemetry.log("warn", "cannot read the events of an upstream", { url: upstream.url, problem });
      // The round that follows shows an outage or a revoked login in `sync status`.
      noteGap();
    }
    await pause(timers, isOpen ? RECONNECT_MS : backoffMs(RETRY, failures), signal);
  }
}

/** Waits until the upstream has shown itself to be a Meridian. Returns false when `signal` aborts. */
async function isRecognized(deps: ListenDeps, upstream: UpstreamRule, signal: AbortSignal): Promise<boolean> {
  for (let looks = 1; !signal.aborted; looks += 1) {
    if (deps.upstreamAccess.isMeridian(upstream)) return true;
    await pause(deps.timers, backoffMs(RECOGNIZE, looks), signal);
  }
  return false;
}
