/**
 * Puts a thread's short work before its layers.
 *
 * An iteration of the event loop serves every ready socket, but accepts only one connection. If a thousand downloads
 * each sent a chunk per iteration, new clients would time out in their handshakes. So only a few transfers move per
 * iteration, and none while connections keep arriving. The downloads of an account go oldest first: the last host of
 * a rollout finishes no later for that, and the median host in half the time.
 */
import { SlotQueue } from "./slot-queue.ts";
import { threadCpuMs } from "./thread-cpu.ts";

/** Several, so that the disk reads while the thread encrypts. */
const FILE_SLOTS = 4;
/** Longest pause for new connections, so that a steady stream of them does not stop the transfers. */
const PAUSE_CPU_MS_MAX = 50;
const SAMPLE_MS = 250;

export type Direction = "download" | "upload";

/** Reports time that transfers have spent in a queue, summed over the transfers. */
export type OnWaited = (direction: Direction, seconds: number) => void;

export class BulkScheduler {
  /** Downloads from files, which hold their slots while the disk reads. */
  readonly files = this.#createQueue(FILE_SLOTS);
  /** Downloads from a bucket or a peer. They have their own queue, because they must go on while the disk hangs. */
  readonly streams = this.#createQueue(2);
  readonly uploads = this.#createQueue(2);
  readonly #onWaited: OnWaited;
  #hasNewConnection = false;
  #isScheduled = false;
  #isSampling = false;

  constructor(onWaited: OnWaited) {
    this.#onWaited = onWaited;
  }

  get waitingDownloads(): number {
    return this.files.length + this.streams.length;
  }

  get isBusyWithDownloads(): boolean {
    return this.files.isBusy || this.streams.isBusy;
  }

  /** Pauses the transfers until an iteration brings no connection, which shows that the listen backlog is empty. */
  onConnection(): void {
    this.#hasNewConnection = true;
  }

  #createQueue(slots: number): SlotQueue {
    return new SlotQueue({ slots, nowMs: () => performance.now(), onChange: () => this.#schedule() });
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    const deadlineCpuMs = threadCpuMs() + PAUSE_CPU_MS_MAX;
    setImmediate(() => this.#dispatchBy(deadlineCpuMs));
  }

  #dispatchBy(deadlineCpuMs: number): void {
    const shouldPause = this.#hasNewConnection && threadCpuMs() < deadlineCpuMs;
    this.#hasNewConnection = false;
    if (shouldPause) {
      setImmediate(() => this.#dispatchBy(deadlineCpuMs));
      return;
    }
    this.#isScheduled = false;
    for (const queue of [this.files, this.streams, this.uploads]) queue.dispatch();
    if (this.#isSampling || this.waitingDownloads + this.uploads.length === 0) return;
    const sinceMs = performance.now();
    this.#isSampling = true;
    setTimeout(() => this.#sample(sinceMs), SAMPLE_MS).unref();
  }

  /** Also dispatches, because a waiter becomes overdue even if no slot is released. */
  #sample(sinceMs: number): void {
    this.#isSampling = false;
    const seconds = (performance.now() - sinceMs) / 1000;
    this.#onWaited("download", this.waitingDownloads * seconds);
    this.#onWaited("upload", this.uploads.length * seconds);
    this.#schedule();
  }
}
