import { backoffMs } from "../../../shared/backoff.ts";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { MANIFEST_BYTES_MAX, MANIFEST_PIECE_BYTES } from "../../../shared/limits.ts";
import { type Digest, hasDigest } from "../../../shared/oci/digest.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { WantedContent } from "../../storage/metadata/replication-source.ts";
import { queryBlobs } from "../membership/ask-have.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { pause } from "../runtime/deadline.ts";
import { IdleTimeout } from "../runtime/idle-timeout.ts";
import { Notifier } from "../runtime/notifier.ts";
import { countWanBytes } from "../runtime/wan-bytes.ts";
import type { Progress, Workers } from "../runtime/worker.ts";

export type FetchContentDeps = Pick<Ports, "clock" | "timers" | "random" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly directory: PeerDirectory;
  readonly workers: Workers;
};

const FETCHES_MAX = 4;
const HAVE_TIMEOUT_MS = 2_000;
/** The time in which a holder must send the next `MANIFEST_PIECE_BYTES`. Only this timeout reveals a partition. */
const READ_IDLE_TIMEOUT_MS = 3_000;
const PEERS_PER_ATTEMPT = 8;
const RETRY = { firstMs: 250, maxMs: 15_000 };
/** Pause between two scans for missing manifests, which coalesces a burst of commits into one scan. */
const SCAN_PAUSE_MS = 20;

type RetryState = { readonly failures: number; readonly retryAtMs: number };

/**
 * Fetches the manifests that are too large to travel inside their op. Until the bytes are here, a tag that names one
 * still resolves to its former manifest, so nothing has a higher priority. The nodes that received the push are asked
 * first.
 */
export class FetchContent {
  readonly #deps: FetchContentDeps;
  readonly #notifier = new Notifier();
  readonly #inFlight = new Set<Digest>();
  readonly #attempts = new Map<Digest, RetryState>();
  /** Time from the last scan until the next retry is due. */
  #dueInMs = Number.POSITIVE_INFINITY;
  #wantedCount = 0;

