/**
 * Sends files to connections with `sendfile`, on a thread of its own, so that their bytes do not pass through this
 * process.
 *
 * A descriptor is a number, which belongs to somebody else as soon as it is closed. A thread that still sent to it
 * would put a layer into another client's answer. So the thread never sees the connection's own descriptor. It gets a
 * duplicate, which is made while the connection is open and which only the thread closes. The file is kept open until
 * the thread has answered. This side keeps another duplicate, by which it can end the connection at any time, whoever
 * has closed what.
 */

import { closeSync } from "node:fs";
import { Worker } from "node:worker_threads";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { Outlet } from "../../ports/sendable.ts";
import { failureOf } from "../files/disk-failure.ts";
import { cFunctions } from "../system/c-library.ts";
import { ThreadError } from "../system/system-error.ts";
import { isSendAnswer, LISTENING, type SendAnswer, type SendOrder } from "./send-protocol.ts";
import { SEND_THREAD, SENDFILE } from "./send-thread.ts";

/**
 * Files that the operating system may send at once. Each takes four file descriptors instead of two; beyond this the
 * node sends the bytes itself, and then holds buffers for every client that stops reading.
 */
export const SENT_BY_SYSTEM_MAX = 1_024;

const SIGNATURES = {
  dup: { arguments: ["i32"], return: "i32" },
  shutdown: { arguments: ["i32", "i32"], return: "i32" },
  // Called by the thread, which is only started where this function exists.
  ...SENDFILE,
} as const;
const BOTH_WAYS = 2;

type Asked = { readonly order: SendOrder; readonly taken: PromiseWithResolvers<boolean | undefined> };

export class FileSender {
  /** Opened when something is sent for the first time, so that a start does not wait for it. */
  #library: { readonly functions: ReturnType<typeof cFunctions<typeof SIGNATURES>> } | undefined;
  readonly #asked = new Map<number, Asked>();
  #thread: Worker | undefined;
  #isListening = false;
  #lastName = 0;
  #underWay = 0;

  /** Like `Sendable.sendTo`. The file must stay open until it resolves. */
  send(file: number, span: ByteSpan, { socket, idleMs, signal }: Outlet): Promise<boolean | undefined> | undefined {
    this.#library ??= { functions: cFunctions(SIGNATURES) };
    if (this.#library.functions === undefined || this.#underWay >= SENT_BY_SYSTEM_MAX) return undefined;
    const { dup, shutdown } = this.#library.functions;
    const [kept, connection] = [dup(socket), dup(socket)];
    if (kept < 0 || connection < 0) {
      // Too many open files.
      for (const descriptor of [kept, connection]) if (descriptor >= 0) closeSync(descriptor);
      return undefined;
    }
    this.#lastName += 1;
    const order = { name: this.#lastName, connection, file, span, idleMs };
    const end = (): void => void shutdown(kept, BOTH_WAYS);
    this.#underWay += 1;
    return this.#watched(this.#ask(order), { end, signal }).finally(() => {
      this.#underWay -= 1;
      closeSync(kept);
    });
  }

  /** Ends a thread that has nothing to send, to give its memory back. */
  rest(): void {
    if (this.#asked.size > 0) return;
    const thread = this.#thread;
    this.#thread = undefined;
    thread?.terminate().catch(() => undefined);
  }

  /** Ends the thread, and all that it is sending. */
  async stop(): Promise<void> {
    await this.#thread?.terminate();
  }

  /**
   * Ends the connection unless it has taken everything. It is of no use then, and if the thread had not started on it,
   * it would stay open for ever.
   */
  async #watched(
    taken: Promise<boolean | undefined>,
    { end, signal }: { readonly end: () => void; readonly signal: AbortSignal },
  ): Promise<boolean | undefined> {
    signal.addEventListener("abort", end, { once: true });
    let isTaken: boolean | undefined = false;
    try {
      isTaken = await taken;
      return isTaken;
    } finally {
      signal.removeEventListener("abort", end);
      if (isTaken === false) end();
    }
  }

  async #ask(order: SendOrder): Promise<boolean | undefined> {
    const taken = Promise.withResolvers<boolean | undefined>();
    this.#asked.set(order.name, { order, taken });
    this.#thread ??= this.#start();
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Node's message ports know no origin
    if (this.#isListening) this.#thread.postMessage(order);
    return await taken.promise;
  }

  #start(): Worker {
    const thread = new Worker(SEND_THREAD);
    this.#isListening = false;
    // Only the listeners of the node keep the process alive.
    thread.unref();
    thread.on("message", (answer: unknown) => {
      if (isSendAnswer(answer)) this.#answered(answer);
      else if (answer === LISTENING) this.#handOver(thread);
    });
    thread.on("error", (cause) => this.#ended(thread, new Error("the sending thread failed", { cause })));
    thread.on("exit", () => this.#ended(thread, new Error("the sending thread has ended")));
    return thread;
  }

  /** Hands over what was asked for while the thread started. */
  #handOver(thread: Worker): void {
    if (thread !== this.#thread) return;
    this.#isListening = true;
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Node's message ports know no origin
    for (const { order } of this.#asked.values()) thread.postMessage(order);
  }

  #answered({ name, isTaken, failure }: SendAnswer): void {
    const taken = this.#asked.get(name)?.taken;
    this.#asked.delete(name);
    if (failure === undefined) taken?.resolve(isTaken);
    else taken?.reject(failureOf("sending a blob", new ThreadError(failure.code, failure.message)));
  }

  /** Settles what the thread was asked for. Later orders get another thread, which may exist already. */
  #ended(thread: Worker, failure: Error): void {
    if (thread !== this.#thread) return;
    this.#thread = undefined;
    for (const { order, taken } of this.#asked.values()) {
      if (this.#isListening) {
        taken.reject(failure);
      } else {
        closeSync(order.connection);
        taken.resolve(undefined);
      }
    }
    this.#asked.clear();
  }
}
