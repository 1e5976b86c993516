/** Calls over one connection: each ends with a response or with a `PeerError`, and is counted. */
import type { Client, ClientReadableStream, Metadata } from "@grpc/grpc-js";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { passThrough, received, send } from "../call/messages.ts";
import { type Connection, readyUnlessAborted } from "./connection.ts";
import type { GrpcTransport } from "./grpc-transport.ts";
import { withoutStacks } from "./omit-stacks.ts";
import { Outcomes } from "./outcomes.ts";

export type CallsDeps = {
  readonly connection: Connection<GrpcTransport>;
  /** Sent with every call. */
  readonly metadata: () => Metadata;
  readonly telemetry: Telemetry;
};

type Running = { readonly cancel: () => void };

export class Calls {
  readonly #deps: CallsDeps;
  readonly #outcomes: Outcomes;
  readonly #running = new Set<Running>();

  constructor(deps: CallsDeps) {
    this.#deps = deps;
    this.#outcomes = new Outcomes(deps.connection.address, deps.telemetry);
  }

  /** `decode` parses the response; an error that it throws counts as the peer's failure. */
  async ask<Answer>(
    path: string,
    request: Buffer,
    read: (response: Buffer) => Answer,
    signal: AbortSignal,
  ): Promise<Answer> {
    return await this.#outcomes.one(path, signal, async () => {
      const { client } = await readyUnlessAborted(this.#deps.connection, signal);
      return read(await this.#answerOf(client, path, request, signal));
    });
  }

  /** A server-streaming call. It starts when iteration starts, and leaving the iteration cancels it. */
  stream<Answer>(
    path: string,
    request: Buffer,
    read: (response: Buffer) => Answer,
    signal: AbortSignal,
  ): AsyncIterable<Answer> {
    return this.#outcomes.many(path, signal, this.#streamed(path, request, read, signal));
  }

  /** A bidirectional call. `requests` is closed when either side ends the call; if it throws, the call fails. */
  exchange<Answer>(
    path: string,
    requests: AsyncIterable<Buffer>,
    read: (response: Buffer) => Answer,
    signal: AbortSignal,
  ): AsyncIterable<Answer> {
    return this.#outcomes.many(path, signal, this.#exchanged(path, requests, read, signal));
  }

  /** Ends all running calls, as if the connection had broken. */
  close(): void {
    this.#deps.connection.close();
    for (const call of this.#running) call.cancel();
  }

  async #answerOf(client: Client, path: string, request: Buffer, signal: AbortSignal): Promise<Buffer> {
    const answer = Promise.withResolvers<Buffer>();
    const metadata = this.#deps.metadata();
    const call = withoutStacks(() =>
      client.makeUnaryRequest(path, passThrough, passThrough, request, metadata, (error, response) => {
        if (response === undefined) answer.reject(error ?? new Error("the call ended without an answer"));
        else answer.resolve(response);
      }),
    );
    const release = this.#cancelOn(signal, call);
    try {
      return await answer.promise;
    } finally {
      release();
    }
  }

  async *#streamed<Answer>(
    path: string,
    request: Buffer,
    read: (response: Buffer) => Answer,
    signal: AbortSignal,
  ): AsyncGenerator<Answer, void> {
    const { client } = await readyUnlessAborted(this.#deps.connection, signal);
    const metadata = this.#deps.metadata();
    const call = withoutStacks(() => client.makeServerStreamRequest(path, passThrough, passThrough, request, metadata));
    yield* this.#received(call, read, signal);
  }

  async *#exchanged<Answer>(
    path: string,
    requests: AsyncIterable<Buffer>,
    read: (response: Buffer) => Answer,
    signal: AbortSignal,
  ): AsyncGenerator<Answer, void> {
    const { client } = await readyUnlessAborted(this.#deps.connection, signal);
    const call = withoutStacks(() =>
      client.makeBidiStreamRequest(path, passThrough, passThrough, this.#deps.metadata()),
    );
    const over = new AbortController();
    const failures: PeerError[] = [];
    send(requests, call, over.signal).then(
      () => call.end(),
      (cause: unknown) => {
        failures.push(new PeerError("failed", "the request ended early", { cause }));
        call.cancel();
      },
    );
    try {
      yield* this.#received(call, read, signal);
    } catch (cause) {
      throw failures[0] ?? cause;
    } finally {
      over.abort();
    }
  }

  async *#received<Answer>(
    call: ClientReadableStream<Buffer>,
    read: (response: Buffer) => Answer,
    signal: AbortSignal,
  ): AsyncGenerator<Answer, void> {
    // Once the iteration is left, nothing else listens for the call's last error, and an `error` event without a
    // listener ends the process.
    call.on("error", ignore);
    const release = this.#cancelOn(signal, call);
    try {
      for await (const response of received<Buffer>(call)) {
        signal.throwIfAborted();
        yield read(response);
      }
    } finally {
      release();
      call.cancel();
    }
  }

  /** Cancels `call` when `signal` aborts or the connection is closed. Returns a function that stops this. */
  #cancelOn(signal: AbortSignal, call: Running): () => void {
    const cancel = (): void => call.cancel();
    this.#running.add(call);
    signal.addEventListener("abort", cancel, { once: true });
    // The signal may have aborted since the connection was ready.
    if (signal.aborted) cancel();
    return () => {
      this.#running.delete(call);
      signal.removeEventListener("abort", cancel);
    };
  }
}

function ignore(): void {}
