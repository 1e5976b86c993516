/**
 * Spreads clients' TLS connections over worker threads, so that a rollout is encrypted on all cores.
 *
 * A thread knows nothing of HTTP. It passes plaintext to and from the main thread, where the one request pipeline
 * decides everything, and sends spans of files on that thread's order. A thread that dies loses only its connections,
 * and is replaced. While none is running, the main thread keeps new connections.
 */
import type { Socket } from "node:net";
import { availableParallelism } from "node:os";
import process from "node:process";
import { Worker } from "node:worker_threads";
import { threadFile } from "../../../shared/package-files.ts";
import { unawaited } from "../../../shared/unawaited.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { BlockMemory } from "../bulk/block-cache.ts";
import type { BulkScheduler, OnWaited } from "../bulk/bulk-scheduler.ts";
import type { Credentials } from "./credentials.ts";
import { Inbox } from "./inbox.ts";
import { type Command, type HandshakeFailure, Outbox, type ThreadEvent, type ThreadSettings } from "./messages.ts";
import { defaultThreadCount } from "./thread-count.ts";
import { ThreadSocket } from "./thread-socket.ts";

/** With more new connections waiting at a thread, requests pause for their handshakes. */
const BACKLOG_MAX = 64;
const RESTART_DELAY_MS = 1_000;
/**
 * On few cores, passing plaintext between threads costs small requests a fifth of their rate. So by default the threads
 * take only the connections beyond this number, as in a rollout, whose handshakes would time out on one thread, and
 * those that arrive while the main thread is sending layers. A connection cannot move after its handshake.
 */
const FEW_CORES = { coresMax: 3, mainThreadConnections: 100 };

type TlsThreadsDeps = {
  readonly handshakeTimeoutMs: number;
  readonly telemetry: Telemetry;
  /** That of the main thread. */
  readonly scheduler: BulkScheduler;
  readonly blocks?: BlockMemory | undefined;
  readonly credentials: () => Credentials;
  readonly onHandshakeFailed: (failure: HandshakeFailure) => void;
  readonly onWaited: OnWaited;
};

type Thread = {
  readonly worker: Worker;
  readonly outbox: Outbox<Command>;
  readonly sockets: Map<number, ThreadSocket>;
  /** Connections that the thread has not got to yet. */
  backlog: number;
};

export class TlsThreads {
  readonly #deps: TlsThreadsDeps;
  readonly #workers = new Set<Worker>();
  readonly #ready = new Set<Thread>();
  readonly inbox = new Inbox(() => this.#ready.values().some(({ backlog }) => backlog > BACKLOG_MAX));
  #count = 0;
  #mainThreadConnections = 0;
  #lastId = 0;
  #isStopped = false;

  constructor(deps: TlsThreadsDeps) {
    this.#deps = deps;
  }

  /** Resolves when each thread is ready or has failed. Without `configured`, cores and memory set their number. */
  async start(configured: number | undefined): Promise<void> {
    const cores = availableParallelism();
    this.#count = configured ?? defaultThreadCount(cores, process.constrainedMemory());
    if (configured === undefined && cores <= FEW_CORES.coresMax) {
      this.#mainThreadConnections = FEW_CORES.mainThreadConnections;
    }
    this.#updateGauge();
    await Promise.all(Array.from({ length: this.#count }, async () => await this.#startThread()));
  }

  /** Moves a socket that was just accepted to the thread with the fewest. Returns `undefined` if it stays here. */
  handOver(accepted: Socket, openConnections: number): ThreadSocket | undefined {
    this.inbox.onConnection();
    if (openConnections < this.#mainThreadConnections && !this.#deps.scheduler.isBusyWithDownloads) return undefined;
    const [thread] = [...this.#ready].toSorted((one, other) => one.sockets.size - other.sockets.size);
    if (thread === undefined) return undefined;
    this.#lastId += 1;
    const id = this.#lastId;
    const socket = new ThreadSocket(id, accepted, thread.outbox);
    try {
      // Not batched: a socket can be moved only before it has read anything.
      thread.worker.postMessage([{ kind: "accept", id, socket: accepted } satisfies Command], [accepted]);
    } catch (cause) {
      this.#deps.telemetry.log("info", "cannot pass a connection to a TLS thread", { problem: String(cause) });
      // A failure at the very first connection means that this version of Node cannot pass sockets.
      if (id === 1) this.stop().catch(() => undefined);
      return undefined;
    }
    thread.sockets.set(id, socket);
    thread.backlog += 1;
    return socket;
  }

  updateCredentials(): void {
    const command: Command = { kind: "credentials", credentials: this.#deps.credentials() };
    for (const { worker } of this.#ready) worker.postMessage([command], []);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#ready.clear();
    await Promise.all([...this.#workers].map(async (worker) => await worker.terminate()));
  }

  async #startThread(): Promise<void> {
    if (this.#isStopped) return;
    const { promise, resolve } = Promise.withResolvers<undefined>();
    let worker: Worker;
    try {
      const { handshakeTimeoutMs: handshakeTimeout, blocks } = this.#deps;
      const workerData: ThreadSettings = { handshakeTimeout, threads: this.#count, blocks };
      worker = new Worker(threadFile("tls-thread"), { workerData });
    } catch (cause) {
      return this.#replaceThread(cause);
    }
    const thread: Thread = { worker, outbox: new Outbox(worker), sockets: new Map(), backlog: 0 };
    let failure: unknown;
    this.#workers.add(worker);
    worker.on("message", (events: readonly ThreadEvent[]) => {
      for (const event of events) this.#handle(thread, event);
    });
    worker.once("message", () => resolve(undefined));
    worker.on("error", (cause) => (failure = cause));
    worker.once("exit", () => {
      this.#workers.delete(worker);
      this.#ready.delete(thread);
      this.#updateGauge();
      for (const id of thread.sockets.keys()) this.#handle(thread, { kind: "closed", id });
      this.#replaceThread(failure);
      resolve(undefined);
    });
    await promise;
  }

  #replaceThread(cause: unknown): void {
    if (this.#isStopped) return;
    this.#deps.telemetry.log("error", "a TLS thread failed, and is restarted", { cause });
    setTimeout(() => unawaited(this.#startThread()), RESTART_DELAY_MS).unref();
  }

  #handle(thread: Thread, event: ThreadEvent): void {
    if (event.kind === "ready") {
      this.#ready.add(thread);
      this.updateCredentials();
      this.#updateGauge();
    } else if (event.kind === "accepted") {
      thread.backlog -= 1;
    } else if (event.kind === "waited") {
      this.#deps.onWaited(event.direction, event.seconds);
    } else if (event.kind === "handshake-failed") {
      this.#deps.onHandshakeFailed(event);
    } else {
      const socket = thread.sockets.get(event.id);
      this.inbox.add(() => socket?.handle(event));
      if (event.kind === "closed") thread.sockets.delete(event.id);
    }
  }

  #updateGauge(): void {
    this.#deps.telemetry.set("meridian_tls_threads", {}, this.#ready.size);
  }
}
