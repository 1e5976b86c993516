/**
 * Reads the events of an upstream that is a Meridian, for all rules that follow it. The stream ends with each token. It is
 * resumed by time and not by position, which works at any node behind a balancer. After a longer gap, a round takes the
 * place of the events that were missed.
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
  { upstreamAccess, clock, timers, telemetry }: ListenDeps,
  upstream: UpstreamRule,
  followers: readonly Follower[],
  signal: AbortSignal,
): Promise<void> {
  // By the wall clock, which also runs while the machine is suspended.
  let heardMs = clock.wallMs();
  let failures = 0;
  const wantRounds = (): void => followers.forEach((follower) => follower.wantRound());
  while (!signal.aborted) {
    for (let looks = 1; !upstreamAccess.isMeridian(upstream) && !signal.aborted; looks += 1) {
      await pause(timers, backoffMs(RECOGNIZE, looks), signal);
    }
    const gapMs = Math.abs(clock.wallMs() - heardMs);
    const isLost = failures > 0 || gapMs > GAP_MS_MAX;
    let isOpen = false;
    let problem = "the stream has ended at once";
    try {
      signal.throwIfAborted();
      for await (const change of upstreamAccess.changes(upstream, isLost ? OVERLAP_MS : gapMs + OVERLAP_MS, signal)) {
        if (!isOpen && isLost) wantRounds();
        isOpen = true;
        heardMs = clock.wallMs();
        for (const follower of followers) {
          follower.isListening = true;
          if (change !== undefined) follower.note(change);
        }
      }
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      problem = messageOf(cause);
    }
    if (signal.aborted) return;
    failures = isOpen ? 0 : failures + 1;
    if (failures === 1) {
      telemetry.log("warn", "cannot read the events of an upstream", { url: upstream.url, problem });
      for (const follower of followers) follower.isListening = false;
      // The round shows an outage or a revoked login in `sync status`.
      wantRounds();
    }
    await pause(timers, isOpen ? RECONNECT_MS : backoffMs(RETRY, failures), signal);
  }
}
