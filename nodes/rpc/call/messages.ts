/** Converts between message streams and async iterables, preserving backpressure. */
import type { Readable } from "node:stream";

/** A readable stream of grpc-js. `read` gives its messages a type, which the stream's own iterator does not have. */
export type MessageSource<Message> = Pick<Readable, "iterator"> & { readonly read: (size?: number) => Message };

export type MessageSink<Message> = {
  readonly write: (message: Message, onWritten: () => void) => boolean;
  /**
   * Set when the sink uses the message's memory until it calls `onWritten`. Otherwise the memory may be used again once
   * `write` has returned.
   */
  readonly retainsBuffer?: true;
};

/** Identity codec for grpc-js: messages are encoded and decoded in `nodes/codec`. */
export function passThrough(message: Buffer): Buffer {
  return message;
}

/**
 * Iterates over the messages of a stream. Leaving the iteration early stops the reading but does not destroy the
 * stream: its other direction may go on.
 */
export function readMessages<Message>(stream: MessageSource<Message>): AsyncIterable<Message> {
  return stream.iterator({ destroyOnReturn: false });
}

/**
 * Writes what `messages` yields, in order, until it ends or `stop` aborts, and then closes the iterator. The caller
 * ends the sink. While one message is being sent, only the next is requested. By then the first has been serialised, so
 * that a producer may reuse its buffer. If the sink uses the message's memory (`retainsBuffer`), the next is read only
 * after the first is flushed. @throws whatever `messages` throws. A sink that breaks is not reported here: its owner
 * aborts `stop`.
 */
export async function writeMessages<Message>(
  messages: AsyncIterable<Message>,
  sink: MessageSink<Message>,
  stop: AbortSignal,
): Promise<void> {
  const iterator = messages[Symbol.asyncIterator]();
  let closing: Promise<unknown> | undefined;
  const close = (): void => {
    if (closing !== undefined) return;
    closing = Promise.resolve(iterator.return?.());
    // Closing may fail before it is awaited below, where the failure is reported.
    closing.catch(() => undefined);
  };
  // A blocked producer must be closed at once, not when it next yields.
  stop.addEventListener("abort", close, { once: true });

  let sent = Promise.resolve();
  try {
    while (!stop.aborted) {
      if (sink.retainsBuffer === true) await sent;
      const next = await iterator.next();
      await sent;
      if (next.done === true) return;
      sent = writeMessage(next.value, sink, stop);
    }
  } finally {
    stop.removeEventListener("abort", close);
    close();
    await closing;
  }
}

/**
 * Begins to write at once. Resolves when `sink` has taken the message, or when `stop` aborts, because a broken sink
 * never reports back.
 */
async function writeMessage<Message>(message: Message, sink: MessageSink<Message>, stop: AbortSignal): Promise<void> {
  if (stop.aborted) return;
  const onWritten = Promise.withResolvers<undefined>();
  const resolve = (): void => onWritten.resolve(undefined);
  stop.addEventListener("abort", resolve, { once: true });
  sink.write(message, resolve);
  await onWritten.promise;
  stop.removeEventListener("abort", resolve);
}
