/** Reads private members of grpc-js's server calls. Its version is pinned, and tests fail if a member is missing. */
import type { ServerHttp2Stream } from "node:http2";
import { Duplex } from "node:stream";

export function http2StreamOf(call: object): ServerHttp2Stream | undefined {
  const base = baseOf(call);
  return "stream" in base && isStream(base.stream) ? base.stream : undefined;
}

/** Reports whether the caller has announced compressed messages. grpc-js takes that header out of the metadata. */
export function isCompressed(call: object): boolean {
  const base = baseOf(call);
  return "incomingEncoding" in base && base.incomingEncoding !== "identity";
}

export function hasKnownInternals(call: object): boolean {
  return http2StreamOf(call) !== undefined && "incomingEncoding" in baseOf(call);
}

/** A handler's call wraps that of the last interceptor, and each of those wraps the one before. */
function baseOf(call: object): object {
  if ("call" in call && call.call instanceof Object) return baseOf(call.call);
  return "nextCall" in call && call.nextCall instanceof Object ? baseOf(call.nextCall) : call;
}

function isStream(value: unknown): value is ServerHttp2Stream {
  return value instanceof Duplex;
}
