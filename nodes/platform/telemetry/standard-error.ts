/**
 * Writes lines to standard error, which may be a file on a full disk, or an unread pipe. Neither may block or crash the
 * node, so lines are buffered up to a limit, and dropped beyond it. Pino's own destination throws system errors, and
 * its flush retries forever.
 *
 * Writes go through libuv's thread pool, which a hung disk can exhaust just when the log matters. So an error line
 * first probes the pool. While the probe is pending, short-lived worker threads write the lines instead.
 */
import { fstat, write, writeSync } from "node:fs";
import { Worker } from "node:worker_threads";

import { codeOf } from "../system/system-error.ts";

export const STANDARD_ERROR = 2;
const RETRY_MS = 100;
const WAITING_LENGTH_MAX = 16 * 1024 * 1024;
/** Maximum duration of the last flush, because the process has to end. */
const FLUSH_MS_MAX = 200;
/** Pipe writes up to this size are atomic (PIPE_BUF), so no line is truncated when the process exits. */
const PIECE_BYTES = 4096;
const ERROR_LINE = '{"level":"error"';
const POOL_WAIT_MS = 1_000;
const WRITE_LINES = `process.getBuiltinModule("fs").writeFileSync(${STANDARD_ERROR}, process.getBuiltinModule("worker_threads").workerData)`;

export class StandardError {
  #lines = "";
  /** Bytes taken from `#lines` and not yet written. The first `#inFlightBytes` of them are being written. */
  #rest = Buffer.alloc(0);
  #writing = 0;
  #retry: NodeJS.Timeout | undefined;
  /** Runs while the probe of the thread pool is pending. */
  #bypassing: NodeJS.Timeout | undefined;
  #hasThread = false;

  write(line: string): void {
    if (this.#lines.length >= WAITING_LENGTH_MAX) return;
    this.#lines += line;
    if (line.startsWith(ERROR_LINE) && this.#bypassing === undefined) this.#askPool();
    // Deferred, so that the lines of one event loop iteration share a write, and `flush` can still take them.
    if (this.#writing === 0) setImmediate(() => this.#go());
  }

  /** Writes all buffered lines synchronously, retrying EAGAIN for up to `FLUSH_MS_MAX`. */
  flush(): void {
    let left = Buffer.concat([this.#rest.subarray(this.#writing), Buffer.from(this.#lines)]);
    this.#lines = "";
    this.#rest = this.#rest.subarray(0, this.#writing);
    const endMs = performance.now() + FLUSH_MS_MAX;
    while (left.length > 0 && performance.now() < endMs) {
      try {
        left = left.subarray(writeSync(STANDARD_ERROR, left));
      } catch (cause) {
        if (codeOf(cause) !== "EAGAIN") return;
      }
    }
  }

  #askPool(): void {
    this.#bypassing = setInterval(() => this.#bypassPool(), POOL_WAIT_MS).unref();
    fstat(STANDARD_ERROR, () => {
      clearInterval(this.#bypassing);
      this.#bypassing = undefined;
      this.#go();
    });
  }

  /** One thread at a time, because the log may be on the disk that hangs. */
  #bypassPool(): void {
    if (this.#hasThread || this.#lines === "") return;
    const thread = new Worker(WRITE_LINES, { eval: true, workerData: this.#lines, execArgv: [] });
    this.#lines = "";
    this.#hasThread = true;
    thread.unref();
    thread.on("error", () => undefined);
    thread.on("exit", () => {
      this.#hasThread = false;
    });
  }

  #go(): void {
    if (this.#writing > 0) return;
    if (this.#rest.length === 0 && this.#bypassing === undefined) {
      this.#rest = Buffer.from(this.#lines);
      this.#lines = "";
    }
    if (this.#rest.length === 0) return;
    // End at a newline if possible, so that a worker thread's output does not land inside a line.
    const wholeLines = this.#rest.lastIndexOf("\n", PIECE_BYTES - 1) + 1;
    this.#writing = wholeLines > 0 ? wholeLines : Math.min(this.#rest.length, PIECE_BYTES);
    write(STANDARD_ERROR, this.#rest, 0, this.#writing, null, (error, written) => {
      this.#writing = 0;
      this.#rest = this.#rest.subarray(error === null ? written : 0);
      clearTimeout(this.#retry);
      if (error === null) this.#go();
      else this.#retry = setTimeout(() => this.#go(), RETRY_MS).unref();
    });
  }
}
