import type { Server, UntypedHandleCall } from "@grpc/grpc-js";
import { mapAsync } from "../../../shared/collections/map-async.ts";
import { RPC_BLOB_CHUNK_BYTES } from "../../../shared/limits.ts";
import { registerCalls } from "../../codec/call-table.ts";
import { passThrough } from "../call/messages.ts";
import type { CallHandlers } from "./call-handlers.ts";
import { chunkSink } from "./chunk-sink.ts";

const UNARY = {
  requestStream: false,
  responseStream: false,
  requestSerialize: passThrough,
  requestDeserialize: passThrough,
  responseSerialize: passThrough,
  responseDeserialize: passThrough,
};
const STREAM = { ...UNARY, responseStream: true };
const DUPLEX = { ...STREAM, requestStream: true };

/** Adds a gRPC method to `server` for each row of the table of peer calls. */
export function addPeerMethods(server: Server, handlers: CallHandlers): void {
  const add = (path: string, kind: typeof UNARY, handler: UntypedHandleCall): void =>
    server.addService({ [path]: { ...kind, path } }, { [path]: handler });
  registerCalls({
    unary: ({ path, handlerOf, decodeRequest, encodeResponse }) => {
      const handler = handlers.unary(async (calls, request: Buffer, signal) =>
        encodeResponse(await handlerOf(calls)(...decodeRequest(request, signal))),
      );
      add(path, UNARY, handler);
    },
    stream: ({ path, handlerOf, decodeRequest, encodeResponse }) => {
      const handler = handlers.stream((calls, request: Buffer, signal) =>
        mapAsync(handlerOf(calls)(...decodeRequest(request, signal)), encodeResponse),
      );
      add(path, STREAM, handler);
    },
    duplex: ({ path, handlerOf, decodeRequest, encodeResponse }) => {
      const handler = handlers.duplex((calls, frames: AsyncIterable<Buffer>, signal) =>
        mapAsync(handlerOf(calls)(mapAsync(frames, decodeRequest), signal), encodeResponse),
      );
      add(path, DUPLEX, handler);
    },
    download: ({ path, handlerOf, decodeRequest, encodeResponse }) => {
      const handler = handlers.stream(
        (calls, request: Buffer, signal) => splitChunks(handlerOf(calls)(...decodeRequest(request, signal))),
        chunkSink,
      );
      // grpc-js serialises the chunks only if `chunkSink` cannot bypass it.
      add(path, { ...STREAM, responseSerialize: encodeResponse }, handler);
    },
  });
}

/** Splits content without copying it: each chunk is sent, or serialised, before the next is read. */
async function* splitChunks(content: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void> {
  for await (const bytes of content) {
    // An empty chunk is a keep-alive.
    if (bytes.length === 0) yield bytes;
    for (let at = 0; at < bytes.length; at += RPC_BLOB_CHUNK_BYTES) yield bytes.subarray(at, at + RPC_BLOB_CHUNK_BYTES);
  }
}
