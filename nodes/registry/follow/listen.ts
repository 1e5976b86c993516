/**
 * Consumes the event stream of a Meridian upstream, for all rules that follow it. The stream ends when its access
 * token expires. It is resumed by time and not by position, which works at any node behind a load balancer. After a
 * longer gap, or at another node, a full comparison makes up for missed events.
 */
import { backoffMs } from "../../../shared/backoff.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import { pause } from "../../cluster/runtime/deadline.ts";
import type { UpstreamAccess } from "../../cluster/upstreams/upstream-access.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Follower } from "./follower.ts";

/** The stream resumes this much earlier, to cover replication lag between the upstream's nodes. */
const OVERLAP_MS = 30_000;
const GAP_MS_MAX = 5 * 60_000;
const RETRY = { firstMs: 1_000, maxMs: 15_000 };
const RECONNECT_MS = 500;
/** Backoff for polling whether the upstream has been detected as Meridian. */
const DETECT_BACKOFF = { firstMs: 100, maxMs: 2_000 };

export type ListenDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & { readonly upstreamAccess: UpstreamAccess };

export async function listen(
  deps: ListenDeps,
  upstream: UpstreamRule,
  followers: readonly Follower[],
  signal: AbortSignal,
): Promise<void> {
  const { upstreamAccess, clock, timers, telemetry } = deps;
  // Uses the wall clock, which also advances while the machine is suspended.
  let lastEventMs = clock.wallMs();
  let failures = 0;
  let node: string | undefined;
  const noteGap = (): void => {
    for (const follower of followers) follower.onMissedEvents();
  };
  while (await awaitMeridian(deps, upstream, signal)) {
    const gapMs = Math.abs(clock.wallMs() - lastEventMs);
    let mayHaveMissedEvents = failures > 0 || gapMs > GAP_MS_MAX;
    let isOpen = false;
    let problem = "the stream has ended at once";
    try {
      for await (const change of upstreamAccess.changes(
        upstream,
        mayHaveMissedEvents ? OVERLAP_MS : gapMs + OVERLAP_MS,
        signal,
      )) {
        if (change !== undefined && "node" in change) {
          // The previous node may have been behind by more than the overlap.
          mayHaveMissedEvents ||= node !== undefined && node !== change.node;
          ({ node } = change);
          continue;
        }
        if (!isOpen && mayHaveMissedEvents) noteGap();
        isOpen = true;
        lastEventMs = clock.wallMs();
        for (const follower of followers) follower.onEvent(change);
      }
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      problem = messageOf(cause);
    }
    failures = isOpen ? 0 : failures + 1;
    if (failures === 1 && !signal.aborted) {
      telemetry.log("warn", "cannot read the events of an upstream", { url: upstream.url, problem });
      // This starts a full comparison, which reports an outage or revoked credentials in `sync status`.
      noteGap();
    }
    await pause(timers, isOpen ? RECONNECT_MS : backoffMs(RETRY, failures), signal);
  }
}

/** Waits until a response identifies the upstream as Meridian. Returns false when `signal` aborts. */
export async function awaitMeridian(deps: ListenDeps, upstream: UpstreamRule, signal: AbortSignal): Promise<boolean> {
  for (let polls = 1; !signal.aborted; polls += 1) {
    if (deps.upstreamAccess.isMeridian(upstream)) return true;
    await pause(deps.timers, backoffMs(DETECT_BACKOFF, polls), signal);
  }
  return false;
}
