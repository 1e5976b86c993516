/** Makes gRPC calls over one connection, records metrics for them, and converts failures to `PeerError`. */
import type { Client, ClientReadableStream, Metadata } from "@grpc/grpc-js";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { passThrough, readMessages, writeMessages } from "../call/messages.ts";
import { type PeerConnection, readyUnlessAborted } from "./connection.ts";
import type { GrpcTransport } from "./grpc-transport.ts";
import { withoutStacks } from "./omit-stacks.ts";
import { CallOutcomes } from "./outcomes.ts";

export type GrpcCallsDeps = {
  readonly connection: PeerConnection<GrpcTransport>;
  /** Returns the gRPC headers for each call. */
  readonly metadata: () => Metadata;
  readonly telemetry: Telemetry;
};

type RunningCall = { readonly cancel: () => void };

export class GrpcCalls {
  readonly #deps: GrpcCallsDeps;
  readonly #outcomes: CallOutcomes;
  readonly #running = new Set<RunningCall>();

  constructor(deps: GrpcCallsDeps) {
    this.#deps = deps;
    this.#outcomes = new CallOutcomes(deps.connection.address, deps.telemetry);
  }

  /** `decode` parses the response; an error that it throws counts as the peer's failure. */
  async unary<Result>(
    path: string,
    request: Buffer,
    decode: (response: Buffer) => Result,
    signal: AbortSignal,
  ): Promise<Result> {
    return await this.#outcomes.trackUnary(path, signal, async () => {
      const { client } = await readyUnlessAborted(this.#deps.connection, signal);
      return decode(await this.#callUnary(client, path, request, signal));
    });
  }

  /** A server-streaming call. It starts when iteration starts, and leaving the iteration cancels it. */
  stream<Result>(
    path: string,
    request: Buffer,
    decode: (response: Buffer) => Result,
    signal: AbortSignal,
  ): AsyncIterable<Result> {
    return this.#outcomes.trackStream(path, signal, this.#callStream(path, request, decode, signal));
  }

  /** A bidirectional call. `requests` is closed when either side ends the call; if it throws, the call fails. */
  duplex<Result>(
    path: string,
    requests: AsyncIterable<Buffer>,
    decode: (response: Buffer) => Result,
    signal: AbortSignal,
  ): AsyncIterable<Result> {
    return this.#outcomes.trackStream(path, signal, this.#callDuplex(path, requests, decode, signal));
  }

  /** Ends all running calls, as if the connection had broken. */
  close(): void {
    this.#deps.connection.close();
    for (const call of this.#running) call.cancel();
  }

  async #callUnary(client: Client, path: string, request: Buffer, signal: AbortSignal): Promise<Buffer> {
    const result = Promise.withResolvers<Buffer>();
    const metadata = this.#deps.metadata();
    const call = withoutStacks(() =>
      client.makeUnaryRequest(path, passThrough, passThrough, request, metadata, (error, response) => {
        if (response === undefined) result.reject(error ?? new Error("the call ended without an answer"));
        else result.resolve(response);
      }),
    );
    const release = this.#cancelOn(signal, call);
    try {
      return await result.promise;
    } finally {
      release();
    }
  }

  async *#callStream<Result>(
    path: string,
    request: Buffer,
    decode: (response: Buffer) => Result,
    signal: AbortSignal,
  ): AsyncGenerator<Result, void> {
    const { client } = await readyUnlessAborted(this.#deps.connection, signal);
    const metadata = this.#deps.metadata();
    const call = withoutStacks(() => client.makeServerStreamRequest(path, passThrough, passThrough, request, metadata));
    yield* this.#readResponses(call, decode, signal);
  }

  async *#callDuplex<Result>(
    path: string,
    requests: AsyncIterable<Buffer>,
    decode: (response: Buffer) => Result,
    signal: AbortSignal,
  ): AsyncGenerator<Result, void> {
    const { client } = await readyUnlessAborted(this.#deps.connection, signal);
    const call = withoutStacks(() =>
      client.makeBidiStreamRequest(path, passThrough, passThrough, this.#deps.metadata()),
    );
    const finished = new AbortController();
    const failures: PeerError[] = [];
    writeMessages(requests, call, finished.signal).then(
      () => call.end(),
      (cause: unknown) => {
        failures.push(new PeerError("failed", "the request ended early", { cause }));
        call.cancel();
      },
    );
    try {
      yield* this.#readResponses(call, decode, signal);
    } catch (cause) {
      throw failures[0] ?? cause;
    } finally {
      finished.abort();
    }
  }

  async *#readResponses<Result>(
    call: ClientReadableStream<Buffer>,
    decode: (response: Buffer) => Result,
    signal: AbortSignal,
  ): AsyncGenerator<Result, void> {
    // Once the iteration is left, nothing else listens for the call's last error, and an `error` event without a
    // listener ends the process.
    call.on("error", ignore);
    const release = this.#cancelOn(signal, call);
    try {
      for await (const response of readMessages<Buffer>(call)) {
        signal.throwIfAborted();
        yield decode(response);
      }
    } finally {
      release();
      call.cancel();
    }
  }

  /** Cancels `call` when `signal` aborts or the connection is closed. Returns a function that stops this. */
  #cancelOn(signal: AbortSignal, call: RunningCall): () => void {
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
