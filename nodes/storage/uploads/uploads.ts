/**
 * Upload sessions: a client opens one, sends bytes in one or more requests, and commits them under their digest.
 *
 * All requests of a session wait in one queue, and each rechecks the session when it runs. Registries in which a late
 * PATCH could still write while a PUT was being committed have served other bytes than they had acknowledged. Here the
 * bytes can't change once they are hashed for the last time, because no other request runs meanwhile. Of two PUTs, one
 * ends the session and the other finds none.
 *
 * A request is atomic: if its body breaks off, is longer or shorter than declared, or does not match the digest, the
 * session continues at the offset that it had before.
 */

import type { CausalToken } from "../../../shared/crdt/causal-token.ts";
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import {
  UPLOAD_ABANDONED_MS,
  UPLOAD_EMPTY_IDLE_MS_MAX,
  UPLOAD_IDLE_MS_MAX,
  UPLOAD_SWEEP_MS,
  UPLOAD_TOUCH_MS,
  UPLOAD_WAITERS_MAX,
} from "../../../shared/limits.ts";
import type { UploadRange } from "../../../shared/oci/byte-range.ts";
import { algorithmOf, type Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { StreamingPut } from "../../ports/blob-store.ts";
import type { Timer, Timers } from "../../ports/timers.ts";
import type { Blobs } from "../blobs/blobs.ts";
import type { IncomingBytes } from "../blobs/incoming-bytes.ts";
import type { SizedBlob } from "../images/repository-graph.ts";
import { OutOfSpaceError } from "../writer/disk-full.ts";
import { fencedError } from "../writer/group-commit.ts";
import type { Transaction } from "../writer/transaction.ts";
import { IdleFiles } from "./idle-files.ts";
import type { UploadObserver, UploadSizeLimiter } from "./upload-observer.ts";
import { UploadRecovery, type UploadRecoveryDeps } from "./upload-recovery.ts";
import {
  discard,
  rollBack,
  stagingNameOf,
  tooManyRequests,
  type UploadOutcome,
  type UploadSender,
  type UploadSession,
  UploadSessions,
} from "./upload-sessions.ts";

/** How many leading bytes the size limiter (`UploadSizeLimiter`) gets: enough to tell most layers apart. */
const PREFIX_BYTES = 512;

export type UploadsDeps = UploadRecoveryDeps & {
  readonly blobs: Blobs;
  readonly timers: Timers;
  /** Sessions that one client may have open; `UPLOAD_SESSIONS_PER_CLIENT_MAX` unless the operator sets another. */
  readonly sessionsPerClientMax?: number;
  /** Sessions that may keep their file open between two requests; all of them by default. */
  readonly idleFilesMax?: number;
};

/** `offset` bytes have been accepted, and the next chunk must start there. */
export type UploadStatus = { readonly id: string; readonly offset: number };

export type OnStoring = (bytes?: Pick<IncomingBytes, "isAdvancing">) => void;

export type AppendRequest = UploadSender & {
  readonly repo: RepositoryName;
  readonly id: string;
  /** A chunk need only be valid until the next is requested. */
  readonly body: AsyncIterable<Uint8Array>;
  /** The length of the body, if the client has announced it. */
  readonly declaredBytes?: number | undefined;
  /** The position of the bytes. If `undefined`, they are appended at the current offset. */
  readonly range: UploadRange | undefined;
  readonly signal: AbortSignal;
  readonly meter?: UploadSizeLimiter | undefined;
  /** Called when the request leaves its session's queue, and again once it has opened the bytes. */
  readonly onStoring?: OnStoring;
};

/** A blob that was linked to a repository. It has a token only if linking needed an op, as after a delete. */
export type LinkedBlob = { readonly digest: Digest; readonly token: CausalToken | undefined };

export type FinishRequest = AppendRequest & {
  readonly digest: Digest;
  readonly actor: string;
  readonly onStored?: (blob: SizedBlob) => void;
};

/** A session that holds bytes. It is abandoned when no client has used it for a while. */
export type UnfinishedSession = Pick<UploadSession, "isOutOfSpace" | "beginning"> & {
  readonly id: string;
  readonly repo: RepositoryName;
  readonly size: number;
  readonly isAbandoned: boolean;
};

export class Uploads {
  readonly #deps: UploadsDeps;
  readonly #sessions: UploadSessions;
  readonly #recovery: UploadRecovery;
  readonly #idle: IdleFiles;
  readonly #openedMs: number;
  #observer: UploadObserver | undefined;
  #isClosed = false;
  #sweeping: Promise<void> = Promise.resolve();
  #nextSweep: Timer | undefined;

  private constructor(deps: UploadsDeps) {
    this.#deps = deps;
    this.#openedMs = deps.clock.monotonicMs();
    this.#sessions = new UploadSessions(deps);
    this.#idle = new IdleFiles(deps);
    this.#recovery = new UploadRecovery(deps, this.#sessions);
  }

  /** Removes expired sessions and orphaned staging files before it resolves. Failures are only logged. */
  static async open(deps: UploadsDeps, isReadOnly = false): Promise<Uploads> {
    const uploads = new Uploads(deps);
    if (!isReadOnly) await uploads.#sweepAndRepeat();
    return uploads;
  }

  observe(observer: UploadObserver): void {
    this.#observer = observer;
  }

  /**
   * Opens a session, which counts towards the limit of `client`.
   * @throws {RegistryError} `TOOMANYREQUESTS` when there are too many, `UNAVAILABLE` when the disk is nearly full or
   * the node is fenced or leaving.
   */
  async start(repo: RepositoryName, actor: string, client?: string): Promise<UploadStatus> {
    const { clock, metadata, random } = this.#deps;
    await this.#recovery.load();
    const fence = metadata.fenceReason();
    if (fence !== undefined) throw fencedError(fence);
    metadata.writeGate.expectNoHold("leaving");
    metadata.writeGate.expectNoHold("prefix");
    await this.#deps.blobs.space.open("upload").spend(0);
    const ids = await this.#recovery.ids(actor);
    this.#sessions.expectCapacity(client);

    const nowMs = clock.wallMs();
    const id = ids.issue(repo, { boot: metadata.self.boot, startedMs: nowMs }, random, actor);
    this.#sessions.add(
      { id, repo, startedMs: nowMs, touchedMs: nowMs },
      { offset: 0, idleSinceMs: clock.monotonicMs(), client },
    );
    return { id, offset: 0 };
  }

  /** Does not wait for a request in progress, whose bytes count only once all of them have arrived. */
  async status(repo: RepositoryName, id: string): Promise<UploadStatus> {
    const { offset } = await this.#find(repo, id);
    return { id, offset };
  }

  /**
   * Appends the body atomically.
   * @throws {RegistryError} `BLOB_UPLOAD_INVALID` with the offset when the range does not start there, or does not
   * match the body's length; `BLOB_UPLOAD_UNKNOWN`; `TOOMANYREQUESTS` when the session's queue is full; `UNAVAILABLE`
   * when the disk is full. Errors of the body or the signal pass through.
   */
  async append(request: AppendRequest): Promise<UploadStatus> {
    return await this.#atomically(request, async (session) => {
      const staging = await this.#stagingOf(session);
      await this.#receive(session, staging, request);
      // Flush to the staging file: acknowledged bytes must survive a process restart.
      await staging.settle();
      if (staging.size() > 0) await this.#touch(session);
      session.offset = staging.size();
      return { id: request.id, offset: session.offset };
    });
  }

  /**
   * Appends the last bytes, if any, and durably commits the upload as the blob `digest` of the repository.
   * @throws {RegistryError} as `append` does, and `DIGEST_INVALID` when the bytes do not match. The session is then
   * unchanged, as it is when `Metadata.expectLinkable` rejects.
   */
  async finish(request: FinishRequest): Promise<LinkedBlob> {
    const { repo, id, digest, actor } = request;
    return await this.#atomically(request, async (session) => {
      const staging = await this.#stagingOf(session);
      using put = session.offset === 0 ? this.#deps.blobs.beginPut(staging, digest, request.declaredBytes) : undefined;
      await this.#receive(session, staging, request, put);
      const actual = await staging.digest(algorithmOf(digest));
      if (actual !== digest) throw new RegistryError("DIGEST_INVALID", { claimed: digest, actual });
      await this.#deps.metadata.expectLinkable(repo, digest);
      await request.meter?.checkFinalSize(staging.size());

      using _ = this.#observer?.onCommitting(id, { digest, size: staging.size() });
      // From here on the bytes belong to the commit: if it fails, none of them is left.
      session.staging = undefined;
      let token: CausalToken | undefined;
      try {
        const also = (transaction: Transaction): void => {
          if (session.isRecorded) transaction.dropUpload(id);
        };
        token = await this.#deps.blobs.commitWith(staging, digest, { repo, actor, also, put });
      } catch (cause) {
        // The bytes survive an outage of the store: clients retry only the last request, and rely on the earlier chunks.
        if (cause instanceof BlobStoreUnavailableError) session.staging = staging;
        else await this.#cleanUp(async () => await discard(session, staging));
        throw cause;
      }
      request.onStored?.({ digest, size: staging.size() });
      this.#observer?.onCommitted(request, { digest, size: staging.size(), bytes: staging.inlineBytes() });
      await this.#observer?.awaitCopies(id, staging.size() > session.offset, request.signal);
      this.#end(session, "finished");
      return { digest, token };
    });
  }

  /** Also ends the requests that are still sending. @throws {RegistryError} `BLOB_UPLOAD_UNKNOWN` */
  async cancel(repo: RepositoryName, id: string): Promise<void> {
    const session = await this.#find(repo, id);
    for (const sender of session.senders) sender.abortBody?.(unknownUpload(id));
    await this.#queue(session, async () => {
      try {
        await this.#drop(session, "cancelled");
      } catch (cause) {
        throw this.#deps.blobs.handleDiskError(cause);
      }
    });
  }

  unfinished(): readonly UnfinishedSession[] {
    return [...this.#sessions.values()].map((session) => this.#describe(session)).filter(({ size }) => size > 0);
  }

  /** Ends those of the sessions that are still abandoned or out of space, and returns them. */
  async discardAbandoned(listed: readonly UnfinishedSession[]): Promise<readonly UnfinishedSession[]> {
    const ended: UnfinishedSession[] = [];
    for (const { id } of listed) {
      const session = this.#sessions.get(id);
      const now = session === undefined ? undefined : this.#describe(session);
      if (session === undefined || now === undefined || !(now.isAbandoned || now.isOutOfSpace)) continue;
      await this.#cleanUp(async () => await this.#queue(session, async () => await this.#drop(session, "abandoned")));
      if (session.offset > 0) continue;
      this.#deps.telemetry.log("info", "gave up an abandoned upload", { repo: now.repo, size: now.size });
      ended.push(now);
    }
    return ended;
  }

  /**
   * Ends the sessions that nobody has used for too long, and frees staged bytes that no session needs.
   * Returns how many ended.
   * @throws the first failure, after everything has been tried.
   */
  async sweep(): Promise<number> {
    await this.#recovery.load();
    let ended = 0;
    const failures: unknown[] = [];
    for (const session of this.#sessions.values()) {
      // A session with a request in progress is not idle. A request that arrives during the expiry finds it ended.
      if (session.queue.pending > 0) continue;
      try {
        if (await session.queue.run(async () => await this.#expireIfIdle(session))) ended += 1;
      } catch (cause) {
        failures.push(cause);
      }
    }
    await this.#recovery.freeAbandoned();
    if (failures.length > 0) throw failures[0];
    return ended;
  }

  /** Closes all files, once the requests that are in progress have ended. Sessions continue after the next start. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#nextSweep?.cancel();
    await this.#sweeping;
    for (const session of this.#sessions.values()) {
      await session.queue.run(async () => {
        this.#idle.delete(session);
        await session.staging?.close();
      });
    }
  }

  #describe({
    row,
    queue,
    senders,
    staging,
    offset,
    idleSinceMs,
    isOutOfSpace,
    beginning,
  }: UploadSession): UnfinishedSession {
    const isIdle = queue.pending === 0 && senders.size === 0;
    // Downtime does not count as idle time, because no client could resume then.
    const idleMs = this.#deps.clock.monotonicMs() - Math.max(idleSinceMs, this.#openedMs);
    const states = { isAbandoned: isIdle && idleMs >= UPLOAD_ABANDONED_MS, isOutOfSpace: isIdle && isOutOfSpace };
    return { id: row.id, repo: row.repo, size: isIdle ? offset : (staging?.size() ?? offset), beginning, ...states };
  }

  async #find(repo: RepositoryName, id: string): Promise<UploadSession> {
    await this.#recovery.load();
    const session = this.#sessions.get(id) ?? this.#recovery.resume(repo, id);
    if (session === undefined || session.row.repo !== repo) throw unknownUpload(id);
    return session;
  }

  /** Runs a request in its session's queue, and rolls the session back if it fails. */
  async #atomically<T>(request: AppendRequest, task: (session: UploadSession) => Promise<T>): Promise<T> {
    const session = await this.#find(request.repo, request.id);
    session.senders.add(request);
    using _ = { [Symbol.dispose]: () => session.senders.delete(request) };
    return await this.#queue(session, async () => {
      request.signal.throwIfAborted();
      request.onStoring?.();
      session.isOutOfSpace = false;
      try {
        return await task(session);
      } catch (cause) {
        const refusal = this.#deps.blobs.handleDiskError(cause);
        session.isOutOfSpace = refusal instanceof OutOfSpaceError;
        if (session.staging?.size() !== session.offset) this.#observer?.onRolledBack(request.id);
        await this.#cleanUp(async () => await rollBack(session));
        throw refusal;
      }
    });
  }

  /** Runs a clean-up after a failure, and only logs its errors: on a failing disk the clean-up may fail too. */
  async #cleanUp(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#deps.blobs.handleDiskError(error);
      this.#deps.telemetry.log("warn", "could not remove the bytes of a failed upload", { error });
    }
  }

  async #queue<T>(session: UploadSession, task: () => Promise<T>): Promise<T> {
    if (session.queue.pending > UPLOAD_WAITERS_MAX) throw tooManyRequests({ waitersMax: UPLOAD_WAITERS_MAX });
    return await session.queue.run(async () => {
      if (session.isEnded) throw unknownUpload(session.row.id);
      this.#idle.delete(session);
      try {
        return await task();
      } finally {
        session.idleSinceMs = this.#deps.clock.monotonicMs();
        if (session.staging !== undefined) this.#idle.add(session);
      }
    });
  }

  async #receive(
    session: UploadSession,
    staging: IncomingBytes,
    request: AppendRequest,
    put?: StreamingPut,
  ): Promise<void> {
    const { body, range, signal, declaredBytes = 0, meter } = request;
    const { offset } = session;
    const bodyBytes = request.declaredBytes ?? Number.POSITIVE_INFINITY;
    if (range !== undefined && range.start !== offset) throw outOfOrder(offset);
    const end = range === undefined ? undefined : range.end + 1;
    session.beginning = session.beginning.slice(0, offset);
    request.onStoring?.(staging);
    if (declaredBytes > 0) await meter?.checkDeclaredSize(offset + declaredBytes);
    using _ = declaredBytes > 0 ? await staging.reserve(declaredBytes) : undefined;
    for await (const bytes of body) {
      signal.throwIfAborted();
      if (end !== undefined && staging.size() + bytes.length > end) throw outOfOrder(offset);
      if (meter !== undefined) {
        if (session.beginning.length === staging.size() && staging.size() < PREFIX_BYTES) {
          session.beginning += bufferOf(bytes).toString("latin1", 0, PREFIX_BYTES - staging.size());
        }
        await meter.checkPartialSize(staging.size() + bytes.length, session.beginning);
      }
      await staging.append(bytes);
      this.#observer?.onGrown(request, staging);
      if (put !== undefined) await put.advance();
      const chunk = { bytes: bytes.length, bodyBytes, unreadBytes: offset + bodyBytes - staging.size() };
      const paced = this.#observer?.pace(request.id, chunk, signal);
      if (paced !== undefined) await paced;
    }
    if (end !== undefined && staging.size() !== end) throw outOfOrder(offset);
  }

  async #stagingOf(session: UploadSession): Promise<IncomingBytes> {
    session.staging ??= await this.#openStaging(session);
    await rollBack(session);
    return session.staging;
  }

  async #openStaging(session: UploadSession): Promise<IncomingBytes> {
    const { blobs } = this.#deps;
    const file = await this.#recovery.reopen(session);
    session.mayHaveFile = false;
    // The bytes of an unpersisted session were never acknowledged.
    session.offset = session.isRecorded ? (file?.size() ?? 0) : 0;
    return file === undefined ? blobs.newStaging(stagingNameOf(session.row.id)) : blobs.resumeStaging(file);
  }

  /** Persists the session, and refreshes its timestamp only periodically: an fsync per request costs too much. */
  async #touch(session: UploadSession): Promise<void> {
    const { clock, metadata } = this.#deps;
    const touchedMs = clock.wallMs();
    if (session.isRecorded && Math.abs(touchedMs - session.row.touchedMs) < UPLOAD_TOUCH_MS) return;
    session.row = { ...session.row, touchedMs };
    await metadata.transact(metadata.self.node, async (transaction) => transaction.putUpload(session.row));
    session.isRecorded = true;
  }

  async #drop(session: UploadSession, ending: UploadOutcome): Promise<void> {
    const { metadata } = this.#deps;
    const { id } = session.row;
    // Bytes first: on a full disk, deleting the row may need their space. If that fails, the session stays, at offset 0.
    await discard(session, session.staging ?? (await this.#openStaging(session)));
    if (session.isRecorded) {
      await metadata.transact(metadata.self.node, async (transaction) => transaction.dropUpload(id));
    }
    this.#end(session, ending);
  }

  /** Ends the session if it was unused for too long, and reports whether it did. */
  async #expireIfIdle(session: UploadSession): Promise<boolean> {
    const idleMs = this.#deps.clock.monotonicMs() - session.idleSinceMs;
    const isExpired = idleMs > (session.offset === 0 ? UPLOAD_EMPTY_IDLE_MS_MAX : UPLOAD_IDLE_MS_MAX);
    if (isExpired) await this.#drop(session, "expired");
    return isExpired;
  }

  /** Never rejects: a failed sweep is logged, and fences the node if the disk is to blame. The next may succeed. */
  async #sweepAndRepeat(): Promise<void> {
    try {
      await this.sweep();
    } catch (error) {
      this.#deps.blobs.handleDiskError(error);
      this.#deps.telemetry.log("error", "could not clean up old uploads", { error });
    }
    if (this.#isClosed) return;
    this.#nextSweep = this.#deps.timers.after(UPLOAD_SWEEP_MS, () => {
      this.#sweeping = this.#sweepAndRepeat();
    });
  }

  #end(session: UploadSession, result: UploadOutcome): void {
    session.isEnded = true;
    this.#observer?.onEnded(session.row.id);
    this.#idle.delete(session);
    this.#sessions.delete(session.row.id);
    this.#deps.telemetry.count("meridian_uploads_total", { result });
  }
}

function unknownUpload(id: string): RegistryError {
  return new RegistryError("BLOB_UPLOAD_UNKNOWN", { id: id.slice(0, 128) });
}

function outOfOrder(offset: number): RegistryError {
  return new RegistryError("BLOB_UPLOAD_INVALID", { offset }, { message: "the bytes do not continue this upload" });
}
