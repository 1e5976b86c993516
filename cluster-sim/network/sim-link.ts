/** A link between two simulated nodes. Every message is encoded and decoded as in production. */

import { type CallClient, findSignal } from "../../nodes/codec/call-kinds.ts";
import { createStubs } from "../../nodes/codec/call-table.ts";
import type { PeerLink } from "../../nodes/ports/peers.ts";
import { mapAsync } from "../../shared/collections/map-async.ts";
import type { Ask, Question } from "./sim-call.ts";

/**
 * Each kind of traffic has a connection of its own, and may be the only one that gets through. Large manifests count as
 * blobs here, so that one cut holds back all bytes.
 */
export const PLANES = ["control", "metadata", "blobs"] as const;
export type Plane = (typeof PLANES)[number];

/** `connection` is the number of a connection for blobs. */
export type Route = { readonly plane: Plane; readonly connection?: number };

export type Connections = {
  readonly ask: <Answer>(plane: Plane, question: Question<Answer>, signal: AbortSignal) => Promise<Answer>;
  /** `sent` are the messages that follow the request. */
  readonly stream: <Sent, Answer>(
    route: Route,
    ask: Ask<Sent, Answer>,
    signal: AbortSignal,
    sent: AsyncIterable<Sent>,
  ) => AsyncGenerator<Answer, void>;
  readonly tcpProbe: (signal: AbortSignal) => Promise<boolean>;
  readonly close: () => void;
};

export function linkOver({ ask, stream, tcpProbe, close }: Connections): PeerLink {
  const streamOn =
    (route: Route): CallClient["stream"] =>
    (call, args) =>
      stream(
        route,
        (calls, _, remote) => {
          const results = call.handlerOf(calls)(...call.decodeRequest(call.encodeRequest(args), remote));
          return mapAsync(results, (result) => call.decodeResponse(call.encodeResponse(result), args));
        },
        findSignal(args),
        nothing(),
      );
  const stubs = createStubs({
    unary: async (call, args) =>
      await ask(
        call.plane,
        async (calls, remote) => {
          const result = await call.handlerOf(calls)(...call.decodeRequest(call.encodeRequest(args), remote));
          return call.decodeResponse(call.encodeResponse(result), args);
        },
        findSignal(args),
      ),
    stream: streamOn({ plane: "metadata" }),
    download: (call, args, { connection = 0 }) => streamOn({ plane: "blobs", connection })(call, args),
    duplex: (call, frames, signal) =>
      stream(
        { plane: "metadata" },
        (calls, sent, remote) =>
          mapAsync(call.handlerOf(calls)(sent, remote), (result) => call.decodeResponse(call.encodeResponse(result))),
        signal,
        mapAsync(frames, (frame) => call.decodeRequest(call.encodeRequest(frame))),
      ),
  });
  return { ...stubs, tcpProbe, close };
}

async function* nothing(): AsyncGenerator<never, void> {}
