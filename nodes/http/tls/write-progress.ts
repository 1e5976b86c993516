/**
 * Node's idle timeout spares a socket whose handle reports a shrinking `writeQueueSize`. That of a TLS handle changes
 * only when a whole write is complete, so a client that reads a long response slowly would count as stalled.
 */
import type { TLSSocket } from "node:tls";

type Handle = { readonly writeQueueSize?: number; readonly _parent?: Handle };

const QUEUE_OF_TCP_HANDLE = {
  get(this: Handle): number | undefined {
    const { _parent: tcp } = this;
    return tcp?.writeQueueSize;
  },
};

/** Has the socket report the queue of the TCP handle below it. Does nothing where Node's internals differ. */
export function exposeWriteProgress(socket: TLSSocket): void {
  const handle: unknown = Reflect.get(socket, "_handle");
  if (typeof handle !== "object" || handle === null || !("_parent" in handle)) return;
  Reflect.defineProperty(handle, "writeQueueSize", QUEUE_OF_TCP_HANDLE);
}
