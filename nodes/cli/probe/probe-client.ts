/**
 * A registry client that hides no faults: it sends each request once, with a new DNS lookup and connection. It checks
 * every response for proxy errors, including those of authentication.
 */
import { Authenticator } from "../../platform/registry-client/auth/authenticator.ts";
import type { Credentials } from "../../platform/registry-client/auth/credentials.ts";
import type { HttpSender } from "../../platform/registry-client/client.ts";
import type { HttpRequest, HttpResponse } from "../../platform/registry-client/http/message.ts";
import { checkChallenge, expectFromNode } from "./diagnose.ts";

/** How long a write may continue after Ctrl-C. An aborted one could take effect after the clean-up. */
const WRITE_GRACE_MS = 2_000;

export type RespondingNode = { readonly node: string; readonly region: string };

export type Access = {
  /** Must not handle authentication challenges or reuse connections. */
  readonly http: HttpSender;
  readonly credentials: Credentials | undefined;
};

export class ProbeClient implements HttpSender {
  readonly mayResume = false;
  readonly #access: Access;
  readonly #onResponse: (responder: RespondingNode) => void;
  readonly #authenticator: Authenticator;

  constructor(access: Access, onResponse: (responder: RespondingNode) => void) {
    this.#access = access;
    this.#onResponse = onResponse;
    this.#authenticator = new Authenticator({
      send: async (request, signal) => {
        const response = await this.sendWithoutLogin(request, signal);
        checkChallenge(request, response, access.credentials !== undefined);
        return response;
      },
      credentials: async () => await Promise.resolve(access.credentials),
      onNotice: undefined,
      loginMsMax: undefined,
    });
  }

  /** Resolves with a node's response, whatever its status. @throws {RemoteError} with a diagnosis */
  async send(request: HttpRequest, signal: AbortSignal): Promise<HttpResponse> {
    return await this.#authenticator.send(request, signal);
  }

  async sendWithoutLogin(request: HttpRequest, signal: AbortSignal): Promise<HttpResponse> {
    signal.throwIfAborted();
    const delayedAbort = new AbortController();
    const abortLater = (): void => void setTimeout(() => delayedAbort.abort(signal.reason), WRITE_GRACE_MS).unref();
    signal.addEventListener("abort", abortLater);
    try {
      const once = { ...request, headers: { "meridian-purpose": "probe", ...request.headers }, attemptsMax: 1 };
      const response = await this.#access.http.send(once, request.method === "GET" ? signal : delayedAbort.signal);
      const responder = responderOf(response);
      if (responder !== undefined) this.#onResponse(responder);
      await expectFromNode(request, response);
      return response;
    } finally {
      signal.removeEventListener("abort", abortLater);
    }
  }
}

export function responderOf({ header }: HttpResponse): RespondingNode | undefined {
  const node = header("meridian-node");
  return node === undefined ? undefined : { node, region: header("meridian-region") ?? "" };
}
