/** A client's connection on its TLS thread, after the handshake. Its counterpart is `thread-socket.ts`. */
import type { TLSSocket } from "node:tls";
import { freeMemory } from "../../../shared/free-memory.ts";
import { unreachable } from "../../../shared/invariant.ts";
import { type CopyRequest, type FileCopier, WRITE_BYTES } from "../bulk/file-copier.ts";
import { type ConnectionCommand, joinForTransfer, type Outbox, type ThreadEvent } from "./messages.ts";

/** Flow control: bytes that the main thread may have yet to process. Only a long upload earns the larger window. */
const WINDOW_BYTES = { min: 64 * 1024, max: 1024 * 1024 } as const;
const WINDOW_SHARE_OF_CONSUMED = 1 / 16;

type ThreadConnectionDeps = {
  readonly id: number;
  readonly socket: TLSSocket;
  readonly outbox: Outbox<ThreadEvent>;
  readonly copier: FileCopier;
};

type RunningCopy = {
  readonly closed: AbortController;
  readonly interrupt: AbortController;
  readonly done: Promise<void>;
};

export class ThreadConnection {
  readonly #deps: ThreadConnectionDeps;
  /** TLS delivers records of 16 KiB, and the main thread pays for each chunk, so an iteration's records are joined. */
  readonly #records: Uint8Array[] = [];
  #receivedBytes = 0;
  #consumedBytes = 0;
  #copy: RunningCopy | undefined;

  constructor(deps: ThreadConnectionDeps) {
    this.#deps = deps;
    const { id, socket, outbox } = deps;
    // The main thread decides what follows the client's end.
    socket.allowHalfOpen = true;
    socket.on("data", (record: Buffer) => this.#onRecord(record));
    socket.on("error", () => socket.destroy());
    socket.on("end", () => {
      this.#forwardRecords();
      outbox.add({ kind: "end", id });
    });
  }

  handle(command: ConnectionCommand): void {
    const { id, socket, outbox } = this.#deps;
    switch (command.kind) {
      case "write":
        return this.#write(command.bytes);
      case "copy": {
        const [closed, interrupt] = [new AbortController(), new AbortController()];
        this.#copy = { closed, interrupt, done: this.#copyFile(command.request, closed.signal, interrupt.signal) };
        return;
      }
      case "interrupt":
        return this.#copy?.interrupt.abort();
      case "consumed":
        this.#consumedBytes += command.length;
        if (!this.#isWindowFull) socket.resume();
        return;
      case "end":
        socket.end(() => outbox.add({ kind: "written", id }));
        return;
      default:
        unreachable(command);
    }
  }

  destroy(): void {
    this.#deps.socket.destroy();
  }

  /** Resolves when a copy in progress has reported its result. */
  async abortCopy(): Promise<void> {
    this.#copy?.closed.abort();
    await this.#copy?.done;
  }

  get #isWindowFull(): boolean {
    const windowBytes = Math.min(WINDOW_BYTES.max, WINDOW_BYTES.min + this.#consumedBytes * WINDOW_SHARE_OF_CONSUMED);
    return this.#receivedBytes - this.#consumedBytes >= windowBytes;
  }

  #onRecord(record: Uint8Array): void {
    if (this.#records.length === 0) this.#deps.outbox.beforePost(() => this.#forwardRecords());
    this.#records.push(record);
    this.#receivedBytes += record.length;
    if (this.#isWindowFull) this.#deps.socket.pause();
  }

  #forwardRecords(): void {
    if (this.#records.length === 0) return;
    const records = this.#records.splice(0);
    const bytes = joinForTransfer(records);
    // Otherwise each thread piles up records until its own collection. A record that shares its memory stays.
    for (const { buffer, length } of records) if (length === buffer.byteLength) freeMemory(buffer);
    this.#deps.outbox.add({ kind: "data", id: this.#deps.id, bytes }, bytes.buffer);
  }

  #write(bytes: Uint8Array): void {
    const { id, socket, outbox } = this.#deps;
    socket.write(bytes.subarray(0, WRITE_BYTES), (error) => {
      if (error instanceof Error || socket.destroyed) return;
      const isComplete = bytes.length <= WRITE_BYTES;
      outbox.add({ kind: isComplete ? "written" : "progress", id });
      if (!isComplete) this.#write(bytes.subarray(WRITE_BYTES));
    });
  }

  async #copyFile(request: CopyRequest, closed: AbortSignal, interrupt: AbortSignal): Promise<void> {
    const { id, socket, outbox, copier } = this.#deps;
    const result = await copier.copy(request, socket, closed, interrupt);
    this.#copy = undefined;
    outbox.add({ kind: "copied", id, result });
  }
}
