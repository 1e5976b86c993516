import type { IncomingMessage, ServerResponse } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import type { Caller } from "../../../shared/auth/caller.ts";
import type { Call, Route } from "../request/call.ts";
import type { RequestSource } from "../request/request-source.ts";
import type { Renaming } from "./canonical-request.ts";
import type { ResponseContext } from "./send-reply.ts";

/** One request and its response. The pipeline fills in what it learns. */
export class Exchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** The request target as it was sent, neither rewritten nor decoded. */
  readonly rawTarget: string;
  startedMs = 0;
  route: Route | undefined;
  params: ReadonlyMap<string, string> | undefined;
  renaming: Renaming | undefined;
  caller: Caller | undefined;
  /** These two are set only if the fast path does not handle the request. */
  responseContext: ResponseContext | undefined;
  call: Call | undefined;
  readonly source: RequestSource;

  constructor(request: FastifyRequest, reply: FastifyReply, source: RequestSource) {
    this.source = source;
    this.request = request.raw;
    this.response = reply.raw;
    this.rawTarget = request.originalUrl;
  }
}
