/** The link from one edge to its hub, with the load balancer at its far end. `ports/hub-port.ts` makes the requests. */

import type { Node } from "../../nodes/node.ts";
import type { MeridianApi } from "../../nodes/ports/meridian-api.ts";
import type { Upstreams } from "../../nodes/ports/upstreams.ts";
import { blockedError, scanPendingError, UpstreamError } from "../../shared/cluster/upstream-error.ts";
import { isJsonObject } from "../../shared/encoding/json.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { sleepWithTimer } from "../../shared/sleep.ts";
import type { World } from "../world.ts";

/** How long it may take until a connection to a dead node breaks. */
const DETECT_MS = 500;

/** A machine of the hub. `listening` is `undefined` while it is down. */
export type HubServer = { readonly listening: Node | undefined };

export type HubRequest = {
  readonly call: keyof Upstreams | keyof MeridianApi;
  readonly remote?: string;
  /** The tag or digest. */
  readonly name?: string;
};

export type Handler<Item> = (node: Node, signal: AbortSignal) => AsyncGenerator<Item>;

export type DeltaServer = Pick<Node["operations"]["serveDeltas"], "status" | "open">;

export class HubLink {
  /** Those that have reached a node. */
  readonly requests: (HubRequest & { readonly node: string })[] = [];
  /** Of all bodies that have reached the edge. */
  carriedBytes = 0;
  roundTripMs = 40;
  /** Of each body. */
  bytesPerMs = 50_000;
  /** For some layers, the time before which their plain downloads bring no byte. */
  readonly stalledUntilMs = new Map<string, number>();
  /** Called when a request reaches a node, and may throw an `UpstreamError`. It may return a listener for the answer. */
  onRequest: (request: HubRequest, node: Node) => (() => void) | undefined = () => undefined;
  /** Replaced to tamper with deltas. */
  deltasAt: (node: Node) => DeltaServer = (node) => node.operations.serveDeltas;
  readonly #world: World;
  readonly #connections = new Set<AbortController>();
  #choose: (request: HubRequest) => HubServer | undefined = () => undefined;

  constructor(world: World) {
    this.#world = world;
  }

  /** Breaks the open connections, and sends all requests to `server`. Without one, the hub is unreachable. */
  routeTo(server: HubServer | undefined): void {
    this.balance(() => server);
    for (const connection of this.#connections) reset(connection);
  }

  /** Chooses a server for each request. Open connections stay. */
  balance(choose: (request: HubRequest) => HubServer | undefined): void {
    this.#choose = choose;
  }

  /** Yields the parts of the answer. @throws {UpstreamError} for a refusal too, as the HTTP client does. */
  async *send<Item>(request: HubRequest, handler: Handler<Item>, signal: AbortSignal): AsyncGenerator<Item> {
    const { after } = this.#world;
    await sleepWithTimer(after, this.roundTripMs / 2, signal);
    const server = this.#choose(request);
    const node = server?.listening;
    if (node === undefined) throw new UpstreamError("unreachable", "connection refused");
    this.requests.push({ ...request, node: node.self.node });
    const onAnswer = this.onRequest(request, node);

    using connection = this.#connect(() => server?.listening === node, signal);
    const items = handler(node, connection.signal);
    try {
      const first = connection.receive(items.next());
      await Promise.allSettled([first]);
      await sleepWithTimer(after, this.roundTripMs / 2, connection.signal);
      let next = await first;
      onAnswer?.();
      const stalledUntilMs = request.call === "readBlob" ? this.stalledUntilMs.get(request.name ?? "") : undefined;
      const stalledMs = (stalledUntilMs ?? 0) - this.#world.nowMs;
      if (stalledMs > 0) await sleepWithTimer(after, stalledMs, connection.signal);
      for (; next.done !== true; next = await connection.receive(items.next())) {
        const { value } = next;
        if (value instanceof Uint8Array) {
          await sleepWithTimer(after, value.length / this.bytesPerMs, connection.signal);
          this.carriedBytes += value.length;
        }
        yield value;
      }
    } finally {
      // Not awaited, because a dead node never ends its answer.
      items.return(undefined).catch(() => undefined);
    }
  }

  #connect(isAlive: () => boolean, caller: AbortSignal) {
    caller.throwIfAborted();
    const connection = new AbortController();
    const { signal } = connection;
    const broken = Promise.withResolvers<undefined>();
    const watch = (): void => {
      if (isAlive()) timer = this.#world.after(DETECT_MS, watch);
      else reset(connection);
    };
    let timer = this.#world.after(DETECT_MS, watch);
    const cancel = (): void => connection.abort(caller.reason);
    caller.addEventListener("abort", cancel);
    signal.addEventListener("abort", () => {
      timer.cancel();
      caller.removeEventListener("abort", cancel);
      this.#connections.delete(connection);
      broken.resolve(undefined);
    });
    this.#connections.add(connection);

    const receive = async <Part>(part: Promise<Part>): Promise<Part> => {
      await Promise.race([Promise.allSettled([part]), broken.promise]);
      if (!isAlive()) reset(connection);
      signal.throwIfAborted();
      return await part.catch((cause: unknown) => {
        throw cause instanceof RegistryError ? failureOf(cause) : cause;
      });
    };
    return { signal, receive, [Symbol.dispose]: () => reset(connection) };
  }
}

function reset(connection: AbortController): void {
  connection.abort(new UpstreamError("unreachable", "connection reset"));
}

function failureOf({ status, detail, retryAfterSeconds = 1 }: RegistryError): UpstreamError {
  const message = `the hub answered ${status}`;
  if (status === 429) return new UpstreamError("limited", message, retryAfterSeconds * 1_000);
  if (status === 403 && isJsonObject(detail) && typeof detail["reason"] === "string") {
    if (detail["isPending"] === true) return scanPendingError("the hub");
    return blockedError("the hub", detail["isBanned"] === true ? "banned" : detail["reason"]);
  }
  if (status === 401 || status === 403) return new UpstreamError("denied", message);
  if (status === 404) return new UpstreamError("missing", message);
  return new UpstreamError(status >= 500 ? "unreachable" : "invalid", message);
}