  constructor(deps: FetchContentDeps) {
    this.#deps = deps;
    deps.metadata.onCommitted(() => this.#notifier.notify());
    deps.directory.onChanged(() => this.#peersChanged());
    deps.workers.add({
      name: "fetch-manifests",
      work: async () => await this.#startDueFetches(),
      waitForWork: async (signal) => await this.#waitForWork(signal),
      retry: RETRY,
      backlog: () => this.#wantedCount,
    });
  }

  /** Reads a manifest from the nearest peer that has it, without storing it. `onSilent` gets each that fails to answer. */
  async readAnywhere(
    digest: Digest,
    signal: AbortSignal,
    onSilent: (node: string) => void,
  ): Promise<Uint8Array | undefined> {
    for (const member of this.#deps.directory.reachable()) {
      try {
        const bytes = await this.#read(member, digest, signal);
        if (bytes !== undefined && hasDigest(bytes, digest)) return bytes;
      } catch (cause) {
        if (cause instanceof InvariantError || signal.aborted) throw cause;
        if (!(cause instanceof PeerError && cause.kind === "refused")) onSilent(member.nodeInfo.node);
      }
    }
    return undefined;
  }

  /** Resets all backoffs, because a new peer may have the missing manifests. */
  #peersChanged(): void {
    this.#attempts.clear();
    this.#notifier.notify();
  }

  async #waitForWork(signal: AbortSignal): Promise<void> {
    const { timers } = this.#deps;
    if (Number.isFinite(this.#dueInMs)) await this.#notifier.nextWithin(timers, this.#dueInMs, signal);
    else await this.#notifier.next(signal);
    await pause(timers, SCAN_PAUSE_MS, signal);
  }

  async #startDueFetches(): Promise<Progress> {
    const wanted = await this.#deps.metadata.wantedContents();
    this.#wantedCount = wanted.length;
    const names = new Set(wanted.map(({ digest }) => digest));
    for (const digest of this.#attempts.keys()) if (!names.has(digest)) this.#attempts.delete(digest);

    const nowMs = this.#deps.clock.monotonicMs();
    this.#dueInMs = Number.POSITIVE_INFINITY;
    for (const content of wanted) {
      if (this.#inFlight.has(content.digest)) continue;
      const dueInMs = (this.#attempts.get(content.digest)?.retryAtMs ?? nowMs) - nowMs;
      if (dueInMs > 0) this.#dueInMs = Math.min(this.#dueInMs, dueInMs);
      else if (this.#inFlight.size < FETCHES_MAX) this.#startFetch(content);
    }
    return "idle";
  }

  #startFetch(content: WantedContent): void {
    const { digest } = content;
    this.#inFlight.add(digest);
    this.#deps.workers.begin(async () => {
      const isFetched = await this.#fetch(content);
      this.#inFlight.delete(digest);
      if (isFetched) this.#attempts.delete(digest);
      else this.#attempts.set(digest, this.#nextRetry(digest));
      this.#notifier.notify();
    });
  }

  #nextRetry(digest: Digest): RetryState {
    const { clock, random } = this.#deps;
    const failures = this.#attempts.get(digest)?.failures ?? 0;
    const delayMs = backoffMs(RETRY, failures + 1) * (0.75 + random.fraction() / 4);
    return { failures: failures + 1, retryAtMs: clock.monotonicMs() + delayMs };
  }

  async #fetch({ digest, authors }: WantedContent): Promise<boolean> {
    const names = new Set<string>(authors.map(({ node }) => node));
    const reachable = this.#deps.directory.reachable();
    for (const member of reachable.filter(({ nodeInfo }) => names.has(nodeInfo.node))) {
      if (await this.#fetchFrom(member, digest)) return true;
    }
    const all = reachable.filter(({ nodeInfo }) => !names.has(nodeInfo.node));
    // Each attempt queries the next few peers, since none of the nearest may have the manifest.
    const round = (this.#attempts.get(digest)?.failures ?? 0) % Math.ceil(all.length / PEERS_PER_ATTEMPT);
    const others = all.slice(round * PEERS_PER_ATTEMPT, (round + 1) * PEERS_PER_ATTEMPT);
    const holders = await Promise.all(others.map(async (member) => await this.#peerHasManifest(member, digest)));
    for (const [index, member] of others.entries()) {
      if (holders[index] === true && (await this.#fetchFrom(member, digest))) return true;
    }
    return false;
  }

  async #peerHasManifest(peer: ReachablePeer, digest: Digest): Promise<boolean> {
    const { timers, workers } = this.#deps;
    const { found } = await queryBlobs(timers, peer, { digests: [digest], timeoutMs: HAVE_TIMEOUT_MS }, workers.signal);
    return found.some((blob) => blob.digest === digest);
  }

  async #fetchFrom(member: ReachablePeer, digest: Digest): Promise<boolean> {
    if (this.#deps.workers.signal.aborted) return false;
    const { metadata, telemetry } = this.#deps;
    try {
      const bytes = await this.#read(member, digest, this.#deps.workers.signal);
      if (bytes === undefined) return false;
      const source = member.nodeInfo.region;
      countWanBytes(telemetry, { source, target: metadata.self.region, kind: "manifest" }, bytes.length);
      if (!hasDigest(bytes, digest)) {
        telemetry.count("meridian_blob_mismatches_total", { source });
        return false;
      }
      await metadata.applyRemote({ kind: "content", digest, bytes });
      return true;
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      // The peer disconnected or the disk failed. The fetch is retried.
      telemetry.log("debug", "could not fetch a manifest", {
        peer: member.nodeInfo.node,
        digest,
        problem: String(cause),
      });
      return false;
    }
  }

  /** Reads the full content; `undefined` if it exceeds the manifest size limit. */
  async #read(
    { link, timeoutMsMin }: ReachablePeer,
    digest: Digest,
    signal: AbortSignal,
  ): Promise<Uint8Array | undefined> {
    const controller = new AbortController();
    // The read may have to open a connection first, which takes as long as a call may.
    const idleTimeout = new IdleTimeout(this.#deps, Math.max(READ_IDLE_TIMEOUT_MS, 2 * timeoutMsMin), () =>
      controller.abort(new Error("fell silent")),
    );
    // One buffer: a list of chunks would cost two hundred times their size if each had one byte.
    const bytes = new ArrayBuffer(0, { maxByteLength: MANIFEST_BYTES_MAX });
    let sizeAtLastReset = 0;
    try {
      for await (const chunk of link.readBlob(digest, 0, AbortSignal.any([signal, controller.signal]), {
        isUrgent: true,
      })) {
        const size = bytes.byteLength + chunk.length;
        if (size > MANIFEST_BYTES_MAX) return undefined;
        bytes.resize(size);
        new Uint8Array(bytes).set(chunk, size - chunk.length);
        if (size >= sizeAtLastReset + MANIFEST_PIECE_BYTES) {
          idleTimeout.reset();
          sizeAtLastReset = size;
        }
      }
      return new Uint8Array(bytes.transferToFixedLength());
    } finally {
      idleTimeout.cancel();
    }
  }
}
