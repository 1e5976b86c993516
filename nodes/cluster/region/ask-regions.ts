/** Sends a reservation to every allowed region, and collects the nodes that agree. See `quorum-write.ts`. */
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Reservation, ReservationAnswer } from "../../ports/region.ts";
import { isReached, type Quorum } from "../../protocol/quorum.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { askPeer, type PeerCall } from "../membership/ask-members.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import type { Paths } from "../paths/paths.ts";
import { commitReceived } from "../replication/commit-received.ts";
import { unlessAborted, withTimeout } from "../runtime/deadline.ts";
import { NEIGHBOUR_WAIT_MS } from "./neighbour-acks.ts";
import type { ReservationTable } from "./reservation-table.ts";

/** Beyond the round trip. The node that is asked may wait for a silent neighbour. */
const ANSWER_MS_MAX = NEIGHBOUR_WAIT_MS + 1_000;

export type AskRegionsDeps = Pick<Ports, "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly paths: Pick<Paths, "reachable">;
  readonly reservationTable: Pick<ReservationTable, "reserve">;
};

export type Votes = {
  readonly agreed: ReadonlySet<NodeId>;
  /** Whether `agreed` reaches every quorum, or a node knows that a quorum has confirmed these digests before. */
  readonly isCarried: boolean;
  /** For each region that refused, when its rival's reservation ends; 0 if it sent the rival's tag, which is merged. */
  readonly refusals: readonly number[];
};

/** Returns as soon as the quorums are reached, or else when each region has answered or failed. */
export async function askRegions(
  deps: AskRegionsDeps,
  quorums: readonly Quorum[],
  reservation: Reservation,
  signal: AbortSignal,
): Promise<Votes> {
  const agreed = new Set<NodeId>();
  const refusals: number[] = [];
  const decided = new AbortController();
  const doneSignal = AbortSignal.any([signal, decided.signal]);
  const { self } = deps.metadata;
  // The node that is asked may not reach all of its neighbours, so the others are asked in turn.
  const askRegion = async (region: Region): Promise<void> => {
    const peers = deps.paths.reachable().filter(({ nodeInfo }) => nodeInfo.region === region);
    for (const peer of region === self.region ? [undefined, ...peers] : peers) {
      if (doneSignal.aborted || agreed.has(peer?.nodeInfo.node ?? self.node)) continue;
      const answer = await (peer
        ? askOther(deps, peer, reservation, doneSignal)
        : askSelf(deps, reservation, doneSignal));
      if (answer === undefined) continue;
      if (answer.isConfirmed) return decided.abort();
      if (answer.rivalUntilMs > 0 || answer.changes.length > 0) return void refusals.push(answer.rivalUntilMs);
      for (const node of answer.storedBy) agreed.add(node);
      if (quorums.every((quorum) => isReached(quorum, agreed))) decided.abort();
    }
  };
  await Promise.all(Array.from(new Set(quorums.flatMap(({ voters }) => [...voters.keys()])), askRegion));
  return { agreed, isCarried: quorums.length === 0 || decided.signal.aborted, refusals };
}

async function askOther(
  deps: AskRegionsDeps,
  peer: ReachablePeer,
  reservation: Reservation,
  signal: AbortSignal,
): Promise<ReservationAnswer | undefined> {
  const call: PeerCall<ReservationAnswer> = async (link, deadline) => await link.reserveTags(reservation, deadline);
  const options = { timeoutMs: Math.ceil(peer.roundTripMs) + ANSWER_MS_MAX, signal };
  const { answer } = await askPeer(deps, peer, options, call);
  if (answer !== undefined && answer.changes.length > 0) {
    await commitReceived(deps, peer, { kind: "live", changes: answer.changes });
  }
  return answer;
}

async function askSelf(
  deps: AskRegionsDeps,
  reservation: Reservation,
  signal: AbortSignal,
): Promise<ReservationAnswer | undefined> {
  const sender = { nodeInfo: deps.metadata.self };
  const ask = async (deadline: AbortSignal): Promise<ReservationAnswer> =>
    await unlessAborted(deps.reservationTable.reserve(sender, reservation, deadline), deadline);
  try {
    const answer = await withTimeout(deps.timers, ANSWER_MS_MAX, ask, signal);
    if (answer.changes.length > 0) await commitReceived(deps, sender, { kind: "live", changes: answer.changes });
    return answer;
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    return undefined;
  }
}
