/**
 * The order of a graceful shutdown, within one grace period. Both listeners stay open until load balancers have seen
 * the failing health check, and while pushes or ranged downloads continue, because their next requests come on new
 * connections or through other nodes. The peer listener closes last: it carries forwarded requests, and layers that
 * other nodes relay to their clients.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Http } from "../http/server/server.ts";
import type { Node } from "../node.ts";
import type { OpenedBlobStore } from "../platform/data-directory/open-blob-store.ts";
import type { PeerServer } from "../rpc/server/server.ts";

/** The share of the grace period that load balancers get to detect the shutdown. */
const DEREGISTRATION_SHARE = 1 / 4;
const DEREGISTRATION_MS_MAX = 30_000;
/** Time left to short in-flight requests even if a push has used up the grace period. */
const REQUESTS_MS_MIN = 1_000;
/** Peers fail over at once; this is for the calls that they have just started. */
const PEER_GRACE_MS = 5_000;

type Serving = {
  readonly node: Node;
  readonly http: Http;
  readonly peers: PeerServer | undefined;
  readonly store: OpenedBlobStore;
};

export async function stopServing({ node, http, peers, store }: Serving, graceMs: number): Promise<void> {
  const endMs = performance.now() + graceMs;
  const leftMs = (): number => Math.max(0, Math.ceil(endMs - performance.now()));
  const withinGrace = async (sent: Promise<void> | undefined): Promise<void> =>
    await Promise.race([sent, sleep(leftMs(), undefined, { ref: false })]);
  http.announceStop();
  node.announceStop();
  const hasPeers = node.operations.clusterView
    .members()
    .some(({ isSelf, reachability }) => !isSelf && reachability === "reachable");
  if (hasPeers) await sleep(http.noticeLeftMs(Math.min(DEREGISTRATION_MS_MAX, graceMs * DEREGISTRATION_SHARE)));
  await node.finishPushes(leftMs());
  await withinGrace(http.waitForRangedDownloads());
  const requestsMs = Math.max(REQUESTS_MS_MIN, leftMs());
  // A write outlives its client, and would wait beyond the grace period for an S3 bucket that is down.
  using _ = setTimeout(() => store.disconnect?.(), requestsMs);
  await http.stop(requestsMs);
  await withinGrace(peers?.blobsSent());
  await peers?.stop(PEER_GRACE_MS);
  store.disconnect?.();
}
