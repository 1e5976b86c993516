/** Asks a Meridian upstream in which repositories its gate's verdicts have changed. See `lists/block-summary.ts`. */
import { NO_BLOCKS } from "../../../shared/api/blocks.ts";
import { EDGE_PERIOD_MS_MAX } from "../../../shared/api/edges.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import { pause, withTimeout } from "../../cluster/runtime/deadline.ts";
import type { UpstreamBlockSummary } from "../../ports/meridian-api.ts";
import type { Follower } from "./follower.ts";
import { awaitMeridian, type ListenDeps } from "./listen.ts";

const PERIOD_MS_MIN = 10_000;
const TIMEOUT_MS = 30_000;

export async function pollBlocks(
  deps: ListenDeps,
  upstream: UpstreamRule,
  followers: readonly Follower[],
  signal: AbortSignal,
): Promise<void> {
  const { upstreamAccess, timers, telemetry } = deps;
  const [only, other] = upstream.follow;
  const match = (only !== undefined && other === undefined ? only.match : upstream.allow).pattern;
  let last: UpstreamBlockSummary | undefined;
  let periodMs = PERIOD_MS_MIN;
  while (await awaitMeridian(deps, upstream, signal)) {
    try {
      const ask = async (limit: AbortSignal) => await upstreamAccess.blocks(upstream, { match, last }, limit);
      last = await withTimeout(timers, TIMEOUT_MS, ask, signal);
      periodMs = Math.min(EDGE_PERIOD_MS_MAX, Math.max(PERIOD_MS_MIN, last?.periodMs ?? EDGE_PERIOD_MS_MAX));
      if (last !== undefined) announce(followers, last);
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      // Debug level, because the followers already report outages and revoked credentials.
      telemetry.log("debug", "cannot learn the blocks of an upstream", { problem: messageOf(cause) });
    }
    await pause(timers, periodMs, signal);
  }
}

function announce(followers: readonly Follower[], { repositories: hashes, bansHash }: UpstreamBlockSummary): void {
  for (const { repositories } of followers) {
    for (const one of repositories.values()) one.noteBlocks(hashes.get(one.from.remote) ?? NO_BLOCKS, bansHash);
  }
}
