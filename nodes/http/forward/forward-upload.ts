import { Readable } from "node:stream";
import { InvariantError } from "../../../shared/invariant.ts";
import { BODY_IDLE_MS_MAX, UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { MEMBER_WAIT_MS, retryUnanswered, UnansweredError } from "../../cluster/membership/unanswered.ts";
import { detach } from "../../cluster/runtime/deadline.ts";
import { withSendTimeout } from "../../cluster/runtime/send-timeout.ts";
import type { UploadOwner } from "../../registry/blobs/locate-upload.ts";
import type { Call, HandlerDeps } from "../request/call.ts";
import { withOwnRealm } from "../request/challenge.ts";
import { ConnectError, type Destination } from "../request/forwarder.ts";
import { bytesReply, type Reply } from "../response/reply.ts";
import { abortOnNodeLoss } from "./abort-on-node-loss.ts";
import { pickHeaders, readBody } from "./read-response.ts";

const REQUEST_HEADERS = ["content-type", "content-length", "content-range", "content-encoding"] as const;
const REPLY_HEADERS: readonly string[] = [
  "Content-Type",
  "Location",
  "Range",
  "Docker-Upload-UUID",
  "Docker-Content-Digest",
  "Retry-After",
  "WWW-Authenticate",
  "Meridian-Version",
];
/** The limit is small, because the response to an upload request is empty or an error document. */
const REPLY_BYTES_MAX = 64 * 1024;
/** Exceeds the client's idle timeout. */
const IDLE_TIMEOUT_MS = 2 * BODY_IDLE_MS_MAX;
const PROBE_PERIOD_MS = 3_000;
/** How much longer the request may wait after each answered probe. */
const EXTENSION_MS = 3 * PROBE_PERIOD_MS;

/**
 * Forwards a request to the node with the upload session, and waits for that node if it is restarting. Only a request
 * that was never sent is repeated: its body is still unread, and it cannot have ended the session.
 * @throws {RegistryError} `BLOB_UPLOAD_UNKNOWN`; `UNAVAILABLE` if the node stays unreachable, or breaks off.
 */
export async function forwardUpload(
  call: Call,
  { repo, id }: { readonly repo: RepositoryName; readonly id: string },
  deps: HandlerDeps,
): Promise<Reply> {
  const attempt = async (): Promise<Reply> => {
    const owner = deps.operations.locateUpload.ownerOf(id, { mayRelay: call.source.forwardedBy === undefined });
    deps.operations.residency.expectAllowed(repo);
    return await forwardOnce(call, owner, deps);
  };
  return await retryUnanswered(deps.timers, attempt, call.signal);
}

async function forwardOnce(call: Call, owner: UploadOwner, deps: HandlerDeps): Promise<Reply> {
  const stalled = new AbortController();
  const chunks = (): AsyncIterable<Uint8Array> =>
    withSendTimeout(deps.timers, call.body.paced(call.body.chunks()), IDLE_TIMEOUT_MS, () => stalled.abort());
  const body = call.body.isUnread ? Readable.from(chunks(), { objectMode: false }) : null;
  const headerNames = REQUEST_HEADERS.filter((name) => body !== null || name !== "content-length");
  // The commit of a large layer may take any time, so only the deadline ends it.
  const idleMs = call.method === "PUT" ? 0 : IDLE_TIMEOUT_MS;
  const answered = new AbortController();
  if (call.method === "PUT" || call.method === "PATCH") detach(deferToOwner(call, owner, deps, answered.signal));
  try {
    return await abortOnNodeLoss(call, { node: owner.node, forMs: MEMBER_WAIT_MS }, deps, async (request) => {
      const signal = AbortSignal.any([request.signal, stalled.signal]);
      // The owner may respond before it has read the full body. That response is used, and the rest is not sent.
      const response = await deps.forwarder.send({ ...request, signal }, owner, { headerNames, idleMs, body });
      const bytes = await readBody(response, REPLY_BYTES_MAX);
      const reply = bytesReply(response.statusCode, pickHeaders(response, REPLY_HEADERS), bytes);
      return withOwnRealm({ ...reply, reasonPhrase: response.statusText }, call, deps);
    });
  } catch (cause) {
    call.signal.throwIfAborted();
    if (cause instanceof RegistryError || cause instanceof InvariantError) throw cause;
    if (cause instanceof ConnectError) throw new UnansweredError("this upload", [owner], cause);
    throw new RegistryError(
      "UNAVAILABLE",
      { holders: [{ node: owner.node }] },
      { retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS, cause },
    );
  } finally {
    answered.abort();
  }
}

/**
 * Only the owner knows whether its commit is making progress, and it applies the deadline itself. So this node keeps
 * waiting as long as the owner answers requests for the session's status. Rejects when `signal` aborts.
 */
async function deferToOwner(
  call: Call,
  owner: Destination,
  { timers, forwarder }: HandlerDeps,
  signal: AbortSignal,
): Promise<void> {
  const probe = async (): Promise<void> => {
    const request = { ...call, method: "GET", signal };
    const response = await forwarder.send(request, owner, { headerNames: [], idleMs: EXTENSION_MS });
    await response.body.dump();
    call.deadline?.allow(EXTENSION_MS);
  };
  while (true) {
    await timers.sleep(PROBE_PERIOD_MS, signal);
    if (call.deadline !== undefined && call.deadline.leftMs < EXTENSION_MS) detach(probe());
  }
}
