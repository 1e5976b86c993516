/**
 * Tracks active pushes, so that a node that stops or leaves can wait for them.
 *
 * A push is many requests, which a load balancer spreads over the region. It needs this node while one of its sessions
 * is open here, and until its manifest is accepted: only this node knows that the repository was given the blobs that
 * were uploaded or mounted here, by this push or by an earlier one. Clients abort without notice, so a push that
 * is idle in the whole region for a fraction of `shutdownGrace` counts as abandoned.
 */
import type { NodeConfig } from "../../../shared/config/config.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Uploads } from "../../storage/uploads/uploads.ts";
import { askReport } from "../membership/ask-report.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import { type SyncBarrierDeps, syncBarrier } from "../replication/sync-barrier.ts";
import { pause, withTimeout } from "../runtime/deadline.ts";

const POLL_MS = 100;
const CALL_TIMEOUT_MS = 2_000;
const IDLE_FRACTION = 1 / 4;
const IDLE_MS_MAX = 30_000;
/** A blob without a manifest that is older than this no longer counts as part of an active push. */
const PUSH_MS_MAX = 30 * 60_000;
const UPLOADS_MAX = 1_024;

type ActivePushesDeps = SyncBarrierDeps &
  Pick<Ports, "clock" | "telemetry"> & {
    readonly config: Pick<NodeConfig, "shutdownGrace">;
    readonly metadata: Pick<Metadata, "self" | "reader" | "fenceReason">;
    readonly unnamed: { readonly noteUsed: (repo: RepositoryName, digest: Digest) => void };
  };

type Sessions = Pick<Uploads, "start" | "append" | "finish" | "status" | "cancel">;
type Request = { readonly repo: RepositoryName; readonly id: string };
/** `digest` is set once the upload is finished. */
type Upload = { readonly repo: RepositoryName; readonly usedMs: number; readonly digest: Digest | undefined };

export class ActivePushes {
  readonly #deps: ActivePushesDeps;
  readonly #running = new Set<Request>();
  /** By session ID, least recently used first. */
  readonly #uploads = new Map<string, Upload>();
  /** Blobs that a client's HEAD found. Tracked separately: most already have a manifest, so they imply no push. */
  readonly #reusedBlobs = new Map<string, Upload>();

  constructor(deps: ActivePushesDeps) {
    this.#deps = deps;
  }

  track(sessions: Sessions): Sessions {
    return {
      start: async (repo, ...rest) => {
        const status = await sessions.start(repo, ...rest);
        this.#touch({ repo, id: status.id });
        return status;
      },
      append: async (request) => await this.#trackRequest(request, sessions.append(request)),
      finish: async (request) => await this.#trackRequest(request, sessions.finish(request), request.digest),
      status: async (repo, id) => await sessions.status(repo, id),
      cancel: async (repo, id) => {
        await sessions.cancel(repo, id);
        this.#uploads.delete(id);
      },
    };
  }

  /** A mount counts as a finished upload. */
  noteMounted(repo: RepositoryName, digest: Digest): void {
    this.#deps.unnamed.noteUsed(repo, digest);
    this.#touch({ repo, id: `${repo} ${digest}` }, digest);
  }

