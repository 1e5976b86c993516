/**
 * Downloads a blob, and resumes after broken connections. The reader sees one uninterrupted stream. Each attempt starts
 * at the registry, because a presigned URL may have expired. Source: RFC 9110, section 14.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { backoffMs } from "../../../shared/backoff.ts";
import { type HttpResponse, protocolFailure } from "./http/message.ts";
import { UnreachableError } from "./http/network-failure.ts";
import { RemoteError } from "./remote-error.ts";

/** Maximum number of consecutive attempts without progress. */
const FAILURES_MAX = 5;
const RETRY = { firstMs: 250 };

export type DownloadOptions = {
  /** The first byte to yield. */
  readonly from?: number;
  readonly failuresMax?: number;
  readonly onResume?: (() => void) | undefined;
};

type OpenResponse = { readonly response: HttpResponse; readonly start: number };

type Download = DownloadOptions & {
  readonly size: number;
  /** A response with the whole blob, if the caller has one already. */
  readonly opened?: HttpResponse;
  /** @throws {RemoteError} unless the response has one of `statuses`. */
  readonly get: (headers: Readonly<Record<string, string>>, statuses: readonly number[]) => Promise<HttpResponse>;
};

/**
 * Streams the blob without verifying its digest. An empty chunk means that a Meridian node has queued the
 * download, or that a server without ranges is sending the bytes before `from`.
 */
export async function* download(
  { size, opened, get, onResume, from = 0, failuresMax = FAILURES_MAX }: Download,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  let first: OpenResponse | undefined = opened === undefined ? await openAt(get, from) : { response: opened, start: 0 };
  const { url } = first.response;
  let [offset, failures] = [from, 0];
  while (true) {
    let connectionError: RemoteError | undefined;
    let isQueued = false;
    failures += 1;
    try {
      const { response, start } = first ?? (await openAt(get, offset));
      first = undefined;
      isQueued = response.header("meridian-queued") !== undefined;
      if (isQueued) yield new Uint8Array();
      for await (const chunk of skipBytes(offset - start, response.body)) {
        offset += chunk.length;
        if (chunk.length > 0) failures = 0;
        isQueued = false;
        yield chunk;
      }
      // A range may be shorter than asked, and a body of unknown length may end because its connection does.
      if (response.status === 200 && response.header("content-length") !== undefined) return;
    } catch (cause) {
      if (!isResumable(cause, isQueued) || signal.aborted) throw cause;
      connectionError = cause;
    }
    if (offset >= size) return;
    if (isQueued) {
      failures = 0;
      yield new Uint8Array();
      await sleep(RETRY.firstMs, undefined, { signal });
    }
    if (failures === failuresMax) {
      throw connectionError ?? protocolFailure(url, `the blob ends after ${offset} of ${size} bytes`);
    }
    if (failures > 0) await sleep(backoffMs(RETRY, failures), undefined, { signal });
    onResume?.();
  }
}

/** A queued download is silent, so its idle timeout is no failure. The next request shows whether the node is alive. */
function isResumable(cause: unknown, isQueued: boolean): cause is RemoteError {
  if (isQueued && cause instanceof RemoteError && cause.kind === "timedOut") return true;
  return cause instanceof UnreachableError;
}

/** Returns a response that starts at `offset` or before it. */
async function openAt(get: Download["get"], offset: number): Promise<OpenResponse> {
  if (offset > 0) {
    const response = await get({ range: `bytes=${offset}-` }, [200, 206, 400, 416, 501]);
    const [, first, last] = /^bytes (\d+)-(\d+)\//i.exec(response.header("content-range") ?? "") ?? [];
    if (response.status === 200 && first === undefined) return { response, start: 0 };
    if (response.status < 300 && Number(first) <= offset && offset <= Number(last)) {
      return { response, start: Number(first) };
    }
    response.discard();
  }
  return { response: await get({}, [200]), start: 0 };
}

async function* skipBytes(count: number, chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let left = count;
  for await (const chunk of chunks) {
    yield chunk.subarray(left);
    left = Math.max(0, left - chunk.length);
  }
}
