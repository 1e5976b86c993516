/** The main thread's end of one sending thread, which starts at the first request and again after it has ended. */
import { closeSync } from "node:fs";
import { Worker } from "node:worker_threads";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { SendTarget } from "../../ports/sendable.ts";
import { classifyDiskError } from "../files/disk-failure.ts";
import { ThreadError } from "../system/system-error.ts";
import { type InterruptRequest, isSendReply, LISTENING, type SendReply, type SendRequest } from "./send-protocol.ts";
import { SEND_THREAD } from "./send-thread.ts";

/** False means a broken connection; `undefined`, that nothing was sent. `rest` is left after an interruption. */
export type Outcome = boolean | undefined | { readonly rest: ByteSpan };

type Pending = {
  readonly target: SendTarget;
  readonly request: SendRequest;
  readonly outcome: PromiseWithResolvers<Outcome>;
};

export class SendLane {
  readonly #pending = new Map<number, Pending>();
  #thread: Worker | undefined;
  #isListening = false;

  get transfers(): number {
    return this.#pending.size;
  }

  /** Stops the thread if it is idle, to free its memory. */
  stopIfIdle(): void {
    if (this.#pending.size > 0) return;
    const thread = this.#thread;
    this.#thread = undefined;
    thread?.terminate().catch(() => undefined);
  }

  /** Stops the thread, which aborts its transfers. */
  async stop(): Promise<void> {
    await this.#thread?.terminate();
  }

  async submit(request: SendRequest, target: SendTarget): Promise<Outcome> {
    const outcome = Promise.withResolvers<Outcome>();
    this.#pending.set(request.id, { request, target, outcome });
    this.#thread ??= this.#start();
    this.#post(request);
    target.interrupt?.signal.addEventListener("abort", () => this.#post({ interrupt: request.id }));
    return await outcome.promise;
  }

  #post(message: SendRequest | InterruptRequest): void {
    if (this.#isListening) this.#thread?.postMessage(message);
  }

  #start(): Worker {
    const thread = new Worker(SEND_THREAD);
    this.#isListening = false;
    // The thread must not keep the process alive.
    thread.unref();
    thread.on("message", (reply: unknown) => {
      if (isSendReply(reply)) this.#onReply(reply);
      else if (reply === LISTENING) this.#postQueued(thread);
    });
    thread.on("error", (cause) => this.#onExit(thread, new Error("the sending thread failed", { cause })));
    thread.on("exit", () => this.#onExit(thread, new Error("the sending thread has ended")));
    return thread;
  }

  /** Posts the requests that were queued while the thread was starting. */
  #postQueued(thread: Worker): void {
    if (thread !== this.#thread) return;
    this.#isListening = true;
    for (const { request, target } of this.#pending.values()) {
      this.#post(request);
      if (target.interrupt?.signal.aborted === true) this.#post({ interrupt: request.id });
    }
  }

  #onReply({ id, isComplete, isInterrupted, sentBytes, failure }: SendReply): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) return;
    const { outcome, target, request } = pending;
    if (!isComplete) target.onIncomplete?.(sentBytes);
    this.#pending.delete(id);
    if (isInterrupted) outcome.resolve({ rest: { start: request.span.start + sentBytes, end: request.span.end } });
    else if (failure === undefined) outcome.resolve(isComplete);
    else outcome.reject(classifyDiskError("sending a blob", new ThreadError(failure.code, failure.message)));
  }

  /** Settles the pending requests of a dead thread. Later requests use a new one, which may exist already. */
  #onExit(thread: Worker, failure: Error): void {
    if (thread !== this.#thread) return;
    this.#thread = undefined;
    for (const { request, outcome } of this.#pending.values()) {
      if (this.#isListening) {
        outcome.reject(failure);
      } else {
        closeSync(request.connection);
        outcome.resolve(undefined);
      }
    }
    this.#pending.clear();
  }
}
