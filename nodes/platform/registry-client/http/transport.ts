/**
 * Sends one request through undici. There is an idle timeout but no total one, because a large layer may take an hour.
 */
import { unescape } from "node:querystring";
import { Readable } from "node:stream";
import { LRUCache } from "lru-cache";
import { type Dispatcher, errors } from "undici";
import { USER_AGENT } from "../../../../shared/version.ts";
import { withSendTimeout } from "../../../cluster/runtime/send-timeout.ts";
import { type AgentOptions, Agents } from "../../outbound/agents.ts";
import { chooseProxy, type Environment } from "../../outbound/choose-proxy.ts";
import { defaultCas } from "../../outbound/default-cas.ts";
import { SystemTimers } from "../../system/system-timers.ts";
import { RemoteError } from "../remote-error.ts";
import { type Body, basicAuthorization, type HttpRequest, type HttpResponse, protocolFailure } from "./message.ts";
import { isConnectionReset, networkFailure } from "./network-failure.ts";

export type TransportOptions = Pick<AgentOptions, "onCertificate" | "localOrigin" | "caFor"> & {
  /** Connect and idle timeout. */
  readonly idleMs: number;
  /** PEM certificates to trust in addition to the default CAs. */
  readonly ca?: string | undefined;
  /** Where the proxy variables are read. */
  readonly environment?: Environment;
  /** Disables keep-alive: each request does its own DNS lookup and connection, and is never resent. */
  readonly closesConnections?: boolean;
  /** By default the transport creates its own agents, which trust Node's CAs, the system's and `ca`. */
  readonly agents?: Agents;
};

type WatchBody = (chunks: AsyncIterable<Uint8Array>) => AsyncIterable<Uint8Array>;

const ORIGINS_MAX = 256;

export class Transport {
  readonly #options: TransportOptions;
  readonly #agents: Agents;
  readonly #timers = new SystemTimers();
  /** Origins that have responded, and to which a connection may have been kept alive. */
  readonly #connected = new LRUCache<string, true>({ max: ORIGINS_MAX });

  constructor(options: TransportOptions) {
    const { agents, idleMs, onCertificate, localOrigin, caFor, ca = [] } = options;
    const trustedCas = (): string[] => defaultCas().concat(ca);
    this.#options = options;
    this.#agents = agents ?? new Agents({ idleMs, trustedCas, caFor, onCertificate, localOrigin });
  }

  /** @throws {RemoteError} when the server cannot be reached or stops responding. */
  async send(request: HttpRequest, signal: AbortSignal): Promise<HttpResponse> {
    signal.throwIfAborted();
    const { url, method, commitMs = 0 } = request;
    const { idleMs, environment = {}, closesConnections = false } = this.#options;
    const proxy = proxyFor(url, environment);
    const mapError = (cause: unknown): unknown =>
      signal.aborted ? signal.reason : networkFailure(cause, request, { idleMs, proxy });
    const dispatcher = this.#agents.dispatcherFor(url, proxy, request.connection);
    const target = { origin: url.origin, path: `${url.pathname}${url.search}`, method, headers: headersOf(request) };
    const pipelined = request.connection === undefined ? {} : { blocking: false };
    // A server may close an idle connection just as a request is written to it. That is worth one more attempt.
    const mayResend = !closesConnections && request.isAtMostOnce !== true && this.#connected.has(url.origin);
    for (let isResent = false; ; isResent = true) {
      // undici's timeout for the headers also covers sending. If it is longer, a stalled body needs its own.
      const stalled = new AbortController();
      const watch: WatchBody = (chunks) =>
        withSendTimeout(this.#timers, chunks, idleMs, () => stalled.abort(new errors.HeadersTimeoutError()));
      const body = await openBody(request.body, commitMs > 0 ? watch : undefined);
      const timeouts =
        commitMs > 0
          ? { headersTimeout: idleMs + commitMs, signal: AbortSignal.any([signal, stalled.signal]) }
          : { signal };
      try {
        // Without `reset: false`, undici closes the connection after every HEAD.
        const data = await dispatcher.request({ ...target, ...pipelined, ...timeouts, body, reset: closesConnections });
        this.#connected.set(url.origin, true);
        return { ...responseOf(url, data, mapError), isResent };
      } catch (cause) {
        const wasCommitting = cause instanceof errors.HeadersTimeoutError && !stalled.signal.aborted;
        if (wasCommitting) throw networkFailure(cause, request, { idleMs: idleMs + commitMs, proxy });
        if (isResent || !mayResend || !isConnectionReset(cause)) throw mapError(cause);
      }
    }
  }
}

function headersOf({ url: { username, password }, headers, body }: HttpRequest): Record<string, string> {
  return {
    "user-agent": USER_AGENT,
    ...(username === "" ? {} : { authorization: basicAuthorization(unescape(username), unescape(password)) }),
    ...(body?.kind === "stream" ? { "content-length": String(body.length) } : {}),
    ...headers,
  };
}

/**
 * Waits for the first chunk of a stream before connecting. The headers are sent only with that chunk, so the server
 * could otherwise time out while a slow source is starting.
 */
async function openBody(
  body: Body | undefined,
  watch: WatchBody = (chunks) => chunks,
): Promise<Readable | Uint8Array | null> {
  if (body?.kind !== "stream") return body?.bytes ?? null;
  const chunks = watch(body.open())[Symbol.asyncIterator]();
  const first = await chunks.next();
  if (first.done === true) return null;
  const stream = Readable.from({ [Symbol.asyncIterator]: () => chunks }, { objectMode: false });
  stream.unshift(first.value);
  return stream;
}

function responseOf(url: URL, data: Dispatcher.ResponseData, mapError: (cause: unknown) => unknown): HttpResponse {
  const body = chunksOf(data.body, mapError);
  return {
    url,
    status: data.statusCode,
    header: (name) => {
      const value = data.headers[name.toLowerCase()];
      return typeof value === "string" ? value : value?.join(", ");
    },
    body,
    bytes: async (bytesMax) => await readAll(body, bytesMax, url),
    discard: () => void data.body.dump().catch(() => undefined),
  };
}

async function* chunksOf(
  body: AsyncIterable<Uint8Array>,
  mapError: (cause: unknown) => unknown,
): AsyncGenerator<Uint8Array> {
  try {
    for await (const chunk of body) yield chunk;
  } catch (cause) {
    throw mapError(cause);
  }
}

async function readAll(body: AsyncIterable<Uint8Array>, bytesMax: number, url: URL): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of body) {
    length += chunk.length;
    if (length > bytesMax) throw protocolFailure(url, `the response is larger than ${bytesMax} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Returns the proxy for `url`, or `undefined` to connect directly. @throws {RemoteError} */
export function proxyFor(url: URL, environment: Environment): URL | undefined {
  const proxy = chooseProxy(url, environment);
  if (proxy === undefined || proxy instanceof URL) return proxy;
  throw new RemoteError({
    kind: "usage",
    what: "not the address of a proxy",
    where: proxy.invalid,
    hint: "write http://HOST:PORT, and a % in a password as %25",
  });
}