  /** Records that a client found this blob, here or through a peer, and so will skip its upload. */
  noteFound(repo: RepositoryName, digest: Digest): void {
    this.#deps.unnamed.noteUsed(repo, digest);
    putLru(this.#reusedBlobs, `${repo} ${digest}`, { repo, digest, usedMs: this.#deps.clock.monotonicMs() });
  }

  /** Returns the repositories with current or recent uploads to this node. */
  repositories(): readonly RepositoryName[] {
    return [...new Set([...this.#running, ...this.#recentUploads()].map(({ repo }) => repo))].slice(0, UPLOADS_MAX);
  }

  /** Resolves when no push needs this node, when the grace period ends, or when `signal` aborts. */
  async waitUntilFinished(signal?: AbortSignal, graceMs = this.#deps.config.shutdownGrace.ms): Promise<void> {
    const { timers, telemetry } = this.#deps;
    const wait = async (deadline: AbortSignal): Promise<void> => {
      while (await this.#isNeededByPush(deadline)) {
        telemetry.log("info", "waiting for pushes under way", { graceMs });
        while (await this.#isNeededByPush(deadline)) await pause(timers, POLL_MS, deadline);
        // The last manifest may be only here, and its client will ask another node for it.
        await syncBarrier(this.#deps, CALL_TIMEOUT_MS, deadline);
      }
      if (deadline.aborted && signal?.aborted !== true) {
        telemetry.log("warn", "a push outlasts shutdownGrace", { graceMs });
      }
    };
    await withTimeout(timers, graceMs, wait, signal);
  }

  async #isNeededByPush(signal: AbortSignal): Promise<boolean> {
    if (signal.aborted || this.#deps.metadata.fenceReason() !== undefined) return false;
    // Check twice, because a session may have been opened meanwhile.
    return this.#isReceiving() || (await this.#awaitsManifest(signal)) || this.#isReceiving();
  }

  #isReceiving(): boolean {
    return this.#running.size > 0 || this.#recentUploads().some(({ digest }) => digest === undefined);
  }

  async #awaitsManifest(signal: AbortSignal): Promise<boolean> {
    const { metadata, directory } = this.#deps;
    const awaited = new Set<string>();
    await this.#trackReusedBlobs();
    for (const upload of this.#usedWithin(PUSH_MS_MAX)) {
      if (!awaited.has(upload.repo) && (await this.#lacksManifest(upload))) awaited.add(upload.repo);
    }
    if (awaited.size === 0) return false;
    if (this.repositories().some((repo) => awaited.has(repo))) return true;
    const regionPeers = directory.reachable().filter(({ nodeInfo }) => nodeInfo.region === metadata.self.region);
    const reposAtPeers = await Promise.all(regionPeers.map(async (peer) => await this.repositoriesAt(peer, signal)));
    return reposAtPeers.flat().some((repo) => awaited.has(repo));
  }

  /** Treats reused blobs that no manifest references yet as finished uploads. */
  async #trackReusedBlobs(): Promise<void> {
    const sinceMs = this.#deps.clock.monotonicMs() - PUSH_MS_MAX;
    for (const [key, found] of [...this.#reusedBlobs].filter(([, { usedMs }]) => usedMs > sinceMs)) {
      if (await this.#lacksManifest(found)) putLru(this.#uploads, `found ${key}`, found);
      if (this.#reusedBlobs.get(key) === found) this.#reusedBlobs.delete(key);
    }
  }

  async #lacksManifest({ repo, digest }: Upload): Promise<boolean> {
    const { reader } = this.#deps.metadata;
    return digest !== undefined && (await reader.blobAuthors(repo, digest).catch(ignoreReadError))?.length === 0;
  }

  /** Returns the `repositories` of a peer; none if it does not answer. */
  async repositoriesAt(peer: ReachablePeer, signal: AbortSignal): Promise<readonly string[]> {
    return (await askReport(this.#deps, peer, { timeoutMs: CALL_TIMEOUT_MS, signal }, "brief"))?.uploadingTo ?? [];
  }

  #recentUploads(): readonly Upload[] {
    return this.#usedWithin(Math.min(IDLE_MS_MAX, IDLE_FRACTION * this.#deps.config.shutdownGrace.ms));
  }

  #usedWithin(ageMs: number): readonly Upload[] {
    const sinceMs = this.#deps.clock.monotonicMs() - ageMs;
    return [...this.#uploads.values()].filter(({ usedMs }) => usedMs > sinceMs);
  }

  async #trackRequest<Result>(request: Request, work: Promise<Result>, digest?: Digest): Promise<Result> {
    this.#running.add(request);
    try {
      const result = await work;
      this.#touch(request, digest);
      return result;
    } finally {
      this.#running.delete(request);
    }
  }

  #touch({ repo, id }: Request, digest?: Digest): void {
    putLru(this.#uploads, id, { repo, digest, usedMs: this.#deps.clock.monotonicMs() });
  }
}

function putLru(uploads: Map<string, Upload>, key: string, upload: Upload): void {
  uploads.delete(key);
  uploads.set(key, upload);
  if (uploads.size <= UPLOADS_MAX) return;
  const [oldest = key] = uploads.keys();
  uploads.delete(oldest);
}

/** Ignores a read error: a damaged store is a reason to stop or leave, and must not prevent it. */
function ignoreReadError(cause: unknown): undefined {
  if (cause instanceof InvariantError) throw cause;
}
