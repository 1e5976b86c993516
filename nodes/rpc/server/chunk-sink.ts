/**
 * Sends chunks of blobs directly, bypassing grpc-js.
 *
 * grpc-js would copy each message, a quarter of a MiB, into newly allocated memory. The copy is cheap, but V8 runs the
 * garbage collector for every 32 MiB of such memory, and each run marks the node's whole heap. Measured, that takes 1.6
 * s of processor time for each GiB sent, as much as everything else about sending it. So the bytes are written from the
 * disk's read buffer straight to the HTTP/2 stream below the call, which grpc-js has opened and will end.
 *
 * When that stream can't be found, chunks go through grpc-js. The rejected alternative, a server of our own beside that
 * of grpc-js, would have to tell the connections of the two apart before either has read a byte.
 */
import { chunkHead } from "../blob-stream/chunk-message.ts";
import { messagePrefix } from "../blob-stream/message-assembler.ts";
import type { MessageSink } from "../call/messages.ts";
import { http2StreamOf } from "./call-internals.ts";

/** Returns an ordered sink for the chunks of `call`, or `undefined` when grpc-js cannot be bypassed. */
export function chunkSink(call: object): MessageSink<Uint8Array> | undefined {
  const stream = http2StreamOf(call);
  if (stream === undefined) return undefined;
  return {
    retainsBuffer: true,
    write: (data, onWritten) => {
      const head = chunkHead(data.length);
      stream.cork();
      stream.write(Buffer.concat([messagePrefix(head.length + data.length), head]));
      const canWriteMore = stream.write(data, () => onWritten());
      stream.uncork();
      return canWriteMore;
    },
  };
}
