import { encodeCausalToken, isCausalToken, parseCausalToken } from "../../../shared/crdt/causal-token.ts";
import type { Dot } from "../../../shared/crdt/version-vector.ts";
import { CAUSAL_TOKEN_DOTS_MAX } from "../../../shared/limits.ts";
import type { HttpSender } from "../../platform/registry-client/client.ts";
import type { HttpRequest, HttpResponse } from "../../platform/registry-client/http/message.ts";

/** Records the versions of a command's writes, because a load balancer may send its next read to another node. */
export class WrittenVersions implements HttpSender {
  readonly mayResume: boolean;
  readonly #http: HttpSender;
  readonly #dots: Dot[] = [];

  constructor(http: HttpSender) {
    this.#http = http;
    this.mayResume = http.mayResume;
  }

  async send(request: HttpRequest, signal: AbortSignal): Promise<HttpResponse> {
    const response = await this.#http.send(request, signal);
    const version = response.header("meridian-version") ?? "";
    if (request.method === "PUT" && isCausalToken(version)) this.#dots.push(...parseCausalToken(version));
    return response;
  }

  /** Returns the `minVersion` of a read that must see the latest writes. */
  token(): string | undefined {
    return this.#dots.length === 0 ? undefined : encodeCausalToken(this.#dots.slice(-CAUSAL_TOKEN_DOTS_MAX));
  }
}
