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
import { isLaneReply, type LaneReply, type LaneRequest } from "./write-protocol.ts";
import { WRITE_THREAD } from "./write-thread.ts";

const THREADS_MAX = 4;

type Pending = PromiseWithResolvers<string>;

class Thread {
  readonly #worker = new Worker(WRITE_THREAD);
  readonly #knownSlots = new Set<number>();
  /** Requests that await a reply, by lane and in order. */
  readonly #pending = new Map<number, Pending[]>();
  #failure: Error | undefined;
  lanes = 0;

  constructor() {
    // An idle thread must not keep the process alive.
    this.#worker.unref();
    this.#worker.on("message", (reply: unknown) => {
      if (isLaneReply(reply)) this.#onReply(reply);
    });
    this.#worker.on("error", (cause) => this.#failAll(failureOf(cause)));
    this.#worker.on("exit", () => this.#failAll(new Error("a writing thread has ended")));
  }

  get hasEnded(): boolean {
    return this.#failure !== undefined;
  }

  post(request: LaneRequest): void {
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Node's message ports know no origin
    this.#worker.postMessage(request);
  }

  async call(request: LaneRequest & { readonly kind: "write" | "digest" }): Promise<string> {
    if (this.#failure !== undefined) throw this.#failure;
    const pending = Promise.withResolvers<string>();
    const queue = this.#pending.get(request.lane);
    if (queue === undefined) this.#pending.set(request.lane, [pending]);
    else queue.push(pending);
    this.post(request);
    return await pending.promise;
  }

  registerSlot({ id, memory }: Slot): void {
    if (this.#knownSlots.has(id)) return;
    this.#knownSlots.add(id);
    this.post({ kind: "slot", slot: id, memory });
  }

  forget(lane: number): void {
    this.#pending.delete(lane);
  }

  async stop(): Promise<void> {
    await this.#worker.terminate();
  }

  #onReply({ lane, hex = "", code, message = "" }: LaneReply): void {
    const pending = this.#pending.get(lane)?.shift();
    if (code === undefined) pending?.resolve(hex);
    else pending?.reject(new ThreadError(code, message));
  }

  #failAll(failure: Error): void {
    this.#failure ??= failure;
    for (const pending of this.#pending.values()) for (const { reject } of pending.splice(0)) reject(this.#failure);
  }
}

/** If too many files are open to start a thread, Node says so only in the message of its error, not by a code. */
function failureOf(cause: unknown): Error {
  const isOutOfDescriptors = /\bE[MN]FILE\b|too many open files/.test(String(cause));
  if (isOutOfDescriptors) return new TooManyFilesError("too many files are open to start a writing thread", { cause });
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
    thread.post({ kind: "open", lane, fd });
    return {
      write: async (slot, bytes, position) => {
        thread.registerSlot(slot);
        await thread.call({ kind: "write", lane, slot: slot.id, bytes, position });
      },
      digest: async (algorithm, length) => await thread.call({ kind: "digest", lane, algorithm, length }),
      rewind: (length) => thread.post({ kind: "rewind", lane, length }),
      hasEnded: () => thread.hasEnded,
      close: () => {
        thread.lanes -= 1;
        thread.forget(lane);
        thread.post({ kind: "close", lane });
      },
    };
  }

  /** Stops the threads to free their memory, unless a lane is open. @returns whether they were stopped. */
  stopIfIdle(): boolean {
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
    const best = this.#threads.toSorted((left, right) => left.lanes - right.lanes)[0];
    if (best !== undefined && (best.lanes === 0 || this.#threads.length >= this.#threadsMax)) return best;
    const thread = new Thread();
    this.#threads = [...this.#threads, thread];
    return thread;
  }
}
