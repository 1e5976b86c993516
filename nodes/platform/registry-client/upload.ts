/**
 * Uploads a blob monolithically, which every registry supports, and falls back to chunks if the body is too large.
 * Source: distribution-spec, "POST then PUT", "Pushing a blob in chunks" and "Mounting a blob from another repository".
 */
import { setTimeout as sleep } from "node:timers/promises";
import { backoffMs } from "../../../shared/backoff.ts";
import { commitMsFor } from "../../../shared/commit-time.ts";
import { OCTET_STREAM } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { BodyLimit, chunkBytesFor, inChunks } from "./chunks.ts";
import type { BlobArrival, BlobToUpload } from "./content.ts";
import {
  type CheckedSend,
  type HttpRequest,
  type HttpResponse,
  isFromMeridian,
  isRefusedByStorage,
  isWebPage,
  protocolFailure,
  resolveLink,
  SERVER_ERROR_STATUSES,
} from "./http/message.ts";
import { isConnectionReset, UnreachableError } from "./http/network-failure.ts";
import { failureOf } from "./http/response-failure.ts";
import { FAILURE_KINDS, type RemoteError, unlessRemoteFails } from "./remote-error.ts";

/** Attempts per blob, so that one failure does not restart the push of the entire image. */
const ATTEMPTS_MAX = 3;
const RETRY = { firstMs: 500 };
/** Statuses of a rejected mount. The spec says to start an upload instead, but Harbor, for example, fails. */
const NO_MOUNT_STATUSES = [400, 401, 403, 404, 405];
const TOO_LARGE = 413;
const GATEWAY_TIMEOUT = 504;
const COMMIT_POLL = { firstMs: 500, maxMs: 30_000 };
/** nginx's default `client_max_body_size`. */
const COMMON_LIMIT_BYTES = 2 ** 20;

/** Names a repository to mount from. It is called after the first response, which tells what registry this is. */
export type MountSource = () => RepositoryName | undefined;

type Upload = BlobToUpload & {
  /** The URL of the repository's `blobs/` path. */
  readonly blobs: URL;
  readonly from: MountSource | undefined;
  readonly expect: CheckedSend;
  readonly limit: BodyLimit;
};

/** `fault` is a retryable error status. `late` is a proxy's timeout while the registry may be storing the blob. */
type Outcome = "sent" | "fault" | "late" | TooLarge;
type TooLarge = { readonly refusedBytes: number; readonly failure: RemoteError };

export async function uploadBlob(upload: Upload, signal: AbortSignal): Promise<BlobArrival> {
  if (await blobExists(upload)) return "already there";
  try {
    return await sendWithRetries(upload, signal);
  } catch (cause) {
    // A proxy that refuses a body without reading it resets the connection, and its 413 is lost.
    const isReset = cause instanceof UnreachableError && isConnectionReset(cause.cause);
    if (!isReset || upload.descriptor.size <= COMMON_LIMIT_BYTES || signal.aborted) throw cause;
    // The network may be at fault instead, so other uploads do not learn this limit.
    const limit = new BodyLimit();
    limit.refusedBytes = Math.min(upload.limit.refusedBytes, COMMON_LIMIT_BYTES + 1);
    const arrival = await unlessRemoteFails(FAILURE_KINDS, sendWithRetries({ ...upload, limit }, signal));
    if (arrival === undefined) throw cause;
    return arrival;
  }
}

/** Each attempt opens a new upload session, because the previous one may hold partial data or be closed. */
async function sendWithRetries(upload: Upload, signal: AbortSignal): Promise<BlobArrival> {
  const { descriptor, limit } = upload;
  let tooLarge: TooLarge | undefined;
  for (let attempt = 1; ; attempt += 1) {
    const isLastAttempt = attempt === ATTEMPTS_MAX;
    try {
      const session = await startOrMount(upload);
      if (session.status === 201) return "mounted";
      const { refusedBytes } = tooLarge ?? limit;
      const chunkBytes = descriptor.size < refusedBytes ? undefined : chunkBytesFor(session, refusedBytes);
      if (chunkBytes === undefined && tooLarge !== undefined) {
        await cancelSession(upload, session);
        throw tooLarge.failure;
      }
      const outcome = await (chunkBytes === undefined
        ? sendMonolithic(upload, session, isLastAttempt)
        : sendChunks(upload, session, chunkBytes, isLastAttempt));
      if (outcome === "sent") {
        limit.refusedBytes = Math.min(limit.refusedBytes, refusedBytes);
        return "sent";
      }
      if (outcome !== "fault" && outcome !== "late") {
        await cancelSession(upload, session);
        // A 413 does not count as an attempt: the chunks shrink each time, down to the minimum size.
        [tooLarge, attempt] = [outcome, attempt - 1];
        continue;
      }
      await sleep(backoffMs(RETRY, attempt), undefined, { signal });
      if (await appearsWithin(outcome === "late" ? commitMsFor(descriptor.size) : 0, upload, signal)) return "sent";
    } catch (cause) {
      if (!(cause instanceof UnreachableError) || isLastAttempt || signal.aborted) throw cause;
    }
  }
}

