/** Reads a byte range from an upstream Meridian node that stores the blob locally. Source: RFC 9110, section 14. */
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { formatContentRange } from "../../../shared/oci/byte-range.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { unlessAborted } from "../../cluster/runtime/deadline.ts";
import type { UpstreamRangeRead } from "../../ports/upstreams.ts";
import type { HttpResponse } from "../registry-client/http/message.ts";
import type { RegistryClient } from "../registry-client/registry-client.ts";

export async function* readStoredRange(
  client: RegistryClient,
  repo: RepositoryName,
  read: UpstreamRangeRead,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const { digest, size, span } = read;
  // undici notices the abort of a queued request only when it is dequeued.
  const response = await unlessAborted(client.blobRange(repo, read, signal), signal);
  if (response.status !== 206 || response.header("content-range") !== formatContentRange(span, size)) {
    response.discard();
    throw new UpstreamError("invalid", `${client.host} does not answer with the range that was asked for`);
  }
  if (!isStored(response)) {
    response.discard();
    throw new UpstreamError("missing", `the node at ${client.host} does not store ${digest}`);
  }
  // A node that is shutting down disables keep-alive. Fail, so that the caller reads the rest in one request.
  if (response.header("connection") === "close") {
    response.discard();
    throw new UpstreamError("missing", `the node at ${client.host} takes no further ranges`);
  }

  let bytesLeft = span.end - span.start;
  for await (const chunk of response.body) {
    bytesLeft -= chunk.length;
    if (bytesLeft < 0) break;
    yield chunk;
  }
  if (bytesLeft !== 0) throw new UpstreamError("invalid", `a range of ${digest} has the wrong length`);
}

/** A response without the header comes from the node's bucket, to which it redirects only for blobs that it stores. */
function isStored({ header }: HttpResponse): boolean {
  return (header("meridian-source") ?? "local") === "local";
}
