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
const BUFFERED_LENGTH_MAX = 16 * 1024 * 1024;
/** Maximum duration of the last flush, because the process has to end. */
const FLUSH_MS_MAX = 200;
/** Pipe writes up to this size are atomic (PIPE_BUF), so an exit truncates none of their lines. */
const PIPE_BUF_BYTES = 4096;
/**
 * A larger backlog is written at once, because 4 KiB per event-loop iteration cannot keep up with a busy request log. A
 * crash during such a write can truncate it.
 */
const BACKLOG_BYTES_MAX = 1024 * 1024;
const ERROR_LINE = '{"level":"error"';
const POOL_WAIT_MS = 1_000;
const WORKER_SCRIPT = `process.getBuiltinModule("fs").writeFileSync(${STANDARD_ERROR}, process.getBuiltinModule("worker_threads").workerData)`;

export class StandardError {
  #lines = "";
  /** Bytes taken from `#lines` and not yet written. The first `#inFlightBytes` of them are being written. */
  #unwritten = Buffer.alloc(0);
  #inFlightBytes = 0;
  #retry: NodeJS.Timeout | undefined;
  /** Runs while the probe of the thread pool is pending. */
  #bypassTimer: NodeJS.Timeout | undefined;
  #hasThread = false;
  #isScheduled = false;

  write(line: string): void {
    if (this.#lines.length >= BUFFERED_LENGTH_MAX) return;
    this.#lines += line;
    if (line.startsWith(ERROR_LINE) && this.#bypassTimer === undefined) this.#probePool();
    // Deferred, so that the lines of one event loop iteration share a write, and `flush` can still take them.
    if (this.#inFlightBytes > 0 || this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#writeNext();
    });
  }

  /** Writes all buffered lines synchronously, retrying EAGAIN for up to `FLUSH_MS_MAX`. */
  flush(): void {
    // A write that is not atomic may have stopped inside a line.
    if (this.#inFlightBytes > PIPE_BUF_BYTES) this.#lines = `\n${this.#lines}`;
    let remaining = Buffer.concat([this.#unwritten.subarray(this.#inFlightBytes), Buffer.from(this.#lines)]);
    this.#lines = "";
    this.#unwritten = this.#unwritten.subarray(0, this.#inFlightBytes);
    const endMs = performance.now() + FLUSH_MS_MAX;
    while (remaining.length > 0 && performance.now() < endMs) {
      try {
        remaining = remaining.subarray(writeSync(STANDARD_ERROR, remaining));
      } catch (cause) {
        if (codeOf(cause) !== "EAGAIN") return;
      }
    }
  }

  #probePool(): void {
    this.#bypassTimer = setInterval(() => this.#bypassPool(), POOL_WAIT_MS).unref();
    fstat(STANDARD_ERROR, () => {
      clearInterval(this.#bypassTimer);
      this.#bypassTimer = undefined;
      this.#writeNext();
    });
  }

  /** One thread at a time, because the log may be on the disk that hangs. */
  #bypassPool(): void {
    if (this.#hasThread || this.#lines === "") return;
    const thread = new Worker(WORKER_SCRIPT, { eval: true, workerData: this.#lines, execArgv: [] });
    this.#lines = "";
    this.#hasThread = true;
    thread.unref();
    thread.on("error", () => undefined);
    thread.on("exit", () => {
      this.#hasThread = false;
    });
  }

  #writeNext(): void {
    if (this.#inFlightBytes > 0) return;
    if (this.#unwritten.length === 0 && this.#bypassTimer === undefined) {
      this.#unwritten = Buffer.from(this.#lines);
      this.#lines = "";
    }
    if (this.#unwritten.length === 0) return;
    // End at a newline if possible, so that a worker thread's output does not land inside a line.
    const wholeLines = this.#unwritten.lastIndexOf("\n", PIPE_BUF_BYTES - 1) + 1;
    this.#inFlightBytes = wholeLines > 0 ? wholeLines : Math.min(this.#unwritten.length, PIPE_BUF_BYTES);
    if (this.#unwritten.length + this.#lines.length > BACKLOG_BYTES_MAX) this.#inFlightBytes = this.#unwritten.length;
    write(STANDARD_ERROR, this.#unwritten, 0, this.#inFlightBytes, null, (error, written) => {
      this.#inFlightBytes = 0;
      this.#unwritten = this.#unwritten.subarray(error === null ? written : 0);
      clearTimeout(this.#retry);
      if (error === null) this.#writeNext();
      else this.#retry = setTimeout(() => this.#writeNext(), RETRY_MS).unref();
    });
  }
}