/** Asks for the blob at least once. A registry may still store it after its client got an error. */
async function appearsWithin(waitMs: number, upload: Upload, signal: AbortSignal): Promise<boolean> {
  const untilMs = performance.now() + waitMs;
  for (let poll = 1; !(await blobExists(upload)); poll += 1) {
    if (performance.now() >= untilMs) return false;
    await sleep(backoffMs(COMMIT_POLL, poll), undefined, { signal });
  }
  return true;
}

/** Returns false when in doubt, because uploading a blob again is harmless. */
async function blobExists({ blobs, descriptor, expect }: Upload): Promise<boolean> {
  const request = { method: "HEAD", url: new URL(`./${descriptor.digest}`, blobs) } as const;
  const response = await expect(request, [200, 403, 404]);
  // Meridian refuses the upload too, and that response has a body with the reason and a hint.
  const isFinal = response.status === 403 && !isRefusedByStorage(request, response) && !isFromMeridian(response);
  if (isFinal) throw await failureOf(request, response);
  response.discard();
  return response.status === 200 && !isWebPage(response);
}

async function startOrMount({ blobs, descriptor, from: mountSource, expect }: Upload): Promise<HttpResponse> {
  const from = mountSource?.();
  const request = { method: "POST", url: new URL("uploads/", blobs), isRepeatable: true } as const;
  if (from !== undefined) {
    const url = new URL(`?${new URLSearchParams({ mount: descriptor.digest, from }).toString()}`, request.url);
    const mounted = await expect({ ...request, url, scopes: [`repository:${from}:pull`] }, [
      201,
      202,
      ...NO_MOUNT_STATUSES,
    ]);
    mounted.discard();
    if (mounted.status < 300) return mounted;
  }
  const session = await expect(request, [202]);
  session.discard();
  return session;
}

/** Best effort: some registries cannot cancel an upload, and let it expire. */
async function cancelSession({ expect }: Upload, session: HttpResponse): Promise<void> {
  const cancelling = expect({ method: "DELETE", url: sessionUrl(session) }, [200, 202, 204]);
  (await unlessRemoteFails(FAILURE_KINDS, cancelling))?.discard();
}

async function sendMonolithic(upload: Upload, session: HttpResponse, isLastAttempt: boolean): Promise<Outcome> {
  const { descriptor, open, expect } = upload;
  const body = { kind: "stream", length: descriptor.size, open } as const;
  const request = { ...finalRequest(upload, session), body };
  const response = await expect(request, [201, 204, TOO_LARGE, ...(isLastAttempt ? [] : SERVER_ERROR_STATUSES)]);
  return await outcomeOf(request, response, descriptor.size);
}

async function sendChunks(
  upload: Upload,
  session: HttpResponse,
  chunkBytes: number,
  isLastAttempt: boolean,
): Promise<Outcome> {
  const { open, expect } = upload;
  // A chunk gets 416 if it is sent again after its response was lost.
  const tolerated = isLastAttempt ? [] : [...SERVER_ERROR_STATUSES, 416];
  let [previous, offset] = [session, 0];
  for await (const bytes of inChunks(open(), chunkBytes)) {
    const headers = { "content-type": OCTET_STREAM, "content-range": `${offset}-${offset + bytes.length - 1}` };
    const request = { method: "PATCH", url: sessionUrl(previous), headers, body: { kind: "bytes", bytes } } as const;
    // A 413 after the first chunk is about the whole blob, so smaller chunks would not help.
    previous = await expect(request, [201, 202, 204, ...(offset === 0 ? [TOO_LARGE] : []), ...tolerated]);
    const outcome = await outcomeOf(request, previous, bytes.length);
    if (outcome !== "sent") return outcome;
    offset += bytes.length;
  }
  const request = finalRequest(upload, previous);
  return await outcomeOf(request, await expect(request, [201, 204, ...tolerated]), 0);
}

async function outcomeOf(request: HttpRequest, response: HttpResponse, bodyBytes: number): Promise<Outcome> {
  if (response.status !== TOO_LARGE) {
    response.discard();
    if (response.status === GATEWAY_TIMEOUT && request.method === "PUT") return "late";
    return response.status < 300 ? "sent" : "fault";
  }
  const failure = await failureOf(request, response);
  // Meridian's 413 refers to the blob size, not the request size, so chunking would not help.
  if (isFromMeridian(response)) throw failure;
  return { refusedBytes: bodyBytes, failure };
}

function finalRequest({ descriptor }: Upload, previous: HttpResponse): HttpRequest {
  const url = sessionUrl(previous);
  url.searchParams.append("digest", descriptor.digest);
  return { method: "PUT", url, headers: { "content-type": OCTET_STREAM }, commitMs: commitMsFor(descriptor.size) };
}

function sessionUrl(previous: HttpResponse): URL {
  const location = previous.header("location");
  if (location === undefined) throw protocolFailure(previous.url, "the response has no upload location");
  return resolveLink(previous, location);
}
