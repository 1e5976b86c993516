/**
 * Answers the requests of each connection one after another (RFC 9112, section 9.3.2). If all that a client has
 * pipelined began at once, a few connections would hold thousands of files and buffers for a client that reads nothing.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { invariant } from "../../../shared/invariant.ts";
import type { Clock } from "../../ports/clock.ts";

/** The limit on queued requests per connection. Clients that pipeline at all send only a few. */
export const PIPELINED_REQUESTS_MAX = 100;
/** The limit across all connections. A queued request takes a few KiB, and up to 128 KiB with a body. */
export const PIPELINED_TOTAL_MAX = 512;

/** This queue length is always allowed, because a request may arrive during the cleanup of the previous one. */
const QUEUE_LENGTH_MIN = 2;

type Connection = {
  latest: ServerResponse;
  isBusy: boolean;
  endedMs: number;
  readonly waiting: (() => void)[];
};

export class Pipelining {
  readonly #connections = new WeakMap<Duplex, Connection>();
  /** Responses that already have a `deferUntilResponded` callback. */
  readonly #withCallback = new WeakSet<ServerResponse>();
  readonly #clock: Clock;
  /** Requests that wait behind another waiting one, on all connections. */
  #pipelined = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Calls `start` when the earlier requests of the connection have finished: at once if there are none, and never if
   * the connection ends first. Returns false when too many are waiting.
   */
  enter(socket: Socket, response: ServerResponse, start: () => void): boolean {
    const connection = this.#connections.getOrInsertComputed(socket, () => ({
      latest: response,
      isBusy: false,
      endedMs: 0,
      waiting: [],
    }));
    const { isBusy, waiting } = connection;
    const lengthMax = this.#pipelined < PIPELINED_TOTAL_MAX ? PIPELINED_REQUESTS_MAX : QUEUE_LENGTH_MIN;
    if (waiting.length + 1 >= lengthMax) return false;

    connection.latest = response;
    connection.isBusy = true;
    if (waiting.length > 0) this.#pipelined += 1;
    if (isBusy) waiting.push(start);
    else start();
    return true;
  }

  /** Ends the request that was started last on `socket`. */
  leave(socket: Socket): void {
    const connection = this.#connections.get(socket);
    invariant(connection !== undefined, "a request leaves after it has entered");
    const { waiting } = connection;
    connection.isBusy = waiting.length > 0;
    connection.endedMs = this.#clock.monotonicMs();
    if (!connection.isBusy) return;
    // Cached responses would otherwise follow each other without letting other connections run.
    setImmediate(() => {
      const start = waiting.shift();
      if (waiting.length > 0) this.#pipelined -= 1;
      if (socket.writable) start?.();
      else this.leave(socket);
    });
  }

  /** When the last request on `socket` ended: infinity during a request, and `undefined` before the first. */
  idleSinceMs(socket: Duplex): number | undefined {
    const connection = this.#connections.get(socket);
    if (connection === undefined) return undefined;
    return connection.isBusy || !connection.latest.writableFinished ? Number.POSITIVE_INFINITY : connection.endedMs;
  }

  /** The request on `socket` whose headers have arrived, but not all of its body. */
  incompleteRequest(socket: Socket): IncomingMessage | undefined {
    const request = this.#connections.get(socket)?.latest.req;
    return request?.complete === false ? request : undefined;
  }

  /** Whether a response is partially written to `socket`. */
  isResponding(socket: Socket): boolean {
    const connection = this.#connections.get(socket);
    if (connection === undefined || connection.latest.writableFinished) return false;
    return connection.latest.headersSent || connection.waiting.length > 0;
  }

  /**
   * Returns whether a complete request on `socket` still awaits its response, which must precede the error for any
   * malformed bytes after it. If so, `callback` runs once after that response, however often this is called meanwhile.
   */
  deferUntilResponded(socket: Socket, callback: () => void): boolean {
    const response = this.#connections.get(socket)?.latest;
    if (response?.req.complete !== true || response.writableFinished) return false;
    if (!this.#withCallback.has(response)) response.once("close", callback);
    this.#withCallback.add(response);
    return true;
  }
}
