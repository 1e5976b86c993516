/**
 * Watches the downloads on one link. Handshakes show only that small packets pass: with a wrong MTU, they are answered
 * while no layer arrives. Such a link is *stalled*.
 *
 * A read that waits proves nothing, because the peer may be hashing the blob or serving other reads first. So the link
 * counts as stalled only if no other download delivers meanwhile, and a probe (a short read of the same blob) hangs too.
 */
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { PeerLink, PooledRead, ReadOptions } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Timer } from "../../ports/timers.ts";
import { withTimeout } from "../runtime/deadline.ts";
import type { Tasks } from "../runtime/tasks.ts";

const CHECK_PERIOD_MS = 1_000;
const FAILED_CHECKS_UNTIL_PROBE = 3;
const FAILED_CHECKS_UNTIL_STALLED = 6;
/** A download that has received more than this shows that large packets pass. */
const BULK_BYTES = 32 * 1024;
export const PROBE_BYTES = 2 * BULK_BYTES;
const PROBE_TIMEOUT_MS = 15_000;

export type DownloadMonitorDeps = Pick<Ports, "clock" | "timers"> & {
  readonly tasks: Tasks;
  readonly stopping: AbortSignal;
  /** Returns the time in which the peer should answer; `undefined` while it is unreachable. */
  readonly timeoutMsMin: () => number | undefined;
  readonly onStalledChanged: () => void;
};

type StoredRead = Pick<ReadOptions, "repo"> & { readonly digest: Digest };
type OpenDownload = (signal: AbortSignal, via: PooledRead) => AsyncIterable<Uint8Array>;

type Download = {
  /** Absent if the peer itself may have to wait for the bytes. */
  readonly stored: StoredRead | undefined;
  readonly cancellation: AbortController;
  /** Infinite while the caller processes a chunk. */
  waitingSinceMs: number;
};

export class DownloadMonitor {
  readonly link: PeerLink;
  readonly #deps: DownloadMonitorDeps;
  readonly #unwatched: PeerLink;
  readonly #downloads = new Set<Download>();
  readonly #closing = new AbortController();
  #lastByteAtMs = Number.NEGATIVE_INFINITY;
  #failedChecks = 0;
  #lastHungRead: StoredRead | undefined;
  #isProbing = false;
  #timer: Timer | undefined;

  constructor(deps: DownloadMonitorDeps, link: PeerLink) {
    this.#deps = deps;
    this.#unwatched = link;
    this.link = {
      ...link,
      readBlob: (digest, offset, outer, options = {}) => {
        const open: OpenDownload = (signal, via) => link.readBlob(digest, offset, signal, { ...options, ...via });
        return this.#watch(open, outer, options, readsStoredBlob(options) ? { digest, repo: options.repo } : undefined);
      },
      readBatch: (request, outer, options) => {
        const stored = request.isViaGateway ? undefined : request.blobs.find(({ size }) => size > BULK_BYTES);
        return this.#watch((signal, via) => link.readBatch(request, signal, via), outer, options, stored);
      },
      readUpload: (upload, outer, options) =>
        this.#watch((signal, via) => link.readUpload(upload, signal, { ...options, ...via }), outer, options),
      close: () => {
        this.#closing.abort();
        this.#timer?.cancel();
        link.close();
      },
    };
  }

  get isStalled(): boolean {
    return this.#failedChecks >= FAILED_CHECKS_UNTIL_STALLED;
  }

  hasDeliveredWithin(periodMs: number): boolean {
    return this.#deps.clock.monotonicMs() - this.#lastByteAtMs < periodMs;
  }

