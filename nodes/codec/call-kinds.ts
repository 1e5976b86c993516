/**
 * The four kinds of peer call, from which the rows of `call-table.ts` are built. A transport implements each kind once,
 * as a `CallClient` or a `CallServer`, and sees only serialised messages.
 */
import type { MethodDefinition } from "@grpc/proto-loader";
import type { Chunk, Chunk__Output } from "../../proto/gen/meridian/v1/Chunk.ts";
import { invariant } from "../../shared/invariant.ts";
import type { PeerCalls, ReadOptions } from "../ports/peers.ts";
import { bytes, InvalidProtobufError } from "./fields.ts";
import { loadProto, type Proto } from "./load-proto.ts";

/** Each kind of traffic has its own connection, so that a large layer delays neither a probe nor an op. */
type Plane = "control" | "metadata" | "blobs";

/** `Args` are the arguments of the method of `PeerCalls`, `Returned` is its return type, and `Result` one response. */
type Call<Args extends unknown[], Result, Returned> = WireCodec<Args, Result> & {
  readonly handlerOf: HandlerOf<(...args: Args) => Returned>;
};

type HandlerOf<Handler> = (calls: PeerCalls) => Handler;

type WireCodec<Args extends unknown[], Result> = {
  /** The gRPC method, such as `/meridian.v1.Control/Probe`. */
  readonly path: string;
  readonly encodeRequest: (args: Args) => Buffer;
  /** The server's `signal` replaces the client's in the decoded arguments. */
  readonly decodeRequest: (message: Buffer, signal: AbortSignal) => Args;
  readonly encodeResponse: (result: Result) => Buffer;
  readonly decodeResponse: (message: Buffer, args: Args) => Result;
};

type UnaryCall<Args extends unknown[], Result> = Call<Args, Result, Promise<Result>> & { readonly plane: Plane };
type StreamCall<Args extends unknown[], Result> = Call<Args, Result, AsyncIterable<Result>>;

type Duplex<Frame, Result> = (frames: AsyncIterable<Frame>, signal: AbortSignal) => AsyncIterable<Result>;
type DuplexCall<Frame, Result> = {
  readonly path: string;
  readonly handlerOf: HandlerOf<Duplex<Frame, Result>>;
  readonly encodeRequest: (frame: Frame) => Buffer;
  readonly decodeRequest: (message: Buffer) => Frame;
  readonly encodeResponse: (result: Result) => Buffer;
  readonly decodeResponse: (message: Buffer) => Result;
};

export type CallClient = {
  readonly unary: <Args extends unknown[], Result>(call: UnaryCall<Args, Result>, args: Args) => Promise<Result>;
  readonly stream: <Args extends unknown[], Result>(
    call: StreamCall<Args, Result>,
    args: Args,
  ) => AsyncIterable<Result>;
  readonly download: <Args extends unknown[]>(
    call: StreamCall<Args, Uint8Array>,
    args: Args,
    options: ReadOptions,
  ) => AsyncIterable<Uint8Array>;
  readonly duplex: <Frame, Result>(
    call: DuplexCall<Frame, Result>,
    frames: AsyncIterable<Frame>,
    signal: AbortSignal,
  ) => AsyncIterable<Result>;
};

export type CallServer = {
  readonly unary: <Args extends unknown[], Result>(call: UnaryCall<Args, Result>) => void;
  readonly stream: <Args extends unknown[], Result>(call: StreamCall<Args, Result>) => void;
  readonly download: <Args extends unknown[]>(call: StreamCall<Args, Uint8Array>) => void;
  readonly duplex: <Frame, Result>(call: DuplexCall<Frame, Result>) => void;
};

/** A row of the table. `Handler` is the type of its method of `PeerCalls`. */
export type CallRow<Handler> = (handlerOf: HandlerOf<Handler>) => {
  readonly createStub: (client: CallClient) => Handler;
  readonly register: (server: CallServer) => void;
};

/** proto-loader has two types for each message: one to send, and one as received, with its defaults filled in. */
type MethodOf<Request, Response, RequestIn, ResponseIn> = (
  proto: Proto,
) => MethodDefinition<Request, Response, RequestIn, ResponseIn>;

type Codec<Args extends unknown[], Result, Request, Response, RequestIn, ResponseIn> = {
  readonly request: readonly [
    encode: (...args: Args) => Request,
    decode: (message: RequestIn, signal: AbortSignal) => Args,
  ];
  readonly response: readonly [
    encode: (result: Result) => Response,
    decode: (message: ResponseIn, args: Args) => Result,
  ];
};

