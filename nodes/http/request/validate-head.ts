import type { IncomingMessage } from "node:http";

import { HEADERS_MAX } from "../../../shared/limits.ts";

/** Header size limit apart from `Range`, the only header that needs the parser's higher limit. */
const BYTES_WITHOUT_RANGE_MAX = 16 * 1024;
/** An IP literal or a name, which may be empty, and a port. Source: RFC 9110, section 7.2; RFC 3986, section 3.2.2. */
const HOST = /^(?:\[[\w.:%~-]+\]|[\w.~%!$&'()*+,;=-]*)(?::\d*)?$/;

export type HeadProblem = { readonly reason: string; readonly status: number; readonly message: string };

/** Rejects invalid headers that Node's parser accepts. Runs for every request, so it allocates nothing. */
export function validateHead(
  { rawHeaders, httpVersionMajor, httpVersionMinor, headers }: IncomingMessage,
  target: string,
): HeadProblem | undefined {
  // Node's parser also accepts versions 0.9 and 2.0, and reads both like 1.1.
  if (httpVersionMajor !== 1) return { reason: "malformed", status: 400, message: "only HTTP/1.1 is supported" };
  // Names and values alternate.
  if (rawHeaders.length > 2 * HEADERS_MAX) {
    return { reason: "headers", status: 431, message: `more than ${HEADERS_MAX} headers` };
  }
  let bytes = target.length - (headers.range?.length ?? 0);
  for (const text of rawHeaders) bytes += text.length;
  if (bytes > BYTES_WITHOUT_RANGE_MAX) {
    return { reason: "headers", status: 431, message: "the request headers are too large" };
  }

  const hosts = countHosts(rawHeaders);
  // By default HAProxy's health checks have no Host header, even with HTTP/1.1.
  const isHostNeeded = httpVersionMinor > 0 && target !== "/healthz/region";
  if (hosts > 1 || (hosts === 0 && isHostNeeded)) {
    return { reason: "host", status: 400, message: hosts > 1 ? "more than one Host header" : "no Host header" };
  }
  if (!HOST.test(headers.host ?? "")) return { reason: "host", status: 400, message: "invalid Host header" };

  const coding = headers["transfer-encoding"];
  if (coding !== undefined && coding.trim().toLowerCase() !== "chunked") {
    return { reason: "headers", status: 400, message: "Transfer-Encoding other than chunked is not supported" };
  }
  return undefined;
}

function countHosts(rawHeaders: readonly string[]): number {
  let hosts = 0;
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at];
    if (name?.length === 4 && name.toLowerCase() === "host") hosts += 1;
  }
  return hosts;
}
