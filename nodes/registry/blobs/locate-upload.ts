import type { NodeId } from "../../../shared/cluster/identity.ts";
import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { otherMembers } from "../../cluster/membership/other-members.ts";
import { isReachable, type PeerDirectory } from "../../cluster/membership/peer-directory.ts";
import type { Timers } from "../../ports/timers.ts";
import { nodeOfUpload } from "../../storage/uploads/upload-ids.ts";

/** Consecutive failed polls before a node counts as down. One slow response must not abort a long upload. */
const FAILED_POLLS_MAX = 5;
const POLL_MS = 1_000;

/** The node that owns an upload session. All other nodes forward the session's requests to it. */
export type UploadLocation =
  | { readonly kind: "here" }
  | { readonly kind: "elsewhere"; readonly node: NodeId; readonly registry: string; readonly peer: string };

export type LocateUploadDeps = {
  readonly self: NodeId;
  readonly directory: Pick<PeerDirectory, "peer" | "peers">;
  readonly membership: Pick<Membership, "members">;
  readonly timers: Timers;
};

export class LocateUpload {
  readonly #deps: LocateUploadDeps;

  constructor(deps: LocateUploadDeps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} `BLOB_UPLOAD_UNKNOWN`, or `UNAVAILABLE` when the node that has the session is unreachable. */
  run(id: string): UploadLocation {
    const { self, directory, membership } = this.#deps;
    const node = nodeOfUpload(id);
    if (node === undefined) throw new RegistryError("BLOB_UPLOAD_UNKNOWN");
    if (node === self) return { kind: "here" };
    const peer = directory.peer(node);
    if (peer !== undefined && isReachable(peer)) {
      return { kind: "elsewhere", node, registry: peer.nodeInfo.advertise.registry, peer: peer.address };
    }
    // The peer directory omits members that have not responded since this node started.
    const member = otherMembers(directory, membership).find((other) => other.node === node);
    if (member === undefined) throw new RegistryError("BLOB_UPLOAD_UNKNOWN");
    throw new RegistryError(
      "UNAVAILABLE",
      { holders: [{ node, region: member.region, reachable: false }] },
      { retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS },
    );
  }

  /** Resolves once `node` has stayed unreachable for some seconds. Rejects when `signal` aborts. */
  async awaitUnreachable(node: NodeId, signal: AbortSignal): Promise<void> {
    const { directory, timers } = this.#deps;
    for (let misses = 0; misses < FAILED_POLLS_MAX; ) {
      await timers.sleep(POLL_MS, signal);
      const peer = directory.peer(node);
      misses = peer !== undefined && isReachable(peer) ? 0 : misses + 1;
    }
  }
}
