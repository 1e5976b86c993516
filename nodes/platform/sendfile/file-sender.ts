/**
 * Sends files to sockets with zero-copy `sendfile`, on worker threads.
 *
 * A file descriptor can be reused as soon as it is closed, and a thread that still wrote to it would put a layer into
 * another client's response. So the thread never gets the socket's own descriptor, but a duplicate that only the thread
 * closes. The file stays open until the thread has replied. The main thread keeps a second duplicate, with which it can
 * shut the connection down at any time.
 */

import { closeSync } from "node:fs";
import { availableParallelism } from "node:os";
import { DescriptorBudget } from "../../../shared/collections/descriptor-budget.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { SendTarget } from "../../ports/sendable.ts";
import { cFunctions } from "../system/c-library.ts";
import { type Outcome, SendLane } from "./send-lane.ts";
import { SENDFILE } from "./send-thread.ts";

/**
 * Maximum concurrent `sendfile` transfers. Each takes two more file descriptors. Beyond this the node copies the bytes
 * itself.
 */
export const SENDFILE_TRANSFERS_MAX = 1_024;

/** The kernel does most of TCP's work on the thread that sends, so one thread would limit a node to a few GiB/s. */
const THREADS_MAX = 4;
const TRANSFERS_BEFORE_NEXT_THREAD = 3;

const SIGNATURES = {
  dup: { arguments: ["i32"], return: "i32" },
  shutdown: { arguments: ["i32", "i32"], return: "i32" },
  // Only the thread calls it. It is listed here so that no thread starts if libc does not have it.
  ...SENDFILE,
} as const;
const SHUT_RDWR = 2;

export class FileSender {
  /** Loaded at the first send, to keep startup fast. */
  #library: { readonly functions: ReturnType<typeof cFunctions<typeof SIGNATURES>> } | undefined;
  readonly #lanes = Array.from({ length: Math.min(availableParallelism(), THREADS_MAX) }, () => new SendLane());
  readonly #descriptors: DescriptorBudget;
  #lastId = 0;
  #inFlight = 0;

  constructor(descriptors = new DescriptorBudget()) {
    this.#descriptors = descriptors;
  }

  /** Sends a span of `file`, which must stay open. Returns `undefined` if that is not possible now. */
  send(file: number, span: ByteSpan, target: SendTarget): Promise<Outcome> | undefined {
    const { socket, idleMs, signal } = target;
    this.#library ??= { functions: cFunctions(SIGNATURES) };
    if (this.#library.functions === undefined || this.#inFlight >= SENDFILE_TRANSFERS_MAX) return undefined;
    // Slow clients keep the two descriptors for long, so they must not be ones that a request needs.
    if (!this.#descriptors.isPlentiful) return undefined;
    const { dup, shutdown } = this.#library.functions;
    const [controlFd, connection] = [dup(socket), dup(socket)];
    if (controlFd < 0 || connection < 0) {
      // Too many open files.
      for (const descriptor of [controlFd, connection]) if (descriptor >= 0) closeSync(descriptor);
      return undefined;
    }
    this.#lastId += 1;
    const request = { id: this.#lastId, connection, file, span, idleMs };
    const end = (): void => void shutdown(controlFd, SHUT_RDWR);
    this.#inFlight += 1;
    const release = this.#descriptors.take(2);
    return this.#shutDownOnFailure(this.#chooseLane().submit(request, target), { end, signal }).finally(() => {
      this.#inFlight -= 1;
      closeSync(controlFd);
      release();
    });
  }

  /** Stops the idle threads, to free their memory. */
  stopIfIdle(): void {
    for (const lane of this.#lanes) lane.stopIfIdle();
  }

  /** Stops the threads, which aborts their transfers. */
  async stop(): Promise<void> {
    await Promise.all(this.#lanes.map(async (lane) => await lane.stop()));
  }

  /** A thread takes memory, so a further one starts only when each of the others has `TRANSFERS_BEFORE_NEXT_THREAD`. */
  #chooseLane(): SendLane {
    const withRoom = this.#lanes.find(({ transfers }) => transfers < TRANSFERS_BEFORE_NEXT_THREAD);
    return withRoom ?? this.#lanes.reduce((best, other) => (other.transfers < best.transfers ? other : best));
  }

  /**
   * Shuts the connection down on abort or after an incomplete send. It is unusable then, and would stay open forever if
   * the thread had not started on it.
   */
  async #shutDownOnFailure(
    outcome: Promise<Outcome>,
    { end, signal }: { readonly end: () => void; readonly signal: AbortSignal },
  ): Promise<Outcome> {
    signal.addEventListener("abort", end, { once: true });
    let result: Outcome = false;
    try {
      result = await outcome;
      return result;
    } finally {
      signal.removeEventListener("abort", end);
      if (result === false) end();
    }
  }
}
