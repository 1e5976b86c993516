/** Waits until this node and every other member have exchanged the changes that they have now. */

import { backoffMs } from "../../../shared/backoff.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { PeerLink } from "../../ports/peers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { type AskMembersDeps, askMembers } from "../membership/ask-members.ts";
import type { Membership } from "../membership/membership.ts";

const POLL_MS = 100;
/** A member needs about this long to sync a change that has just been made. */
const FIRST_POLL_MS = 5;
const CATCH_UP_TIMEOUT_MS = 5_000;
const REPLICATION_TIMEOUT_MS = 3_000;

export type SyncBarrierDeps = AskMembersDeps & { readonly metadata: Pick<Metadata, "versionVector"> };

/** Fetches a member's version vector. */
export type FetchVector = (link: PeerLink, deadline: AbortSignal, node: NodeId) => Promise<VersionVector>;

type Exchange = { readonly timeoutMs: number; readonly vectorOf: FetchVector; readonly firstPollMs: number };

/**
 * A member passes once it has every op this node had at the call, and this node has every op the member had by then.
 * So every write that is concurrent with an earlier write of this node is known here afterwards.
 * @returns the members that have not passed within `timeoutMs`. Unreachable ones are not waited for.
 */
export async function syncBarrier(
  deps: SyncBarrierDeps,
  timeoutMs: number,
  signal: AbortSignal,
  vectorOf: FetchVector = reportedVector,
): Promise<readonly NodeId[]> {
  return await exchange(deps, { timeoutMs, vectorOf, firstPollMs: POLL_MS }, signal);
}

async function reportedVector(link: PeerLink, deadline: AbortSignal): Promise<VersionVector> {
  return (await link.report(deadline, "brief")).held;
}

async function exchange(
  deps: SyncBarrierDeps,
  { timeoutMs, vectorOf, firstPollMs }: Exchange,
  signal: AbortSignal,
): Promise<readonly NodeId[]> {
  const { metadata, timers } = deps;
  const own = metadata.versionVector();
  const { unanswered } = await askMembers(deps, { timeoutMs, signal }, async (link, deadline, node) => {
    let polls = 0;
    const pause = async (): Promise<void> => {
      polls += 1;
      await timers.sleep(backoffMs({ firstMs: firstPollMs, maxMs: POLL_MS }, polls), deadline);
    };
    let held = await vectorOf(link, deadline, node);
    while (!held.covers(own)) {
      await pause();
      held = await vectorOf(link, deadline, node);
    }
    while (!metadata.versionVector().covers(held)) await pause();
  });
  return [...unanswered.keys()].toSorted();
}

/** Waits briefly for the other members' recent writes to replicate here. Skips members that do not respond. */
export async function catchUpBriefly(deps: SyncBarrierDeps, signal: AbortSignal): Promise<void> {
  await syncBarrier(deps, CATCH_UP_TIMEOUT_MS, signal);
}

/**
 * Delays the response to an administrator's change until the other members have it, because a load balancer may send
 * the next command to any of them. Skips members that do not answer: the change is stored, and reaches them later.
 * @returns the members that were skipped.
 */
export async function awaitReplication(deps: SyncBarrierDeps, signal: AbortSignal): Promise<readonly NodeId[]> {
  const request = { timeoutMs: REPLICATION_TIMEOUT_MS, vectorOf: reportedVector, firstPollMs: FIRST_POLL_MS };
  return await exchange(deps, request, signal);
}

/** A one-way `syncBarrier`: a member that refuses writes, as with a full disk, need not have this node's changes. */
export async function readBarrier(
  deps: SyncBarrierDeps,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<readonly NodeId[]> {
  return await syncBarrier(deps, timeoutMs, signal, async (link, deadline) => {
    const held = (await link.report(deadline, "brief")).held.clone();
    held.merge(deps.metadata.versionVector());
    return held;
  });
}

/** Fetches a member's version vector. @throws {PeerError} `unreachable` while the member does not reach this node. */
export async function vectorOnceReached(
  { membership }: { readonly membership: Pick<Membership, "driver"> },
  link: PeerLink,
  deadline: AbortSignal,
  node: NodeId,
): Promise<VersionVector> {
  const { held, reachesCaller } = await link.report(deadline, "brief");
  if (reachesCaller === true) return held;
  membership.driver.introduceTo(node);
  throw new PeerError("unreachable", "the member does not reach this node yet");
}
