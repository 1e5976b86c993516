/** Messages between the main thread and a TLS thread. `id` names a connection. */
import type { Socket } from "node:net";
import type { Worker } from "node:worker_threads";
import type { CopyResult } from "../../ports/sendable.ts";
import type { BlockMemory } from "../bulk/block-cache.ts";
import type { Direction } from "../bulk/bulk-scheduler.ts";
import type { CopyRequest } from "../bulk/file-copier.ts";
import type { Credentials } from "./credentials.ts";

/** `threads` is their number; they share the limits for buffers. */
export type ThreadSettings = {
  readonly handshakeTimeout: number;
  readonly threads: number;
  readonly blocks: BlockMemory | undefined;
};

export type ConnectionCommand = { readonly id: number } & (
  | { readonly kind: "write"; readonly bytes: Uint8Array }
  | { readonly kind: "copy"; readonly request: CopyRequest }
  /** Ends the running copy early. */
  | { readonly kind: "interrupt" }
  /** The main thread has processed this many more bytes of `data`. */
  | { readonly kind: "consumed"; readonly length: number }
  | { readonly kind: "end" }
);

export type Command =
  | ConnectionCommand
  | { readonly kind: "accept"; readonly id: number; readonly socket: Socket }
  | { readonly kind: "destroy"; readonly id: number }
  | { readonly kind: "credentials"; readonly credentials: Credentials };

export type HandshakeFailure = { readonly remote: string | undefined; readonly code: string | undefined };

export type ConnectionEvent = { readonly id: number } & (
  | { readonly kind: "data"; readonly bytes: Uint8Array }
  | { readonly kind: "copied"; readonly result: CopyResult }
  /** `written` answers `write` and `end`, and `progress` precedes it in a long write. `end` is the client's. */
  | { readonly kind: "secure" | "progress" | "written" | "end" | "closed" }
);

export type ThreadEvent =
  | ConnectionEvent
  | { readonly kind: "ready" }
  | { readonly kind: "accepted" }
  | ({ readonly kind: "handshake-failed" } & HandshakeFailure)
  | { readonly kind: "waited"; readonly direction: Direction; readonly seconds: number };

/** Posts the messages of one event loop iteration as one array, because each post wakes the other thread. */
export class Outbox<Message> {
  readonly #port: Pick<Worker, "postMessage">;
  readonly #messages: Message[] = [];
  readonly #transferred: ArrayBuffer[] = [];
  readonly #callbacks: (() => void)[] = [];
  #isScheduled = false;

  constructor(port: Pick<Worker, "postMessage">) {
    this.#port = port;
  }

  /** `memory` is moved to the other thread instead of copied. */
  add(message: Message, memory?: ArrayBuffer): void {
    this.#schedule();
    this.#messages.push(message);
    if (memory !== undefined) this.#transferred.push(memory);
  }

  /** `callback` may add messages to the next post. */
  beforePost(callback: () => void): void {
    this.#schedule();
    this.#callbacks.push(callback);
  }

  #schedule(): void {
    if (!this.#isScheduled) setImmediate(() => this.#post());
    this.#isScheduled = true;
  }

  #post(): void {
    for (const callback of this.#callbacks.splice(0)) callback();
    this.#isScheduled = false;
    this.#port.postMessage(this.#messages.splice(0), this.#transferred.splice(0));
  }
}

/** Joins chunks in memory of their own. `Buffer.concat` may use a shared pool, which cannot be moved to a thread. */
export function joinForTransfer(chunks: readonly Uint8Array[]): Buffer<ArrayBuffer> {
  const joined = Buffer.allocUnsafeSlow(chunks.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const chunk of chunks) {
    joined.set(chunk, at);
    at += chunk.length;
  }
  return joined;
}
