import { METHODS } from "node:http";
import type { Socket } from "node:net";
import { DRAIN_MS_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Timers } from "../../ports/timers.ts";
import { errorDocument } from "../response/reply-error.ts";
import type { Pipelining } from "./pipelining.ts";

type ParseFailure = {
  readonly status: number;
  readonly phrase: string;
  readonly reason: string;
  readonly message: string;
};

const MALFORMED: ParseFailure = {
  status: 400,
  phrase: "Bad Request",
  reason: "malformed",
  message: "the request is not HTTP",
};

/** Keyed by Node's error codes. */
const FAILURES: ReadonlyMap<string, ParseFailure> = new Map([
  [
    "HPE_HEADER_OVERFLOW",
    {
      status: 431,
      phrase: "Request Header Fields Too Large",
      reason: "headers",
      message: "the request headers are too large",
    },
  ],
  [
    "HPE_CHUNK_EXTENSIONS_OVERFLOW",
    { status: 413, phrase: "Content Too Large", reason: "malformed", message: "a chunk's extensions are too large" },
  ],
  [
    "ERR_HTTP_REQUEST_TIMEOUT",
    { status: 408, phrase: "Request Timeout", reason: "timeout", message: "the request headers timed out" },
  ],
]);

/** The error of Node's `clientError` event. */
type ParseError = { readonly code?: string; readonly rawPacket?: unknown; readonly bytesParsed?: number };

export type MalformedDeps = Pick<Ports, "timers" | "telemetry"> & {
  readonly pipelining: Pick<Pipelining, "isResponding" | "deferUntilResponded" | "incompleteRequest">;
};

/**
 * Rejects a request that is not valid HTTP. If a response is already being sent, the connection is closed instead,
 * because the error would end up in the middle of that response.
 */
export function rejectMalformed(error: ParseError, socket: Socket, deps: MalformedDeps): void {
  const { pipelining, timers, telemetry } = deps;
  // Bytes that arrive after the error response cause further parse errors, which need no response.
  if (socket.writableEnded) return;
  const isClosed = error.code === "ECONNRESET" || !socket.writable;
  if (!isClosed && pipelining.deferUntilResponded(socket, () => rejectMalformed(error, socket, deps))) return;
  if (isClosed || pipelining.isResponding(socket)) {
    socket.destroy();
    return;
  }
  const failure = FAILURES.get(error.code ?? "") ?? MALFORMED;
  telemetry.count("meridian_http_rejected_total", { reason: failure.reason });
  const request = pipelining.incompleteRequest(socket);
  const omitsBody = request === undefined ? mayBeHead(error) : request.method === "HEAD";
  writeRawError(socket, failure, timers, omitsBody);
}

/**
 * Until a request's headers are complete, Node does not tell its method. It reports only the packet in which parsing
 * failed, and none after a timeout. So a request counts as a HEAD unless that packet shows another method.
 */
function mayBeHead({ code, rawPacket, bytesParsed }: ParseError): boolean {
  if (code === "HPE_INVALID_METHOD") return false;
  if (!Buffer.isBuffer(rawPacket)) return true;
  // The headers of earlier requests end with an empty line, but the last one's body may still precede this request.
  const text = rawPacket.toString("latin1", 0, bytesParsed).trim().split("\r\n\r\n").at(-1) ?? "";
  const [firstWord = ""] = text.split(" ", 1);
  return !METHODS.includes(firstWord) || text.includes("HEAD");
}

export function rejectConnectMethod(socket: Socket, deps: Omit<MalformedDeps, "telemetry">): void {
  const { pipelining, timers } = deps;
  // Node no longer listens to this socket, and an `error` event without a listener would end the process.
  if (socket.listenerCount("error") === 0) socket.on("error", () => socket.destroy());
  if (pipelining.deferUntilResponded(socket, () => rejectConnectMethod(socket, deps))) return;
  const message = "the operation is unsupported";
  writeRawError(socket, { status: 405, phrase: "Method Not Allowed", reason: "malformed", message }, timers);
}

/** Refuses a connection beyond the limit without reading from it. */
export function refuseConnection(socket: Socket, timers: Timers): void {
  socket.pause();
  const message = "too many connections";
  writeRawError(socket, { status: 429, phrase: "Too Many Requests", reason: "connections", message }, timers);
}

function writeRawError(
  socket: Socket,
  { status, phrase, message }: ParseFailure,
  timers: Timers,
  omitsBody = false,
): void {
  const code = status === 429 ? "TOOMANYREQUESTS" : "UNSUPPORTED";
  const body = JSON.stringify(errorDocument(new RegistryError(code, undefined, { message })));
  const head = [
    `HTTP/1.1 ${status} ${phrase}`,
    // Without a length the response ends with the connection, which is valid for every method.
    ...(omitsBody ? [] : ["Content-Type: application/json", `Content-Length: ${Buffer.byteLength(body)}`]),
    "Connection: close",
  ].join("\r\n");
  socket.end(`${head}\r\n\r\n${omitsBody ? "" : body}`);
  // Closing at once would reset the connection while the client still sends, and the response would be lost.
  const timer = timers.after(DRAIN_MS_MAX, () => socket.destroy());
  socket.once("close", () => timer.cancel());
}
