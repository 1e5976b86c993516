/** Asks every member when its clients last pulled tags and manifests. */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { CLOCK_PARKED_MS, DIGESTS_ASKED_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { PeerCalls } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { NO_PULLS, type PullFacts } from "../../protocol/retention.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { within } from "../runtime/deadline.ts";
import type { PullRecorder } from "./pull-recorder.ts";

const PULLS_PROTOCOL = 3;
const ASK_TIMEOUT_MS = 2_000;

export type LastPullsDeps = Pick<Ports, "clock" | "timers"> & {
  readonly pulls: Pick<PullRecorder, "lastPulls">;
  readonly directory: Pick<PeerDirectory, "peers" | "reachable">;
  readonly membership: Pick<Membership, "members">;
};

export type LastPulls = PullFacts & {
  /** Members whose pulls are missing: they did not answer, or are too old to record any. */
  readonly unanswered: readonly NodeId[];
  /**
   * Members whose clocks are far behind this node's, if they are at least half of all. This one may then be wrong, and all
   * that they stamp looks old here. Fewer of them stop writing by themselves.
   */
  readonly aheadOf: readonly NodeId[];
};

export async function askLastPulls(
  { pulls, directory, membership, clock, timers }: LastPullsDeps,
  repo: RepositoryName,
  wanted: Iterable<Tag | Digest>,
  signal: AbortSignal,
): Promise<LastPulls> {
  const names = [...new Set(wanted)];
  const pulledMs = new Map<Tag | Digest, number>();
  const pushedMs = new Map<Tag | Digest, number>();
  let completeSinceMs = 0;
  const ask = async (node: Pick<PeerCalls, "lastPulls">): Promise<{ readonly behindMs: number }> => {
    let behindMs = 0;
    for (let at = 0; at < names.length; at += DIGESTS_ASKED_MAX) {
      const page = names.slice(at, at + DIGESTS_ASKED_MAX);
      const askedMs = Math.floor(clock.wallMs());
      const answer = await within(
        timers,
        ASK_TIMEOUT_MS,
        async (limit) => await node.lastPulls(repo, page, limit),
        signal,
      );
      // A node whose clock is behind goes on serving pulls, which must not look older than they are.
      behindMs = Math.max(0, askedMs - answer.wallMs);
      if (answer.completeSinceMs > 0) completeSinceMs = Math.max(completeSinceMs, answer.completeSinceMs + behindMs);
      for (const [index, name] of page.entries()) {
        const atMs = answer.pulledMs[index] ?? 0;
        if (atMs > 0) pulledMs.set(name, Math.max(pulledMs.get(name) ?? 0, atMs + behindMs));
        const pushMs = answer.pushedMs[index] ?? 0;
        if (pushMs > 0) pushedMs.set(name, Math.max(pushedMs.get(name) ?? 0, pushMs + behindMs));
      }
    }
    return { behindMs };
  };

  const unanswered = new Set(otherMembers(directory, membership).map(({ node }) => node));
  const memberCount = unanswered.size + 1;
  const behind: NodeId[] = [];
  const askPeer = async ({ link, nodeInfo }: ReachablePeer): Promise<void> => {
    if (!unanswered.has(nodeInfo.node) || nodeInfo.protocol.max < PULLS_PROTOCOL) return;
    try {
      if ((await ask(link)).behindMs > CLOCK_PARKED_MS) behind.push(nodeInfo.node);
      unanswered.delete(nodeInfo.node);
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
    }
  };
  await Promise.all(directory.reachable().map(askPeer));
  await ask(pulls);
  const aheadOf = 2 * behind.length >= memberCount ? behind.toSorted() : [];
  return { pulledMs, pushedMs, completeSinceMs, unanswered: [...unanswered].toSorted(), aheadOf };
}

/** For a rule without `keepPulledFor`, which has no reason to wait for a member that is too old to record anything. */
export async function askNotedPushes(
  deps: LastPullsDeps,
  repo: RepositoryName,
  wanted: Iterable<Tag | Digest>,
  signal: AbortSignal,
): Promise<LastPulls> {
  const { pushedMs, unanswered, aheadOf } = await askLastPulls(deps, repo, wanted, signal);
  const old = deps.directory.reachable().filter(({ nodeInfo }) => nodeInfo.protocol.max < PULLS_PROTOCOL);
  const missing = unanswered.filter((node) => !old.some(({ nodeInfo }) => nodeInfo.node === node));
  return { ...NO_PULLS, pushedMs, unanswered: missing, aheadOf };
}