  /** Fails all downloads, so that their transfers resume elsewhere. */
  abortDownloads(): void {
    for (const { cancellation } of this.#downloads) cancellation.abort();
  }

  async *#watch(
    open: OpenDownload,
    signal: AbortSignal,
    { connection = 0, onProgress }: Partial<PooledRead> = {},
    stored?: StoredRead,
  ): AsyncGenerator<Uint8Array, void> {
    const { clock } = this.#deps;
    const download = { stored, cancellation: new AbortController(), waitingSinceMs: clock.monotonicMs() };
    // Counted separately, because not every transport reports the progress within a chunk.
    let progressBytes = 0;
    let chunkBytes = 0;
    const countProgress = (bytes: number): void => {
      progressBytes += bytes;
      this.#onReceived(download, progressBytes);
      onProgress?.(bytes);
    };
    const cancel = (): void => download.cancellation.abort(signal.reason);
    signal.addEventListener("abort", cancel);
    if (signal.aborted) cancel();
    this.#downloads.add(download);
    this.#scheduleCheck();
    try {
      for await (const chunk of open(download.cancellation.signal, { connection, onProgress: countProgress })) {
        chunkBytes += chunk.length;
        this.#onReceived(download, chunkBytes);
        download.waitingSinceMs = Number.POSITIVE_INFINITY;
        yield chunk;
        download.waitingSinceMs = clock.monotonicMs();
      }
    } catch (cause) {
      if (signal.aborted || !download.cancellation.signal.aborted || cause instanceof InvariantError) throw cause;
      throw new PeerError("failed", "the link delivers nothing");
    } finally {
      this.#downloads.delete(download);
      signal.removeEventListener("abort", cancel);
    }
  }

  #onReceived(download: Download, totalBytes: number): void {
    this.#lastByteAtMs = this.#deps.clock.monotonicMs();
    download.waitingSinceMs = Math.max(download.waitingSinceMs, this.#lastByteAtMs);
    if (totalBytes > BULK_BYTES) this.#setFailedChecks(0);
  }

  #scheduleCheck(): void {
    if (this.#closing.signal.aborted) return;
    this.#timer ??= this.#deps.timers.after(this.#periodMs(), () => {
      this.#timer = undefined;
      this.#check();
      if (this.#downloads.size > 0 || this.#failedChecks >= FAILED_CHECKS_UNTIL_PROBE) this.#scheduleCheck();
    });
  }

  #periodMs(): number {
    return Math.max(CHECK_PERIOD_MS, this.#deps.timeoutMsMin() ?? 0);
  }

  #check(): void {
    const { clock, tasks, timeoutMsMin } = this.#deps;
    if (timeoutMsMin() === undefined) {
      // A read hangs on a link that is down, too. A stall that was found before stays, since such a link may flap.
      if (!this.isStalled) this.#setFailedChecks(0);
      return;
    }
    const dueMs = clock.monotonicMs() - this.#periodMs();
    const hung = this.#downloads.values().find(({ stored, waitingSinceMs }) => stored && waitingSinceMs <= dueMs);
    this.#lastHungRead = hung?.stored ?? this.#lastHungRead;
    if (hung !== undefined) this.#setFailedChecks(this.#failedChecks + 1);

    const read = this.#lastHungRead;
    if (read === undefined || this.#isProbing || this.#failedChecks < FAILED_CHECKS_UNTIL_PROBE) return;
    this.#isProbing = true;
    tasks.begin(async () => {
      if (await this.#probe(read)) this.#setFailedChecks(0);
      this.#isProbing = false;
    });
  }

  /** Reports whether the link passed. A refusal passes too: the blob is gone, and the next read tests the link again. */
  async #probe({ digest, repo }: StoredRead): Promise<boolean> {
    const options = { repo, length: PROBE_BYTES, isPiece: true, isUrgent: true };
    const read = async (deadline: AbortSignal): Promise<void> => {
      let bytes = 0;
      for await (const chunk of this.#unwatched.readBlob(digest, 0, deadline, options)) {
        bytes += chunk.length;
        if (bytes >= PROBE_BYTES) return;
      }
    };
    try {
      await withTimeout(this.#deps.timers, PROBE_TIMEOUT_MS, read, this.#closing.signal);
      return true;
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      return cause instanceof PeerError && cause.kind === "refused";
    }
  }

  #setFailedChecks(count: number): void {
    const wasStalled = this.isStalled;
    this.#failedChecks = count;
    if (this.isStalled !== wasStalled) this.#deps.onStalledChanged();
  }
}

function readsStoredBlob({ source, isUrgent }: ReadOptions): boolean {
  return source === undefined && isUrgent !== true;
}
