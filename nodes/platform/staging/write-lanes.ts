/**
 * The pool of worker threads that hash and write staging files. A *lane* binds one file to one thread, so that its
 * bytes are written and hashed in order without a lock. Threads start on demand, because most nodes are idle most of
 * the time.
 *
 * If a thread dies, all pending and later requests of its lanes fail. A lane opened afterwards gets a new thread.
 */
import { availableParallelism } from "node:os";
import { Worker } from "node:worker_threads";
import { TooManyFilesError } from "../../../shared/disk-errors.ts";
import type { DigestAlgorithm } from "../../../shared/oci/digest.ts";
import { ThreadError } from "../system/system-error.ts";
import type { Slot } from "./slot-pool.ts";
import { type Answer, isAnswer, type Order } from "./write-protocol.ts";
import { WRITE_THREAD } from "./write-thread.ts";

const THREADS_MAX = 4;

type Asked = PromiseWithResolvers<string>;

class Thread {
  readonly #worker = new Worker(WRITE_THREAD);
  readonly #knownSlots = new Set<number>();
  /** Requests that await a reply, by lane and in order. */
  readonly #asked = new Map<number, Asked[]>();
  #failure: Error | undefined;
  lanes = 0;

  constructor() {
    // Only the listeners of the node keep the process alive, not a thread that waits for work.
    this.#worker.unref();
    this.#worker.on("message", (answer: unknown) => {
      if (isAnswer(answer)) this.#answered(answer);
    });
    this.#worker.on("error", (cause) => this.#end(failureOf(cause)));
    this.#worker.on("exit", () => this.#end(new Error("a writing thread has ended")));
  }

  get hasEnded(): boolean {
    return this.#failure !== undefined;
  }

  order(order: Order): void {
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Node's message ports know no origin
    this.#worker.postMessage(order);
  }

  async ask(order: Order & { readonly kind: "write" | "digest" }): Promise<string> {
    if (this.#failure !== undefined) throw this.#failure;
    const asked = Promise.withResolvers<string>();
    const before = this.#asked.get(order.lane);
    if (before === undefined) this.#asked.set(order.lane, [asked]);
    else before.push(asked);
    this.order(order);
    return await asked.promise;
  }

  tellOf({ name, memory }: Slot): void {
    if (this.#knownSlots.has(name)) return;
    this.#knownSlots.add(name);
    this.order({ kind: "slot", slot: name, memory });
  }

  forget(lane: number): void {
    this.#asked.delete(lane);
  }

  async stop(): Promise<void> {
    await this.#worker.terminate();
  }

  #answered({ lane, hex = "", code, message = "" }: Answer): void {
    const asked = this.#asked.get(lane)?.shift();
    if (code === undefined) asked?.resolve(hex);
    else asked?.reject(new ThreadError(code, message));
  }

  #end(failure: Error): void {
    this.#failure ??= failure;
    for (const asked of this.#asked.values()) for (const { reject } of asked.splice(0)) reject(this.#failure);
  }
}

/** If too many files are open to start a thread, Node says so only in the message of its error, not by a code. */
function failureOf(cause: unknown): Error {
  const isStarved = /\bE[MN]FILE\b|too many open files/.test(String(cause));
  if (isStarved) return new TooManyFilesError("too many files are open to start a writing thread", { cause });
  return new Error("a writing thread failed", { cause });
}

/** One file, handled by one thread, which executes its requests in order. */
export type WriteLane = {
  /** Writes and hashes the first `bytes` of `slot`. @throws {ThreadError} */
  readonly write: (slot: Slot, bytes: number, position: number) => Promise<void>;
  /** Returns the hex digest of the first `length` bytes. No other request may overlap it. @throws {ThreadError} */
  readonly digest: (algorithm: DigestAlgorithm, length: number) => Promise<string>;
  /** Must be the first call after a truncation or a failed write. */
  readonly rewind: (length: number) => void;
  /** Reports whether the thread has ended, so that every request fails. */
  readonly hasEnded: () => boolean;
  /** No request may be in flight. The file stays open. */
  readonly close: () => void;
};

export class WriteLanes {
  readonly #threadsMax = Math.min(THREADS_MAX, availableParallelism());
  #threads: readonly Thread[] = [];
  #lastLane = 0;

  open(fd: number): WriteLane {
    const thread = this.#leastBusy();
    this.#lastLane += 1;
    const lane = this.#lastLane;
    thread.lanes += 1;
    thread.order({ kind: "open", lane, fd });
    return {
      write: async (slot, bytes, position) => {
        thread.tellOf(slot);
        await thread.ask({ kind: "write", lane, slot: slot.name, bytes, position });
      },
      digest: async (algorithm, length) => await thread.ask({ kind: "digest", lane, algorithm, length }),
      rewind: (length) => thread.order({ kind: "rewind", lane, length }),
      hasEnded: () => thread.hasEnded,
      close: () => {
        thread.lanes -= 1;
        thread.forget(lane);
        thread.order({ kind: "close", lane });
      },
    };
  }

  /** Stops the threads to free their memory, unless a lane is open. @returns whether they were stopped. */
  rest(): boolean {
    if (this.#threads.some(({ lanes }) => lanes > 0)) return false;
    this.stop().catch(() => undefined);
    return true;
  }

  /** Stops the threads. No request may be in flight. */
  async stop(): Promise<void> {
    const threads = this.#threads;
    this.#threads = [];
    await Promise.all(threads.map(async (thread) => await thread.stop()));
  }

  #leastBusy(): Thread {
    this.#threads = this.#threads.filter(({ hasEnded }) => !hasEnded);
    const idle = this.#threads.toSorted((left, right) => left.lanes - right.lanes)[0];
    if (idle !== undefined && (idle.lanes === 0 || this.#threads.length >= this.#threadsMax)) return idle;
    const thread = new Thread();
    this.#threads = [...this.#threads, thread];
    return thread;
  }
}
