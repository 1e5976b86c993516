/**
 * The order in which a node stops answering, within one grace. Both listeners stay open until balancers have seen the
 * red check, and while pushes or downloads in ranges go on, because their next requests come on new connections, or
 * through other nodes. The peer listener closes last: it carries forwarded requests, and layers that other nodes pass on
 * to their clients.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Http } from "../http/server/server.ts";
import type { Node } from "../node.ts";
import type { OpenedBlobStore } from "../platform/data-directory/open-blob-store.ts";
import type { PeerServer } from "../rpc/server/server.ts";

/** The part of the grace in which balancers may notice the stop. */
const NOTICE_SHARE = 1 / 4;
const NOTICE_MS_MAX = 30_000;
/** For the short requests that are running when a push has used up the grace. */
const REQUESTS_MS_MIN = 1_000;
/** Peers turn to another node at once; the time is for calls that they have just begun. */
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
  if (hasPeers) await sleep(http.noticeLeftMs(Math.min(NOTICE_MS_MAX, graceMs * NOTICE_SHARE)));
  await node.finishPushes(leftMs());
  await withinGrace(http.rangesSent());
  const requestsMs = Math.max(REQUESTS_MS_MIN, leftMs());
  // A write outlives its client, and would wait beyond the grace for a bucket that is down.
  using _ = setTimeout(() => store.disconnect?.(), requestsMs);
  await http.stop(requestsMs);
  await withinGrace(peers?.blobsSent());
  await peers?.stop(PEER_GRACE_MS);
  store.disconnect?.();
}
