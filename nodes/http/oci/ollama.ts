/**
 * ollama needs two things beyond the specification: it does not resolve a relative upload location, and it downloads a
 * blob from the `Location` of a first GET, even if that was no redirect. Other clients keep relative locations, which
 * stay correct behind any proxy.
 */
import type { Call, HandlerDeps } from "../request/call.ts";
import { publicOriginOf } from "../request/public-origin.ts";
import { type Reply, withHeaders } from "../response/reply.ts";

/** For an ollama client, sets `Location` to the absolute URL of `path`, by default the reply's own location. */
export function withOllamaLocation(
  reply: Reply,
  call: Call,
  deps: HandlerDeps,
  path = reply.headers["Location"],
): Reply {
  if (path === undefined || !isOllama(call)) return reply;
  return withHeaders(reply, { Location: `${publicOriginOf(call, deps).origin}${path}` });
}

export function isOllama({ headers }: Pick<Call, "headers">): boolean {
  return headers["user-agent"]?.startsWith("ollama/") === true;
}