/** One request and one response. */
export function unary<Args extends unknown[], Result, Request, Response, RequestIn, ResponseIn>(
  methodOf: MethodOf<Request, Response, RequestIn, ResponseIn>,
  plane: Plane,
  codec: NoInfer<Codec<Args, Result, Request, Response, RequestIn, ResponseIn>>,
): CallRow<(...args: Args) => Promise<Result>> {
  return (handlerOf) => {
    const call = { ...withProtobuf(methodOf, codec), handlerOf, plane };
    return {
      createStub:
        (client) =>
        (...args) =>
          client.unary(call, args),
      register: (server) => server.unary(call),
    };
  };
}

/** One request and a stream of responses, on the metadata connection. */
export function stream<Args extends unknown[], Result, Request, Response, RequestIn, ResponseIn>(
  methodOf: MethodOf<Request, Response, RequestIn, ResponseIn>,
  codec: NoInfer<Codec<Args, Result, Request, Response, RequestIn, ResponseIn>>,
): CallRow<(...args: Args) => AsyncIterable<Result>> {
  return (handlerOf) => {
    const call = { ...withProtobuf(methodOf, codec), handlerOf };
    return {
      createStub:
        (client) =>
        (...args) =>
          client.stream(call, args),
      register: (server) => server.stream(call),
    };
  };
}

/** One request and a stream of bytes, on the blob connection that `options` selects. */
export function download<Args extends unknown[], Request, RequestIn>(
  methodOf: MethodOf<Request, Chunk, RequestIn, Chunk__Output>,
  {
    request,
    options,
  }: NoInfer<
    Pick<Codec<Args, never, Request, never, RequestIn, never>, "request"> & {
      readonly options: (...args: Args) => ReadOptions | undefined;
    }
  >,
): CallRow<(...args: Args) => AsyncIterable<Uint8Array>> {
  return (handlerOf) => {
    const codec = withProtobuf<Args, Uint8Array, Request, Chunk, RequestIn, Chunk__Output>(methodOf, {
      request,
      response: [(data) => ({ data }), ({ data }) => bytes(data)],
    });
    const call = { ...codec, handlerOf };
    return {
      createStub:
        (client) =>
        (...args) =>
          client.download(call, args, options(...args) ?? {}),
      register: (server) => server.download(call),
    };
  };
}

/** A stream in each direction, on the metadata connection. */
export function duplex<Frame, Result, Request, Response, RequestIn, ResponseIn>(
  methodOf: MethodOf<Request, Response, RequestIn, ResponseIn>,
  codec: NoInfer<{
    readonly request: readonly [encode: (frame: Frame) => Request, decode: (message: RequestIn) => Frame];
    readonly response: readonly [encode: (result: Result) => Response, decode: (message: ResponseIn) => Result];
  }>,
): CallRow<Duplex<Frame, Result>> {
  const [[toRequest, fromRequest], [toResponse, fromResponse]] = [codec.request, codec.response];
  return (handlerOf) => {
    const method = methodOf(loadProto());
    const call: DuplexCall<Frame, Result> = {
      path: method.path,
      handlerOf,
      encodeRequest: (frame) => method.requestSerialize(toRequest(frame)),
      decodeRequest: (message) => fromRequest(deserialize(method.requestDeserialize, message)),
      encodeResponse: (result) => method.responseSerialize(toResponse(result)),
      decodeResponse: (message) => fromResponse(deserialize(method.responseDeserialize, message)),
    };
    return {
      createStub: (client) => (frames, signal) => client.duplex(call, frames, signal),
      register: (server) => server.duplex(call),
    };
  };
}

export function findSignal(args: readonly unknown[]): AbortSignal {
  const signal = args.find((arg) => arg instanceof AbortSignal);
  invariant(signal !== undefined, "every call has a signal");
  return signal;
}

function withProtobuf<Args extends unknown[], Result, Request, Response, RequestIn, ResponseIn>(
  methodOf: MethodOf<Request, Response, RequestIn, ResponseIn>,
  codec: Codec<Args, Result, Request, Response, RequestIn, ResponseIn>,
): WireCodec<Args, Result> {
  const [[toRequest, fromRequest], [toResponse, fromResponse]] = [codec.request, codec.response];
  const method = methodOf(loadProto());
  return {
    path: method.path,
    encodeRequest: (args) => method.requestSerialize(toRequest(...args)),
    decodeRequest: (message, signal) => fromRequest(deserialize(method.requestDeserialize, message), signal),
    encodeResponse: (result) => method.responseSerialize(toResponse(result)),
    decodeResponse: (message, args) => fromResponse(deserialize(method.responseDeserialize, message), args),
  };
}

function deserialize<Message>(parse: (message: Buffer) => Message, message: Buffer): Message {
  try {
    return parse(message);
  } catch (cause) {
    throw new InvalidProtobufError("a message is not valid protobuf", { cause });
  }
}
